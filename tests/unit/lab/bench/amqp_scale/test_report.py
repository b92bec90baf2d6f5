"""What a swarm's queues, history and report are, from literal values."""

from __future__ import annotations

import json
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from quorate.cli.lab import swarm as command
from quorate.cli.main import quorate_command
from quorate.lab.bench.amqp_scale import report as reports
from quorate.lab.bench.amqp_scale import usage
from quorate.lab.bench.amqp_scale.report import Report
from quorate.lab.bench.amqp_scale.settings import Exchange, Queue, Settings, compute_queues, reply_queue, topic_queue
from quorate.lab.bench.amqp_scale.counters import DOWN, OK, TIMEOUT, UP, Call, Change, Latency, connected, latency, recovery
from quorate.lab.bench.amqp_scale.usage import Sample, Usage
from quorate.lib.errors import Problem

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


def test_quorum_is_for_topics_and_all_quorum_for_everything_under_lasting_names() -> None:
    assert topic_queue("quorum", "conductor") == Queue("conductor", True, QUORUM, DURABLE_NOVA, "conductor")
    assert reply_queue("quorum", "h1", "nova-compute", "t0k") == Queue("reply_t0k", False, TTL)
    everything = QUORUM | TTL
    assert reply_queue("all-quorum", "h1", "nova-compute", "t0k") == Queue("reply_h1:nova-compute:1", True, everything)
    assert compute_queues("all-quorum", "h1", "t0k")[1] == Queue(
        "compute_fanout_h1:nova-compute:1", True, everything, Exchange("compute_fanout", "fanout", True), "compute"
    )


@pytest.mark.parametrize(
    ("more", "sentence"),
    [
        ({"queues": "lazy"}, "--queues lazy: known are classic, quorum, all-quorum"),
        ({"hypervisors": 0}, "hypervisors has to be more than nothing, not 0"),
        ({"patience": -1.0}, "patience has to be more"),
        ({"interval": 0.0}, "interval has to be more"),
    ],
)
def test_settings_that_make_no_sense(more: dict[str, object], sentence: str) -> None:
    with pytest.raises(Problem, match=sentence):
        Settings(**more)  # type: ignore[arg-type]


def test_pauses_grow_and_stay() -> None:
    settings = Settings(retry=(1.0, 3.0))
    assert [settings.pause(failures) for failures in range(4)] == [1.0, 3.0, 3.0, 3.0]
    assert Settings(before=0, after=0).connections == 3900


# --- the history


def change(host: int, role: str, at: float, up: bool) -> Change:
    return Change(host, role, at, up)


def test_connected_is_the_moment_of_the_last_one() -> None:
    changes = [
        change(0, "server", 1, True),
        change(-1, "server", 2, True),
        change(0, "reply", 3, True),
        change(0, "server", 4, False),
        change(0, "send", 5, True),
        change(0, "server", 6, True),
        change(0, "send", 7, False),
    ]
    assert connected(changes, 3) == 6
    assert connected(changes[:-2], 3) is None


def test_latencies() -> None:
    calls = [Call(0, UP, 10, 10 + n / 100, OK) for n in range(1, 101)]
    calls.append(Call(0, UP, 10, 70, TIMEOUT))
    seen = latency(calls)
    assert (seen.ok, seen.timeout) == (100, 1)
    assert (seen.median, seen.p99, seen.worst) == pytest.approx((0.505, 1.0, 1.0))
    assert latency([]) == Latency(0, 0, 0.0, 0.0, 0.0)


KILLED = 100.0
LOSS = [change(1, "send", 100.2, False), change(2, "server", 100.3, False), change(-1, "reply", 100.3, False)]
BACK = [change(2, "server", 103.0, True), change(1, "send", 105.0, True), change(-1, "reply", 130.0, True)]


def answers(*calls: tuple[int, str, float, float]) -> list[Call]:
    return [Call(host, way, begun, ended, OK) for host, way, begun, ended in calls]


WELL = answers((1, UP, 105.1, 105.2), (1, DOWN, 105.1, 106.5), (2, UP, 103.1, 103.3), (2, DOWN, 103.1, 104.0))


def test_recovery_is_over_with_the_first_answers_to_all_that_were_hurt() -> None:
    seen = recovery(WELL, LOSS + BACK, KILLED)
    assert (seen.lost, seen.reconnected, seen.silent) == (2, 5.0, ())
    assert seen.answering == pytest.approx(6.5)
    # What is lost before the kill, and calls with others, change nothing.
    more = [Call(7, UP, 50, 99, TIMEOUT), *answers((7, UP, 101, 109)), *WELL]
    assert recovery(more, [change(7, "send", 50, False), *LOSS, *BACK], KILLED) == seen


def test_an_answer_counts_only_after_all_connections_are_back() -> None:
    early = answers((1, UP, 101.0, 104.9)) + WELL[1:]
    seen = recovery(early, LOSS + BACK, KILLED)
    assert seen.answering is None
    assert seen.silent == ((1, UP),)


def test_a_connection_that_stays_away() -> None:
    seen = recovery(WELL, [*LOSS, *BACK[1:]], KILLED)
    assert seen.reconnected is None
    assert seen.silent == ((2, DOWN), (2, UP))


