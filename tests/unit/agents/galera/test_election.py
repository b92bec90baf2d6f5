"""The Galera election: examples, properties, and a state machine that interleaves events on three nodes."""

from __future__ import annotations

from collections.abc import Callable
from itertools import product

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from quorate.agents.galera.agent import Galera
from quorate.agents.galera.bootstrap import Bootstrapper
from quorate.agents.galera.election import decide, earlier_joiners, peers_not_starting, peers_yet_to_acknowledge
from quorate.agents.galera.join import Joiner
from quorate.agents.galera.monitor import blocks_election
from quorate.agents.galera.state import (
    BOOT,
    DISK_FULL,
    INCOMPLETE_SST,
    INTERRUPTED_DDL,
    JOIN,
    NO_UUID,
    NON_PRIMARY,
    NORMAL,
    RUN,
    SAFE_TO_BOOTSTRAP,
    STANDALONE,
    SYNC,
    UNKNOWN,
    UNREACHABLE,
    WAIT,
    GaleraState,
)
from quorate.lib.ocf.params import Params
from quorate.lib.rc import OcfError
from quorate.lib.system.host import Result
from tests.support.calling import RecordingLog, context
from tests.support.damage import DAMAGES
from tests.support.fake_host import FakeCluster, FakeHost
from tests.support.galera_node import gvwstate

PEERS = ("n1", "n2", "n3")
U = "6b1e0000-0000-0000-0000-000000000001"
V = "6b1e0000-0000-0000-0000-000000000002"


def wait(seqno: int, safe: bool = False, uuid: str = U) -> GaleraState:
    return GaleraState(WAIT, uuid, seqno, SAFE_TO_BOOTSTRAP if safe else NORMAL)


FRESH = GaleraState(WAIT)
BOOTS = GaleraState(BOOT, U, 9)
RUNS = GaleraState(RUN, U)
OUTSIDE = GaleraState(NON_PRIMARY, U)


def action(me: str, states: dict[str, GaleraState], quorate: bool = True) -> str:
    return decide(me, PEERS, states, quorate=quorate).action


# --- examples


def test_the_views_of_exactly_half_of_the_nodes_prove_nothing() -> None:
    states = {"n1": GaleraState(WAIT, U, 9, view=("a", "b")), "n2": GaleraState(WAIT, U, 8, view=("b", "a"))}
    assert decide("n1", PEERS, states, quorate=True).action == "bootstrap"
    assert decide("n1", (*PEERS, "n4"), states, quorate=True).action == "wait"


def test_failed_bootstraps_break_a_tie_but_never_outweigh_newer_data() -> None:
    def failed(seqno: int, failures: int) -> GaleraState:
        state = GaleraState.decode(GaleraState(WAIT, U, seqno, view=("a", "b"), failures=failures).encode())
        assert state
        return state

    def elected(*states: GaleraState) -> list[str]:
        return [node for node in PEERS if action(node, dict(zip(PEERS, states, strict=True))) == "bootstrap"]

    assert elected(failed(9, 1), wait(9), wait(9)) == ["n2"]
    assert elected(failed(9, 2), failed(9, 2), failed(9, 1)) == ["n3"]
    assert elected(failed(9, 5), wait(8), wait(8)) == ["n1"]


@pytest.mark.parametrize(
    ("me", "states", "expected"),
    [
        # All present: the newest data wins, then the last to leave, then the order of the peers.
        ("n3", {"n1": wait(8), "n2": wait(9), "n3": wait(10)}, "bootstrap"),
        ("n1", {"n1": wait(8), "n2": wait(9), "n3": wait(10)}, "wait"),
        ("n2", {"n1": wait(9), "n2": wait(9, True), "n3": wait(9)}, "bootstrap"),
        ("n1", {"n1": wait(9), "n2": wait(9, True), "n3": wait(9)}, "wait"),
        ("n1", {"n1": wait(9), "n2": wait(9), "n3": wait(9)}, "bootstrap"),
        ("n1", {"n1": FRESH, "n2": FRESH, "n3": FRESH}, "bootstrap"),
        ("n2", {"n1": FRESH, "n2": FRESH, "n3": FRESH}, "wait"),
        ("n2", {"n1": FRESH, "n2": wait(0), "n3": FRESH}, "bootstrap"),
        # A node has not published its position.
        ("n1", {"n1": wait(9), "n2": wait(8)}, "wait"),
        ("n1", {"n1": wait(9)}, "wait"),
        ("n1", {"n1": FRESH, "n2": FRESH}, "wait"),
        ("n1", {"n1": GaleraState(WAIT, NO_UUID, -1, SAFE_TO_BOOTSTRAP), "n2": FRESH}, "wait"),
        # The last to leave need not wait for the others.
        ("n2", {"n2": wait(9, True)}, "bootstrap"),
        ("n1", {"n1": wait(8), "n2": wait(9, True)}, "wait"),
        # A peer is running or bootstrapping.
        ("n1", {"n1": wait(99, True), "n2": RUNS}, "join"),
        ("n1", {"n1": wait(99, True), "n2": wait(1), "n3": BOOTS}, "wait"),
        ("n1", {"n1": wait(9), "n2": BOOTS, "n3": RUNS}, "join"),
        # A node's own BOOT does not block it.
        ("n1", {"n1": BOOTS, "n2": wait(8), "n3": wait(8)}, "bootstrap"),
        # A non-primary server may have newer data.
        ("n1", {"n1": wait(9, True), "n2": wait(8), "n3": OUTSIDE}, "wait"),
        ("n1", {"n1": wait(9), "n2": RUNS, "n3": OUTSIDE}, "join"),
        # Sequence numbers of different clusters cannot be compared.
        ("n1", {"n1": wait(9), "n2": wait(5, uuid=V), "n3": wait(8)}, "refuse"),
        ("n1", {"n1": wait(9, True), "n2": wait(5, uuid=V)}, "refuse"),
    ],
)
def test_decisions(me: str, states: dict[str, GaleraState], expected: str) -> None:
    assert action(me, states) == expected


