"""Examples for each cause, step, obstacle and invariant of the majority's rule. n1 judges, and n3 is the sick node."""

from __future__ import annotations

import math
from collections.abc import Collection
from dataclasses import replace
from typing import Any

import pytest

from quorate.agents.sentinel.decide.evidence import (
    CATCH_UP_TIME,
    CONTRAST,
    DELAYED_ANSWER,
    LATE,
    LOSSY,
    SLOW_ANSWER,
    SLOW_WORK,
    STALLED_DISK,
    Harm,
    held_up,
    is_majority,
    needs_investigation,
    suspicions,
)
from quorate.agents.sentinel.decide.majority import (
    CPU_STOP_AFTER,
    CUT_OFF_AFTER,
    FLOW_CONTROL_STOP_AFTER,
    LINK_RETURN_AFTER,
    MAX_STEP,
    RETURN_AFTER,
    SETTLE_TIME,
    STOP_AFTER,
    WITHDRAW_AFTER,
    Judgement,
    agreed,
    is_fully_back,
    judge,
)
from quorate.agents.sentinel.decide.readiness import is_failure_shared
from quorate.agents.sentinel.decide.reports import (
    NOT_READY,
    WHOLE_NODE,
    Finding,
    Path,
    Probe,
    Reach,
    Report,
    Step,
    Target,
    Verdict,
)
from quorate.lib.ocf.symptoms import Cause, Examination, Symptom
from tests.support.sentinel_reports import LONG_AGO, QUICK, SERVICE, SLOW, UNREACHABLE, Reports, vote

TICK = MAX_STEP / 2
STOP_TIME = STOP_AFTER[Harm.ALL_CLIENTS]
MEMBER = Target("n3", SERVICE)
LINK = Target("n3", "link eth1", Path.LINK)
SLOWNESS = [Cause.UNRESPONSIVE, Cause.PACKET_LOSS, Cause.CPU, Cause.DISK, Cause.FLOW_CONTROL]


def sick(cause: Cause = Cause.DISK, node: str = "n3", size: int = 3) -> Reports:
    reports = Reports(size)
    reports.hold_up()
    if cause == Cause.UNRESPONSIVE:
        reports.probe(Target(node, SERVICE), SLOW)
    elif cause == Cause.UNREACHABLE:
        reports.probe(Target(node, SERVICE, Path.CLUSTER), UNREACHABLE)
    else:
        reports.set_symptom(node, cause)
    return reports


def unreachable(result: Probe = UNREACHABLE, *, can_be_cut_off: bool = True) -> Reports:
    reports = Reports(can_be_cut_off=can_be_cut_off)
    reports.probe(MEMBER, result)
    return reports


def hung(result: Probe = SLOW, *, can_be_cut_off: bool = True) -> Reports:
    reports = unreachable(result, can_be_cut_off=can_be_cut_off)
    reports.silence("n3")
    return reports


def pulled_cable() -> Reports:
    reports = Reports()
    for node in reports.nodes:
        reports.probe(replace(LINK, node=node), UNREACHABLE if node == "n3" else QUICK)
    return reports


def slow_leader() -> Reports:
    reports = Reports()
    reports.set_symptom("n3", Cause.DISK)
    reports.change_member("n3", wait=STALLED_DISK, leads_data=True)
    return reports


def ignored_stop() -> Reports:
    reports = sick()
    for node in ("n1", "n2"):
        reports.change(node, votes=(vote("n3"),))
    return reports


def suspected(reports: Reports, now: float = 0.0) -> list[tuple[Target, Cause, Harm]]:
    return [(each.target, each.cause, each.harm) for each in suspicions(reports.situation(now))]


def watch(
    reports: Reports,
    seconds: float = STOP_TIME + 2 * TICK,
    after: Judgement | None = None,
    removed: Collection[Finding] = (),
    node: str = "n1",
) -> Judgement:
    """Judge the same reports for *seconds*, by default until a stop is due. Begin at 0, or *after* a judgement."""
    judgement = after or judge(reports.situation(0.0, node), Judgement(started_at=LONG_AGO), removed)
    for _ in range(math.ceil(seconds / TICK)):
        judgement = judge(reports.situation(judgement.at + TICK, node), judgement, removed)
    return judgement


