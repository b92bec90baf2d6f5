"""Which node a floating address must leave, and who answers for it meanwhile. n3 is the holder."""

from __future__ import annotations

from itertools import pairwise

import pytest

from quorate.agents.sentinel.decide import addresses, stand_ins
from quorate.agents.sentinel.decide.addresses import BAD_REQUESTS, FIRST_BAN, LONGEST_BAN
from quorate.agents.sentinel.decide.reports import NOT_READY, READY, Failures, Report, StandIn, Target, Verdict
from tests.support.sentinel_reports import Reports

IP = "192.0.2.10"
ADDRESS = f"address {IP}"
GATEWAY = "gateway of link eth1"


def failing(holder: str = "n3", *, size: int = 3, local: int = 0, has_worked: bool = True) -> Reports:
    reports = Reports(size)
    # Each witness has stayed with another port.
    for port, witness in enumerate(sorted(set(reports.nodes) - {holder}), start=5000):
        failures = Failures(port=port, through_holder=BAD_REQUESTS, through_local=local, has_worked=has_worked)
        reports.change(witness, failures={Target(holder, ADDRESS): failures})
    return reports


def banned(reports: Reports, now: float = 0.0, previous: dict | None = None) -> list[str]:
    bans = addresses.updated(reports.situation(now), previous or {})
    return [finding.node for finding in addresses.findings(bans, now)]


@pytest.mark.parametrize(("size", "silent"), [(3, ["n1"]), (5, ["n1", "n2"])])
def test_a_holder_is_banned_only_by_a_majority(size: int, silent: list[str]) -> None:
    reports = failing(size=size)
    for witness in silent:
        assert banned(reports) == ["n3"]
        reports.change(witness, failures={})
    assert banned(reports) == []


def test_requests_that_also_fail_through_the_local_proxy_ban_nobody() -> None:
    assert banned(failing(local=1)) == ["n3"]
    assert banned(failing(local=2)) == []


def test_a_ban_outlasts_its_evidence_and_then_ends() -> None:
    bans = addresses.updated(failing().situation(), {})
    assert banned(Reports(), FIRST_BAN - 1, bans) == ["n3"]
    assert banned(Reports(), FIRST_BAN, bans) == []


def test_the_next_holder_is_banned_at_once_only_if_it_has_worked() -> None:
    bans = addresses.updated(failing().situation(), {})
    assert banned(failing("n1", has_worked=False), 5, bans) == ["n3"]
    assert banned(failing("n1", has_worked=True), 5, bans) == ["n1"]


def test_a_cause_on_all_nodes_moves_the_address_ever_more_rarely() -> None:
    holder = "n3"
    bans = {}
    moves = []
    for now in range(0, 4 * int(LONGEST_BAN), 10):
        bans = addresses.updated(failing(holder, has_worked=False).situation(now), bans)
        if holder in [finding.node for finding in addresses.findings(bans, now)]:
            holder = "n1" if holder == "n3" else "n3"
            moves.append(now)
    assert [later - earlier for earlier, later in pairwise(moves)][:9] == [30, 60, 120, 240, 480, 960, 1920, 3600, 3600]


@pytest.mark.parametrize(
    ("answers", "expected"),
    [
        ({"n1": True, "n2": True, "n3": False}, ["n3"]),
        ({"n1": True, "n2": False, "n3": False}, []),
        ({"n3": False}, []),
    ],
)
def test_a_node_that_alone_has_lost_its_gateway_is_banned(answers: dict[str, bool], expected: list[str]) -> None:
    reports = Reports()
    for node, answer in answers.items():
        reports.change(node, gateways={GATEWAY: answer})
    assert banned(reports) == expected


def test_each_node_without_its_gateway_has_a_ban_of_its_own() -> None:
    reports = Reports(5)
    for node in reports.nodes:
        reports.change(node, gateways={GATEWAY: node not in ("n2", "n3")})
    bans = addresses.updated(reports.situation(), addresses.updated(reports.situation(), {}))
    assert [(ban.finding.node, ban.length) for ban in bans.values()] == [("n2", FIRST_BAN), ("n3", FIRST_BAN)]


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
        self.reports.change(node, instances={"haproxy": Report("haproxy", Verdict(state))})

    def run(self, now: float = 0.0, unreachable: tuple[str, ...] = ()) -> list[str]:
        """Return the nodes that stand in after two rounds. There is never more than one."""
        for node in 2 * list(self.reports.current):
            self.votes[node] = stand_ins.votes(
                self.reports.situation(now, node),
                self.votes[node],
                addresses=[IP],
                withdrawn=self.withdrawn,
                unreachable=unreachable,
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


def test_nobody_stands_in_for_a_holder_that_is_only_silent() -> None:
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