@pytest.mark.parametrize(
    ("states", "expected"),
    [
        ({"n2": wait(1)}, True),
        # Both starts may already have failed.
        ({"n2": wait(1), "n3": wait(2)}, True),
        ({"n2": wait(1), "n3": GaleraState(UNREACHABLE, U)}, True),
        ({"n2": wait(1), "n3": OUTSIDE}, True),
        ({"n2": BOOTS}, False),
        ({"n2": GaleraState(JOIN, U)}, False),
        # n2 cannot join the non-primary n3.
        ({"n2": GaleraState(JOIN, U), "n3": OUTSIDE}, True),
    ],
)
def test_peers_not_starting(states: dict[str, GaleraState], expected: bool) -> None:
    assert peers_not_starting("n1", PEERS, {"n1": wait(3), **states}) is expected


@pytest.mark.parametrize(
    ("states", "expected"),
    [
        ({"n1": RUNS, "n3": wait(1)}, ()),
        ({"n1": wait(1), "n3": RUNS}, ("n1",)),
        ({"n1": RUNS, "n3": GaleraState(JOIN, U)}, ("n3",)),
        ({"n1": wait(1), "n3": GaleraState(JOIN, U)}, ("n1", "n3")),
        ({"n1": RUNS, "n3": GaleraState(SYNC, U)}, ("n3",)),
        ({"n1": RUNS, "n3": GaleraState("transfer", U)}, ()),
    ],
)
def test_join_order(states: dict[str, GaleraState], expected: tuple[str, ...]) -> None:
    assert earlier_joiners("n2", PEERS, {"n2": wait(3), **states}) == expected


def test_node_that_crashed_while_starting_joins_last() -> None:
    states = {"n1": GaleraState(WAIT, U, 3, failures=1), "n2": RUNS, "n3": wait(3)}
    assert earlier_joiners("n1", PEERS, states) == ("n3",)
    assert earlier_joiners("n3", PEERS, states) == ()


@pytest.mark.parametrize(
    ("states", "expected"),
    [
        ({"n2": wait(1)}, True),
        ({"n2": wait(1), "n3": RUNS}, False),
        ({"n2": wait(1), "n3": BOOTS}, False),
        ({"n2": wait(1), "n3": OUTSIDE}, True),
        ({"n2": OUTSIDE, "n3": OUTSIDE}, False),
        ({"n2": GaleraState(JOIN, U)}, False),
        ({}, False),
    ],
)
def test_non_primary_server_blocks_the_election(states: dict[str, GaleraState], expected: bool) -> None:
    assert blocks_election("n1", {"n1": OUTSIDE, **states}) is expected


def test_bootstrap_needs_quorum_but_join_does_not() -> None:
    everybody = {"n1": wait(9, True), "n2": wait(8), "n3": wait(8)}
    assert action("n1", everybody, quorate=False) == "wait"
    assert action("n1", {"n1": wait(9), "n2": RUNS}, quorate=False) == "join"


@pytest.mark.parametrize(
    "states",
    [
        # A stale flag: n1 once left last, and the others later started without it.
        {"n1": wait(10, True), "n2": wait(20)},
        # Two flags.
        {"n1": wait(10, True), "n2": wait(20, True)},
    ],
)
def test_safe_to_bootstrap_never_beats_a_higher_seqno(states: dict[str, GaleraState]) -> None:
    # Regression: with a node missing, the first node with the flag was elected regardless of the seqnos.
    assert action("n1", states) != "bootstrap"


def test_reasons_name_the_node() -> None:
    assert "n3" in decide("n1", PEERS, {"n1": wait(1), "n2": wait(2)}, quorate=True).reason


# --- properties of the decision

positions = st.builds(
    lambda fresh, seqno, safe: FRESH if fresh else wait(seqno, safe), st.booleans(), st.integers(0, 3), st.booleans()
)


