"""Tests for the output and input validation of ``make bench``."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from quorate.lib.errors import Problem
from tests.bench import command as bench
from tests.bench import detection_time, false_positives, idle_cpu, recovery_time
from tests.bench.detection_time import Detection, Run
from tests.support.lab import sentinels
from tests.support.lab.fake_cluster import answer_healthy, fake_cluster
from tests.support.remote import FakeRemote

DETECTIONS = [Detection("keystone", "n1", 0.03, 0.09, 3.5), Detection("galera", "n2", None, 7.0, 20.0)]


@pytest.fixture(autouse=True)
def lab(monkeypatch: pytest.MonkeyPatch) -> list[bool | None]:
    """Replace Docker and the lab with fakes. Return the sentinel setting of each benchmark that ran."""
    loaded: list[bool | None] = []

    @contextmanager
    def measuring(lab: Any, sentinel: bool | None, progress: Any) -> Iterator[None]:
        loaded.append(sentinel)
        yield

    monkeypatch.setattr(
        bench,
        "open_lab",
        lambda name, client: fake_cluster(
            answer_healthy(FakeRemote(("n1", "n2")), "keystone-clone", "galera-clone", "sentinel-clone")
        ),
    )
    monkeypatch.setattr(bench.engine, "connect", lambda: None)
    monkeypatch.setattr(sentinels, "measuring", measuring)
    return loaded


def run(*arguments: str) -> Result:
    return CliRunner().invoke(bench.bench, arguments, standalone_mode=False)


def error_message(*arguments: str) -> str:
    result = run(*arguments)
    assert isinstance(result.exception, Problem), result.output
    return str(result.exception)


def test_detection_results_can_be_saved_and_compared(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, lab: list[bool | None]
) -> None:
    requested: list[detection_time.Settings] = []

    def measure(lab: Any, settings: detection_time.Settings, progress: Any) -> list[Detection]:
        requested.append(settings)
        return DETECTIONS

    monkeypatch.setattr(detection_time, "measure", measure)
    saved, page = tmp_path / "saved.json", tmp_path / "page.md"
    first = run(
        "detection",
        "--rounds",
        "1",
        "--sentinel",
        "--services",
        "keystone, galera",
        "--save",
        str(saved),
    )
    assert first.return_value == 0, first.output
    assert lab == [True]
    assert requested[0] == detection_time.Settings(1, services=("keystone", "galera"))
    assert detection_time.load(saved) == Run("sentinel", "KILL", tuple(DETECTIONS))
    assert "0.090" in first.output
    second = run("detection", "--label", "others", "--compare-with", str(saved), "--markdown", str(page))
    assert second.return_value == 0, second.output
    lines = page.read_text().splitlines()
    assert "sentinel: recovery begins" in lines[2]
    assert "others: recovery begins" in lines[2]
    assert lines[4] == "| keystone | 0.090 / 0.090 | 0.090 / 0.090 | 3.50 / 3.50 | 3.50 / 3.50 |"


def test_invalid_options_are_rejected_before_changing_the_lab(tmp_path: Path, lab: list[bool | None]) -> None:
    saved = tmp_path / "saved.json"
    detection_time.save(saved, Run("polling", "STOP", tuple(DETECTIONS)))
    assert "the same signal" in error_message("detection", "--compare-with", str(saved))
    assert "cannot be read" in error_message("detection", "--compare-with", str(tmp_path / "none"))
    assert "unknown service 'heat'" in error_message("detection", "--services", "heat")
    assert "--scale 0" in error_message("false-positives", "--scale", "0")
    assert lab == []


@pytest.mark.parametrize("reports", [(), ("10:00:00 n1: asyncmon of galera: error",)])
def test_false_positive_sets_the_exit_code(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, reports: tuple[str, ...]
) -> None:
    phase_result = false_positives.Result(
        "planned", "2 planned stops and starts", 30.0, reports, len(reports), (), (), 100, 1
    )

    def measure(
        lab: Any, settings: false_positives.Settings, progress: Any, on_result: Any
    ) -> list[false_positives.Result]:
        assert settings.planned_restarts == 2
        on_result(phase_result)
        return [phase_result]

    monkeypatch.setattr(false_positives, "measure", measure)
    page = tmp_path / "out" / "false-positives.md"
    result = run("false-positives", "--scale", "0.01", "--markdown", str(page))
    assert result.return_value == (1 if reports else 0), result.output
    assert ("false positive: 10:00:00 n1" in result.output) == bool(reports)
    assert f"| planned: 2 planned stops and starts | 30 s | {len(reports)} | 0 | 0 | 100 | 1 |" in page.read_text()


def test_idle_cpu_with_polling_as_json(monkeypatch: pytest.MonkeyPatch, lab: list[bool | None]) -> None:
    cost = idle_cpu.Cost("n1", 60.0, 0.05, 0.03, 0.001, 0.01, 0.005, 18 << 20)
    monkeypatch.setattr(idle_cpu, "measure", lambda lab, seconds, progress: [cost] if seconds == 60 else [])
    result = run("idle-cpu", "--seconds", "60", "--polling", "--json")
    assert result.return_value == 0, result.output
    assert json.loads(result.stdout)[0]["actions"] == 0.03
    assert lab == [False]


def test_recovery_compares_variants(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, lab: list[bool | None]) -> None:
    def build_variant(lab: Any, topology: Path, service: Any) -> recovery_time.Variant:
        return recovery_time.Variant(topology.stem, "")

    def measure(lab: Any, service: Any, variants: Any, settings: recovery_time.Settings, progress: Any) -> list[Any]:
        assert settings.boot_delay
        return [
            recovery_time.Recovery(variant.label, case, 8.0 + settings.rounds)
            for variant in variants
            for case in settings.cases
        ]

    monkeypatch.setattr(recovery_time, "build_variant", build_variant)
    monkeypatch.setattr(recovery_time, "measure", measure)
    page = tmp_path / "recovery.md"
    result = run("recovery", "--rounds", "2", "--markdown", str(page))
    assert result.return_value == 0, result.output
    assert "| kill | 10.0 (10.0-10.0) | 10.0 (10.0-10.0) | 1.00 |" in page.read_text()
    assert "| total-outage |" in page.read_text()
    result = run("recovery", "--case", recovery_time.POWER_OFF, "--rounds", "1", "--markdown", str(page))
    assert result.return_value == 0, result.output
    assert [line.split("|")[1].strip() for line in page.read_text().splitlines()[4:]] == [recovery_time.POWER_OFF]
    assert "'fire' is not one of 'first-start'" in str(run("recovery", "--case", "fire").exception)
    assert lab == [None, None], "the lab's sentinel setting must not change"
    assert "no service 'heat'" in error_message("recovery", "--service", "heat")
