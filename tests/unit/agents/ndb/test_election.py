"""The NDB election after a total outage: examples, and a state machine that interleaves events on three nodes."""

from __future__ import annotations

import random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from quorate.agents.common.decision import StartDecision
from quorate.agents.common.timeline import Survey, Timeline, can_follow
from quorate.agents.common.timeline import newest as newest_timeline
from quorate.agents.ndb import sysfile as ndb_sysfile
from quorate.agents.ndb.election import decide, find_split_brain, peers_not_starting
from quorate.agents.ndb.state import RUN, UNREACHABLE, UNREADABLE, WAIT, NdbState
from tests.support.damage import DAMAGES
from tests.support.fake_host import FakeFiles
from tests.support.ndb_files import sysfile

NODES = ("n1", "n2", "n3")
ONE_GROUP = (NODES,)
RUNS = NdbState(RUN)
DIED = NdbState(UNREACHABLE)


def at(newest: int, given_up: str = "", **down: int) -> NdbState:
    """Return the state of a stopped node at GCI *newest*, which was completed without the nodes in *down*."""
    return NdbState(WAIT, newest, down, given_up=frozenset(given_up.split()))


def decision(me: str, states: dict[str, NdbState], quorate: bool = True, **timelines: Any) -> StartDecision:
    return decide(me, ONE_GROUP, states, quorate=quorate, **timelines)


# --- examples


@pytest.mark.parametrize(
    ("states", "action", "without"),
    [
        # All are present: NDB finds the newest data itself, or creates a cluster if all are empty.
        ({"n1": at(9), "n2": at(8), "n3": at(7)}, "bootstrap", ()),
        ({"n1": at(0), "n2": at(0), "n3": at(0)}, "bootstrap", ()),
        ({"n1": at(0), "n2": at(9), "n3": at(UNREADABLE)}, "wait", ()),
        # A peer is running.
        ({"n1": at(9), "n2": RUNS}, "join", ()),
        ({"n1": at(0), "n2": at(5), "n3": RUNS}, "join", ()),
        # The absent node went down before the others.
        ({"n1": at(90, n3=20), "n2": at(90, n3=20)}, "bootstrap", ("n3",)),
        ({"n1": at(50), "n2": at(90, n3=20)}, "bootstrap", ("n3",)),
        ({"n1": at(90, n2=70, n3=20)}, "bootstrap", ("n2", "n3")),
        ({"n1": at(0), "n2": at(90, n1=70, n3=20)}, "bootstrap", ("n3",)),
        # n3 may have rejoined through n1, which is now empty and cannot rule that out.
        ({"n1": at(0), "n2": at(90, n3=20)}, "wait", ()),
        # The absent node took part in the newest checkpoint.
        ({"n1": at(90), "n2": at(90)}, "wait", ()),
        ({"n1": at(90), "n2": at(95, n1=90)}, "wait", ()),
        ({"n1": at(90, n2=70)}, "wait", ()),
        # One node's approval is enough, if it covers every absent node.
        ({"n1": at(90), "n2": at(90, given_up="n3")}, "bootstrap", ("n3",)),
        ({"n1": at(90, given_up="n3")}, "wait", ()),
        ({"n1": at(90, given_up="n2 n3")}, "bootstrap", ("n2", "n3")),
        # n3 has just crashed, and Pacemaker is about to restart it.
        ({"n1": at(90), "n2": at(90, given_up="n3"), "n3": DIED}, "wait", ()),
        # An unreadable system file proves nothing.
        ({"n1": at(UNREADABLE), "n2": at(90, n3=20)}, "wait", ()),
        # The absent node may have the only data, so no approval applies.
        ({"n1": at(0), "n2": at(0, given_up="n3")}, "wait", ()),
        # The node's own state is not visible yet.
        ({"n2": at(9), "n3": at(9)}, "wait", ()),
    ],
)
def test_decisions(states: dict[str, NdbState], action: str, without: tuple[str, ...]) -> None:
    result = decision("n1", states)
    assert result.action == action
    assert result.without == without


def test_only_a_forced_start_is_unproven() -> None:
    assert not decision("n1", {"n1": at(90, n3=20), "n2": at(90, n3=20)}).unproven
    assert decision("n1", {"n1": at(90, given_up="n3"), "n2": at(90)}).unproven


def test_bootstrap_needs_quorum_but_join_does_not() -> None:
    assert decision("n1", {"n1": at(9), "n2": at(9), "n3": at(9)}, quorate=False).action == "wait"
    assert decision("n1", {"n1": at(9), "n2": RUNS}, quorate=False).action == "join"