@given(st.tuples(positions, positions, positions))
def test_with_all_present_exactly_one_is_chosen_and_it_has_the_newest_data(held: tuple[GaleraState, ...]) -> None:
    states = dict(zip(PEERS, held, strict=True))
    chosen = [name for name in PEERS if action(name, states) == "bootstrap"]
    assert len(chosen) == 1
    assert states[chosen[0]].seqno == max(p.seqno for p in held)
    assert {action(name, states) for name in PEERS if name not in chosen} == {"wait"}


node_states = st.one_of(positions, st.sampled_from([BOOTS, RUNS, OUTSIDE, GaleraState(SYNC, U), wait(3, uuid=V)]))


@given(st.dictionaries(st.sampled_from(PEERS), node_states), st.sampled_from(PEERS), st.booleans())
def test_no_bootstrap_while_a_peer_is_active(states: dict[str, GaleraState], me: str, quorate: bool) -> None:
    states.setdefault(me, wait(2))
    decision = action(me, states, quorate)
    others = [p for n, p in states.items() if n != me]
    if decision == "bootstrap":
        assert quorate
        assert all(p.phase == WAIT for p in others)
        assert len({p.uuid for p in states.values() if not p.fresh}) <= 1
    if decision == "join":
        assert any(p.phase == RUN for p in others)


@given(st.dictionaries(st.sampled_from(PEERS), node_states), st.booleans())
def test_same_states_never_elect_two_nodes(states: dict[str, GaleraState], quorate: bool) -> None:
    assert sum(action(name, states, quorate) == "bootstrap" for name in states if states[name].phase == WAIT) <= 1


def all_states(me: int) -> list[GaleraState | None]:
    """Return the possible states of node index *me*, given two seqnos and two clusters. None means absent."""
    ids = ("a", "b", "c")
    mine = ids[me]
    others = [each for each in ids if each != ids[me]]
    views = [(), (mine,), *((mine, other) for other in others), (mine, *others)]
    data = [
        GaleraState(WAIT, U, seqno, state)
        for seqno in (1, 2)
        for state in (SAFE_TO_BOOTSTRAP, DISK_FULL, INTERRUPTED_DDL)
    ]
    data += [GaleraState(WAIT, U, seqno, NORMAL, view=view) for seqno in (1, 2) for view in views]
    data += [FRESH, GaleraState(WAIT, condition=INCOMPLETE_SST), wait(2, uuid=V)]
    return [None, *data, *(GaleraState(phase, U, 2) for phase in (BOOT, JOIN, SYNC, RUN, NON_PRIMARY, UNREACHABLE))]


def test_no_combination_of_states_causes_split_brain_or_loses_a_commit() -> None:
    """Exhaustive over three nodes, with and without approval to lose the absent ones."""
    bootstraps = 0
    for held in product(*(all_states(number) for number in range(3))):
        states = {name: position for name, position in zip(PEERS, held, strict=True) if position}
        absent = frozenset(PEERS).difference(states)
        for lost in {frozenset[str](), absent}:
            waiting = [name for name in states if states[name].phase == WAIT]
            decisions = {name: decide(name, PEERS, states, quorate=True, lost=lost) for name in waiting}
            chosen = [name for name in waiting if decisions[name].action == "bootstrap"]
            assert len(chosen) <= 1, states
            if not chosen:
                # Liveness: if all nodes are waiting with data of the same cluster, one must be elected.
                stuck = len(waiting) == 3 and len({each.uuid for each in states.values()} - {NO_UUID}) == 1
                assert not stuck, states
                continue
            bootstraps += 1
            (first,) = chosen
            assert waiting == list(states), "a server is running, or its position is unknown"
            assert len({states[name].uuid for name in waiting if not states[name].fresh}) <= 1
            assert states[first].seqno == max(states[name].seqno for name in waiting)
            if absent and states[first].condition != SAFE_TO_BOOTSTRAP:
                alone = all(states[name].view and len(states[name].view) <= len(waiting) for name in waiting)
                assert not states[first].fresh
                assert lost or (alone and len(waiting) == 2), "an absent peer may have newer data"
    assert bootstraps > 1000


@given(node_states)
def test_state_encoding_round_trips(position: GaleraState) -> None:
    decoded = GaleraState.decode(position.encode())
    assert decoded is not None
    assert decoded.encode() == position.encode()
    assert decoded.phase == position.phase
    assert decoded.uuid == position.uuid


@pytest.mark.parametrize("text", ["", "run", "wait", "wait:U", "wait:U:x:1", "wait:U::1", "dance:U:1:1", "run:U:1"])
def test_malformed_state_is_ignored(text: str) -> None:
    assert GaleraState.decode(text) is None


def test_unrecognised_condition_is_neither_empty_nor_comparable() -> None:
    for uuid in (U, NO_UUID):
        decoded = GaleraState.decode(f"wait:{uuid}:5:other")
        assert decoded is not None
        assert decoded.empty is False
        assert decoded.comparable is False


