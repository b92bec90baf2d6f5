"""How NDB's data nodes begin after a total outage: literal cases, and every order of events on three nodes."""

from __future__ import annotations

import random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from quorate.agents.common.timeline import Survey, Timeline, can_follow
from quorate.agents.common.timeline import newest as newest_timeline
from quorate.agents.ndb import sysfile as ndb_sysfile
from quorate.agents.ndb.election import GONE, RUN, UNREADABLE, WAIT, Decision, Word, decide, forked, forsaken
from tests.support.damage import DAMAGES
from tests.support.fake_host import FakeFiles
from tests.support.ndb_files import sysfile

NODES = ("n1", "n2", "n3")
ONE_GROUP = (NODES,)
RUNS, DIED = Word(RUN), Word(GONE)


def at(newest: int, given_up: str = "", **down: int) -> Word:
    """A stopped node whose data go to checkpoint *newest*, made without those in *down*."""
    return Word(WAIT, newest, down, frozenset(given_up.split()))


def decision(me: str, said: dict[str, Word], quorate: bool = True, **timelines: Any) -> Decision:
    return decide(me, ONE_GROUP, said, quorate=quorate, **timelines)


# --- literal cases


@pytest.mark.parametrize(
    ("said", "action", "without"),
    [
        # All are here: NDB finds the newest data itself, and forms a new cluster of empty directories.
        ({"n1": at(9), "n2": at(8), "n3": at(7)}, "start", ()),
        ({"n1": at(0), "n2": at(0), "n3": at(0)}, "start", ()),
        ({"n1": at(0), "n2": at(9), "n3": at(UNREADABLE)}, "wait", ()),
        # Somebody serves.
        ({"n1": at(9), "n2": RUNS}, "join", ()),
        ({"n1": at(0), "n2": at(5), "n3": RUNS}, "join", ()),
        # Who stays away was down before the others.
        ({"n1": at(90, n3=20), "n2": at(90, n3=20)}, "start", ("n3",)),
        ({"n1": at(50), "n2": at(90, n3=20)}, "start", ("n3",)),
        ({"n1": at(90, n2=70, n3=20)}, "start", ("n2", "n3")),
        ({"n1": at(0), "n2": at(90, n1=70, n3=20)}, "start", ("n3",)),
        # It may have come back by way of one that outlived these data, and has none of its own to tell.
        ({"n1": at(0), "n2": at(90, n3=20)}, "wait", ()),
        # Who stays away was there to the end.
        ({"n1": at(90), "n2": at(90)}, "wait", ()),
        ({"n1": at(90), "n2": at(95, n1=90)}, "wait", ()),
        ({"n1": at(90, n2=70)}, "wait", ()),
        # It has been waited for, by one of them.
        ({"n1": at(90), "n2": at(90, given_up="n3")}, "start", ("n3",)),
        ({"n1": at(90, given_up="n3")}, "wait", ()),
        ({"n1": at(90, given_up="n2 n3")}, "start", ("n2", "n3")),
        # It has only just died: Pacemaker is about to start it.
        ({"n1": at(90), "n2": at(90, given_up="n3"), "n3": DIED}, "wait", ()),
        # Nobody knows what a directory that cannot be read says of the others.
        ({"n1": at(UNREADABLE), "n2": at(90, n3=20)}, "wait", ()),
        # Nobody here has data: the missing one may, and no waiting changes that.
        ({"n1": at(0), "n2": at(0, given_up="n3")}, "wait", ()),
        # Its own word has not come back.
        ({"n2": at(9), "n3": at(9)}, "wait", ()),
    ],
)
def test_decisions(said: dict[str, Word], action: str, without: tuple[str, ...]) -> None:
    found = decision("n1", said)
    assert (found.action, found.without) == (action, without)


def test_only_what_was_not_proven_is_called_missing() -> None:
    assert not decision("n1", {"n1": at(90, n3=20), "n2": at(90, n3=20)}).unproven
    assert decision("n1", {"n1": at(90, given_up="n3"), "n2": at(90)}).unproven


def test_without_quorum_nobody_begins_but_joining_is_free() -> None:
    assert decision("n1", {"n1": at(9), "n2": at(9), "n3": at(9)}, quorate=False).action == "wait"
    assert decision("n1", {"n1": at(9), "n2": RUNS}, quorate=False).action == "join"


def test_two_that_went_on_without_each_other_are_left_to_the_operator() -> None:
    said = {"n1": at(200, n2=100), "n2": at(150, n1=100), "n3": at(150, n1=100)}
    assert forked(said) == ("n1", "n2")
    found = decision("n3", said)
    assert found.action == "refuse"
    assert "n1 and n2" in found.why
    # One of them was only started again, and has nothing of its own.
    assert forked({"n1": at(200, n2=100), "n2": at(100, n1=60)}) is None
    assert forked({"n1": at(200, n2=100), "n2": at(101, n1=60)}) is None


