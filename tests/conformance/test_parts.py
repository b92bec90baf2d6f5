"""Every lab test is in exactly one part, and a test command runs every part."""

from __future__ import annotations

import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

from tests.support.lab.parts import PARTS, entry_of

ROOT = Path(__file__).parents[2]


def output_of(*argv: str) -> str:
    # An empty environment keeps out the variables of the make and the pytest that run this test.
    result = subprocess.run(argv, cwd=ROOT, env={"PATH": "/usr/bin:/bin"}, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def test_every_lab_test_has_one_entry_and_every_entry_a_test() -> None:
    listing = output_of(sys.executable, "-m", "pytest", "--collect-only", "-q", "--assert=plain", "-mlab", "tests/lab")
    entries = {line: entry_of(line) for line in listing.splitlines() if line.startswith("tests/lab/")}
    listed = Counter(entry for part in PARTS.values() for entry in part)
    assert [test for test, entry in entries.items() if entry is None] == [], "add these to tests/lab/parts.yaml"
    assert listed.keys() - entries.values() == set(), "these entries select no test"
    assert [entry for entry, count in listed.items() if count > 1] == []


def test_the_long_commands_run_every_part() -> None:
    commands = output_of("make", "--dry-run", "test-all", "soak")
    assert set(re.findall(r"--part ([\w-]+)", commands)) == PARTS.keys()
