"""When a node that loses packets is evicted and kept out of Corosync. n1 judges, and n3 is that node."""

from __future__ import annotations

from dataclasses import replace

import pytest

from quorate.agents.sentinel.decide.evidence import LOSSY, needs_investigation, suspicions
from quorate.agents.sentinel.decide.exclusion import (
    AGREEMENT_TIME,
    CLEAN_TIME,
    EVIDENCE_LIFETIME,
    Exclusion,
    unanimous,
    updated,
)
from quorate.agents.sentinel.decide.majority import Judgement, judge
from quorate.agents.sentinel.decide.reports import Situation, Step
from quorate.lib.ocf.symptoms import Cause, Examination
from tests.support.sentinel_reports import LONG_AGO, Reports, vote

EVICTION = vote("n3", Step.EVICT, Cause.PACKET_LOSS)
VOTE = Exclusion(finding=EVICTION, cast_at=0.0, lossy_at=0.0, doubted_at=0.0, justified_at=0.0)
N3 = frozenset({"n3"})


def lossy(share: float | None = LOSSY, size: int = 3) -> Reports:
    """Return reports in which every path to or from n3 loses *share*, or gives no result."""
    reports = Reports(size)
    for node in reports.nodes:
        shares = {peer: share if "n3" in (node, peer) else 0.0 for peer in reports.nodes if peer != node}
        reports.change(node, loss={peer: value for peer, value in shares.items() if value is not None})
    return reports


def with_repeated_segments(reports: Reports) -> Reports:
    for peer in set(reports.nodes) - {"n3"}:
        reports.repeat_segments(peer, "n3", LOSSY)
    return reports


def after_loss(reports: Reports, now: float = 0.0) -> Situation:
    """Return the situation after n3 has left Corosync uncleanly."""
    remaining = {node: report for node, report in reports.current.items() if node != "n3"}
    return replace(reports.situation(now), reports=remaining, absent=N3, lost=N3)


@pytest.mark.parametrize("size", [3, 5])
def test_a_member_that_loses_all_kinds_of_packets_is_evicted_and_excluded(size: int) -> None:
    reports = with_repeated_segments(lossy(size=size))
    reports.hold_up()
    judgement = Judgement(started_at=LONG_AGO)
    for second in range(5):
        judgement = judge(reports.situation(second), judgement)
    assert [(each.node, each.step, each.cause) for each in judgement.votes] == [("n3", Step.EVICT, Cause.PACKET_LOSS)]
    reports.change("n1", votes=judgement.votes)
    assert updated(reports.situation(), None) is None
    for node in set(reports.nodes) - {"n3"}:
        reports.change(node, votes=judgement.votes)
    assert updated(reports.situation(node="n3"), None) is None
    exclusion = updated(reports.situation(), None)
    assert exclusion
    assert exclusion.finding == judgement.votes[0]


def test_lost_pings_are_no_evidence_even_while_clients_wait() -> None:
    reports = lossy()
    assert not needs_investigation(reports.situation())
    reports.hold_up()
    assert not suspicions(reports.situation())


def test_a_stop_for_lost_packets_excludes_no_node() -> None:
    reports = lossy()
    stop = vote("n3", Step.STOP, Cause.PACKET_LOSS)
    for node in ("n1", "n2"):
        reports.change(node, votes=(stop,))
    assert updated(reports.situation(), None) is None
    assert updated(replace(after_loss(reports), lost=frozenset()), None, [stop]) is None


@pytest.mark.parametrize(
    "loss_of_n2",
    [{"n1": 0.0, "n3": 0.0}, {"n1": 0.0, "n3": 0.9 * LOSSY}, {"n1": LOSSY / 2, "n3": LOSSY}, {"n3": LOSSY}],
    ids=["one path", "little loss", "shared loss", "no comparison"],
)
def test_one_witness_is_not_enough(loss_of_n2: dict[str, float]) -> None:
    reports = with_repeated_segments(lossy())
    reports.change("n2", loss=loss_of_n2)
    assert not suspicions(reports.situation())
    assert updated(after_loss(reports), None) is None


def test_a_state_transfer_excuses_the_loss() -> None:
    reports = with_repeated_segments(lossy())
    assert suspicions(reports.situation())
    reports.change_member("n2", examination=Examination(is_current=True, task="is a donor"))
    assert not suspicions(reports.situation())


def test_a_node_that_has_left_is_excluded_only_if_it_was_lost() -> None:
    situation = after_loss(lossy())
    assert updated(situation, None)
    assert updated(replace(situation, lost=frozenset()), None) is None
    assert not needs_investigation(situation)


def test_a_restarted_sentinel_continues_the_exclusion_unless_the_node_has_rejoined() -> None:
    restarted = replace(after_loss(lossy()), absent=frozenset(), lost=frozenset())
    assert updated(restarted, None, [EVICTION])
    assert updated(lossy().situation(), None, [EVICTION]) is None


def test_the_exclusion_outlasts_a_reboot_but_not_a_long_silence() -> None:
    assert updated(after_loss(lossy(None), EVIDENCE_LIFETIME - 1), VOTE)
    assert updated(after_loss(lossy(None), EVIDENCE_LIFETIME), VOTE) is None
    assert updated(after_loss(lossy(), EVIDENCE_LIFETIME), VOTE)


def test_the_exclusion_ends_when_the_pings_have_been_answered_for_a_while() -> None:
    assert updated(after_loss(lossy(0.0), CLEAN_TIME - 1), VOTE)
    assert updated(after_loss(lossy(0.0), CLEAN_TIME), VOTE) is None
    assert updated(after_loss(lossy(LOSSY / 2), CLEAN_TIME), VOTE)


def test_maintenance_and_disabled_fencing_end_the_exclusion() -> None:
    reports = lossy()
    assert updated(replace(after_loss(reports), can_fence=False), VOTE) is None
    reports.change("n2", restriction="n3 is in maintenance")
    assert updated(after_loss(reports), VOTE) is None


def test_a_lone_vote_against_a_member_lapses() -> None:
    reports = lossy()
    reports.change("n1", exclusion=EVICTION)
    assert updated(reports.situation(AGREEMENT_TIME), VOTE) is None
    reports.change("n2", exclusion=EVICTION)
    assert updated(reports.situation(AGREEMENT_TIME), VOTE)


def test_all_other_nodes_must_agree_and_still_report() -> None:
    reports = lossy(size=5)
    for node in ("n1", "n2", "n4"):
        reports.change(node, exclusion=EVICTION)
    assert unanimous(reports.situation()) is None
    reports.change("n5", exclusion=replace(EVICTION, node="n4"))
    assert unanimous(reports.situation()) is None
    reports.change("n5", exclusion=EVICTION)
    assert unanimous(reports.situation()) == replace(EVICTION, witnesses=("n1", "n2", "n4", "n5"))
    reports.silence("n5")
    assert unanimous(reports.situation()) is None