@pytest.mark.parametrize("text", ["wait:U:--5:1", "wait:U:²:1", "boot:U:-:0"])
def test_malformed_seqno_is_ignored(text: str) -> None:
    # int() raises ValueError after lstrip().isdigit().
    assert GaleraState.decode(text) is None


# --- state machine


class Cluster:
    """A Galera primary component."""

    def __init__(self, seqno: int) -> None:
        self.seqno = seqno
        self.members: set[str] = set()
        self.primary = True


class Node:
    """A model node. *stage* is the progress of its start; *delivered* counts the attrd writes that it has seen."""

    def __init__(self, seqno: int, safe: bool) -> None:
        self.stage = "off"
        self.seqno = seqno
        self.safe = safe
        self.cluster: Cluster | None = None
        self.delivered = 0
        self.wrote = 0
        self.incarnation = 0
        self.view: tuple[str, ...] = ()
        self.joining = False
        self.damaged: dict[str, str] = {}

    def read_position(self) -> GaleraState:
        """Write the state files, damage them, and return what the real agent makes of them."""
        host = FakeHost()
        agent = agent_on(host)
        uuid = U if self.seqno >= 0 else NO_UUID
        host.commands["/usr/sbin/mariadbd"] = Result(0, "", f"WSREP: Recovered position: {uuid}:{self.seqno}")
        files = {"grastate.dat": f"uuid: {uuid}\nseqno: {self.seqno}\nsafe_to_bootstrap: {self.safe:d}\n"}
        if self.view and not self.joining:
            files["gvwstate.dat"] = gvwstate(*self.view)
        for name, text in files.items():
            content = DAMAGES[self.damaged[name]](text.encode()) if name in self.damaged else text.encode()
            host.files.remove(f"/var/lib/mysql/{name}")
            if content is not None:
                host.files.content[f"/var/lib/mysql/{name}"] = content
        return agent.starting_node().position()


