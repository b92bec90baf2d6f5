"""Tests for the AMQP scale test's queue declarations, statistics, report and command."""

from __future__ import annotations

import json
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from click.testing import CliRunner

from quorate.lib.errors import Problem
from tests.bench import command as bench
from tests.bench.amqp_scale import usage
from tests.bench.amqp_scale.counters import EventLog, Recovery
from tests.bench.amqp_scale.oslo import Oslo
from tests.bench.amqp_scale.report import Report, Round
from tests.bench.amqp_scale.settings import Settings
from tests.bench.amqp_scale.usage import Sample, Usage

QUORUM = dict.fromkeys(("rabbit_quorum_queue", "rabbit_transient_quorum_queue", "rabbit_stream_fanout"), "true")


@pytest.mark.parametrize(
    ("oslo", "types"),
    [
        (Oslo(16), [None, None, None, None]),
        (Oslo(14, QUORUM), ["quorum", "quorum", None, None]),
        (Oslo(16, QUORUM), ["quorum", "quorum", "stream", "quorum"]),
    ],
)
def test_queue_types_follow_the_options_that_the_version_knows(oslo: Oslo, types: list[str | None]) -> None:
    queues = [*oslo.server_queues("compute", "h1"), oslo.transient_queue("reply")]
    assert [queue.arguments.get("x-queue-type") for queue in queues] == types
    assert [queue.durable for queue in queues] == list(map(bool, types))


def test_client_backs_off_only_after_trying_all_brokers() -> None:
    oslo = Oslo(14, {"kombu_reconnect_delay": "0.5", "rabbit_interval_max": "5"})
    assert [oslo.retry_delay(failures, 3) for failures in (0, 2, 3, 4, 6, 9, 12)] == [0.5, 0.5, 1.5, 0.5, 3.5, 5.5, 5.5]


@pytest.mark.parametrize("overrides", [{"hypervisors": 0}, {"real": 1300}, {"rounds": 0}, {"client_options": ("a",)}])
def test_invalid_settings_are_rejected(overrides: dict[str, Any]) -> None:
    with pytest.raises(Problem):
        Settings(**overrides)


def test_only_probes_sent_after_the_fault_show_recovery() -> None:
    events = EventLog()
    events.answers.update({0: [(99, 102), (106, 107)], 1: [(102, 103), (118, 119)], 2: [(100.5, 110)]})
    assert events.recovery([0, 1], fault=100, since=101, now=120) == Recovery(2, 2, 3, 7, 16)
    assert events.recovery([0, 1, 2], fault=100, since=101, now=120) == Recovery(3, 2, 7, None, 16)
    assert events.answering([0, 1, 2], since=101) == 2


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


GOOD = Report(Settings(), Oslo(14), rounds=[Round("round 1", 9, {"real": Recovery(2, 2, 3, 7, 16)}, 40)])


@pytest.mark.parametrize(
    ("report", "code", "line"),
    [
        (GOOD, 0, "| round 1 | 9 | 2 of 2 real | 3.0 s | 7.0 s | 16.0 s | 40.0 s |"),
        (replace(GOOD, problems=["silent"]), 1, "Failed: silent"),
        (replace(GOOD, problems=["silent"], unknown=["late"]), 4, "Unknown: late"),
    ],
)
def test_the_command(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, report: Report, code: int, line: str) -> None:
    def measured(lab: object, settings: Settings, progress: object) -> object:
        assert settings == Settings(real=100, kill="n2", power_off="n3", rounds=3)
        return nullcontext(report)

    monkeypatch.setattr(bench, "open_lab", lambda name, client: name)
    monkeypatch.setattr(bench.engine, "connect", lambda: None)
    monkeypatch.setattr(bench.sentinels, "measuring", lambda lab, sentinel, progress: nullcontext())
    monkeypatch.setattr(bench.amqp_run, "measured", measured)
    path = tmp_path / "out" / "amqp-scale.md"
    args = ["amqp-scale", "--kill=n2", "--power-off=n3", "--rounds=3", "--json", f"--markdown={path}"]
    result = CliRunner().invoke(bench.bench, args, standalone_mode=False, catch_exceptions=False)
    assert result.return_value == code
    assert json.loads(result.stdout)["rounds"][0]["recovery"]["real"]["all_s"] == 7
    assert line in path.read_text()