def steps(findings: Collection[Finding]) -> list[Step]:
    return [finding.step for finding in findings]


def assert_only_reported(judgement: Judgement, obstacle: str) -> None:
    (finding,) = (each for each in judgement.findings if each.node == "n3")
    assert obstacle in finding.obstacle
    assert not judgement.votes
    assert not judgement.dispensable


# --- evidence


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("cause", Cause)
def test_each_cause_names_the_member_that_holds_up_the_others(cause: Cause, size: int) -> None:
    assert suspected(sick(cause, size=size)) == [(MEMBER, cause, Harm.ALL_CLIENTS)]


@pytest.mark.parametrize("cause", Cause)
def test_only_a_broken_member_is_suspected_while_another_serves_quickly(cause: Cause) -> None:
    reports = sick(cause)
    reports.change_member("n1", wait=0.9 * LATE)
    reports.change_member("n2", wait=0.9 * LATE)
    assert bool(suspected(reports)) == (cause == Cause.BROKEN)


def test_one_member_that_waits_is_not_enough() -> None:
    reports = sick()
    reports.change_member("n2", wait=0.9 * SLOW_WORK)
    assert not suspected(reports)


def lossy_replication(*, senders: str, size: int = 3, share: float = LOSSY) -> Reports:
    reports = Reports(size)
    reports.change_member("n1", wait=LATE)
    for peer in set(reports.nodes) - {"n3"}:
        reports.repeat_segments(*((peer, "n3") if senders == "peers" else ("n3", peer)), share)
    return reports


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("senders", ["peers", "n3"])
def test_member_whose_links_repeat_segments_is_stopped_without_a_reboot(senders: str, size: int) -> None:
    reports = lossy_replication(senders=senders, size=size)
    assert needs_investigation(reports.situation())
    assert [(each.node, each.step, each.cause) for each in watch(reports).votes] == [
        ("n3", Step.STOP, Cause.PACKET_LOSS)
    ]


@pytest.mark.parametrize(
    ("sender", "receiver", "share"), [("n2", "n3", 0.0), ("n1", "n2", LOSSY / 2)], ids=["one link", "all links"]
)
def test_repeated_segments_name_no_member(sender: str, receiver: str, share: float) -> None:
    reports = lossy_replication(senders="peers")
    reports.repeat_segments(sender, receiver, share)
    assert not suspected(reports)


def test_repeated_segments_that_delay_no_work_are_no_harm() -> None:
    reports = lossy_replication(senders="peers")
    reports.change_member("n1", wait=0.9 * LATE)
    assert not suspected(reports)


@pytest.mark.parametrize(
    ("own", "other", "stands_out"), [(0.9, 0, False), (1, 1, False), (0.9 * CONTRAST, 1, False), (CONTRAST, 1, True)]
)
def test_symptom_must_be_abnormal_and_far_worse_than_elsewhere(own: float, other: float, stands_out: bool) -> None:
    reports = sick()
    reports.set_symptom("n3", Cause.DISK, own)
    reports.set_symptom("n2", Cause.DISK, other)
    assert bool(suspected(reports)) == stands_out


def test_symptom_counts_only_when_all_others_are_examined() -> None:
    reports = sick()
    reports.change_member("n2", examination=None)
    assert not suspected(reports)


def test_one_of_two_remaining_members_is_not_suspected() -> None:
    reports = sick()
    reports.change("n2", instances={})
    assert not suspected(reports)


@pytest.mark.parametrize("cause", Cause)
def test_task_excuses_only_slowness(cause: Cause) -> None:
    reports = sick(cause)
    reports.set_symptom("n3", cause, task="is the donor of a state transfer")
    assert bool(suspected(reports)) == (cause not in SLOWNESS)


def test_joiner_may_be_slow_while_it_catches_up() -> None:
    reports = sick()
    reports.change_member("n3", since=0.0)
    assert not suspected(reports, CATCH_UP_TIME - TICK)
    assert suspected(reports, CATCH_UP_TIME)


