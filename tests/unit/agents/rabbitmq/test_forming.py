"""Forming a RabbitMQ cluster: examples, properties, and a state machine of three nodes."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from quorate.agents.rabbitmq.election import decide
from quorate.agents.rabbitmq.server.datadir import MEMBERS, RUNNING, SCHEMA, DataDirectory
from quorate.agents.rabbitmq.server.environment import NodeEnv
from quorate.agents.rabbitmq.state import DATA, FORM, FRESH, RUN
from tests.support.fake_host import FakeCluster
from tests.support.rabbit_node import RabbitNode

PEERS = ("n1", "n2", "n3")


def action(me: str, states: dict[str, str], fresh: bool = True, quorate: bool = True) -> str:
    return decide(me, PEERS, states, fresh=fresh, quorate=quorate).action


@pytest.mark.parametrize(
    ("me", "states", "expected"),
    [
        ("n1", {"n1": FRESH, "n2": FRESH, "n3": FRESH}, "form"),
        ("n2", {"n1": FRESH, "n2": FRESH, "n3": FRESH}, "wait"),
        ("n3", {"n1": FRESH, "n2": FRESH, "n3": FRESH}, "wait"),
        # A peer without a state may have data.
        ("n1", {"n1": FRESH, "n2": FRESH}, "wait"),
        ("n1", {"n1": FRESH}, "wait"),
        ("n1", {}, "wait"),
        # A peer has data or is bootstrapping.
        ("n1", {"n1": FRESH, "n2": DATA, "n3": FRESH}, "wait"),
        ("n2", {"n1": FORM, "n2": FRESH, "n3": FRESH}, "wait"),
        # A peer is running.
        ("n1", {"n1": FRESH, "n2": FRESH, "n3": RUN}, "join"),
        ("n1", {"n1": FRESH, "n2": RUN}, "join"),
        ("n1", {"n1": FRESH, "n2": DATA, "n3": RUN}, "join"),
        # The node ignores its own stale state.
        ("n1", {"n1": RUN, "n2": FRESH, "n3": FRESH}, "form"),
        # An unknown status from a later agent version does not count as data.
        ("n1", {"n1": FRESH, "n2": FRESH, "n3": "resting"}, "form"),
    ],
)
def test_decisions_of_a_fresh_node(me: str, states: dict[str, str], expected: str) -> None:
    assert action(me, states) == expected


statuses = st.sampled_from([FRESH, DATA, FORM, RUN])


@given(st.dictionaries(st.sampled_from(PEERS), statuses), st.sampled_from(PEERS), st.booleans())
def test_a_node_with_data_starts_with_it_unless_another_one_forms(
    states: dict[str, str], me: str, quorate: bool
) -> None:
    forming = FORM in [status for name, status in states.items() if name != me]
    assert action(me, states, fresh=False, quorate=quorate) == ("wait" if forming else "rejoin")


@given(st.dictionaries(st.sampled_from(PEERS), statuses), st.sampled_from(PEERS), st.booleans())
def test_a_cluster_is_formed_only_over_fresh_peers(states: dict[str, str], me: str, quorate: bool) -> None:
    decision = decide(me, PEERS, states, fresh=True, quorate=quorate)
    if decision.action == "form":
        assert quorate
        assert me == PEERS[0]
        assert {states.get(name) for name in PEERS if name != me} == {FRESH}
    if decision.action == "join":
        assert decision.peers == tuple(n for n in PEERS if n != me and states.get(n) == RUN)
        assert decision.peers
    if decision.action == "wait":
        assert decision.reason


def test_joining_needs_no_quorum_but_forming_does() -> None:
    assert action("n1", {"n1": FRESH, "n2": RUN}, quorate=False) == "join"
    assert action("n1", dict.fromkeys(PEERS, FRESH), quorate=False) == "wait"


class Node:
    """*disk* is the cluster that the data directory belongs to, or 0."""

    def __init__(self, disk: int) -> None:
        self.disk = disk
        self.stage = "off"
        self.peers: tuple[str, ...] = ()
        self.delivered = 0
        # State files with replaced content; None for a missing file.
        self.damage: dict[str, str | None] = {}

    def directory(self) -> DataDirectory:
        """The data directory as the agent sees it."""
        fake = RabbitNode(FakeCluster(PEERS))
        if self.disk:
            fake.put_database()
        for name, content in self.damage.items():
            fake.host.files.remove(f"{fake.data}/{name}")
            if content is not None:
                fake.host.files.put(f"{fake.data}/{name}", content)
        return DataDirectory(fake.host, NodeEnv("rabbit@n1", "/var/lib/rabbitmq/mnesia", fake.data), "rabbitmq")

    @property
    def up(self) -> bool:
        return self.stage in ("up", "running", "stopping", "alone")


class Forming(RuleBasedStateMachine):
    """Three nodes, each acting on the part of a totally ordered attribute log that it has received so far.

    A crashed node's state remains until Pacemaker cleans up. 'run' is trusted only while the port answers. A node that
    forms its own cluster instead of joining moves its new data aside. A crash during that step is not modelled.
    """

    def __init__(self) -> None:
        super().__init__()
        self.log: list[tuple[str, str]] = []
        self.nodes: dict[str, Node] = {}
        self.clusters = 1
        self.violation = ""

    @initialize(has_data=st.tuples(*[st.booleans()] * 3))
    def begin(self, has_data: tuple[bool, ...]) -> None:
        for name, data in zip(PEERS, has_data, strict=True):
            self.nodes[name] = Node(1 if data else 0)

    def write(self, name: str, status: str) -> None:
        self.log.append((name, status))

    def view(self, name: str) -> dict[str, str]:
        states = dict(self.log[: self.nodes[name].delivered])
        return {n: w for n, w in states.items() if w and (w != RUN or n == name or self.nodes[n].up)}

    @rule(names=st.lists(st.sampled_from(PEERS), min_size=1, max_size=6), deliver=st.booleans())
    def advance(self, names: list[str], deliver: bool) -> None:
        steps = {
            "off": self.publish,
            "waiting": self.decide,
            "forming": self.form,
            "rejoining": self.rejoin,
            "joining": self.join,
            "alone": self.set_aside,
            "up": self.publish_run,
            "stopping": self.end_stop,
            "crashed": self.clean_up,
        }
        for name in names:
            node = self.nodes[name]
            if deliver:
                node.delivered = len(self.log)
            if node.stage in steps:
                steps[node.stage](name, node)

    def publish(self, name: str, node: Node) -> None:
        if node.directory().has_lost_schema():
            return
        self.write(name, DATA if node.directory().has_data() else FRESH)
        node.stage = "waiting"

    def decide(self, name: str, node: Node) -> None:
        decision = decide(name, PEERS, self.view(name), fresh=not node.directory().has_data(), quorate=True)
        node.peers = decision.peers
        node.stage = {"form": "forming", "join": "joining", "rejoin": "rejoining", "wait": "waiting"}[decision.action]
        if decision.action == "form":
            self.write(name, FORM)

    def form(self, name: str, node: Node) -> None:
        holders = [n for n, other in self.nodes.items() if other.disk]
        if holders:
            self.violation = f"{name} forms a cluster, but {', '.join(holders)} has data"
        self.clusters += 1
        node.disk = self.clusters
        node.stage = "up"

    def rejoin(self, name: str, node: Node) -> None:
        if SCHEMA in node.damage:
            self.violation = f"{name} boots without its schema, which erases its tables"
        node.damage.clear()
        node.stage = "up"

    def join(self, name: str, node: Node) -> None:
        found = [self.nodes[peer] for peer in node.peers if self.nodes[peer].up and self.nodes[peer].stage != "alone"]
        if found:
            node.disk = found[0].disk
            node.stage = "up"
        else:
            node.stage = "alone"

    def set_aside(self, name: str, node: Node) -> None:
        node.stage = "waiting"

    def publish_run(self, name: str, node: Node) -> None:
        self.write(name, RUN)
        node.stage = "running"

    def end_stop(self, name: str, node: Node) -> None:
        node.stage = "off"

    def clean_up(self, name: str, node: Node) -> None:
        self.write(name, "")
        node.stage = "off"

    @rule(name=st.sampled_from(PEERS))
    def crash(self, name: str) -> None:
        node = self.nodes[name]
        if node.stage not in ("off", "alone"):
            node.stage = "crashed"

    @rule(name=st.sampled_from(PEERS))
    def begin_stop(self, name: str) -> None:
        if self.nodes[name].stage == "running":
            self.write(name, "")
            self.nodes[name].stage = "stopping"

    @rule(
        name=st.sampled_from(PEERS),
        files=st.dictionaries(st.sampled_from([MEMBERS, RUNNING, SCHEMA]), st.none() | st.text(max_size=12)),
    )
    def damage_state_files(self, name: str, files: dict[str, str | None]) -> None:
        node = self.nodes[name]
        if node.disk and node.stage in ("off", "crashed"):
            node.damage |= files

    @invariant()
    def one_cluster(self) -> None:
        assert not self.violation, self.violation
        assert len({node.disk for node in self.nodes.values()} - {0}) <= 1

    def teardown(self) -> None:
        """From any state, all nodes end up in one cluster once they are started and all updates are delivered."""
        if not self.nodes:
            return
        for name in PEERS:
            # The operator restores a lost schema.
            self.nodes[name].damage.pop(SCHEMA, None)
            if self.nodes[name].stage == "stopping":
                self.advance([name], True)
        for _ in range(12):
            self.advance(list(PEERS), True)
        assert {node.stage for node in self.nodes.values()} == {"running"}
        assert len({node.disk for node in self.nodes.values()}) == 1
        self.one_cluster()


Forming.TestCase.settings = settings(max_examples=150, stateful_step_count=25)
TestEveryOrderOfEvents = Forming.TestCase


def test_model_detects_a_second_cluster() -> None:
    machine = Forming()
    machine.begin((False, True, False))
    machine.form("n1", machine.nodes["n1"])
    with pytest.raises(AssertionError, match="n1 forms a cluster, but n2 has data"):
        machine.one_cluster()
