"""Model checks of the boot elections: exhaustive for three brokers, randomised for five."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, combinations, product

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule

from quorate.agents.rabbitmq.election import (
    StartAction,
    elect_after_outage,
    elect_to_unpause,
    elect_without_absent,
    review_unpause,
)
from quorate.agents.rabbitmq.state import FORM, PAUSED, Candidate

PEERS = ("n1", "n2", "n3")
ALL_NODES = frozenset(range(3))
# Clock offsets per broker. Only their order matters.
CLOCKS = [clocks for clocks in product(range(3), repeat=3) if set(clocks) == set(range(max(clocks) + 1))]

# (is running, last stored message, time of that write, the brokers it last saw running)
Node = tuple[bool, int, int, frozenset[int]]
# All brokers, the last message that was confirmed, and the time.
State = tuple[tuple[Node, ...], int, int]


def subsets(nodes: frozenset[int], min_size: int = 1) -> Iterator[frozenset[int]]:
    sizes = range(min_size, len(nodes) + 1)
    return map(frozenset, chain.from_iterable(combinations(sorted(nodes), size) for size in sizes))


def normalise(state: State) -> State:
    """Replace message numbers and times by their ranks, which makes the state space finite."""
    nodes, message, now = state
    messages = sorted({message, *(node[1] for node in nodes)})
    times = sorted({now, *(node[2] for node in nodes)})
    ranked = tuple((runs, messages.index(stored), times.index(when), view) for runs, stored, when, view in nodes)
    return ranked, messages.index(message), times.index(now)


def running(nodes: tuple[Node, ...]) -> frozenset[int]:
    return frozenset(number for number, node in enumerate(nodes) if node[0])


def update_views(nodes: tuple[Node, ...]) -> tuple[Node, ...]:
    """Let each running broker see which brokers are running."""
    up = running(nodes)
    return tuple((True, *node[1:3], up) if node[0] else node for node in nodes)


def successors(state: State) -> Iterator[State]:
    """Yield the states after one event: a confirmed message, a stop, an isolation or a restart."""
    nodes, message, now = state
    up = running(nodes)
    if len(up) > 1:
        last_write = (True, message + 1, now + 1)
        yield tuple((*last_write, node[3]) if node[0] else node for node in nodes), message + 1, now + 1
    for stopping in subsets(up):
        yield (
            update_views(
                tuple((False, *node[1:]) if number in stopping else node for number, node in enumerate(nodes))
            ),
            message,
            now,
        )
    for one in up if len(up) > 2 else ():
        # An isolated broker pauses and records that the others have left.
        isolated = (False, *nodes[one][1:3], frozenset({one}))
        yield (
            update_views(tuple(isolated if number == one else node for number, node in enumerate(nodes))),
            message,
            now,
        )
    for one in ALL_NODES - up if up else ():
        restarted = (True, message, now, ALL_NODES)
        yield (
            update_views(tuple(restarted if number == one else node for number, node in enumerate(nodes))),
            message,
            now,
        )


def saw_each_other_stop(nodes: tuple[Node, ...], present: frozenset[int]) -> bool:
    return any(one not in nodes[other][3] and other not in nodes[one][3] for one, other in combinations(present, 2))


def check_elections(state: State, clocks: tuple[int, ...]) -> None:
    """After a total outage, check that every quorate subset elects a node with the newest messages."""
    nodes, message, _ = state

    def candidate_states(present: frozenset[int], given_up: frozenset[str]) -> dict[str, str]:
        return {
            PEERS[number]: Candidate(
                1000.0 * clocks[number] + nodes[number][2] + 1,
                given_up,
                frozenset(PEERS[other] for other in ALL_NODES - nodes[number][3]),
            ).encode()
            for number in present
        }

    for present in subsets(ALL_NODES, 2):
        states = candidate_states(present, frozenset())
        actions = {number: elect_after_outage(PEERS[number], PEERS, states).action for number in present}
        winners = [number for number, action in actions.items() if action == "force-boot"]
        assert len(winners) <= 1, state
        assert set(actions.values()) != {"wait"}, state
        assert all(nodes[number][1] == message for number in winners), state
        absent = frozenset(PEERS[number] for number in ALL_NODES - present)
        if absent:
            states = candidate_states(present, absent)
            (first,) = [
                number
                for number in present
                if elect_without_absent(PEERS[number], PEERS, states).action == "forget-absent"
            ]
            best = nodes[first][1] == max(nodes[number][1] for number in present)
            # If two saw each other stop, only their clocks can tell which one was restarted in between.
            assert best or (len(set(clocks)) > 1 and saw_each_other_stop(nodes, present)), state


@pytest.mark.parametrize("clocks", CLOCKS)
def test_elected_node_has_every_confirmed_message(clocks: tuple[int, ...]) -> None:
    """Explore every state that three brokers can reach."""
    new = [normalise((((True, 0, 0, ALL_NODES),) * 3, 0, 0))]
    known = set(new)
    while new:
        state = new.pop()
        if not running(state[0]):
            check_elections(state, clocks)
        for each in map(normalise, successors(state)):
            if each not in known:
                known.add(each)
                new.append(each)
    assert len(known) > 100


# --- five brokers


class Broker:
    """*stored* is its last message, and *view* the brokers it last saw running. *clock_offset* is in seconds."""

    def __init__(self, clock_offset: float, all_nodes: frozenset[str]) -> None:
        self.clock_offset = clock_offset
        self.runs = True
        self.stored = 0
        self.last_write = 0.0
        self.view = all_nodes


class Outages(RuleBasedStateMachine):
    """Brokers stop and restart while messages are confirmed. Each total outage is followed by an election.

    A message reaches every broker that runs, and is confirmed only while most of them do (``pause_minority``).
    """

    names: tuple[str, ...] = ("n1", "n2", "n3", "n4", "n5")

    @initialize(data=st.data())
    def begin(self, data: st.DataObject) -> None:
        all_nodes = frozenset(self.names)
        self.now = 1000.0
        self.message = 0
        self.brokers = {name: Broker(data.draw(st.integers(-99, 99)), all_nodes) for name in self.names}

    def running(self) -> frozenset[str]:
        return frozenset(name for name, broker in self.brokers.items() if broker.runs)

    def update_views(self) -> None:
        for name in self.running():
            self.brokers[name].view = self.running()

    @rule()
    def confirm(self) -> None:
        self.now += 1
        if 2 * len(self.running()) > len(self.names):
            self.message += 1
            for name in self.running():
                broker = self.brokers[name]
                broker.stored = self.message
                broker.last_write = self.now + broker.clock_offset

    @rule(together=st.data())
    def stop(self, together: st.DataObject) -> None:
        if self.running():
            stopping = together.draw(st.sets(st.sampled_from(sorted(self.running())), min_size=1))
            for name in stopping:
                self.brokers[name].runs = False
            self.update_views()

    @rule(data=st.data())
    def restart(self, data: st.DataObject) -> None:
        """Restart one broker or, after a total outage, enough brokers for a quorum."""
        stopped = sorted(set(self.names) - self.running())
        if not stopped:
            return
        if self.running():
            one = self.brokers[data.draw(st.sampled_from(stopped))]
            one.runs = True
            one.stored = self.message
            one.last_write = self.now + one.clock_offset
            self.update_views()
            return
        present = data.draw(st.sets(st.sampled_from(stopped), min_size=len(self.names) // 2 + 1))
        absent = frozenset(self.names) - present
        self.check_elections(present, absent)
        self.message = 0
        for broker in self.brokers.values():
            broker.runs = True
            broker.stored = 0
        self.update_views()

    def check_elections(self, present: set[str], absent: frozenset[str]) -> None:
        """Check that the winner has the newest messages, both before and after the *absent* nodes time out."""

        def candidate_states(given_up: frozenset[str]) -> dict[str, str]:
            brokers = {name: self.brokers[name] for name in present}
            return {
                name: Candidate(broker.last_write or 1.0, given_up, frozenset(self.names) - broker.view).encode()
                for name, broker in brokers.items()
            }

        states = candidate_states(frozenset())
        winners = [name for name in present if elect_after_outage(name, self.names, states).action == "force-boot"]
        assert len(winners) <= 1
        for name in winners:
            assert self.brokers[name].stored == self.message, "the winner must have every confirmed message"
        if absent:
            states = candidate_states(absent)
            (first,) = [
                name for name in present if elect_without_absent(name, self.names, states).action == "forget-absent"
            ]
            assert self.brokers[first].stored == max(self.brokers[name].stored for name in present)


TestOutagesOfFive = Outages.TestCase
TestOutagesOfFive.settings = settings(max_examples=150, stateful_step_count=25)


def test_an_absent_broker_is_outdated_only_if_a_majority_saw_it_stop() -> None:
    witness = Candidate(2.0, stopped_earlier=frozenset({"n3"})).encode()
    assert elect_after_outage("n1", PEERS, {"n1": witness, "n2": witness}).action == StartAction.FORCE_BOOT
    assert elect_after_outage("n1", PEERS, {"n1": witness, "n2": Candidate(1.0).encode()}).action == StartAction.REJOIN


# --- a paused broker

START_TIMEOUT = 240
# Seconds until a broker has its tables: a normal boot, a slow one, and one that never ends.
BOOT_TIMES = st.sampled_from([10, 200, 10**6])


class Unpausing(RuleBasedStateMachine):
    """n2 is paused. Pacemaker starts n1 and n3 together, and again once both starts have failed."""

    @initialize(data=st.data())
    def begin(self, data: st.DataObject) -> None:
        self.boot_times = {node: data.draw(BOOT_TIMES) for node in ("n1", "n3")}
        self.saw_stop = {node: data.draw(st.frozensets(st.sampled_from(PEERS))) - {node} for node in self.boot_times}
        self.gave_way: set[str] = set()
        self.failed_rounds = 0

    @rule(node=st.sampled_from(["n1", "n3"]), seconds=BOOT_TIMES)
    def break_or_repair(self, node: str, seconds: int) -> None:
        self.boot_times[node] = seconds
        self.failed_rounds = 0

    @rule()
    def start_both(self) -> None:
        booted = self.run_starts()
        if any("n2" in nodes for nodes in self.saw_stop.values()):
            assert not booted, "a broker with outdated tables was resumed"
            return
        self.failed_rounds = 0 if booted else self.failed_rounds + 1
        (first,) = self.winners(self.states())
        if min(self.boot_times.values()) == 10 or self.boot_times[first] < START_TIMEOUT:
            assert self.failed_rounds < 2

    def states(self) -> dict[str, str]:
        candidates = {node: Candidate(1.0, stopped_earlier=nodes).encode() for node, nodes in self.saw_stop.items()}
        return {"n2": PAUSED, **candidates}

    def winners(self, states: dict[str, str]) -> list[str]:
        return [node for node in states if node != "n2" and elect_to_unpause(node, PEERS, states).action != "wait"]

    def run_starts(self) -> bool:
        states = self.states()
        now = 0
        while winners := self.winners(states):
            (node,) = winners
            states[node] = FORM
            gave_way = node in self.gave_way
            self.gave_way.discard(node)
            for elapsed in range(0, START_TIMEOUT - now, 10):
                if elapsed >= self.boot_times[node]:
                    return True
                action = review_unpause(node, PEERS, states, elapsed, gave_way=gave_way).action
                assert action != "rejoin", "all three brokers would boot together"
                if action == "wait":
                    break
            else:
                return False
            now += elapsed
            self.gave_way.add(node)
            del states[node]
            assert self.winners(states), "the boot was ended in vain"
        return False


TestUnpausing = Unpausing.TestCase
TestUnpausing.settings = settings(max_examples=100, stateful_step_count=10)