def test_split_brain_needs_the_operator() -> None:
    states = {"n1": at(200, n2=100), "n2": at(150, n1=100), "n3": at(150, n1=100)}
    assert find_split_brain(states) == ("n1", "n2")
    result = decision("n3", states)
    assert result.action == "refuse"
    assert "n1 and n2" in result.reason
    # n2 completed no checkpoint after n1 recorded it as down, apart from the one in progress.
    assert find_split_brain({"n1": at(200, n2=100), "n2": at(100, n1=60)}) is None
    assert find_split_brain({"n1": at(200, n2=100), "n2": at(101, n1=60)}) is None


def test_each_node_group_needs_a_node_with_data() -> None:
    groups = (("n1", "n2"), ("n3", "n4"))
    states = {"n1": at(9, n3=5, n4=5), "n2": at(9, n3=5, n4=5)}
    result = decide("n1", groups, states, quorate=True)
    assert result.action == "wait"
    assert result.reason == "none of n3, n4 is available with data"
    states["n3"] = at(9, n4=5)
    states["n1"] = states["n2"] = at(9, n4=5)
    assert decide("n1", groups, states, quorate=True).without == ("n4",)


@pytest.mark.parametrize(
    ("states", "expected"),
    [({"n2": at(1)}, True), ({"n2": at(1), "n3": at(2)}, False), ({"n2": at(1), "n3": DIED}, True), ({}, True)],
)
def test_peers_not_starting(states: dict[str, NdbState], expected: bool) -> None:
    assert peers_not_starting("n1", NODES, {"n1": at(3), **states}) is expected


names = st.sampled_from(NODES)
node_states = st.one_of(
    st.just(RUNS),
    st.builds(
        lambda newest, down, given_up, attempt: NdbState(
            WAIT, newest, down, given_up=frozenset(given_up), attempt=attempt
        ),
        st.integers(-1, 9),
        st.dictionaries(names, st.integers(0, 9)),
        st.sets(names),
        st.integers(0, 1 << 50),
    ),
)


@given(node_states)
def test_state_encoding_round_trips(state: NdbState) -> None:
    decoded = NdbState.decode(state.encode())
    assert decoded is not None
    assert decoded.encode() == state.encode()
    assert decoded.phase == state.phase
    assert decoded.down == state.down
    assert decoded.given_up == state.given_up
    assert decoded.attempt == state.attempt


@pytest.mark.parametrize(
    "text",
    [
        "",
        "unreachable",
        "run:1:2",
        "run:1:n1=2:3",
        "wait",
        "wait:1:2:3",
        "wait:1:²::",
        "wait:1:2:n1:",
        "wait:1:2:=3:",
        "wait:x:2::",
        "go:1:2::",
    ],
)
def test_malformed_state_is_ignored(text: str) -> None:
    assert NdbState.decode(text) is None


# --- state machine


class Cluster:
    """A running NDB cluster. *last* is its record of each node's last checkpoint."""

    def __init__(self, checkpoint: int, commits: frozenset[int], last: dict[str, int]) -> None:
        self.checkpoint = checkpoint
        self.commits = commits
        self.last = last
        self.members: set[str] = set()


class Node:
    """A model node. *stage* is the progress of its start; *checkpoint*, *down* and *commits* are on its disk."""

    def __init__(self) -> None:
        self.stage = "off"
        self.checkpoint = 0
        self.down: dict[str, int] = {}
        self.commits: frozenset[int] = frozenset()
        self.delivered = 0
        self.attempt = 0
        self.given_up: frozenset[str] = frozenset()
        self.timeline: Timeline = ()
        self.damage = ""
        self.without: frozenset[str] = frozenset()

    def read_checkpoint(self) -> int:
        """Return what the real parser makes of this node's system file, which may be damaged."""
        if not self.damage:
            return self.checkpoint
        files = FakeFiles({})
        files.put("/data/ndb_11_fs/LCP/0/T2F0.ctl")
        if (content := DAMAGES[self.damage](sysfile(self.checkpoint + 9))) is not None:
            files.content["/data/ndb_11_fs/D1/DBDIH/P0.sysfile"] = content
        try:
            return ndb_sysfile.read(files, "/data", 11).last.get(11, 0)
        except ValueError:
            return UNREADABLE


