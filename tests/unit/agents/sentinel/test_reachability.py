"""Which instance counts as unreachable."""

from __future__ import annotations

import socket
from itertools import permutations, product

import pytest

from quorate.agents.sentinel.observe.reachability import View, accepting, seen_by_proxy, witnesses
from quorate.lib.probes.haproxy import Server

NODES = ("n1", "n2", "n3")
LINKS = list(permutations(NODES, 2))


def unreachable(broken: set[tuple[str, str]], heard: tuple[str, ...] = NODES) -> set[str]:
    views: dict[str, View] = {peer: {("api", node): (peer, node) not in broken for node in NODES} for peer in heard}
    return {node for node in NODES if witnesses("api", node, views)}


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
    ("check", "connects"), [("* L4TOUT", False), ("L4CON", False), ("L7RSP", True), ("L4OK", True), ("INI", None)]
)
def test_only_haproxys_layer_4_counts(check: str, connects: bool | None) -> None:
    row = {"# pxname": "galera", "svname": "n1", "status": "DOWN", "weight": "1", "scur": "0", "check_status": check}
    assert seen_by_proxy([Server(row)]).get(("galera", "n1")) is connects


def test_refused_and_dropped_connections_are_not_accepted() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as working,
        socket.create_server(("127.0.0.1", 0), backlog=0) as full,
        socket.create_connection(full.getsockname()),
    ):
        assert accepting([working.getsockname(), full.getsockname(), ("127.0.0.1", 1)], 0.2) == {working.getsockname()}
