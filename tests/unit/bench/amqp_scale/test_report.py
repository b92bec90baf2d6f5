"""Tests for the AMQP scale test's queue declarations, statistics, report and command."""

from __future__ import annotations

import json
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from click.testing import CliRunner, Result

from quorate.lib.errors import Problem
from tests.bench import command as bench
from tests.bench.amqp_scale import usage
from tests.bench.amqp_scale.counters import (
    OK,
    TIMEOUT,
    TO_CONDUCTOR,
    TO_HYPERVISOR,
    Call,
    ConnectionEvent,
    Latency,
    all_connected_at,
    latency,
    recovery,
)
from tests.bench.amqp_scale.report import Report
from tests.bench.amqp_scale.settings import Exchange, Queue, Settings, compute_queues, reply_queue, topic_queue
from tests.bench.amqp_scale.usage import Sample, Usage
from tests.bench.results import as_markdown

# --- queues

NOVA, DURABLE_NOVA = Exchange("nova", "topic", False), Exchange("nova", "topic", True)
TTL = {"x-expires": 1_800_000}
QUORUM = {"x-queue-type": "quorum"}


def test_classic_queues_are_those_of_oslo_messaging_by_default() -> None:
    assert compute_queues("classic", "h1", "t0k") == (
        Queue("compute.h1", False, {}, NOVA, "compute.h1"),
        Queue("compute_fanout_t0k", False, TTL, Exchange("compute_fanout", "fanout", False), "compute"),
    )
    assert reply_queue("classic", "h1", "nova-compute", "t0k") == Queue("reply_t0k", False, TTL)


def test_quorum_modes_select_queue_types_and_names() -> None:
    assert topic_queue("quorum", "conductor") == Queue("conductor", True, QUORUM, DURABLE_NOVA, "conductor")
    assert reply_queue("quorum", "h1", "nova-compute", "t0k") == Queue("reply_t0k", False, TTL)
    everything = QUORUM | TTL
    assert reply_queue("all-quorum", "h1", "nova-compute", "t0k") == Queue("reply_h1:nova-compute:1", True, everything)
    assert compute_queues("all-quorum", "h1", "t0k")[1] == Queue(
        "compute_fanout_h1:nova-compute:1", True, everything, Exchange("compute_fanout", "fanout", True), "compute"
    )


@pytest.mark.parametrize(
    ("overrides", "message"),
    [
        ({"queues": "lazy"}, "--queues lazy: must be one of classic, quorum, all-quorum"),
        ({"hypervisors": 0}, "hypervisors must be greater than 0, not 0"),
        ({"connect_timeout": -1.0}, "--connect-timeout must be greater"),
        ({"interval": 0.0}, "interval must be greater"),
    ],
)
def test_invalid_settings_are_rejected(overrides: dict[str, object], message: str) -> None:
    with pytest.raises(Problem, match=message):
        Settings(**overrides)  # type: ignore[arg-type]


def test_last_retry_delay_repeats() -> None:
    settings = Settings(retry_delays=(1.0, 3.0))
    assert [settings.retry_delay(failures) for failures in range(4)] == [1.0, 3.0, 3.0, 3.0]
    assert Settings(before=0, after=0).connections == 3900


# --- the history


def change(host: int, role: str, at: float, up: bool) -> ConnectionEvent:
    return ConnectionEvent(host, role, at, up)


def test_all_connected_at_is_the_time_of_the_last_connection() -> None:
    changes = [
        change(0, "server", 1, True),
        change(-1, "server", 2, True),
        change(0, "reply", 3, True),
        change(0, "server", 4, False),
        change(0, "send", 5, True),
        change(0, "server", 6, True),
        change(0, "send", 7, False),
    ]
    assert all_connected_at(changes, 3) == 6
    assert all_connected_at(changes[:-2], 3) is None


def test_latencies() -> None:
    calls = [Call(0, TO_CONDUCTOR, 10, 10 + n / 100, OK) for n in range(1, 101)]
    calls.append(Call(0, TO_CONDUCTOR, 10, 70, TIMEOUT))
    result = latency(calls)
    assert (result.ok, result.timeout) == (100, 1)
    assert (result.median, result.p99, result.max) == pytest.approx((0.505, 1.0, 1.0))
    assert latency([]) == Latency(0, 0, 0.0, 0.0, 0.0)


KILLED = 100.0
LOSS = [change(1, "send", 100.2, False), change(2, "server", 100.3, False), change(-1, "reply", 100.3, False)]
RECONNECTS = [change(2, "server", 103.0, True), change(1, "send", 105.0, True), change(-1, "reply", 130.0, True)]