class Restarts(RuleBasedStateMachine):
    """Three data nodes, each acting on its own prefix of one totally ordered log of attrd writes.

    The agent publishes the position of a stopped node, and decides only once that write is visible. NDB starts from
    the newest data when every node that is not excluded is waiting. A later node copies the data, and cannot be
    restored until it has finished. After a crash, the state stays published until Pacemaker stops the resource.
    """

    waits_for_own_write = True

    def __init__(self) -> None:
        super().__init__()
        self.log: list[tuple[str, NdbState | None]] = []
        self.nodes = {name: Node() for name in NODES}
        self.clusters: list[Cluster] = []
        self.next = 0
        self.accepted_loss: frozenset[int] = frozenset()

    @initialize(up=st.booleans())
    def begin(self, up: bool) -> None:
        if up:
            for _ in range(4):
                self.advance(list(NODES), True)
            assert self.clusters[0].members == set(NODES)
            self.commit()
            self.checkpoints()

    # attrd

    def write(self, name: str, state: NdbState | None) -> None:
        self.log.append((name, state))

    def view(self, name: str) -> dict[str, NdbState]:
        states: dict[str, NdbState] = {}
        for writer, state in self.log[: self.nodes[name].delivered]:
            if state is None:
                states.pop(writer, None)
            else:
                states[writer] = state
        for node in NODES:
            if node != name and self.cluster_of(node):
                states[node] = RUNS
            elif node in states and states[node].phase == RUN:
                states[node] = DIED
        if self.waits_for_own_write and name in states and states[name].attempt != self.nodes[name].attempt:
            del states[name]
        return states

    def cluster_of(self, name: str) -> Cluster | None:
        return next((cluster for cluster in self.clusters if name in cluster.members), None)

    @rule(name=names, some=st.integers(1, 4), everything=st.booleans())
    def deliver(self, name: str, some: int, everything: bool) -> None:
        node = self.nodes[name]
        node.delivered = len(self.log) if everything else min(len(self.log), node.delivered + some)

    # a start

    @rule(order=st.lists(names, min_size=1, max_size=4), up_to_date=st.booleans())
    def advance(self, order: list[str], up_to_date: bool) -> None:
        """Run the next step of each node in *order*. With *up_to_date*, deliver all writes to it first."""
        steps = {"off": self.publish, "published": self.decide, "joining": self.join, "crashed": self.clean_up}
        for name in order:
            if up_to_date:
                self.nodes[name].delivered = len(self.log)
            step = steps.get(self.nodes[name].stage)
            if step:
                step(name)
            self.start_if_complete()

    def publish(self, name: str) -> None:
        node = self.nodes[name]
        self.next += 1
        node.attempt = self.next
        node.given_up = frozenset()
        node.stage = "published"
        self.write(name, NdbState(WAIT, node.read_checkpoint(), node.down, attempt=node.attempt))

    @rule(name=names)
    def give_up(self, name: str) -> None:
        """Let node *name* read the operator's approval."""
        node = self.nodes[name]
        silent = frozenset(NODES) - self.view(name).keys() - {name}
        if node.stage == "published" and len(silent) == 1:
            node.given_up = silent
            self.write(
                name, NdbState(WAIT, node.read_checkpoint(), node.down, given_up=node.given_up, attempt=node.attempt)
            )

    def decide(self, name: str) -> None:
        node = self.nodes[name]
        states = self.view(name)
        timelines = {other: self.nodes[other].timeline for other in states}
        survey = Survey(3, timelines, {other: state.gci for other, state in states.items() if state.gci > 0})
        result = decision(name, states, ineligible=survey.ineligible, timeline_is_current=survey.is_current)
        if result.action == "join":
            target = newest_timeline(timelines[other] for other in states if states[other].phase == RUN)
            if not node.checkpoint or can_follow(node.timeline, None if node.damage else node.checkpoint, target):
                node.stage = "joining"
                node.timeline = target
        elif result.action == "bootstrap":
            node.stage = "waiting"
            node.without = frozenset(result.without)
            node.timeline = survey.fork(result.without) if result.unproven else survey.timeline
            if result.unproven:
                self.accepted_loss |= self.on_disk(*result.without) - self.on_disk(*({*NODES} - {*result.without}))

    @rule(name=names, damage=st.sampled_from(sorted(DAMAGES)))
    def crash_and_damage_system_file(self, name: str, damage: str) -> None:
        self.crash([name], True)
        if self.nodes[name].checkpoint:
            self.nodes[name].damage = damage

    def start_if_complete(self) -> None:
        """Model NDB's system restart, which begins once every node that is not excluded is waiting."""
        waiting = {name for name in NODES if self.nodes[name].stage == "waiting"}
        excluded = frozenset().union(*(self.nodes[name].without for name in waiting))
        if not waiting or set(NODES) - waiting - excluded:
            return
        running = next((cluster for cluster in self.clusters if cluster.members), None)
        if running:
            # The waiting nodes find the running cluster and join it.
            for name in waiting:
                self.nodes[name].stage = "joining"
            return
        assert not any(self.nodes[name].damage for name in waiting), "NDB may erase a directory that it cannot read"
        first = max(sorted(waiting), key=lambda name: self.nodes[name].checkpoint)
        newest = self.nodes[first]
        lost = self.on_disk(*NODES) - newest.commits - self.accepted_loss
        assert not lost, f"{first} starts at {newest.checkpoint}, and {sorted(lost)} is on a disk"
        last = {name: newest.down.get(name, newest.checkpoint) for name in NODES}
        cluster = Cluster(newest.checkpoint, newest.commits, last)
        self.clusters.append(cluster)
        cluster.members = set(waiting)
        timeline = newest_timeline(self.nodes[name].timeline for name in waiting)
        for name in waiting:
            self.nodes[name].timeline = timeline
            self.nodes[name].stage = "running"
            self.write(name, RUNS)
        self.checkpoints()

    def on_disk(self, *names: str) -> frozenset[int]:
        return frozenset().union(*(self.nodes[name].commits for name in names))

    def join(self, name: str) -> None:
        node = self.nodes[name]
        cluster = next((cluster for cluster in self.clusters if cluster.members), None)
        if cluster is None:
            # The cluster is gone, so repeat the election.
            self.publish(name)
            return
        # The node cannot be restored until the copy has finished.
        node.checkpoint = 0
        node.down = {}
        node.commits = frozenset()
        node.damage = ""
        node.stage = "copying"

    @rule(name=names, published=st.booleans())
    def finish_copy(self, name: str, published: bool) -> None:
        node = self.nodes[name]
        cluster = next((cluster for cluster in self.clusters if cluster.members), None)
        if node.stage == "copying" and cluster:
            cluster.members.add(name)
            node.timeline = newest_timeline(self.nodes[member].timeline for member in cluster.members)
            node.stage = "running"
            self.checkpoints()
            if published:
                self.write(name, RUNS)

    # commits and crashes

    @rule()
    def commit(self) -> None:
        for cluster in self.clusters:
            if cluster.members:
                self.next += 1
                cluster.commits |= {self.next}

    @rule()
    def checkpoints(self) -> None:
        for cluster in self.clusters:
            if cluster.members:
                cluster.checkpoint += 1
                cluster.last |= dict.fromkeys(cluster.members, cluster.checkpoint)
            for name in cluster.members:
                node = self.nodes[name]
                node.checkpoint = cluster.checkpoint
                node.commits = cluster.commits
                node.down = {other: last for other, last in cluster.last.items() if other not in cluster.members}

    @rule(dying=st.lists(names, min_size=1, max_size=3, unique=True), power_loss=st.booleans())
    def crash(self, dying: list[str], power_loss: bool) -> None:
        """Crash the nodes in order. A *power_loss* also removes their published states."""
        for name in dying:
            node = self.nodes[name]
            for cluster in self.clusters:
                cluster.members.discard(name)
            if node.stage != "off":
                node.stage = "crashed"
            if power_loss:
                self.clean_up(name)
        if not any(cluster.members for cluster in self.clusters):
            for node in self.nodes.values():
                if node.stage == "copying":
                    node.stage = "crashed"

    def clean_up(self, name: str) -> None:
        self.write(name, None)
        self.nodes[name].stage = "off"

    # invariants

    @invariant()
    def one_cluster(self) -> None:
        assert sum(bool(cluster.members) for cluster in self.clusters) <= 1

    def teardown(self) -> None:
        """Check liveness: after a full stop and start from any state, every node that has not diverged is running."""
        for name in NODES:
            self.nodes[name].damage = ""
            self.crash([name], True)
        for _ in range(5):
            self.advance(list(NODES), True)
            for name in NODES:
                self.finish_copy(name, True)
        serving = [name for name in NODES if self.cluster_of(name)]
        assert len(serving) >= 2
        for name in set(NODES).difference(serving):
            assert self.nodes[name].timeline != self.nodes[serving[0]].timeline