class Election(RuleBasedStateMachine):
    """Three nodes, each acting on its own prefix of one totally ordered log of attrd writes.

    This models the agent's protocol around ``decide``. An elected node publishes BOOT and confirms the election once
    that write is visible. A joiner withdraws its position. A stop clears the state before the server exits, whereas a
    crash leaves it published. The tests further down check that the real agent follows this protocol.
    """

    confirms_election = True
    joiner_withdraws = True
    waits_for_acknowledgement = True

    def __init__(self) -> None:
        super().__init__()
        self.log: list[tuple[str, str]] = []
        self.nodes: dict[str, Node] = {}
        self.lost = ""

    @initialize(
        up=st.booleans(),
        seqnos=st.tuples(*[st.integers(0, 2)] * 3),
        last=st.sampled_from(["", "n1", "n2", "n3"]),
        fresh=st.booleans(),
    )
    def begin(self, up: bool, seqnos: tuple[int, ...], last: str, fresh: bool) -> None:
        for name, seqno in zip(PEERS, seqnos, strict=True):
            # The last node to shut down cleanly has every commit.
            if fresh:
                held = -1
            elif name == last:
                held = max(seqnos)
            else:
                held = seqno
            self.nodes[name] = Node(held, name == last and not fresh)
        if up:
            for _ in range(10):
                self.advance(list(PEERS), True)
            assert {node.stage for node in self.nodes.values()} == {"running"}

    # attrd

    def write(self, name: str, value: str) -> None:
        self.log.append((name, value))
        self.nodes[name].wrote = len(self.log)

    def view(self, name: str) -> dict[str, GaleraState]:
        states: dict[str, GaleraState] = {}
        for writer, value in self.log[: self.nodes[name].delivered]:
            position = GaleraState.decode(value)
            if position is None:
                states.pop(writer, None)
            else:
                states[writer] = position
        # The agent drops a 'run' whose group port does not answer.
        return {n: p for n, p in states.items() if p.phase != RUN or self.nodes[n].cluster is not None}

    def position(self, name: str, phase: str = WAIT) -> str:
        found = self.nodes[name].read_position()
        return GaleraState(phase, found.uuid, found.seqno, found.condition, view=found.view).encode()

    @rule(
        names=st.sets(st.sampled_from(PEERS), min_size=1),
        files=st.dictionaries(st.sampled_from(["grastate.dat", "gvwstate.dat"]), st.sampled_from(sorted(DAMAGES))),
    )
    def crash_and_damage_state_files(self, names: set[str], files: dict[str, str]) -> None:
        for name in sorted(names):
            self.crash(name)
            self.nodes[name].damaged |= files

    @rule(name=st.sampled_from(PEERS), count=st.integers(1, 4), everything=st.booleans())
    def deliver(self, name: str, count: int, everything: bool) -> None:
        node = self.nodes[name]
        node.delivered = len(self.log) if everything else min(len(self.log), node.delivered + count)

    # a start

    @rule(names=st.lists(st.sampled_from(PEERS), min_size=1, max_size=4), up_to_date=st.booleans())
    def advance(self, names: list[str], up_to_date: bool) -> None:
        """Run the next step of each node in *names*. With *up_to_date*, deliver all writes to it first."""
        steps = {
            "off": self.publish,
            "published": self.decide,
            "elected": self.publish_boot,
            "published boot": self.confirm_election,
            "cleared": self.bootstrap,
            "joining": self.join,
            "up": self.publish_run,
            "stopping": self.end_stop,
            "crashed": self.clean_up,
        }
        for name in names:
            if up_to_date:
                self.nodes[name].delivered = len(self.log)
            step = steps.get(self.nodes[name].stage)
            if step:
                step(name)
            self.one_primary_component()

    def publish(self, name: str) -> None:
        self.nodes[name].stage = "published"
        self.write(name, self.position(name))

    def decide(self, name: str) -> None:
        # A node acts only once its own state is visible.
        states = self.view(name)
        if name not in states:
            return
        if states[name].view and any(p.phase in (BOOT, RUN) for n, p in states.items() if n != name):
            self.nodes[name].view = ()
            self.write(name, self.position(name))
            return
        decision = decide(name, PEERS, states, quorate=True)
        if decision.action == "bootstrap":
            known = [p.seqno for p in states.values()]
            assert self.nodes[name].seqno >= max(known)
            self.nodes[name].stage = "elected"
        elif decision.action == "join":
            self.nodes[name].stage = "joining"
            self.nodes[name].joining = True
            if self.joiner_withdraws:
                self.write(name, "")

    def publish_boot(self, name: str) -> None:
        self.write(name, self.position(name, BOOT))
        self.nodes[name].stage = "published boot"

    def confirm_election(self, name: str) -> None:
        node = self.nodes[name]
        node.delivered = max(node.delivered, node.wrote)
        states = self.view(name)
        peer_leads = any(p.phase in (BOOT, RUN) for n, p in states.items() if n != name)
        listening = any(other.cluster is not None for n, other in self.nodes.items() if n != name)
        if self.confirms_election and (peer_leads or listening):
            self.write(name, self.position(name))
            node.stage = "published"
        elif not self.waits_for_acknowledgement or not peers_yet_to_acknowledge(name, states):
            node.stage = "cleared"

    def bootstrap(self, name: str) -> None:
        node = self.nodes[name]
        newest = max(n.cluster.seqno if n.cluster else n.seqno for n in self.nodes.values())
        if node.seqno < newest:
            self.lost = f"{name} bootstraps at {node.seqno}, but {newest} exists"
        node.cluster = Cluster(max(node.seqno, 0))
        self.enter(name, node.cluster)

    def join(self, name: str) -> None:
        node = self.nodes[name]
        primary = next((n.cluster for n in self.nodes.values() if n.cluster and n.cluster.primary), None)
        if primary is None:
            # No primary component is left, so repeat the election.
            node.stage = "published"
            self.write(name, self.position(name))
            return
        self.enter(name, primary)

    def enter(self, name: str, cluster: Cluster) -> None:
        node = self.nodes[name]
        cluster.members.add(name)
        node.cluster = cluster
        node.incarnation += 1
        node.damaged = {}
        self.views_changed(cluster)
        node.stage = "up"

    def publish_run(self, name: str) -> None:
        node = self.nodes[name]
        if node.cluster and node.cluster.primary:
            node.joining = False
            self.write(name, GaleraState(RUN, U).encode())
            node.stage = "running"

    # membership changes

    def views_changed(self, cluster: Cluster) -> None:
        """Update safe_to_bootstrap on every member, and the saved view if the component is primary."""
        everybody = {
            name: f"{name[1:]:0>8}-{self.nodes[name].incarnation:04}{U[13:]}" for name in sorted(cluster.members)
        }
        for name, mine in everybody.items():
            self.nodes[name].safe = cluster.primary and len(cluster.members) == 1
            if cluster.primary:
                self.nodes[name].view = (mine, *(each for each in everybody.values() if each != mine))

    def leave(self, name: str, orderly: bool) -> None:
        node = self.nodes[name]
        cluster = node.cluster
        if cluster is None:
            return
        before = len(cluster.members)
        cluster.members.discard(name)
        node.cluster = None
        node.seqno = cluster.seqno
        # A member that vanishes takes the primary component with it, unless a majority remains.
        if not orderly and 2 * len(cluster.members) <= before and cluster.members:
            cluster.primary = False
        self.views_changed(cluster)

    @precondition(lambda self: any(n.cluster for n in self.nodes.values()))
    @rule()
    def commit(self) -> None:
        for cluster in {n.cluster for n in self.nodes.values() if n.cluster and n.cluster.primary}:
            cluster.seqno += 1

    @rule(name=st.sampled_from(PEERS))
    def crash(self, name: str) -> None:
        """Kill the server and the agent. The state stays published until Pacemaker stops the resource."""
        if self.nodes[name].stage != "off":
            self.leave(name, orderly=False)
            self.nodes[name].stage = "crashed"

    def clean_up(self, name: str) -> None:
        self.write(name, "")
        self.nodes[name].stage = "off"

    @rule(name=st.sampled_from(PEERS))
    def begin_stop(self, name: str) -> None:
        if self.nodes[name].stage == "running":
            self.write(name, "")
            self.nodes[name].stage = "stopping"

    def end_stop(self, name: str) -> None:
        self.leave(name, orderly=True)
        self.nodes[name].stage = "off"

    # invariants

    @invariant()
    def one_primary_component(self) -> None:
        alive = {n.cluster for n in self.nodes.values() if n.cluster is not None and n.cluster.primary}
        assert len(alive) <= 1, "two bootstraps alive that are not in one cluster"

    @invariant()
    def no_commit_is_lost(self) -> None:
        assert not self.lost, self.lost

    def teardown(self) -> None:
        """Check liveness: after a full stop and start from any state, exactly one node is elected."""
        if not self.nodes:
            return
        for name, node in self.nodes.items():
            self.leave(name, orderly=True)
            self.write(name, "")
            node.stage = "off"
        for name in PEERS:
            self.write(name, self.position(name))
        for node in self.nodes.values():
            node.delivered = len(self.log)
        chosen = [n for n in PEERS if decide(n, PEERS, self.view(n), quorate=True).action == "bootstrap"]
        assert len(chosen) == 1
        assert self.nodes[chosen[0]].seqno == max(node.seqno for node in self.nodes.values())


