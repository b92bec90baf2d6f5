"""The commands that take withdrawn servers out of HAProxy, applied to a model of its backends."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from quorate.agents.network.steering import commands
from quorate.lib.probes.haproxy import BackendServer
from tests.support.haproxy_stats import NODES, server

STATES = st.tuples(st.sampled_from(["UP", "UP 1/2", "DOWN", "MAINT"]), st.integers(0, 1), st.integers(0, 1))


def test_withdrawn_server_loses_its_weight_and_sessions_in_both_backends_of_its_service() -> None:
    backends = ("galera", "galera-majority", "keystone", "mine")
    servers = [server(backend, name, sessions=int(backend == "galera")) for backend in backends for name in NODES]
    servers.append(server("mine", "spare", weight=0))
    assert list(commands(servers, {("galera", "n1"), ("mine", "n1")}, {"galera", "keystone"})) == [
        "set server galera/n1 weight 0",
        "shutdown sessions server galera/n1",
        "set server galera-majority/n1 weight 0",
    ]


def test_http_requests_in_progress_may_finish() -> None:
    row = {"# pxname": "neutron-api", "status": "UP", "weight": "1", "scur": "1", "check_status": "", "mode": "http"}
    servers = [BackendServer({**row, "svname": name}) for name in NODES]
    assert list(commands(servers, {("neutron-api", "n1")}, {"neutron-api"})) == ["set server neutron-api/n1 weight 0"]


def test_server_that_the_operator_drains_is_no_substitute() -> None:
    servers = [server("galera", "n1", "UP", weight=0), server("galera", "n2", "DRAIN")]
    assert list(commands(servers, {("galera", "n1")}, {"galera"})) == ["set server galera/n1 weight 100%"]


@given(st.tuples(STATES, STATES, STATES), st.sets(st.sampled_from(NODES)))
def test_exactly_the_withdrawn_are_avoided_and_a_server_remains_after_every_command(
    states: tuple[tuple[str, int, int], ...], names: set[str]
) -> None:
    servers = {name: server("galera", name, *state) for name, state in zip(NODES, states, strict=True)}
    withdrawn = {("galera", name) for name in names}
    expected = names if any(each.is_up for name, each in servers.items() if name not in names) else set()
    for command in list(commands(servers.values(), withdrawn, {"galera"})):
        target = servers[command.partition("/")[2][:2]]
        if command.endswith("weight 100%"):
            target.weight = 1
            continue
        assert target.name in expected
        setattr(target, "weight" if command.endswith("weight 0") else "sessions", 0)
        assert any(each.is_up and each.weight for each in servers.values())
    assert {name for name, each in servers.items() if not each.weight} == expected
    assert not any(servers[name].sessions for name in expected)
    assert not list(commands(servers.values(), withdrawn, {"galera"}))