def test_leader_does_harm_only_while_its_clients_wait() -> None:
    reports = slow_leader()
    assert suspected(reports) == [(MEMBER, Cause.DISK, Harm.LED_DATA)]
    reports.change_member("n3", wait=0.0)
    assert not suspected(reports)


@pytest.mark.parametrize("result", [SLOW, UNREACHABLE])
@pytest.mark.parametrize(("size", "minority"), [(3, ["n1"]), (5, ["n1", "n4"])])
def test_probes_count_only_from_a_majority(size: int, minority: list[str], result: Probe) -> None:
    reports = Reports(size)
    reports.hold_up()
    reports.probe(MEMBER, result, by=minority)
    assert not suspected(reports)
    reports.probe(MEMBER, result, by=["n2"])
    assert suspected(reports)


def test_majority_of_a_smaller_cluster_are_enough_witnesses() -> None:
    reports = Reports(5)
    reports.add_cluster(SERVICE, ("n1", "n2", "n3"))
    for node in ("n4", "n5"):
        reports.change(node, instances={}, probes={})
    reports.probe(MEMBER, UNREACHABLE, by=["n1", "n2"])
    assert suspected(reports)


@pytest.mark.parametrize("result", [SLOW, UNREACHABLE])
def test_probes_that_fail_everywhere_name_no_node(result: Probe) -> None:
    reports = Reports()
    reports.hold_up()
    for node in reports.nodes:
        reports.probe(Target(node, SERVICE), result)
        reports.probe(Target(node, "keystone"), QUICK)
    assert not suspected(reports)


@pytest.mark.parametrize("reach", [Reach.UNREACHABLE, Reach.REFUSED])
def test_instance_is_unreachable_only_if_it_works_for_its_own_node(reach: Reach) -> None:
    reports = unreachable(Probe(reach))
    assert suspected(reports) == [(MEMBER, Cause.UNREACHABLE, Harm.OWN_CLIENTS)]
    reports.change_instance("n3", is_steady=False)
    assert not suspected(reports)


@pytest.mark.parametrize(("result", "cause"), [(SLOW, Cause.UNRESPONSIVE), (UNREACHABLE, Cause.UNREACHABLE)])
def test_silent_node_without_working_services_is_suspected_as_a_whole(result: Probe, cause: Cause) -> None:
    assert suspected(hung(result)) == [(Target("n3", WHOLE_NODE), cause, Harm.ALL_CLIENTS)]


@pytest.mark.parametrize("result", [QUICK, Probe(Reach.CONNECTED), Probe(Reach.REFUSED)])
def test_silent_sentinel_alone_is_no_evidence(result: Probe) -> None:
    assert not suspected(hung(result))


def test_node_that_one_peer_hears_is_not_hung() -> None:
    reports = hung()
    reports.change("n2", hears=frozenset({"n1", "n3"}))
    assert not suspected(reports)


def test_node_with_one_answering_member_is_not_hung() -> None:
    reports = unreachable(SLOW)
    reports.add_cluster("rabbitmq", reports.nodes)
    reports.silence("n3")
    reports.probe(Target("n3", "rabbitmq"), Probe(Reach.CONNECTED, 0.9 * SLOW_ANSWER), by=["n2"])
    assert not suspected(reports)


def test_member_is_suspected_without_its_sentinel() -> None:
    reports = sick(Cause.UNREACHABLE)
    reports.silence("n3")
    assert suspected(reports) == [(MEMBER, Cause.UNREACHABLE, Harm.ALL_CLIENTS)]


def test_one_waiting_member_is_investigated_but_holds_up_no_service() -> None:
    assert needs_investigation(slow_leader().situation())
    assert not held_up(slow_leader().situation())
    assert held_up(sick().situation()) == [SERVICE]


@pytest.mark.parametrize("is_broken", [False, True])
def test_quick_failure_is_investigated_only_if_the_member_is_broken(is_broken: bool) -> None:
    reports = Reports()
    reports.change_instance("n3", verdict=Verdict(NOT_READY, is_broken=is_broken))
    assert needs_investigation(reports.situation()) == is_broken