Election.TestCase.settings = settings(max_examples=200, stateful_step_count=30)
TestEveryOrderOfEvents = Election.TestCase


def all_up() -> Election:
    machine = Election()
    machine.begin(True, (1, 1, 1), "", False)
    return machine


def killed_while_joining(machine: Election) -> None:
    """n1 joins, becomes the last member, and crashes before publishing RUN. The others restart without it."""
    machine.begin_stop("n1")
    machine.advance(["n1"] * 5, True)
    assert machine.nodes["n1"].stage == "up"
    for name in ("n2", "n3"):
        machine.commit()
        machine.begin_stop(name)
        machine.advance([name], True)
    machine.commit()
    machine.crash("n1")
    for _ in range(6):
        machine.advance(["n2", "n3"], True)


def decides_on_stale_states(machine: Election) -> None:
    """n1 crashes after a bootstrap, and restarts seeing only the states from before that bootstrap."""
    for name in PEERS:
        machine.crash(name)
    machine.advance(list(PEERS) * 2, True)
    machine.advance(["n1"] * 2, True)
    machine.advance(["n2", "n3"], True)
    machine.deliver("n1", 0, True)
    machine.advance(["n1"] * 3, False)
    for _ in range(3):
        machine.advance(["n2", "n3"], True)
    assert all(machine.nodes[name].cluster for name in PEERS)
    machine.crash("n1")
    machine.advance(["n1"] * 6, False)


def killed_with_one_away(machine: Election) -> None:
    """n1 is killed and does not come back; n2 and n3 commit without it, and are killed as well."""
    machine.crash("n1")
    machine.commit()
    for name in ("n2", "n3"):
        machine.crash(name)


def test_crashed_majority_does_not_wait_for_a_node_that_left_earlier() -> None:
    machine = all_up()
    killed_with_one_away(machine)
    for _ in range(10):
        machine.advance(["n2", "n3"], True)
    assert [machine.nodes[name].stage for name in PEERS] == ["crashed", "running", "running"]
    machine.no_commit_is_lost()


def killed_without_having_joined(machine: Election) -> None:
    """n2 and n3 wait with their saved views while n1 bootstraps. n1 commits, crashes and never returns."""
    for name in PEERS:
        machine.crash(name)
    machine.advance(list(PEERS) * 2, True)
    for _ in range(9):
        if machine.nodes["n1"].cluster:
            break
        machine.advance(["n1"], True)
        machine.advance(["n2", "n3"], machine.waits_for_acknowledgement)
    machine.commit()
    machine.crash("n1")
    machine.clean_up("n1")
    for _ in range(9):
        machine.advance(["n2", "n3"], True)


@pytest.mark.parametrize(
    ("trace", "step", "lost"),
    [
        (killed_while_joining, "joiner_withdraws", "n3 bootstraps at 3, but 4 exists"),
        (killed_without_having_joined, "waits_for_acknowledgement", "n2 bootstraps at 1, but 2 exists"),
    ],
)
def test_model_detects_a_lost_commit(trace: Callable[[Election], None], step: str, lost: str) -> None:
    """Disabling *step* of the protocol must lose a commit."""
    machine = all_up()
    trace(machine)
    machine.no_commit_is_lost()
    machine = all_up()
    setattr(machine, step, False)
    trace(machine)
    assert machine.lost == lost


