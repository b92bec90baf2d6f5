"""Fixtures for the agents' tests."""

from __future__ import annotations

import pytest

from quorate.lib.system.disk import DiskProbe, DiskProblem


@pytest.fixture(autouse=True)
def disk_problems(monkeypatch: pytest.MonkeyPatch) -> list[DiskProblem]:
    """Keep the readiness checks off the real disk. Add a problem to the list to make their writes fail."""
    problems: list[DiskProblem] = []

    def check(self: DiskProbe, timeout: float) -> None:
        if problems:
            raise problems[-1]

    monkeypatch.setattr(DiskProbe, "check", check)
    return problems