Restarts.TestCase.settings = settings(max_examples=60, stateful_step_count=40, deadline=None)
TestEveryOrderOfEvents = Restarts.TestCase


def walk(seed: int) -> None:
    """Run forty random events, with frequent outages."""
    rng = random.Random(seed)
    machine = Restarts()
    machine.begin(rng.random() < 0.5)
    for _ in range(40):
        some = rng.choices(NODES, k=rng.randint(1, 4))
        event = rng.choice("hhgggggcCkrxd")
        if event == "h":
            machine.deliver(some[0], len(some), rng.random() < 0.5)
        elif event == "g":
            machine.advance(some, rng.random() < 0.7)
        elif event == "c":
            machine.commit()
        elif event == "C":
            machine.checkpoints()
        elif event == "k":
            machine.finish_copy(some[0], rng.random() < 0.5)
        elif event == "d":
            machine.crash_and_damage_system_file(some[0], rng.choice(sorted(DAMAGES)))
        elif event == "x":
            machine.give_up(some[0])
        else:
            machine.crash(list(dict.fromkeys(some)), rng.random() < 0.5)
        machine.one_cluster()
    machine.teardown()


def test_a_thousand_histories_with_outages() -> None:
    for seed in range(1000):
        walk(seed)


def test_model_detects_a_lost_commit(monkeypatch: pytest.MonkeyPatch) -> None:
    def last_one_stays_away() -> Restarts:
        machine = Restarts()
        machine.begin(True)
        machine.crash(["n1"], True)
        machine.commit()
        machine.checkpoints()
        machine.crash(["n2", "n3"], True)
        machine.advance(["n1"] * 3, True)
        return machine

    assert last_one_stays_away().nodes["n1"].stage == "published"
    monkeypatch.setitem(
        globals(), "decision", lambda me, states, **_: StartDecision("bootstrap", "", tuple({*NODES} - {*states}))
    )
    with pytest.raises(AssertionError, match="is on a disk"):
        last_one_stays_away()


