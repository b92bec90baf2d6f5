"""The invariants of an alias's records, when nodes decide at once and their updates arrive late."""

from __future__ import annotations

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from quorate.agents.network.records import Update, decide

LOCAL = {node: {f"192.0.2.{node}", f"2001:db8::{node}"} for node in (1, 2, 3)}
OURS = set().union(*LOCAL.values())
FOREIGN = {"198.51.100.1", "2001:db8:f::1"}
FAMILIES = [{address for address in OURS | FOREIGN if separator in address} for separator in ".:"]
TTL = 5


def subsets(addresses: set[str]) -> st.SearchStrategy[set[str]]:
    return st.sets(st.sampled_from(sorted(addresses)))


class Zone(RuleBasedStateMachine):
    """A server that follows RFC 2136, section 3.2, and updates that are on their way to it."""

    def __init__(self) -> None:
        super().__init__()
        self.records: set[str] = set()
        self.usable: set[str] = set()
        self.in_flight: list[Update] = []
        self.foreign: set[str] = set()
        self.populated: list[set[str]] = []

    def decision(self, node: int, usable: set[str]) -> Update:
        update = decide(dict.fromkeys(self.records, TTL), ours=OURS, local=LOCAL[node], usable=usable, ttl=TTL)
        assert set(update.add) <= LOCAL[node] & usable
        assert not set(update.remove) & usable
        return update

    def apply(self, update: Update) -> None:
        if all(family & set(update.expected) in (set(), family & self.records) for family in FAMILIES):
            self.records = (self.records | set(update.add)) - set(update.remove)
        self.populated += [family for family in FAMILIES if family & self.records]

    @initialize(foreign=subsets(FOREIGN))
    def start_with_all_nodes(self, foreign: set[str]) -> None:
        self.edit_zone(OURS | foreign)

    @rule(records=subsets(OURS | FOREIGN))
    def edit_zone(self, records: set[str]) -> None:
        self.records = set(records)
        self.foreign = records & FOREIGN
        self.populated = [family for family in FAMILIES if family & records]

    @rule(usable=subsets(OURS))
    def change_services(self, usable: set[str]) -> None:
        self.usable = usable

    @rule(node=st.sampled_from(sorted(LOCAL)), believed=subsets(OURS))
    def decide_on_outdated_attributes(self, node: int, believed: set[str]) -> None:
        self.in_flight.append(self.decision(node, believed))

    @rule()
    def stop_all_at_once(self) -> None:
        self.in_flight += [self.decision(node, OURS - own) for node, own in LOCAL.items()]

    @precondition(lambda self: self.in_flight)
    @rule(random=st.randoms(), count=st.integers(1, 3))
    def deliver(self, random, count: int) -> None:
        random.shuffle(self.in_flight)
        for update in self.in_flight[:count]:
            self.apply(update)
        del self.in_flight[:count]

    @rule(order=st.permutations(sorted(LOCAL)))
    def converge(self, order: list[int]) -> None:
        for node in order:
            self.apply(self.decision(node, self.usable))
        assert not any(self.decision(node, self.usable) for node in order)
        for family in FAMILIES:
            if wanted := family & (self.usable | self.foreign):
                assert family & self.records == wanted
            else:
                assert len(family & self.records) <= 1

    @invariant()
    def foreign_records_stay(self) -> None:
        assert self.records & FOREIGN == self.foreign

    @invariant()
    def no_rrset_becomes_empty(self) -> None:
        assert all(family & self.records for family in self.populated)


TestZone = Zone.TestCase
TestZone.settings = settings(max_examples=100, stateful_step_count=20, deadline=None, derandomize=True)


@pytest.mark.parametrize(
    ("records", "usable", "add", "remove"),
    [
        pytest.param({1: 5, 2: 5, 3: 5}, [], [], [1, 3], id="own record is kept last"),
        pytest.param({1: 5}, [2], [2], [1], id="last record is replaced atomically"),
        pytest.param({2: 300}, [2], [2], [], id="TTL is repaired"),
        pytest.param({2: 5}, [1, 2], [], [], id="a peer adds its own"),
    ],
)
def test_decisions_of_node_2(records: dict[int, int], usable: list[int], add: list[int], remove: list[int]) -> None:
    def addresses(nodes) -> list[str]:
        return [f"192.0.2.{node}" for node in nodes]

    observed = dict(zip(addresses(records), records.values(), strict=True))
    update = decide(observed, ours=OURS, local=LOCAL[2], usable=set(addresses(usable)), ttl=TTL)
    assert update.add == addresses(add)
    assert update.remove == addresses(remove)
