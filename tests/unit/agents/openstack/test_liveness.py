"""Slow is not dead: when an instance that does not answer is restarted."""

from __future__ import annotations

from itertools import product

import pytest

from quorate.agents.openstack.keystone import KeystoneApi
from quorate.agents.openstack.liveness import decide
from quorate.lib.ocf.params import Params
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from tests.support.calling import context, run_action
from tests.support.fake_host import HTTP_OK, FakeCluster, FakeHost
from tests.support.openstack_node import DATABASE, Machine, mysql_handshake


def test_restart_needs_a_whole_grace_period_without_an_exemption() -> None:
    alone = ("", {"n2": True, "n3": False})
    for history in product((alone, ("", {"n2": False}), ("the database is down", {"n2": True})), repeat=6):
        since = None
        for now, (exemption, peers) in enumerate(history):
            decision = decide(since, now, grace=2, exemption=exemption, peers=peers)
            since = decision.since
            assert decision.restart == (history[: now + 1][-3:] == (alone,) * 3)


class Node(Machine):
    """A Keystone that has worked, and no longer answers."""

    def __init__(self, name: str, cluster: FakeCluster) -> None:
        super().__init__(KeystoneApi, FakeHost(name, cluster))
        self.name = name
        assert self.act("start") == (SUCCESS, "")
        self.host.sockets[DATABASE] = lambda: mysql_handshake(self.host)
        self.host.commands["crm_resource"] = Result(0, "n1\nn2\n", "")
        self.host.serve(self.port)

    def monitors(self, count: int, **given: str) -> list[int]:
        """Run monitors 200 s apart, each of which must end well before its timeout."""
        codes = []
        clock = self.host.clock
        for _ in range(count):
            began = clock.monotonic()
            codes.append(run_action(KeystoneApi, self.host, "monitor", given, timeout=20, node=self.name)[0])
            assert clock.monotonic() - began < 17
            clock.sleep(200)
        return codes


@pytest.fixture
def node() -> Node:
    return Node("n1", FakeCluster(("n1", "n2")))


def test_instances_that_fail_alike_are_not_restarted_until_one_answers() -> None:
    cluster = FakeCluster(("n1", "n2"))
    first = Node("n1", cluster)
    second = Node("n2", cluster)
    assert second.monitors(1) + first.monitors(5) == [DEGRADED] * 6
    second.host.serve(second.port, HTTP_OK)
    assert second.monitors(1) + first.monitors(3) == [SUCCESS, DEGRADED, DEGRADED, ERR_GENERIC]


@pytest.mark.parametrize("answer", [HTTP_OK, b"HTTP/1.0 404 Not Found\r\n\r\n"])
def test_an_answer_ends_the_grace_period(node: Node, answer: bytes) -> None:
    node.monitors(2)
    node.host.serve(node.port, answer, closes=True)
    assert node.monitors(1) != [ERR_GENERIC]
    node.host.serve(node.port)
    assert node.monitors(3, check_timeout="60s") == [DEGRADED, DEGRADED, ERR_GENERIC]


def test_unknown_peers_prevent_a_restart(node: Node) -> None:
    node.host.commands["crm_resource"] = Result(102, "", "not connected")
    assert node.monitors(4) == [DEGRADED] * 4


def test_outage_that_only_the_sentinel_sees_prevents_a_restart(node: Node) -> None:
    node.host.serve("/run/quorate/sentinel.sock", b"outage galera\n")
    assert node.monitors(4) == [DEGRADED] * 4


def test_sentinel_reports_a_suspended_worker_but_no_timeout(node: Node) -> None:
    host = node.host
    agent = KeystoneApi(context(node.host, "monitor"), Params(KeystoneApi.parameters, {}))
    assert agent.sentinel_check(Deadline(host.clock, 10)) == ""
    assert not agent.is_healthy()
    main = agent.processes.pid()
    host.files.put(f"/proc/{main}/task/{main}/children", "9999 ")
    host.files.put("/proc/9999/stat", f"9999 (uwsgi) T {main} {main} {main}" + " 1" * 20)
    assert agent.sentinel_check(Deadline(host.clock, 10)) == "uwsgi (pid 9999) is suspended by SIGSTOP"


def test_suspended_worker_of_a_healthy_instance_is_found_within_a_second(node: Node) -> None:
    host = node.host
    agent = KeystoneApi(context(host, "monitor"), Params(KeystoneApi.parameters, {}))
    agent.liveness.healthy = True
    main = agent.processes.pid()
    host.files.put(f"/proc/{main}/task/{main}/children", "9999 ")
    host.files.put("/proc/9999/stat", f"9999 (uwsgi) T {main} {main} {main}" + " 1" * 20)
    began = host.clock.monotonic()
    assert [bool(agent.sentinel_check(Deadline(host.clock, 10))) for _ in range(2)] == [False, True]
    assert host.clock.monotonic() - began < 1


def test_server_error_restarts_neither_the_instance_nor_a_silent_peer() -> None:
    cluster = FakeCluster(("n1", "n2"))
    first = Node("n1", cluster)
    second = Node("n2", cluster)
    first.host.serve(first.port, b"HTTP/1.0 503 Disabled by file\r\n\r\n", closes=True)
    assert first.monitors(4) + second.monitors(4) == [DEGRADED] * 8