def test_abandoned_timeline_is_never_resumed() -> None:
    machine = Restarts()
    machine.begin(True)
    # n3 continues alone, then loses power.
    machine.crash(["n1", "n2"], True)
    for _ in range(5):
        machine.commit()
        machine.checkpoints()
    machine.crash(["n3"], True)
    # The others time out and force a start.
    machine.advance(["n1", "n2"] * 2, True)
    machine.give_up("n1")
    machine.advance(["n1", "n2"], True)
    assert [machine.nodes[name].stage for name in NODES] == ["running", "running", "off"]
    for _ in range(2):
        machine.commit()
        machine.checkpoints()
    # All power is lost, and n3 comes back with the others.
    machine.crash(list(NODES), True)
    history = machine.nodes["n1"].commits
    machine.advance(list(NODES) * 2, True)
    assert [machine.nodes[name].stage for name in NODES] == ["running", "running", "published"]
    assert machine.clusters[-1].commits == history


def test_excluded_node_does_not_start_alone() -> None:
    """Its system file shows that the others went down first, but they have since forced a start without it."""
    machine = Restarts()
    machine.begin(True)
    for name in NODES[:2]:
        machine.crash([name], True)
        machine.commit()
        machine.checkpoints()
    machine.crash(["n3"], True)
    machine.advance(["n1", "n2"] * 2, True)
    machine.give_up("n1")
    machine.advance(["n1", "n2"], True)
    for _ in range(9):
        machine.commit()
        machine.checkpoints()
    machine.crash(["n1", "n2"], True)
    machine.advance(["n3"] * 3, True)
    assert machine.nodes["n3"].stage == "published"
    machine.advance(["n1", "n2"] * 2, True)
    assert [machine.nodes[name].stage for name in NODES] == ["running", "running", "published"]


def test_node_that_rejoined_through_a_now_empty_node_is_awaited() -> None:
    """n2 recorded n1 as down, and missed that it rejoined n3. n3 lost that record in an interrupted node restart."""
    machine = Restarts()
    machine.begin(True)
    for name in ("n1", "n2"):
        machine.crash([name], True)
        machine.checkpoints()
    machine.advance(["n1"] * 3, True)
    machine.finish_copy("n1", True)
    machine.commit()
    machine.checkpoints()
    machine.crash(["n3"], True)
    machine.advance(["n3"] * 3, True)
    machine.crash(["n1", "n3"], True)
    machine.advance(["n2", "n3"] * 3, True)
    assert [machine.nodes[name].stage for name in NODES] == ["off", "published", "published"]