def successful_calls(*calls: tuple[int, str, float, float]) -> list[Call]:
    return [Call(host, direction, started, ended, OK) for host, direction, started, ended in calls]


SUCCESSES = successful_calls(
    (1, TO_CONDUCTOR, 105.1, 105.2),
    (1, TO_HYPERVISOR, 105.1, 106.5),
    (2, TO_CONDUCTOR, 103.1, 103.3),
    (2, TO_HYPERVISOR, 103.1, 104.0),
)


def test_recovery_ends_when_every_affected_path_has_a_successful_call() -> None:
    result = recovery(SUCCESSES, LOSS + RECONNECTS, KILLED)
    assert (result.lost, result.reconnected_s, result.unreachable) == (2, 5.0, ())
    assert result.rpc_recovered_s == pytest.approx(6.5)
    # Failures before the kill and calls of unaffected hypervisors are ignored.
    more = [Call(7, TO_CONDUCTOR, 50, 99, TIMEOUT), *successful_calls((7, TO_CONDUCTOR, 101, 109)), *SUCCESSES]
    assert recovery(more, [change(7, "send", 50, False), *LOSS, *RECONNECTS], KILLED) == result


def test_successful_call_counts_only_after_reconnection() -> None:
    early = successful_calls((1, TO_CONDUCTOR, 101.0, 104.9)) + SUCCESSES[1:]
    result = recovery(early, LOSS + RECONNECTS, KILLED)
    assert result.rpc_recovered_s is None
    assert result.unreachable == ((1, TO_CONDUCTOR),)


def test_connection_that_never_recovers() -> None:
    result = recovery(SUCCESSES, [*LOSS, *RECONNECTS[1:]], KILLED)
    assert result.reconnected_s is None
    assert result.unreachable == ((2, TO_CONDUCTOR), (2, TO_HYPERVISOR))


def test_failed_call_affects_a_hypervisor_that_stayed_connected() -> None:
    # The call was in flight at the kill, and its reply was lost with the broker.
    failed = Call(5, TO_CONDUCTOR, 99.5, 159.5, TIMEOUT)
    assert recovery([*SUCCESSES, failed], LOSS + RECONNECTS, KILLED).unreachable == ((5, TO_CONDUCTOR),)
    again = successful_calls((5, TO_CONDUCTOR, 109.5, 109.9))
    result = recovery([*SUCCESSES, failed, *again], LOSS + RECONNECTS, KILLED)
    assert result.unreachable == ()
    assert result.rpc_recovered_s == pytest.approx(9.9)
    # A call that timed out before the kill is ignored.
    assert recovery(
        [*SUCCESSES, Call(5, TO_CONDUCTOR, 30, 90, TIMEOUT)], LOSS + RECONNECTS, KILLED
    ).rpc_recovered_s == pytest.approx(6.5)


def test_later_failure_invalidates_an_earlier_success() -> None:
    late = Call(1, TO_CONDUCTOR, 107.0, 167.0, TIMEOUT)
    assert recovery([*SUCCESSES, late], LOSS + RECONNECTS, KILLED).unreachable == ((1, TO_CONDUCTOR),)


def test_recovery_is_immediate_if_nothing_was_affected() -> None:
    result = recovery(successful_calls((1, TO_CONDUCTOR, 101, 102)), [], KILLED)
    assert (result.lost, result.reconnected_s, result.rpc_recovered_s, result.unreachable) == (0, 0.0, 0.0, ())


# --- the brokers


def test_usage_of_a_restarted_broker() -> None:
    mib = 1 << 20
    samples = [
        Sample("n1", 0.0, 7, 10.0, 100 * mib),
        Sample("n2", 0.0, 8, 5.0, 90 * mib),
        Sample("n1", 5.0, 7, 12.0, 300 * mib),
        Sample("n2", 5.0, 8, 5.5, 95 * mib),
        Sample("n1", 10.0, 99, 3.0, 120 * mib),
    ]
    first, second = usage.usage("recovering", samples)
    assert first == Usage("n1", "recovering", 10.0, 0.5, 120 * mib, 300 * mib, True)
    assert second == Usage("n2", "recovering", 5.0, pytest.approx(0.1), 95 * mib, 95 * mib, False)
    assert usage.usage("x", samples[:1]) == (Usage("n1", "x", 0.0, 0.0, 100 * mib, 100 * mib, False),)


