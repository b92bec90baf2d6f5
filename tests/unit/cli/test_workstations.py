"""The command works for an ordinary user of Debian, and its offline part also on another Unix."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[3]
GENERATE = ("cib", "generate", "examples/minimal.yaml")


def python(*arguments: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "PATH": "/usr/bin:/bin"}
    argv = [sys.executable, *arguments]
    done = subprocess.run(argv, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done


def test_the_help_does_not_need_linux() -> None:
    assert "rabbitmq" in python("-m", "tests.support.without_linux", "--help").stdout


def test_generate_does_not_need_linux_and_names_the_skipped_checks() -> None:
    done = python("-m", "tests.support.without_linux", *GENERATE)
    assert 'type="galera"' in done.stdout
    assert "was not checked" in done.stderr


def test_pacemakers_tools_are_found_with_the_path_of_an_ordinary_user() -> None:
    done = python("-c", "from quorate.cli.main import main; main()", *GENERATE)
    assert "was not checked" not in done.stderr
