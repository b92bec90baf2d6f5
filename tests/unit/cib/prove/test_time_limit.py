"""The time limit covers every simulation of a proof."""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorate.cib.prove.engine import ProofOptions, prove
from quorate.cib.prove.invariants import Invariants
from quorate.cib.scheduler import time_limit
from quorate.cib.scheduler.runner import parse
from quorate.cib.scheduler.time_limit import TimeLimit
from tests.support.cib.builders import cib
from tests.support.cib.commands import run_cib
from tests.support.cib.fixture_types import Write


def test_limit_ends_a_scheduler_that_is_still_running(
    write: Write, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write("#!/bin/sh\nexec sleep 600\n", "crm_simulate").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    code, output = run_cib("prove", write(cib()), "--quiet", "--time-limit", "1")
    assert code == 4
    assert "the time limit of 1 s was reached before the cluster was simulated without faults" in output


def test_cases_after_the_limit_are_unknown_and_take_one_line(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(monotonic=lambda: 0.0)
    monkeypatch.setattr(time_limit, "time", clock)
    simulate_until = TimeLimit(600, started_at=0.0)

    def expire(*_: object) -> tuple[()]:
        clock.monotonic = lambda: 601.0
        return ()

    # The gaps are listed between the simulation without faults and the first case.
    monkeypatch.setattr("quorate.cib.prove.engine.coverage_gaps", expire)
    proof = prove(parse(cib()), Invariants(), ProofOptions(samples=2, time_limit=simulate_until))
    assert proof.verdict == "unknown"
    assert proof.simulations == 0
    assert proof.tally("unknown") == len(proof.results) > 1
    assert proof.unknown == (f"loss of n1 and {len(proof.results) - 1} more: the time limit of 600 s was reached",)