def test_each_group_needs_somebody_with_data() -> None:
    groups = (("n1", "n2"), ("n3", "n4"))
    said = {"n1": at(9, n3=5, n4=5), "n2": at(9, n3=5, n4=5)}
    found = decide("n1", groups, said, quorate=True)
    assert (found.action, found.why) == ("wait", "none of n3, n4 is available with data")
    said["n3"] = at(9, n4=5)
    said["n1"] = said["n2"] = at(9, n4=5)
    assert decide("n1", groups, said, quorate=True).without == ("n4",)


@pytest.mark.parametrize(
    ("said", "expected"),
    [({"n2": at(1)}, True), ({"n2": at(1), "n3": at(2)}, False), ({"n2": at(1), "n3": DIED}, True), ({}, True)],
)
def test_who_is_waited_for_in_vain(said: dict[str, Word], expected: bool) -> None:
    assert forsaken("n1", NODES, {"n1": at(3), **said}) is expected


names = st.sampled_from(NODES)
words = st.one_of(
    st.just(RUNS),
    st.builds(
        lambda newest, down, given_up, take: Word(WAIT, newest, down, frozenset(given_up), take),
        st.integers(-1, 9),
        st.dictionaries(names, st.integers(0, 9)),
        st.sets(names),
        st.integers(0, 1 << 50),
    ),
)


@given(words)
def test_a_word_comes_back(word: Word) -> None:
    back = Word.decode(word.encode())
    assert back is not None
    assert back.encode() == word.encode()
    assert (back.phase, back.down, back.given_up, back.take) == (word.phase, word.down, word.given_up, word.take)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "gone",
        "run:1:2",
        "wait",
        "wait:1:2:3",
        "wait:1:²::",
        "wait:1:2:n1:",
        "wait:1:2:=3:",
        "wait:x:2::",
        "go:1:2::",
    ],
)
def test_what_nobody_wrote_is_nothing(text: str) -> None:
    assert Word.decode(text) is None


# --- every order of events


class Cluster:
    """Data nodes that serve together. *last* is each node's last checkpoint, as they know it."""

    def __init__(self, checkpoint: int, commits: frozenset[int], last: dict[str, int]) -> None:
        self.checkpoint = checkpoint
        self.commits = commits
        self.last = last
        self.members: set[str] = set()