def test_node_whose_sentinel_stopped_cleanly_is_neither_investigated_nor_cut_off() -> None:
    reports = hung(UNREACHABLE)
    assert needs_investigation(reports.situation())
    reports.silent["n3"] = replace(reports.silent["n3"], instances={})
    assert not needs_investigation(reports.situation())
    assert steps(watch(reports).findings) == [Step.WITHDRAW]


# --- steps


@pytest.mark.parametrize(
    ("reports", "return_after"),
    [(unreachable(), RETURN_AFTER), (pulled_cable(), LINK_RETURN_AFTER)],
    ids=["port", "link"],
)
def test_what_harms_only_its_own_clients_is_withdrawn_and_returns(reports: Reports, return_after: float) -> None:
    assert not watch(reports, WITHDRAW_AFTER - TICK).findings
    assert watch(reports, WITHDRAW_AFTER).findings
    judgement = watch(reports, FLOW_CONTROL_STOP_AFTER + TICK)
    assert steps(judgement.findings) == [Step.WITHDRAW]
    assert not judgement.dispensable
    assert watch(Reports(), return_after - TICK, judgement).findings
    assert not watch(Reports(), return_after, judgement).findings


@pytest.mark.parametrize(
    ("reports", "seconds", "step"),
    [
        pytest.param(sick(), STOP_TIME, Step.STOP, id="slow disk"),
        pytest.param(sick(Cause.FLOW_CONTROL), FLOW_CONTROL_STOP_AFTER, Step.STOP, id="flow control"),
        pytest.param(slow_leader(), STOP_AFTER[Harm.LED_DATA], Step.STOP, id="slow leader"),
        pytest.param(hung(), STOP_TIME, Step.CUT_OFF, id="hung node"),
        pytest.param(hung(can_be_cut_off=False), STOP_TIME, Step.EVICT, id="hung node with NDB"),
        pytest.param(ignored_stop(), max(STOP_TIME, CUT_OFF_AFTER), Step.CUT_OFF, id="ignored stop"),
    ],
)
def test_vote_is_cast_when_its_time_has_passed(reports: Reports, seconds: float, step: Step) -> None:
    assert step not in steps(watch(reports, seconds - TICK).votes)
    (cast,) = watch(reports, seconds + TICK).votes
    assert cast.step == step
    assert cast.node == "n3"
    assert cast.service == (SERVICE if step == Step.STOP else WHOLE_NODE)
    assert cast.witnesses == ("n1", "n2")


def test_most_urgent_cause_decides() -> None:
    reports = sick()
    symptoms = (Symptom(Cause.FLOW_CONTROL, "It pauses the others"), Symptom(Cause.DISK, "Its disk is slow"))
    reports.change_member("n3", examination=Examination(is_current=True, symptoms=symptoms))
    (cast,) = watch(reports).votes
    assert cast.cause == Cause.DISK
    assert cast.evidence == "Its disk is slow"


def test_stop_without_a_majority_does_not_become_a_cut_off() -> None:
    assert steps(watch(sick(), 2 * (STOP_TIME + CUT_OFF_AFTER)).votes) == [Step.STOP]


@pytest.mark.parametrize(
    ("can_be_cut_off", "can_fence", "step"),
    [(True, False, Step.CUT_OFF), (True, True, Step.CUT_OFF), (False, True, Step.EVICT), (False, False, Step.STOP)],
)
def test_starved_node_is_removed_as_a_whole_if_possible(can_be_cut_off: bool, can_fence: bool, step: Step) -> None:
    reports = sick(Cause.CPU)
    reports.change_member("n1", can_be_cut_off=can_be_cut_off)
    reports.change("n3", starvation=1.0)
    reports.can_fence = can_fence
    assert not watch(reports).votes
    assert steps(watch(reports, CPU_STOP_AFTER[Harm.ALL_CLIENTS] + 2 * TICK).votes) == [step]


def test_stall_of_the_observer_adds_no_evidence() -> None:
    assert judge(sick().situation(100 * MAX_STEP), watch(sick(), 0)).cases[MEMBER].seconds == MAX_STEP