def test_model_detects_a_second_bootstrap() -> None:
    machine = all_up()
    decides_on_stale_states(machine)
    machine.no_commit_is_lost()
    machine = all_up()
    machine.confirms_election = False
    with pytest.raises(AssertionError, match="two bootstraps alive"):
        decides_on_stale_states(machine)


# --- the agent follows the protocol that the model assumes

GALERA = {"peers": "n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3", "binary": "/usr/sbin/mariadbd"}
ATTRIBUTE = "quorate-g"


def agent_on(host: FakeHost, timeout: float = 60) -> Galera:
    host.files.put("/usr/sbin/mariadbd", mode=0o755)
    host.files.put("/var/lib/mysql/grastate.dat", f"# GALERA\nuuid:    {U}\nseqno:   10\nsafe_to_bootstrap: 0\n")
    host.files.directories |= {"/run/quorate", "/var/lib", "/var/lib/mysql"}
    called = context(host, "start", instance="g", timeout=timeout, log=RecordingLog(), node="n1")
    return Galera(called, Params(Galera.parameters, GALERA))


def test_the_agent_reads_its_position() -> None:
    cluster = FakeCluster(PEERS)
    position = agent_on(FakeHost("n1", cluster)).starting_node().position()
    assert position.phase == WAIT
    assert position.uuid == U
    assert position.seqno == 10
    assert position.condition == NORMAL


def test_agent_does_not_bootstrap_if_a_peer_published_boot_first() -> None:
    cluster = FakeCluster(PEERS)
    host = FakeHost("n1", cluster)
    agent = agent_on(host)
    cluster.write("n2", ATTRIBUTE, GaleraState(BOOT, U, 10).encode())
    assert Bootstrapper(agent.starting_node()).try_bootstrap(wait(10), {}) == "n2 is bootstrapping"
    assert host.spawned == []
    # It reverts to WAIT.
    assert cluster.views["n2"][ATTRIBUTE, "n1"] == wait(10).encode()


def test_agent_does_not_bootstrap_if_a_peer_group_port_is_open() -> None:
    cluster = FakeCluster(PEERS)
    host = FakeHost("n1", cluster)
    agent = agent_on(host)
    host.serve(("10.0.0.3", 4567))
    assert (
        Bootstrapper(agent.starting_node()).try_bootstrap(wait(10), {}) == "n3 is already listening on Galera port 4567"
    )
    assert host.spawned == []


def test_agent_confirms_the_election_only_once_its_own_write_is_visible() -> None:
    # attrd acknowledges an update before applying it (always before Pacemaker 2.1.6, and later without --wait). An
    # immediate query can therefore miss both our write and a peer's earlier one.
    cluster = FakeCluster(PEERS)
    cluster.delay = {"n1": 0.3}
    host = FakeHost("n1", cluster)
    agent = agent_on(host)
    cluster.write("n2", ATTRIBUTE, GaleraState(BOOT, U, 10).encode())
    reason = Bootstrapper(agent.starting_node()).try_bootstrap(wait(10), {})
    assert host.spawned == [], "n2 published BOOT first, but n1 bootstrapped too"
    assert reason == "n2 is bootstrapping"


def test_joiner_withdraws_its_position() -> None:
    # Otherwise, if it crashed before publishing RUN (seqno 10 published, 25 on disk), the others would compare
    # themselves with 10 and bootstrap without its commits.
    cluster = FakeCluster(PEERS)
    host = FakeHost("n1", cluster)
    agent = agent_on(host, timeout=30)
    agent.store().publish(wait(10).encode())
    cluster.write("n2", ATTRIBUTE, RUNS.encode())
    host.serve(("10.0.0.2", 4567))
    states: list[str | None] = []
    host.on_spawn = lambda process: states.append(cluster.views["n2"].get((ATTRIBUTE, "n1")))
    with pytest.raises(OcfError, match="Join timed out"):
        Joiner(agent.starting_node(), agent.client()).join(wait(10), U)
    assert len(host.spawned) == 1
    assert states[0] is None or not states[0].startswith(WAIT), f"the joiner still publishes {states[0]}"


def test_node_with_data_of_another_cluster_refuses_to_join() -> None:
    other = "11111111-1111-1111-1111-111111111111"
    mine = GaleraState(WAIT, other, 5)
    decision = decide("n1", ("n1", "n2"), {"n1": mine, "n2": GaleraState("run", NO_UUID)}, quorate=True)
    assert decision.action == "join"
    decision = decide("n1", ("n1", "n2"), {"n1": mine, "n2": GaleraState("run", other)}, quorate=True)
    assert decision.action == "join"
    ours = "22222222-2222-2222-2222-222222222222"
    decision = decide("n1", ("n1", "n2"), {"n1": mine, "n2": GaleraState("run", ours)}, quorate=True)
    assert decision.action == "refuse"


def killed(seqno: int, *view: str, condition: str = NORMAL) -> GaleraState:
    return GaleraState(WAIT, U, seqno, condition, view=view)


LOST = frozenset({"n3"})


