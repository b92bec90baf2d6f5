"""The probes of the peers, and which instance counts as unreachable."""

from __future__ import annotations

import socket
import time
from itertools import permutations, product

import pytest

from quorate.agents.sentinel.decide.evidence import suspicions
from quorate.agents.sentinel.decide.reports import NodeReport, Probe, Reach, Report, Situation, Target
from quorate.agents.sentinel.observe.probes import connect_all, seen_by_proxy, timed
from quorate.lib.probes.haproxy import Server
from quorate.lib.probes.tcp import Connection, HealthCheckError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost

NODES = ("n1", "n2", "n3")
LINKS = list(permutations(NODES, 2))


def unreachable(broken: set[tuple[str, str]], heard: tuple[str, ...] = NODES) -> set[str]:
    """Return the suspected nodes. A link from a node to itself stands for its readiness check."""
    reports = {}
    for peer in heard:
        probes = {
            Target(node, "api"): Probe(Reach.UNREACHABLE if (peer, node) in broken else Reach.CONNECTED)
            for node in NODES
            if node != peer
        }
        instance = Report("api", is_steady=(peer, peer) not in broken)
        reports[peer] = NodeReport(instances={"api": instance}, probes=probes)
    return {each.target.node for each in suspicions(Situation(now=0, node="n1", nodes=NODES, reports=reports))}


def test_node_that_drops_new_connections_is_unreachable() -> None:
    assert unreachable({("n2", "n1"), ("n3", "n1")}) == {"n1"}


def test_full_accept_queue_is_no_fault_of_the_network() -> None:
    assert unreachable({(peer, "n1") for peer in NODES}) == set()


@pytest.mark.parametrize("heard", [NODES, ("n1", "n2")])
@pytest.mark.parametrize("targets", [("n2",), ("n2", "n3")])
def test_one_node_cannot_get_a_peer_withdrawn(heard: tuple[str, ...], targets: tuple[str, ...]) -> None:
    assert unreachable({("n1", target) for target in targets}, heard) == set()


def test_invariants_hold_for_all_broken_links() -> None:
    for choice in product((False, True), repeat=len(LINKS)):
        broken = {link for link, is_broken in zip(LINKS, choice, strict=True) if is_broken}
        reached = {target for _, target in set(LINKS) - broken}
        assert not unreachable(broken) & reached
        assert reached or not unreachable(broken)


@pytest.mark.parametrize(
    ("check", "reach"),
    [
        ("* L4TOUT", Reach.UNREACHABLE),
        ("L4CON", Reach.REFUSED),
        ("L7RSP", Reach.CONNECTED),
        ("L4OK", Reach.CONNECTED),
        ("INI", None),
    ],
)
def test_only_haproxys_layer_4_counts(check: str, reach: Reach | None) -> None:
    row = {"# pxname": "galera", "svname": "n1", "status": "DOWN", "weight": "1", "scur": "0", "check_status": check}
    assert seen_by_proxy([Server(row)]).get(Target("n1", "galera")) is reach


def test_refused_and_dropped_connections_are_distinguished() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as working,
        socket.create_server(("127.0.0.1", 0), backlog=0) as full,
        socket.create_connection(full.getsockname()),
    ):
        expected = {
            working.getsockname(): Reach.CONNECTED,
            full.getsockname(): Reach.UNREACHABLE,
            ("127.0.0.1", 1): Reach.REFUSED,
        }
        assert connect_all(expected, 0.2) == expected


def test_error_from_the_server_is_timed_like_an_answer() -> None:
    def request(deadline: Deadline) -> None:
        time.sleep(0.02)
        raise HealthCheckError("Too many connections")

    probe = timed(request)
    assert probe.reach == Reach.CONNECTED
    assert (probe.seconds or 0) >= 0.02


def test_refused_request_is_no_quick_answer() -> None:
    assert timed(lambda deadline: Connection(RealHost(), ("127.0.0.1", 1), deadline).close()) == Probe(Reach.REFUSED)