def test_gap_in_the_evidence_suspends_the_vote_but_resets_nothing() -> None:
    judgement = watch(Reports(), TICK, watch(sick()))
    assert steps(judgement.findings) == [Step.WITHDRAW]
    assert not judgement.dispensable
    assert watch(sick(), 2 * TICK, judgement).votes


def test_short_stalls_do_not_add_up() -> None:
    judgement = watch(Reports(), 0)
    for _ in range(math.ceil(2 * STOP_TIME / TICK)):
        judgement = watch(sick(), TICK, watch(Reports(), TICK, judgement))
    assert not judgement.findings
    assert judgement.cases[MEMBER].progress == pytest.approx(TICK / STOP_TIME)


def test_sick_node_knows_that_it_is_dispensable_but_does_not_vote() -> None:
    judgement = watch(sick(), node="n3")
    assert judgement.dispensable == {MEMBER}
    assert not judgement.votes


# --- invariants


def test_majority_is_more_than_half_of_the_configured_nodes() -> None:
    nodes = ["n1", "n2", "n3", "n4"]
    assert is_majority(nodes[:3], nodes)
    assert not is_majority(["n1", "n2", "n2", "unknown-node"], nodes)


def test_voters_become_the_witnesses() -> None:
    assert agreed(ignored_stop().situation()) == [replace(vote("n3"), witnesses=("n1", "n2"))]


@pytest.mark.parametrize(
    ("voter", "votes"),
    [
        pytest.param("n3", (vote("n3"),), id="the affected node"),
        pytest.param("n1", (vote("n3"), vote("n3")), id="one voter twice"),
        pytest.param("n2", (vote("n1"),), id="another node"),
        pytest.param("n2", (replace(vote("n3"), service="rabbitmq"),), id="another service"),
    ],
)
def test_second_vote_that_makes_no_majority(voter: str, votes: tuple[Finding, ...]) -> None:
    reports = Reports()
    reports.change("n1", votes=(vote("n3"),))
    reports.change(voter, votes=votes)
    assert not agreed(reports.situation())


def test_silent_nodes_neither_vote_nor_shrink_the_majority() -> None:
    reports = Reports(5)
    for node in reports.nodes:
        reports.change(node, votes=(vote("n3"),))
    reports.silence("n4")
    assert agreed(reports.situation())
    reports.silence("n5")
    assert not agreed(reports.situation())


@pytest.mark.parametrize(
    ("fields", "obstacle"),
    [
        ({"restriction": "maintenance"}, "maintenance"),
        ({"hears": frozenset({"n1", "n2"})}, "n5 does not hear n4"),
        ({"starvation": 1.0}, "n5 is short of CPU"),
        ({"instances": {}}, "not running on n5"),
    ],
)
def test_state_of_another_node_is_an_obstacle(fields: dict[str, Any], obstacle: str) -> None:
    reports = sick(size=5)
    reports.change("n5", **fields)
    assert_only_reported(watch(reports), obstacle)


@pytest.mark.parametrize(
    ("fields", "obstacle"),
    [
        ({"examination": None}, "n2 is not known to have all data"),
        ({"examination": Examination(is_current=False)}, "n2 is not known to have all data"),
        ({"since": 0.0}, "n2 has only just started"),
    ],
)
def test_state_of_another_member_is_an_obstacle(fields: dict[str, Any], obstacle: str) -> None:
    reports = hung()
    reports.change_member("n2", **fields)
    assert_only_reported(watch(reports), obstacle)


def test_second_node_is_not_removed_while_one_is_in_standby() -> None:
    reports = sick(size=5)
    reports.silence("n5")
    assert_only_reported(watch(reports), "n5")


def test_two_sick_nodes_both_stay() -> None:
    reports = sick(size=5)
    reports.set_symptom("n5", Cause.CPU)
    assert_only_reported(watch(reports), "n5 seems to be sick too")