@pytest.mark.parametrize(
    ("states", "lost", "expected"),
    [
        # n3 left the view earlier, so it has nothing newer.
        ({"n1": killed(9, "a", "b"), "n2": killed(8, "b", "a")}, frozenset(), "bootstrap"),
        # n3 was still in the view when they crashed.
        ({"n1": killed(9, "a", "b", "c"), "n2": killed(8, "b", "a", "c")}, frozenset(), "wait"),
        ({"n1": killed(9, "a", "b", "c"), "n2": killed(8, "b", "a", "c")}, LOST, "bootstrap"),
        # n2 has no saved view, so nothing is proven.
        ({"n1": killed(9, "a"), "n2": wait(8)}, frozenset(), "wait"),
        # One node is not a majority, whatever its view.
        ({"n1": killed(9, "a")}, frozenset(), "wait"),
        # The absent node may have the only data.
        ({"n1": FRESH, "n2": FRESH}, LOST, "wait"),
        ({"n1": killed(9, "a", "b", "c"), "n2": FRESH}, LOST, "bootstrap"),
        # A peer with a published state does not count as lost.
        ({"n1": wait(9), "n2": wait(8), "n3": GaleraState(UNREACHABLE, U)}, LOST, "wait"),
        # At the same seqno, intact data beats an interrupted DDL.
        ({"n1": killed(9, condition=INTERRUPTED_DDL), "n2": wait(8), "n3": wait(8)}, frozenset(), "bootstrap"),
        ({"n1": killed(9, condition=INTERRUPTED_DDL), "n2": wait(9), "n3": wait(8)}, frozenset(), "wait"),
        # At the same seqno, a full disk ranks below intact data and above an interrupted DDL.
        ({"n1": killed(9, condition=DISK_FULL), "n2": wait(8), "n3": wait(8)}, frozenset(), "bootstrap"),
        ({"n1": killed(9, condition=DISK_FULL), "n2": wait(9), "n3": wait(8)}, frozenset(), "wait"),
        (
            {"n1": killed(9, condition=INTERRUPTED_DDL), "n2": killed(9, condition=DISK_FULL), "n3": wait(8)},
            frozenset(),
            "wait",
        ),
        # An incomplete SST shows that data existed, so the empty nodes must not create a new cluster.
        ({"n1": FRESH, "n2": GaleraState(WAIT, condition=INCOMPLETE_SST), "n3": FRESH}, frozenset(), "wait"),
        ({"n1": wait(9), "n2": GaleraState(WAIT, condition=INCOMPLETE_SST), "n3": FRESH}, frozenset(), "bootstrap"),
    ],
)
def test_election_with_absent_or_impaired_nodes(
    states: dict[str, GaleraState], lost: frozenset[str], expected: str
) -> None:
    decision = decide("n1", PEERS, states, quorate=True, lost=lost)
    assert decision.action == expected
    assert decision.without == (("n3",) if expected == "bootstrap" and "n3" not in states else ())
    assert decide("n1", PEERS, states, quorate=False, lost=lost).action == "wait"


def test_a_diverged_node_is_not_elected() -> None:
    states = {"n1": wait(8, True), "n2": wait(7), "n3": wait(9, True)}
    actions = [decide(name, PEERS, states, quorate=True, ineligible=LOST).action for name in PEERS]
    assert actions == ["bootstrap", "wait", "wait"]


PLAIN_MARIADB = GaleraState(WAIT, condition=STANDALONE)
UNREADABLE = GaleraState(WAIT, U, condition=UNKNOWN)


@pytest.mark.parametrize(
    ("states", "expected"),
    [
        ((FRESH, PLAIN_MARIADB, FRESH), ["wait", "bootstrap", "wait"]),
        ((FRESH, PLAIN_MARIADB, PLAIN_MARIADB), ["refuse"] * 3),
        ((wait(9), wait(9), PLAIN_MARIADB), ["wait"] * 3),
        ((wait(9), wait(9), UNREADABLE), ["wait"] * 3),
        ((FRESH, FRESH, UNREADABLE), ["wait"] * 3),
        ((wait(9, True), wait(8), UNREADABLE), ["bootstrap", "wait", "wait"]),
        ((PLAIN_MARIADB, UNREADABLE, RUNS), ["refuse", "join", "wait"]),
    ],
)
def test_data_without_a_position_is_never_treated_as_empty(
    states: tuple[GaleraState, ...], expected: list[str]
) -> None:
    assert [action(name, dict(zip(PEERS, states, strict=True))) for name in PEERS] == expected


@pytest.mark.parametrize(
    "position", [killed(9, "a", "b"), killed(9, condition=INTERRUPTED_DDL), GaleraState(WAIT, condition=INCOMPLETE_SST)]
)
def test_every_state_field_round_trips(position: GaleraState) -> None:
    decoded = GaleraState.decode(position.encode())
    assert decoded is not None
    assert {name: getattr(decoded, name) for name in GaleraState.__slots__} == {
        name: getattr(position, name) for name in GaleraState.__slots__
    }
