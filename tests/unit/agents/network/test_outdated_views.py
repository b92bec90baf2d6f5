"""Invariants 5 and 6 of agents/network/records.py, for the real agent on nodes whose view of the cluster lags."""

from __future__ import annotations

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, precondition, rule

from quorate.agents.network.dns_alias import Alias, DnsAlias
from quorate.agents.network.records import Update
from tests.support.calling import run_action
from tests.support.fake_host import FakeCluster, FakeHost

ADDRESSES = {f"n{number}": f"192.0.2.{number}" for number in (1, 2, 3)}
NODES = tuple(ADDRESSES)
GIVEN = {
    "name": "api.test",
    "zone": "test",
    "server": "192.0.2.53",
    "addresses": " ".join(map("=".join, ADDRESSES.items())),
}
any_node = st.sampled_from(NODES)


class Ring(FakeCluster):
    """The node *unaware* has been excluded without knowing it. It keeps its view, and no write of it is delivered."""

    unaware = ""

    def side(self, name: str) -> frozenset[str]:
        return frozenset(NODES) if name == self.unaware else super().side(name)

    def write(self, node: str, attribute: str, value: str | None) -> None:
        if node != self.unaware:
            super().write(node, attribute, value)


class Cluster(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.ring = Ring(NODES)
        self.hosts = {node: FakeHost(node, self.ring) for node in NODES}
        self.listed: set[str] = set()
        self.running: set[str] = set()
        self.excluded = ""
        cluster = self

        class Agent(DnsAlias):
            def _query(self, alias: Alias) -> dict[str, int]:
                return {ADDRESSES[node]: 5 for node in cluster.listed}

            def _send(self, alias: Alias, update: Update) -> None:
                cluster.listed |= {alias.owners[address] for address in update.add}
                cluster.listed -= {alias.owners[address] for address in update.remove}

        self.agent = Agent
        for node in NODES:
            self.act(node, "start")

    @rule(node=any_node, action=st.sampled_from(["start", "stop", "monitor", "notify"]))
    def act(self, node: str, action: str, when: str = "post", port: int = 0) -> None:
        if action == "start":
            self.running.add(node)
        elif action == "stop":
            self.running.discard(node)
        given = GIVEN | {
            "service_port": str(port),
            "CRM_meta_notify_type": when,
            "CRM_meta_notify_operation": "stop",
            "CRM_meta_notify_stop_uname": " ".join(NODES),
        }
        before = set(self.listed)
        self.ring.clock.sleep(1)
        run_action(self.agent, self.hosts[node], action, given, depth=10 if action == "monitor" else 0)
        working = self.running - {self.excluded}
        assert not (before - self.listed) & working, "a working node was removed"
        assert self.listed - before <= working, "a node outside the majority was added"
        if node in working and self.listed & working:
            assert self.excluded not in self.listed

    @precondition(lambda self: not self.excluded)
    @rule(node=any_node)
    def exclude(self, node: str) -> None:
        self.excluded = self.ring.unaware = node
        self.ring.partition([other for other in NODES if other != node])

    @rule()
    def notice_the_exclusion(self) -> None:
        self.ring.unaware = ""
        self.ring.partition([node for node in NODES if node != self.excluded])

    @rule()
    def rejoin_without_the_attributes(self) -> None:
        self.notice_the_exclusion()
        self.excluded = ""
        self.ring.partition(NODES)


TestCluster = Cluster.TestCase
TestCluster.settings = settings(max_examples=60, stateful_step_count=25, deadline=None, derandomize=True)


def test_node_that_has_just_regained_quorum_keeps_its_peers() -> None:
    cluster = Cluster()
    cluster.exclude("n3")
    cluster.rejoin_without_the_attributes()
    cluster.act("n3", "monitor")
    assert cluster.listed == set(NODES)


def test_thawed_node_neither_returns_nor_acts_on_an_old_withdrawal() -> None:
    cluster = Cluster()
    cluster.act("n1", "stop")
    cluster.exclude("n3")
    cluster.act("n1", "start")
    cluster.act("n3", "monitor")
    assert cluster.listed == {"n1", "n2"}


def test_quorum_that_returns_during_the_decision_is_not_used(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster()
    cluster.exclude("n3")
    cluster.notice_the_exclusion()

    def quorate() -> bool:
        cluster.rejoin_without_the_attributes()
        return True

    monkeypatch.setattr(cluster.hosts["n3"].attributes, "quorate", quorate)
    cluster.act("n3", "monitor")
    assert cluster.listed == set(NODES)


def test_without_a_sentinel_the_notification_before_fencing_removes_a_lost_node() -> None:
    cluster = Cluster()
    cluster.exclude("n3")
    cluster.act("n1", "notify", when="pre")
    assert cluster.listed == {"n1", "n2"}


def test_member_without_an_attribute_is_removed_if_it_refuses_connections() -> None:
    cluster = Cluster()
    cluster.running.remove("n3")
    for node in ("n2", "n3"):
        cluster.ring.write(node, "quorate-r1", None)
    for node in cluster.running:
        cluster.hosts["n1"].serve((ADDRESSES[node], 80))
    cluster.act("n1", "monitor", port=80)
    assert cluster.listed == {"n1", "n2"}