def test_missing_member_of_another_service_forbids_a_cut_off_but_no_stop() -> None:
    for reports, votes in ((sick(), [Step.STOP]), (unreachable(SLOW), [])):
        without_broker = reports.current["n2"].instances
        reports.add_cluster("rabbitmq", reports.nodes)
        reports.change("n2", instances=without_broker)
        if not votes:
            reports.silence("n3")
        judgement = watch(reports)
        assert judgement.findings
        assert steps(judgement.votes) == votes


def test_no_eviction_without_fencing() -> None:
    reports = hung(can_be_cut_off=False)
    reports.can_fence = False
    assert_only_reported(watch(reports), "fencing is disabled")


def test_indispensable_member_forbids_a_cut_off_but_not_the_stop_of_another_service() -> None:
    reports = sick()
    reports.add_cluster("rabbitmq", ("n2", "n3"))
    assert steps(watch(reports).votes) == [Step.STOP]
    reports = unreachable()
    reports.add_cluster("rabbitmq", ("n2", "n3"))
    reports.silence("n3")
    assert_only_reported(watch(reports), "rabbitmq cannot do without n3")


def test_restarted_sentinel_waits_before_it_votes() -> None:
    judgement = watch(sick(), SETTLE_TIME - TICK, Judgement(started_at=0.0, at=0.0))
    assert_only_reported(judgement, "sentinel on n1 has only just started")
    assert watch(sick(), TICK, judgement).votes


def test_sentinel_waits_before_it_votes_against_a_second_node() -> None:
    judgement = watch(sick(), SETTLE_TIME - TICK, watch(sick(node="n2")))
    assert_only_reported(judgement, "n2 may just have been removed")
    assert watch(sick(), TICK, judgement).votes


def test_cause_that_follows_the_clients_stays_shared_when_the_first_member_is_back() -> None:
    judgement = watch(sick(), removed=[vote("n2")])
    assert_only_reported(watch(sick(), after=judgement), "follow the clients")


@pytest.mark.parametrize(
    "earlier",
    [vote("n3"), vote("n2", cause=Cause.CPU), replace(vote("n2"), service="rabbitmq")],
    ids=["same node", "another cause", "another service"],
)
def test_unrelated_stop_does_not_make_a_cause_shared(earlier: Finding) -> None:
    assert watch(sick(), removed=[earlier]).votes


def test_node_is_back_when_its_members_have_settled_and_nothing_is_suspected() -> None:
    reports = Reports()
    reports.change_member("n3", since=0.0)
    assert is_fully_back(reports.situation(SETTLE_TIME), watch(sick(node="n2"), 0), "n3")
    assert not is_fully_back(reports.situation(SETTLE_TIME - TICK), watch(reports, 0), "n3")
    assert not is_fully_back(reports.situation(SETTLE_TIME), watch(sick(), 0), "n3")


def test_node_is_not_back_while_it_fails_waits_or_is_silent() -> None:
    failing = Reports()
    failing.change_instance("n3", verdict=Verdict(NOT_READY))
    for reports in (failing, slow_leader(), hung()):
        assert not is_fully_back(reports.situation(), Judgement(started_at=LONG_AGO), "n3")


def test_voter_follows_a_peer_that_has_moved_on_to_the_cut_off() -> None:
    reports = ignored_stop()
    judgement = watch(reports, CUT_OFF_AFTER - TICK)
    reports.change("n2", votes=(vote("n3", Step.CUT_OFF),))
    assert steps(watch(reports, CUT_OFF_AFTER, judgement).votes) == [Step.CUT_OFF]


def test_restarted_sentinel_joins_the_cut_off_of_a_hung_node() -> None:
    reports = hung()
    reports.silent.clear()
    reports.change("n2", votes=(vote("n3", Step.CUT_OFF),))
    assert steps(watch(reports).votes) == [Step.CUT_OFF]


def test_node_that_hung_during_maintenance_is_cut_off_afterwards() -> None:
    reports = hung()
    reports.silent["n3"] = replace(reports.silent["n3"], restriction="maintenance")
    assert watch(reports, 2 * SETTLE_TIME).votes


