"""Recovery timings derived from pacemaker-controld log lines."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest

from quorate.lab.logs.events import PACEMAKER, Event, read_events
from tests.support.lab.actions import RecoveryTimes, other_failures, recovery_times, reported_failures

NODES = ("n1", "n2", "n3")


def at(text: str) -> float:
    return datetime.strptime(f"2026 {text}", "%Y %b %d %H:%M:%S.%f").replace(tzinfo=UTC).timestamp()


# As Pacemaker 2.1.5 writes them: controld_execd.c, log_executor_event() and fail_lrm_resource().
RECOVERY = """\
Nov 23 10:00:00.000 n1 pacemaker-controld  [48] (log_executor_event) \tnotice: Result of start operation for keystone on n1: ok | CIB update 40, graph action confirmed; call=30 key=keystone_start_0 rc=0
Nov 23 10:00:05.020 n1 pacemaker-controld  [48] (fail_lrm_resource) \tinfo: Failing resource keystone...
Nov 23 10:00:05.021 n1 pacemaker-controld  [48] (log_executor_event) \tnotice: Result of asyncmon operation for keystone on n1: error (Simulated failure) | CIB update 65, graph action unconfirmed; call=54 key=keystone_asyncmon_0 rc=1
Nov 23 10:00:05.070 n1 pacemaker-controld  [48] (do_lrm_rsc_op) \tnotice: Requesting local execution of stop operation for keystone on n1 | transition_key=3:11:0:ed684378-3319-40da-8b29-5f4683555cd4 op_key=keystone_stop_0
Nov 23 10:00:05.170 n1 pacemaker-controld  [48] (log_executor_event) \tnotice: Result of stop operation for keystone on n1: ok | CIB update 67, graph action confirmed; call=55 key=keystone_stop_0 rc=0
Nov 23 10:00:05.200 n1 pacemaker-controld  [48] (do_lrm_rsc_op) \tnotice: Requesting local execution of start operation for keystone on n1 | transition_key=32:11:0:ed684378-3319-40da-8b29-5f4683555cd4 op_key=keystone_start_0
Nov 23 10:00:08.400 n1 pacemaker-controld  [48] (log_executor_event) \tnotice: Result of start operation for keystone on n1: ok | CIB update 69, graph action confirmed; call=56 key=keystone_start_0 rc=0
"""  # noqa: E501
PROMOTABLE = """\
Nov 23 10:00:12.000 n1 pacemaker-controld  [48] (log_executor_event) \tnotice: Result of monitor operation for galera on n1: not running | CIB update 65, graph action unconfirmed; call=25 key=galera_monitor_10000 rc=7
Nov 23 10:00:12.100 n1 pacemaker-controld  [48] (do_lrm_rsc_op) \tnotice: Requesting local execution of notify operation for galera on n1 | transition_key=2:11:0:ed684378 op_key=galera_notify_0
Nov 23 10:00:12.200 n1 pacemaker-controld  [48] (do_lrm_rsc_op) \tnotice: Requesting local execution of demote operation for galera on n1 | transition_key=3:11:0:ed684378 op_key=galera_demote_0
Nov 23 10:00:13.000 n1 pacemaker-controld  [48] (do_lrm_rsc_op) \tnotice: Requesting local execution of start operation for galera on n1 | transition_key=4:11:0:ed684378 op_key=galera_start_0
Nov 23 10:00:14.000 n1 pacemaker-controld  [48] (log_executor_event) \tnotice: Result of start operation for galera on n1: ok | CIB update 69, graph action confirmed; call=56 key=galera_start_0 rc=0
Nov 23 10:00:15.000 n1 pacemaker-controld  [48] (do_lrm_rsc_op) \tnotice: Requesting local execution of promote operation for galera on n1 | transition_key=5:12:0:ed684378 op_key=galera_promote_0
"""  # noqa: E501
PROMOTED = """\
Nov 23 10:00:29.500 n1 pacemaker-controld  [48] (log_executor_event) \tnotice: Result of promote operation for galera on n1: ok | CIB update 71, graph action confirmed; call=58 key=galera_promote_0 rc=0
"""  # noqa: E501
SENT = at("Nov 23 10:00:05.000")


def read(text: str) -> list[Event]:
    return read_events([{PACEMAKER: text}], NODES, SENT)


def test_recovery_after_a_reported_failure() -> None:
    times = recovery_times(read(RECOVERY), "keystone", "n1", SENT)
    assert times.reported == pytest.approx(SENT + 0.021)
    assert times.begun == pytest.approx(SENT + 0.070)
    assert times.up == pytest.approx(SENT + 3.4)
    assert times.starting is not None
    assert times.begun < times.starting < times.up


def test_recovery_after_a_failed_monitor_ends_with_the_promote() -> None:
    """The notify action does not begin the recovery, and a started but unpromoted instance is not up."""
    unpromoted = recovery_times(read(PROMOTABLE), "galera", "n1", SENT)
    assert unpromoted.reported is None
    assert unpromoted.up is None
    assert unpromoted.begun == pytest.approx(SENT + 7.2)
    assert recovery_times(read(PROMOTABLE + PROMOTED), "galera", "n1", SENT).up == pytest.approx(SENT + 24.5)


def test_other_resources_other_nodes_and_earlier_events_are_ignored() -> None:
    events = read(RECOVERY)
    assert recovery_times(events, "nova-api", "n1", SENT) == RecoveryTimes()
    assert recovery_times(events, "key", "n1", SENT) == RecoveryTimes()
    assert recovery_times(events, "keystone", "n2", SENT) == RecoveryTimes()
    assert recovery_times(events, "keystone", "n1", SENT + 5) == RecoveryTimes()


def test_an_action_of_the_same_millisecond_as_the_signal_counts() -> None:
    """Log timestamps are truncated to milliseconds."""
    assert (
        recovery_times(
            [Event(SENT, "stop", "n1", text="stop of galera", subject="galera")], "galera", "n1", SENT + 0.0007
        ).begun
        == SENT
    )


def test_clone_instance_number_is_ignored() -> None:
    events = [
        Event(SENT, "stop", "n1", text="stop of web:1", subject="web:1"),
        Event(SENT + 2, "started", "n1", text="web:1", subject="web:1"),
    ]
    assert recovery_times(events, "web", "n1", SENT) == RecoveryTimes(None, SENT, SENT + 2)


def test_reported_failures_are_separate_from_monitor_failures() -> None:
    timed_out = (
        "Nov 23 10:00:40.000 n2 pacemaker-controld  [48] (log_executor_event) \terror: Result of monitor operation for "
        "sentinel on n2: Timed Out after 20s (Resource agent did not complete within 20s) | CIB update 9, graph action "
        "unconfirmed; call=7 key=sentinel_monitor_10000\n"
    )
    events = read(RECOVERY + PROMOTABLE + timed_out)
    assert [(event.node, event.text) for event in reported_failures(events)] == [
        ("n1", "asyncmon of keystone: error (Simulated failure)")
    ]
    assert [event.text for event in other_failures(events, ["sentinel"])] == ["monitor of galera: not running"]
    assert [event.node for event in other_failures(events)] == ["n1", "n2"]


def test_fencing_counts_as_a_failure() -> None:
    event = Event(SENT, "fenced", "n3", "n3 was fenced (reboot) by n1")
    assert other_failures([event]) == [event]
    assert reported_failures([event]) == []