class Node:
    """*stage* is how far the node's start is; *checkpoint*, *down* and *commits* are on its disk."""

    def __init__(self) -> None:
        self.stage = "off"
        self.checkpoint = 0
        self.down: dict[str, int] = {}
        self.commits: frozenset[int] = frozenset()
        self.seen = 0
        self.take = 0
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
    """Three data nodes, each acting on what has been delivered to it so far of one totally ordered list of writes.

    The agent's protocol around ``decide``: a word says what the disk holds when nothing changes it, and nothing is
    decided before it has come back. NDB's part: data nodes that wait begin when each that nobody excuses is among them,
    with the newest of their data; who comes later is brought up to date, and has nothing to start from until that is
    done. A crash leaves the last word standing until Pacemaker has cleaned up.
    """

    hears_itself = True

    def __init__(self) -> None:
        super().__init__()
        self.log: list[tuple[str, Word | None]] = []
        self.nodes = {name: Node() for name in NODES}
        self.clusters: list[Cluster] = []
        self.next = 0
        self.written_off: frozenset[int] = frozenset()

    @initialize(up=st.booleans())
    def begin(self, up: bool) -> None:
        if up:
            for _ in range(4):
                self.go_on(list(NODES), True)
            assert self.clusters[0].members == set(NODES)
            self.commit()
            self.checkpoints()

    # what everybody hears

    def write(self, name: str, word: Word | None) -> None:
        self.log.append((name, word))

    def view(self, name: str) -> dict[str, Word]:
        said: dict[str, Word] = {}
        for writer, word in self.log[: self.nodes[name].seen]:
            if word is None:
                said.pop(writer, None)
            else:
                said[writer] = word
        for node in NODES:
            if node != name and self.home(node):
                said[node] = RUNS
            elif node in said and said[node].phase == RUN:
                said[node] = DIED
        if self.hears_itself and name in said and said[name].take != self.nodes[name].take:
            del said[name]
        return said

    def home(self, name: str) -> Cluster | None:
        return next((cluster for cluster in self.clusters if name in cluster.members), None)

    @rule(name=names, some=st.integers(1, 4), everything=st.booleans())
    def hear(self, name: str, some: int, everything: bool) -> None:
        node = self.nodes[name]
        node.seen = len(self.log) if everything else min(len(self.log), node.seen + some)

    # a start

    @rule(order=st.lists(names, min_size=1, max_size=4), hears=st.booleans())
    def go_on(self, order: list[str], hears: bool) -> None:
        """Each of *order* in turn does what comes next for it, with all the news or with what it knew."""
        steps = {"off": self.speak, "spoken": self.decide, "joining": self.join, "crashed": self.clean_up}
        for name in order:
            if hears:
                self.nodes[name].seen = len(self.log)
            step = steps.get(self.nodes[name].stage)
            if step:
                step(name)
            self.gather()

    def speak(self, name: str) -> None:
        node = self.nodes[name]
        self.next += 1
        node.take, node.given_up = self.next, frozenset()
        node.stage = "spoken"
        self.write(name, Word(WAIT, node.read_checkpoint(), node.down, take=node.take))

    @rule(name=names)
    def give_up(self, name: str) -> None:
        """It has waited long enough for whom it has not heard."""
        node = self.nodes[name]
        silent = frozenset(NODES) - self.view(name).keys() - {name}
        if node.stage == "spoken" and len(silent) == 1:
            node.given_up = silent
            self.write(name, Word(WAIT, node.read_checkpoint(), node.down, node.given_up, node.take))

    def decide(self, name: str) -> None:
        node = self.nodes[name]
        states = self.view(name)
        timelines = {other: self.nodes[other].timeline for other in states}
        survey = Survey(3, timelines, {other: state.newest for other, state in states.items() if state.newest > 0})
        found = decision(name, states, diverged=survey.diverged, timeline_is_current=survey.is_current)
        if found.action == "join":
            target = newest_timeline(timelines[other] for other in states if states[other].phase == RUN)
            if not node.checkpoint or can_follow(node.timeline, None if node.damage else node.checkpoint, target):
                node.stage, node.timeline = "joining", target
        elif found.action == "start":
            node.stage = "waiting"
            node.without = frozenset(found.without)
            node.timeline = survey.fork(found.without) if found.unproven else survey.timeline
            if found.unproven:
                self.written_off |= self.on_disk(*found.without) - self.on_disk(*({*NODES} - {*found.without}))

    @rule(name=names, damage=st.sampled_from(sorted(DAMAGES)))
    def crash_and_damage_system_file(self, name: str, damage: str) -> None:
        self.crash([name], True)
        if self.nodes[name].checkpoint:
            self.nodes[name].damage = damage

    def gather(self) -> None:
        """NDB begins when everybody is there that nobody excuses."""
        waiting = {name for name in NODES if self.nodes[name].stage == "waiting"}
        excused = frozenset().union(*(self.nodes[name].without for name in waiting))
        if not waiting or set(NODES) - waiting - excused:
            return
        running = next((cluster for cluster in self.clusters if cluster.members), None)
        if running:
            # It finds them, and joins.
            for name in waiting:
                self.nodes[name].stage = "joining"
            return
        assert not any(self.nodes[name].damage for name in waiting), "NDB may erase a directory that it cannot read"
        first = max(sorted(waiting), key=lambda name: self.nodes[name].checkpoint)
        newest = self.nodes[first]
        lost = self.on_disk(*NODES) - newest.commits - self.written_off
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
            # They are gone: it says again what it holds.
            self.speak(name)
            return
        # From now until it has everything, its disk is nothing to start from.
        node.checkpoint, node.down, node.commits, node.damage = 0, {}, frozenset(), ""
        node.stage = "copying"

    @rule(name=names, said=st.booleans())
    def copied(self, name: str, said: bool) -> None:
        node = self.nodes[name]
        cluster = next((cluster for cluster in self.clusters if cluster.members), None)
        if node.stage == "copying" and cluster:
            cluster.members.add(name)
            node.timeline = newest_timeline(self.nodes[member].timeline for member in cluster.members)
            node.stage = "running"
            self.checkpoints()
            if said:
                self.write(name, RUNS)

    # life and death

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
                node.checkpoint, node.commits = cluster.checkpoint, cluster.commits
                node.down = {other: last for other, last in cluster.last.items() if other not in cluster.members}

    @rule(dying=st.lists(names, min_size=1, max_size=3, unique=True), machine=st.booleans())
    def crash(self, dying: list[str], machine: bool) -> None:
        """One after the other; with its *machine* goes what a node had said."""
        for name in dying:
            node = self.nodes[name]
            for cluster in self.clusters:
                cluster.members.discard(name)
            if node.stage != "off":
                node.stage = "crashed"
            if machine:
                self.clean_up(name)
        if not any(cluster.members for cluster in self.clusters):
            for node in self.nodes.values():
                if node.stage == "copying":
                    node.stage = "crashed"

    def clean_up(self, name: str) -> None:
        self.write(name, None)
        self.nodes[name].stage = "off"

    # what must hold

    @invariant()
    def one_cluster(self) -> None:
        assert sum(bool(cluster.members) for cluster in self.clusters) <= 1

    def teardown(self) -> None:
        """However it came here: stop all, start all, and they serve together, except for a diverged node."""
        for name in NODES:
            self.nodes[name].damage = ""
            self.crash([name], True)
        for _ in range(5):
            self.go_on(list(NODES), True)
            for name in NODES:
                self.copied(name, True)
        serving = [name for name in NODES if self.home(name)]
        assert len(serving) >= 2
        for name in set(NODES).difference(serving):
            assert self.nodes[name].timeline != self.nodes[serving[0]].timeline