def test_cause_follows_the_clients_even_if_another_symptom_came_first() -> None:
    judgement = watch(sick(Cause.FLOW_CONTROL), 0, removed=[vote("n2")])
    assert_only_reported(watch(sick(), after=judgement, removed=[vote("n2")]), "follow the clients")


# --- failures that are not an instance's own


def test_sick_member_excuses_only_the_other_nodes() -> None:
    reports = sick()
    assert is_failure_shared("keystone", reports.situation(node="n1"), watch(reports))
    assert not is_failure_shared("keystone", reports.situation(node="n3"), watch(reports))


def test_suspect_that_stays_excuses_the_others_only_for_a_while() -> None:
    reports = slow_leader()
    assert is_failure_shared("keystone", reports.situation(), watch(reports, SETTLE_TIME - TICK))
    assert not is_failure_shared("keystone", reports.situation(), watch(reports, SETTLE_TIME))


def test_unreachable_instance_excuses_no_other_failure() -> None:
    assert not is_failure_shared(SERVICE, unreachable().situation(), watch(unreachable()))


@pytest.mark.parametrize(("agent", "is_shared"), [(SERVICE, True), ("keystone", True), ("rabbitmq", False)])
def test_held_up_database_excuses_itself_and_its_clients(agent: str, is_shared: bool) -> None:
    reports = Reports()
    reports.add_cluster("rabbitmq", reports.nodes)
    reports.hold_up()
    assert is_failure_shared(agent, reports.situation(), watch(reports, 0)) == is_shared


def test_task_of_another_member_on_the_node_explains_a_slow_disk() -> None:
    reports = sick()
    donor = replace(reports.current["n3"].members()[SERVICE], examination=Examination(is_current=True, task="donor"))
    instances = reports.current["n3"].instances
    reports.change("n3", instances={**instances, "other": replace(instances[SERVICE], agent="other", member=donor)})
    assert suspected(reports) == []


def test_firewall_is_not_blamed_for_the_wait_of_a_schema_change() -> None:
    reports = sick(Cause.UNREACHABLE)
    reports.change_member("n1", examination=Examination(is_current=True, task="runs a schema change"))
    assert suspected(reports) == []


def test_hung_node_without_a_last_report_is_cut_off_only_if_clients_wait() -> None:
    reports = hung()
    reports.silent.clear()
    assert not watch(reports).votes
    reports.hold_up()
    assert steps(watch(reports).votes) == [Step.CUT_OFF]


@pytest.mark.parametrize("has_flow_control", [False, True])
def test_slightly_slow_disk_is_evidence_only_with_flow_control(has_flow_control: bool) -> None:
    reports = sick()
    symptoms = (Symptom(Cause.DISK, "Slow", 0.3), Symptom(Cause.FLOW_CONTROL, "Paused", float(has_flow_control)))
    reports.change_member("n3", examination=Examination(is_current=True, symptoms=symptoms))
    assert [each.cause for each in watch(reports).votes] == ([Cause.DISK] if has_flow_control else [])


def starved() -> Reports:
    reports = Reports()
    reports.change("n3", starvation=1.0)
    reports.change_member("n3", wait=SLOW_WORK)
    return reports


def test_starved_node_that_holds_up_no_replication_is_cut_off_only_late() -> None:
    assert not watch(starved(), CPU_STOP_AFTER[Harm.LED_DATA] - 2 * TICK).votes
    assert steps(watch(starved(), CPU_STOP_AFTER[Harm.LED_DATA] + 2 * TICK).votes) == [Step.CUT_OFF]


def test_the_only_node_with_members_is_not_starved_in_comparison_with_idle_ones() -> None:
    reports = starved()
    for node in ("n1", "n2"):
        reports.change(node, instances={})
    assert not suspicions(reports.situation())


def test_starvation_in_an_old_report_is_no_evidence() -> None:
    reports = starved()
    reports.silence("n3")
    assert suspicions(replace(reports.situation(), late=frozenset({"n3"})))
    assert not suspicions(reports.situation())


# --- a node that is too slow to measure and report its own state

API = "keystone"
PROMPT = Probe(Reach.CONNECTED, DELAYED_ANSWER / CONTRAST)
DELAYED = Probe(Reach.CONNECTED, DELAYED_ANSWER)


