"""Which node answers for a floating address that must leave its holder n3."""

from __future__ import annotations

from dataclasses import replace

import pytest

from quorate.agents.sentinel.decide import stand_ins
from quorate.agents.sentinel.decide.reports import (
    NOT_READY,
    READY,
    InstanceReport,
    NodeReport,
    ReadinessVerdict,
    Situation,
    StandIn,
)

IP = "192.0.2.10"


class Reports:
    def __init__(self, size: int) -> None:
        self.nodes = tuple(f"n{number}" for number in range(1, size + 1))
        self.current = {node: NodeReport(instances={}) for node in self.nodes}
        self.silent: dict[str, NodeReport] = {}

    def situation(self, now: float, node: str) -> Situation:
        return Situation(now=now, node=node, nodes=self.nodes, reports=self.current, silent=self.silent)

    def change(self, node: str, **fields: object) -> None:
        self.current[node] = replace(self.current[node], **fields)

    def silence(self, node: str) -> None:
        self.silent[node] = self.current.pop(node)


class Election:
    """The sentinels beside a hung n3, which vote in turn."""

    def __init__(self, size: int = 3) -> None:
        self.reports = Reports(size)
        for node in self.reports.nodes:
            self.set_proxy(node, READY)
        self.reports.change("n3", holds=frozenset({IP}))
        self.reports.silence("n3")
        self.votes = {node: {} for node in self.reports.current}
        self.withdrawn = {"n3"}

    def set_proxy(self, node: str, state: str) -> None:
        self.reports.change(node, instances={"haproxy": InstanceReport("haproxy", ReadinessVerdict(state))})

    def run(self, now: float = 0.0, unreachable: tuple[str, ...] = ()) -> list[str]:
        """Return the nodes that stand in after two rounds. There is never more than one."""
        for node in 2 * list(self.reports.current):
            self.votes[node] = stand_ins.votes(
                self.reports.situation(now, node),
                self.votes[node],
                addresses=[IP],
                avoided={*self.withdrawn, *unreachable},
            )
            self.reports.change(node, stand_ins={ip: vote.stand_in for ip, vote in self.votes[node].items()})
            acting = [each for each in self.reports.current if stand_ins.own_duties(self.reports.situation(now, each))]
            assert len(acting) <= 1
        return acting


@pytest.mark.parametrize("size", [3, 5])
def test_one_node_stands_in_and_keeps_the_clients_while_it_can(size: int) -> None:
    election = Election(size)
    assert election.run(unreachable=("n1",)) == ["n2"]
    assert election.run() == ["n2"]
    election.set_proxy("n2", NOT_READY)
    assert election.run() == ["n1"]


def test_no_node_stands_in_for_a_holder_that_is_only_silent() -> None:
    election = Election()
    election.withdrawn = set()
    assert election.run() == []


def test_a_minority_has_no_stand_in() -> None:
    election = Election()
    election.run()
    election.reports.silence("n2")
    assert election.run() == []


@pytest.mark.parametrize("new_holder", ["n1", "n2"])
def test_the_stand_in_ends_when_pacemaker_has_moved_the_address(new_holder: str) -> None:
    election = Election()
    election.run()
    election.reports.change(new_holder, holds=frozenset({IP}))
    assert election.run() == []
    assert election.run() == []


def test_pacemaker_gets_some_time_after_the_holders_return() -> None:
    election = Election()
    election.run()
    election.withdrawn = set()
    assert election.run(stand_ins.HANDOVER_TIME - 1) == ["n1"]
    assert election.run(stand_ins.HANDOVER_TIME) == []


def test_a_restarted_sentinel_learns_the_holder_from_its_peer() -> None:
    election = Election()
    election.run()
    election.reports.silent.clear()
    election.votes["n1"] = {}
    election.reports.change("n1", stand_ins={})
    assert election.run() == ["n1"]
    assert election.reports.current["n1"].stand_ins == {IP: StandIn(node="n1", holder="n3")}
