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
from tests.bench import false_positives, idle_cpu
from tests.support.lab import sentinels
from tests.support.lab.fake_cluster import answer_healthy, fake_cluster
from tests.support.remote import FakeRemote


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


def test_invalid_options_are_rejected_before_changing_the_lab(lab: list[bool | None]) -> None:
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