def answering(on_n3: dict[str, Probe], elsewhere: dict[str, Probe] | None = None) -> Reports:
    """Return the reports of a cluster with three services, all of which answer promptly unless they are named."""
    reports = Reports()
    for node in reports.nodes:
        results = on_n3 if node == "n3" else elsewhere or {}
        for service in (SERVICE, API, "dashboard"):
            reports.probe(Target(node, service), results.get(service, PROMPT))
    return reports


def test_slow_node_is_cut_off_without_a_report_from_its_sentinel() -> None:
    reports = answering({SERVICE: DELAYED, API: SLOW})
    reports.silence("n3")
    assert not watch(reports, CPU_STOP_AFTER[Harm.ALL_CLIENTS] - TICK).votes
    assert steps(watch(reports, CPU_STOP_AFTER[Harm.ALL_CLIENTS] + TICK).votes) == [Step.CUT_OFF]


def test_slow_node_stands_out_although_it_has_made_an_api_slow_on_all_nodes() -> None:
    reports = answering({SERVICE: DELAYED, "dashboard": DELAYED, API: SLOW}, elsewhere={API: SLOW})
    reports.silence("n3")
    assert suspected(reports) == [(Target("n3", WHOLE_NODE), Cause.CPU, Harm.ALL_CLIENTS)]


@pytest.mark.parametrize(("lagging", "is_suspected"), [({"n3"}, True), ({"n2", "n3"}, False), (set(), False)])
def test_slow_services_count_only_while_their_sentinel_alone_lags(lagging: set[str], is_suspected: bool) -> None:
    situation = replace(answering({SERVICE: DELAYED, API: SLOW}).situation(), lagging=frozenset(lagging))
    assert bool(suspicions(situation)) == is_suspected
    assert needs_investigation(situation) == is_suspected


@pytest.mark.parametrize("member", [PROMPT, Probe(Reach.REFUSED), Probe(Reach.CONNECTED)])
@pytest.mark.parametrize("hung_apis", [{API}, {API, "dashboard"}])
def test_hung_apis_beside_a_silent_sentinel_are_only_withdrawn(hung_apis: set[str], member: Probe) -> None:
    reports = answering({SERVICE: member} | dict.fromkeys(hung_apis, SLOW))
    reports.silence("n3")
    findings = watch(reports, 2 * SETTLE_TIME).findings
    assert {(finding.service, finding.step) for finding in findings} == {(api, Step.WITHDRAW) for api in hung_apis}


def test_slow_apis_on_a_node_without_members_are_only_withdrawn() -> None:
    reports = answering({SERVICE: Probe(Reach.REFUSED), API: SLOW, "dashboard": DELAYED})
    reports.change("n3", instances={API: Report(API)})
    reports.silence("n3")
    (finding,) = watch(reports, 2 * SETTLE_TIME).findings
    assert (finding.service, finding.step) == (API, Step.WITHDRAW)


def test_delay_that_harms_no_client_is_no_evidence() -> None:
    reports = answering({SERVICE: DELAYED, API: DELAYED, "dashboard": DELAYED})
    reports.silence("n3")
    assert not suspected(reports)


def test_one_witness_cannot_make_a_node_slow() -> None:
    reports = answering({})
    reports.probe(MEMBER, DELAYED, by=["n1"])
    reports.probe(Target("n3", API), SLOW, by=["n1"])
    reports.silence("n3")
    assert not suspected(reports)


def test_node_that_has_just_returned_may_be_slow() -> None:
    reports = answering({SERVICE: DELAYED, API: SLOW})
    reports.change_member("n3", since=0.0)
    reports.silence("n3")
    assert not watch(reports, CATCH_UP_TIME - TICK).votes


def test_api_that_answers_does_not_hide_hung_members() -> None:
    reports = answering({SERVICE: SLOW})
    reports.silence("n3")
    assert suspected(reports) == [(Target("n3", WHOLE_NODE), Cause.UNRESPONSIVE, Harm.ALL_CLIENTS)]