Restarts.TestCase.settings = settings(max_examples=60, stateful_step_count=40, deadline=None)
TestEveryOrderOfEvents = Restarts.TestCase


def walk(seed: int) -> None:
    """Forty events in a random order that outages are frequent in."""
    rng = random.Random(seed)
    machine = Restarts()
    machine.begin(rng.random() < 0.5)
    for _ in range(40):
        some = rng.choices(NODES, k=rng.randint(1, 4))
        event = rng.choice("hhgggggcCkrxd")
        if event == "h":
            machine.hear(some[0], len(some), rng.random() < 0.5)
        elif event == "g":
            machine.go_on(some, rng.random() < 0.7)
        elif event == "c":
            machine.commit()
        elif event == "C":
            machine.checkpoints()
        elif event == "k":
            machine.copied(some[0], rng.random() < 0.5)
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


def test_the_machine_knows_a_lost_commit(monkeypatch: pytest.MonkeyPatch) -> None:
    def last_one_stays_away() -> Restarts:
        machine = Restarts()
        machine.begin(True)
        machine.crash(["n1"], True)
        machine.commit()
        machine.checkpoints()
        machine.crash(["n2", "n3"], True)
        machine.go_on(["n1"] * 3, True)
        return machine

    assert last_one_stays_away().nodes["n1"].stage == "spoken"
    monkeypatch.setitem(globals(), "decision", lambda me, said, **_: Decision("start", "", tuple({*NODES} - {*said})))
    with pytest.raises(AssertionError, match="is on a disk"):
        last_one_stays_away()


def test_a_history_that_was_written_off_is_not_taken_up_again() -> None:
    machine = Restarts()
    machine.begin(True)
    # n3 goes on alone, and its machine is lost.
    machine.crash(["n1", "n2"], True)
    for _ in range(5):
        machine.commit()
        machine.checkpoints()
    machine.crash(["n3"], True)
    # The others have waited for it, and go on.
    machine.go_on(["n1", "n2"] * 2, True)
    machine.give_up("n1")
    machine.go_on(["n1", "n2"], True)
    assert [machine.nodes[name].stage for name in NODES] == ["running", "running", "off"]
    for _ in range(2):
        machine.commit()
        machine.checkpoints()
    # All power is lost, and n3 comes back with the others.
    machine.crash(list(NODES), True)
    history = machine.nodes["n1"].commits
    machine.go_on(list(NODES) * 2, True)
    assert [machine.nodes[name].stage for name in NODES] == ["running", "running", "spoken"]
    assert machine.clusters[-1].commits == history


def test_one_that_was_left_behind_begins_nothing_though_it_hears_nobody() -> None:
    """Its disk says that the others had gone before it, and they were given it up since."""
    machine = Restarts()
    machine.begin(True)
    for name in NODES[:2]:
        machine.crash([name], True)
        machine.commit()
        machine.checkpoints()
    machine.crash(["n3"], True)
    machine.go_on(["n1", "n2"] * 2, True)
    machine.give_up("n1")
    machine.go_on(["n1", "n2"], True)
    for _ in range(9):
        machine.commit()
        machine.checkpoints()
    machine.crash(["n1", "n2"], True)
    machine.go_on(["n3"] * 3, True)
    assert machine.nodes["n3"].stage == "spoken"
    machine.go_on(["n1", "n2"] * 2, True)
    assert [machine.nodes[name].stage for name in NODES] == ["running", "running", "spoken"]


def test_one_that_came_back_by_way_of_a_node_that_is_empty_now_is_waited_for() -> None:
    """n2 saw n1 go, and not that it joined n3 afterwards; n3 could tell, but was being brought up to date itself."""
    machine = Restarts()
    machine.begin(True)
    for name in ("n1", "n2"):
        machine.crash([name], True)
        machine.checkpoints()
    machine.go_on(["n1"] * 3, True)
    machine.copied("n1", True)
    machine.commit()
    machine.checkpoints()
    machine.crash(["n3"], True)
    machine.go_on(["n3"] * 3, True)
    machine.crash(["n1", "n3"], True)
    machine.go_on(["n2", "n3"] * 3, True)
    assert [machine.nodes[name].stage for name in NODES] == ["off", "spoken", "spoken"]