def test_sample_selects_the_largest_erlang_vm() -> None:
    def sample(output: str) -> Sample | None:
        lab: Any = SimpleNamespace(exec=lambda *args, **kwargs: SimpleNamespace(out=output))
        return usage.sample(lab, "n1", 1.0)

    broker = {"pid": 17, "start": 1, "command": "beam.smp", "argv": [], "own": 2.5, "children": 0, "rss": 4096}
    others = [broker | {"pid": 18, "rss": 1024}, broker | {"pid": 19, "command": "mariadbd", "rss": 8192}]
    assert sample(json.dumps({"at": 0, "processes": [*others, broker]})) == Sample("n1", 1.0, 17, 2.5, 4096)
    for output in ('{"at": 0, "processes": []}', "null\n", "", "[1]", "Traceback"):
        assert sample(output) is None


# --- the report

GOOD = Report(
    Settings(hypervisors=2, kill="n2"),
    "3.10.8",
    41.25,
    (("before", Latency(100, 0, 0.004, 0.02, 0.05)), ("during", Latency(50, 3, 0.1, 2.0, 9.0))),
    recovery(SUCCESSES, LOSS + RECONNECTS, KILLED),
    (),
    (2, 2),
    (Usage("n1", "before", 20.0, 0.4, 200 << 20, 210 << 20, False), Usage("n2", "during", 9, 1, 0, 0, True)),
    (),
    (("lost n2: Connection reset by peer", 2),),
    0.5,
    64 << 20,
)


def test_report_of_a_successful_run() -> None:
    assert GOOD.problems == ()
    text = as_markdown(GOOD.tables(), GOOD.problems)
    for row in (
        "| all connected after | 41.2 s |",
        "| all reconnected after | 5.0 s |",
        "| RPC recovered after | 6.5 s |",
        "| calls failed | 3 |",
        "| reachable at the end | 2 of 2 |",
        "| during | 50 | 3 | 100 | 2000 | 9000 |",
        "| n1 | before | 20 | 40 | 200 | 210 |",
        "| n2 | during (restarted) | 9 | 100 | 0 | 0 |",
        "| lost n2: Connection reset by peer | 2 |",
    ):
        assert row in text
    assert "Failed:" not in text
    data = json.loads(json.dumps(GOOD.as_json()))
    assert data["recovery"]["reconnected_s"] == 5.0
    assert data["problems"] == []
    assert data["settings"]["hypervisors"] == 2


@pytest.mark.parametrize(
    ("report", "message"),
    [
        (replace(GOOD, connected_s=None), "not all hypervisors connected"),
        (replace(GOOD, recovery=recovery(SUCCESSES, LOSS, KILLED)), "not all hypervisors reconnected"),
        (replace(GOOD, recovery=recovery([], LOSS + RECONNECTS, KILLED)), "4 RPC paths"),
        (replace(GOOD, unreachable=(1,)), "1 of 2 hypervisors failed the final RPC check"),
        (replace(GOOD, fanout_receivers=(2, 1)), "the last fanout reached 1 of 2"),
        (replace(GOOD, alarms=("memory on rabbit@n1",)), "alarms: memory on rabbit@n1"),
    ],
)
def test_report_lists_problems(report: Report, message: str) -> None:
    assert message in "; ".join(report.problems)
    assert f"Failed: {report.problems[0]}" in as_markdown(report.tables(), report.problems)


# --- the command


def test_the_command(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    given: list[Settings] = []

    def measure(lab: object, settings: Settings, progress: object) -> Report:
        given.append(settings)
        return GOOD if settings.kill else replace(GOOD, unreachable=(1,))

    monkeypatch.setattr(bench, "open_lab", lambda name, client: name)
    monkeypatch.setattr(bench.engine, "connect", lambda: None)
    monkeypatch.setattr(bench.sentinels, "measuring", lambda lab, sentinel, progress: nullcontext())
    monkeypatch.setattr(bench.amqp_run, "measure", measure)

    def invoke(*args: str) -> Result:
        return CliRunner().invoke(bench.bench, ["amqp-scale", *args], standalone_mode=False)

    path = tmp_path / "out" / "amqp-scale.md"
    result = invoke("--kill", "n2", "--queues", "quorum", "--connect-timeout", "30", "--json", "--markdown", str(path))
    assert result.exception is None
    assert result.return_value == 0
    assert json.loads(result.stdout)["connected_s"] == 41.25
    assert path.read_text() == as_markdown(GOOD.tables())
    assert given == [Settings(kill="n2", queues="quorum", connect_timeout=30.0)]
    result = invoke("--hypervisors", "2")
    assert result.return_value == 1
    assert "Failed: 1 of 2 hypervisors failed the final RPC check" in result.output
    assert "RPC recovered after" in result.output
    assert given[1] == Settings(hypervisors=2)
