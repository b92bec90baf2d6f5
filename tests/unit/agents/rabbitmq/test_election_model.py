"""Who goes first after outages of RabbitMQ's brokers: every order of ends and returns of three, samples of five."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, combinations, product

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule

from quorate.agents.rabbitmq.absent_nodes import Claim, precedence, succession

PEERS = ("n1", "n2", "n3")
EVERYBODY = frozenset(range(3))
# By how much each broker's clock is wrong, up to what can make a difference: which is ahead of which.
CLOCKS = [clocks for clocks in product(range(3), repeat=3) if set(clocks) == set(range(max(clocks) + 1))]

# One broker: whether it runs, the last message that it has, when it wrote that, and whom it saw run last.
Node = tuple[bool, int, int, frozenset[int]]
# All brokers, the last message that was confirmed, and the time.
State = tuple[tuple[Node, ...], int, int]


def groups(nodes: frozenset[int], least: int = 1) -> Iterator[frozenset[int]]:
    sizes = range(least, len(nodes) + 1)
    return map(frozenset, chain.from_iterable(combinations(sorted(nodes), size) for size in sizes))


def brief(state: State) -> State:
    """The same with the smallest numbers: only their order matters."""
    nodes, message, now = state
    messages = sorted({message, *(node[1] for node in nodes)})
    times = sorted({now, *(node[2] for node in nodes)})
    short = tuple((runs, messages.index(stored), times.index(when), saw) for runs, stored, when, saw in nodes)
    return short, messages.index(message), times.index(now)


def running(nodes: tuple[Node, ...]) -> frozenset[int]:
    return frozenset(number for number, node in enumerate(nodes) if node[0])


def seen(nodes: tuple[Node, ...]) -> tuple[Node, ...]:
    """Those that run see who does."""
    there = running(nodes)
    return tuple((True, *node[1:3], there) if node[0] else node for node in nodes)


def following(state: State) -> Iterator[State]:
    """What can come next: a message is confirmed while most run, some end together, one is cut off or comes back."""
    nodes, message, now = state
    there = running(nodes)
    if len(there) > 1:
        written = (True, message + 1, now + 1)
        yield tuple((*written, node[3]) if node[0] else node for node in nodes), message + 1, now + 1
    for gone in groups(there):
        yield (
            seen(tuple((False, *node[1:]) if number in gone else node for number, node in enumerate(nodes))),
            message,
            now,
        )
    for one in there if len(there) > 2 else ():
        # It is cut off, and pauses. What it writes down is that the others have left.
        cut = (False, *nodes[one][1:3], frozenset({one}))
        yield seen(tuple(cut if number == one else node for number, node in enumerate(nodes))), message, now
    for one in EVERYBODY - there if there else ():
        back = (True, message, now, EVERYBODY)
        yield seen(tuple(back if number == one else node for number, node in enumerate(nodes))), message, now


def parted(nodes: tuple[Node, ...], here: frozenset[int]) -> bool:
    """Whether two of those that are *here* have each seen the other one leave."""
    return any(one not in nodes[other][3] and other not in nodes[one][3] for one, other in combinations(here, 2))


def judge(state: State, clocks: tuple[int, ...]) -> None:
    """Nobody runs. With whom there is a quorum: who goes first at once, or when the others are given up, has it all."""
    nodes, message, _ = state

    def claims(here: frozenset[int], given_up: frozenset[str]) -> dict[str, str]:
        return {
            PEERS[number]: Claim(
                1000.0 * clocks[number] + nodes[number][2] + 1,
                given_up,
                frozenset(PEERS[other] for other in EVERYBODY - nodes[number][3]),
            ).encode()
            for number in here
        }

    for here in groups(EVERYBODY, 2):
        said = claims(here, frozenset())
        actions = {number: precedence(PEERS[number], PEERS, said).action for number in here}
        lead = [number for number, action in actions.items() if action == "lead"]
        assert len(lead) <= 1, state
        assert set(actions.values()) != {"wait"}, state
        assert all(nodes[number][1] == message for number in lead), state
        lost = frozenset(PEERS[number] for number in EVERYBODY - here)
        if lost:
            said = claims(here, lost)
            (first,) = [number for number in here if succession(PEERS[number], PEERS, said).action == "succeed"]
            best = nodes[first][1] == max(nodes[number][1] for number in here)
            # Of two that saw each other leave, one started again since: only the time of their last words tells which.
            assert best or (len(set(clocks)) > 1 and parted(nodes, here)), state


@pytest.mark.parametrize("clocks", CLOCKS)
def test_whoever_goes_first_has_every_confirmed_message(clocks: tuple[int, ...]) -> None:
    """All states that three brokers can come to, in whatever order they end and return, however long that takes."""
    new = [brief((((True, 0, 0, EVERYBODY),) * 3, 0, 0))]
    known = set(new)
    while new:
        state = new.pop()
        if not running(state[0]):
            judge(state, clocks)
        for each in map(brief, following(state)):
            if each not in known:
                known.add(each)
                new.append(each)
    assert len(known) > 100


# --- five


class Broker:
    """*stored* is the last message that it has, and *saw* who ran when it ended; its clock is *ahead* (s)."""

    def __init__(self, ahead: float, everybody: frozenset[str]) -> None:
        self.ahead = ahead
        self.runs = True
        self.stored = 0
        self.written = 0.0
        self.saw = everybody


class Outages(RuleBasedStateMachine):
    """Brokers end and return one by one while messages are confirmed, until none runs, or most are back after that.

    A message reaches every broker that runs, and is confirmed only while most of them do (``pause_minority``).
    """

    names: tuple[str, ...] = ("n1", "n2", "n3", "n4", "n5")

    @initialize(data=st.data())
    def begin(self, data: st.DataObject) -> None:
        everybody = frozenset(self.names)
        self.now, self.message = 1000.0, 0
        self.brokers = {name: Broker(data.draw(st.integers(-99, 99)), everybody) for name in self.names}

    def running(self) -> frozenset[str]:
        return frozenset(name for name, broker in self.brokers.items() if broker.runs)

    def see(self) -> None:
        for name in self.running():
            self.brokers[name].saw = self.running()

    @rule()
    def confirm(self) -> None:
        self.now += 1
        if 2 * len(self.running()) > len(self.names):
            self.message += 1
            for name in self.running():
                broker = self.brokers[name]
                broker.stored, broker.written = self.message, self.now + broker.ahead

    @rule(together=st.data())
    def end(self, together: st.DataObject) -> None:
        if self.running():
            gone = together.draw(st.sets(st.sampled_from(sorted(self.running())), min_size=1))
            for name in gone:
                self.brokers[name].runs = False
            self.see()

    @rule(data=st.data())
    def come_back(self, data: st.DataObject) -> None:
        """To the others, if one runs; else with enough others for a quorum."""
        away = sorted(set(self.names) - self.running())
        if not away:
            return
        if self.running():
            one = self.brokers[data.draw(st.sampled_from(away))]
            one.runs, one.stored, one.written = True, self.message, self.now + one.ahead
            self.see()
            return
        here = data.draw(st.sets(st.sampled_from(away), min_size=len(self.names) // 2 + 1))
        lost = frozenset(self.names) - here
        self.first_of(here, lost)
        self.message = 0
        for broker in self.brokers.values():
            broker.runs, broker.stored = True, 0
        self.see()

    def first_of(self, here: set[str], lost: frozenset[str]) -> None:
        """Who goes first at once, or when the *lost* are given up, has every message that anybody has who is there."""

        def claims(given_up: frozenset[str]) -> dict[str, str]:
            brokers = {name: self.brokers[name] for name in here}
            return {
                name: Claim(broker.written or 1.0, given_up, frozenset(self.names) - broker.saw).encode()
                for name, broker in brokers.items()
            }

        said = claims(frozenset())
        lead = [name for name in here if precedence(name, self.names, said).action == "lead"]
        assert len(lead) <= 1
        for name in lead:
            assert self.brokers[name].stored == self.message, "with all that was ever confirmed"
        if lost:
            said = claims(lost)
            (first,) = [name for name in here if succession(name, self.names, said).action == "succeed"]
            assert self.brokers[first].stored == max(self.brokers[name].stored for name in here)


TestOutagesOfFive = Outages.TestCase
TestOutagesOfFive.settings = settings(max_examples=150, stateful_step_count=25)
