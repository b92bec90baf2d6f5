"""A long run prints only its failed steps, and keeps the times of all."""

from __future__ import annotations

import io
from pathlib import Path

import pytest
from rich.console import Console

from quorate.admin.workstation.progress import ConsoleProgress
from quorate.lib.errors import Failed


def test_all_steps_are_logged_and_only_the_failed_one_is_printed(tmp_path: Path) -> None:
    output = io.StringIO()
    log = tmp_path / "steps.log"
    progress = ConsoleProgress(Console(file=output), step_log=log)
    with progress.step("first"):
        pass
    with pytest.raises(Failed), progress.step("second"):
        raise Failed("no answer")
    assert [line.split()[:2] for line in output.getvalue().splitlines()] == [["failed", "second"]]
    assert [line.split()[1:3] for line in log.read_text().splitlines()] == [["done", "first"], ["failed", "second"]]