def test_a_call_that_failed_hurts_although_no_connection_of_its_own_was_lost() -> None:
    # Under way at the kill, and its answer went with the broker.
    failed = Call(5, UP, 99.5, 159.5, TIMEOUT)
    assert recovery([*WELL, failed], LOSS + BACK, KILLED).silent == ((5, UP),)
    again = answers((5, UP, 109.5, 109.9))
    seen = recovery([*WELL, failed, *again], LOSS + BACK, KILLED)
    assert seen.silent == ()
    assert seen.answering == pytest.approx(9.9)
    # One that was over before is none of the kill's.
    assert recovery([*WELL, Call(5, UP, 30, 90, TIMEOUT)], LOSS + BACK, KILLED).answering == pytest.approx(6.5)


def test_a_call_that_fails_after_a_good_one_takes_it_back() -> None:
    late = Call(1, UP, 107.0, 167.0, TIMEOUT)
    assert recovery([*WELL, late], LOSS + BACK, KILLED).silent == ((1, UP),)


def test_nobody_was_hurt() -> None:
    seen = recovery(answers((1, UP, 101, 102)), [], KILLED)
    assert (seen.lost, seen.reconnected, seen.answering, seen.silent) == (0, 0.0, 0.0, ())


# --- the brokers


def test_usage_of_a_broker_that_is_replaced() -> None:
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


def test_samples_as_the_node_prints_them() -> None:
    assert usage.parse("n1", 1.0, "[4096, 17, 2.5]\n") == Sample("n1", 1.0, 17, 2.5, 4096)
    for text in ("null\n", "", "[1]", "Traceback"):
        assert usage.parse("n1", 1.0, text) is None


# --- the report

GOOD = Report(
    Settings(hypervisors=2, kill="n2"),
    "3.10.8",
    41.25,
    (("before", Latency(100, 0, 0.004, 0.02, 0.05)), ("during", Latency(50, 3, 0.1, 2.0, 9.0))),
    recovery(WELL, LOSS + BACK, KILLED),
    (),
    (2, 2),
    (Usage("n1", "before", 20.0, 0.4, 200 << 20, 210 << 20, False), Usage("n2", "during", 9, 1, 0, 0, True)),
    (),
    (("lost n2: Connection reset by peer", 2),),
    0.5,
    64 << 20,
)


def test_a_good_report() -> None:
    assert GOOD.problems == ()
    text = reports.as_markdown(GOOD)
    for row in (
        "| all connected after | 41.2 s |",
        "| all reconnected after | 5.0 s |",
        "| all answering after | 6.5 s |",
        "| calls failed | 3 |",
        "| answering at the end | 2 of 2 |",
        "| during | 50 | 3 | 100 | 2000 | 9000 |",
        "| n1 | before | 20 | 40 | 200 | 210 |",
        "| n2 | during (restarted) | 9 | 100 | 0 | 0 |",
        "| lost n2: Connection reset by peer | 2 |",
    ):
        assert row in text
    assert "Not as it should be" not in text
    said = json.loads(json.dumps(GOOD.as_json()))
    assert said["recovery"]["reconnected"] == 5.0
    assert said["missing"] == []
    assert said["settings"]["hypervisors"] == 2


@pytest.mark.parametrize(
    ("report", "phrase"),
    [
        (replace(GOOD, connected=None), "not all hypervisors ever connected"),
        (replace(GOOD, recovery=recovery(WELL, LOSS, KILLED)), "not all hypervisors reconnected"),
        (replace(GOOD, recovery=recovery([], LOSS + BACK, KILLED)), "4 ways of hypervisors that were hurt never"),
        (replace(GOOD, silent=(1,)), "1 of 2 hypervisors do not call and answer at the end"),
        (replace(GOOD, heard=(2, 1)), "the last fanout reached 1 of 2"),
        (replace(GOOD, alarms=("memory on rabbit@n1",)), "alarms: memory on rabbit@n1"),
    ],
)
def test_what_is_missing(report: Report, phrase: str) -> None:
    assert phrase in "; ".join(report.problems)
    assert f"Not as it should be: {report.problems[0]}" in reports.as_markdown(report)


# --- the command


def test_the_command(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    given: list[Settings] = []

    def measure(lab: object, settings: Settings, progress: object) -> Report:
        given.append(settings)
        return GOOD if settings.kill else replace(GOOD, silent=(1,))

    monkeypatch.setattr(command, "open_lab", lambda name, client: name)
    monkeypatch.setattr(command.engine, "connect", lambda: None)
    monkeypatch.setattr(command.sentinels, "measuring", lambda lab, sentinel, progress: nullcontext())
    monkeypatch.setattr(command.run, "measure", measure)

    def invoke(*words: str) -> Result:
        return CliRunner().invoke(quorate_command, ["lab", "swarm", *words], standalone_mode=False)

    kept = tmp_path / "out" / "swarm.md"
    done = invoke("--kill", "n2", "--queues", "quorum", "--patience", "30", "--json", "--markdown", str(kept))
    assert done.exception is None
    assert done.return_value == 0
    assert json.loads(done.stdout)["connected"] == 41.25
    assert kept.read_text() == reports.as_markdown(GOOD)
    assert given == [Settings(kill="n2", queues="quorum", patience=30.0)]
    done = invoke("--hypervisors", "2")
    assert done.return_value == 1
    assert "not as it should be: 1 of 2 hypervisors do not call and answer at the end" in done.output
    assert "all answering after" in done.output
    assert given[1] == Settings(hypervisors=2)
