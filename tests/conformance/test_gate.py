"""The gate's runner, with real processes in a scratch repository. A script that logs its calls stands for the lab."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.gate.record import Attempt, Checkout, Record, read_checkout
from tests.gate.runner import QUORATE, RECORD
from tests.gate.stages import Stage
from tests.gate.verdict import PAGE, Verdict, judge

ROOT = Path(__file__).parents[2]
DRIVER = """
from pathlib import Path
from tests.gate.command import gate_command
from tests.gate.stages import Cluster, Stage, pytest_command

def stage(name, cluster=None):
    script = f"echo {name} >>build/calls; env >build/{name}.env; test ! -e build/{name}.sh || . build/{name}.sh"
    return Stage(name=name, cluster=cluster, commands=(("sh", "-c", script),))

GATE = [stage("a", Cluster(12)), stage("b", Cluster(12)), stage("c", Cluster(13, "vip.yaml")), stage("d")]
TESTS = (pytest_command("tests", "build/test_case.py"),)
NIGHTLY = {
    "night": [stage("e")],
    "pytest": [Stage(name="strict", commands=TESTS, may_skip=False), Stage(name="lenient", commands=TESTS)],
}
gate_command(Path.cwd(), GATE, NIGHTLY)()
"""
DOWN = "lab down --name quorate"
UP = "lab up --name=quorate --release=12"


@dataclass
class Repository:
    root: Path

    def write(self, name: str, text: str) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def sh(self, script: str) -> None:
        subprocess.run(["sh", "-c", script], cwd=self.root, check=True)

    def commit(self) -> None:
        git = "git -c user.name=Test -c user.email=test@example.org"
        self.sh(f"git init -q && git add -A && {git} commit -qm change")

    @contextmanager
    def started(self, *arguments: str, **environment: str) -> Iterator[subprocess.Popen[str]]:
        self.write("build/calls", "")
        environment |= {"PATH": "/usr/bin:/bin", "PYTHONPATH": f"{ROOT}:{ROOT}/.src"}
        with subprocess.Popen(
            [sys.executable, "-c", DRIVER, *arguments],
            cwd=self.root,
            env=environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        ) as process:
            try:
                yield process
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)

    def run(self, *arguments: str, expected: int, **environment: str) -> str:
        """Return the last line of the output."""
        with self.started(*arguments, **environment) as process:
            output, _ = process.communicate()
        assert process.returncode == expected, output
        return output.splitlines()[-1]

    def calls(self) -> list[str]:
        return (self.root / "build/calls").read_text().splitlines()

    def stages_run(self) -> str:
        return "".join(call for call in self.calls() if len(call) == 1)

    def environment_of(self, stage: str) -> dict[str, str]:
        return dict(line.split("=", 1) for line in (self.root / f"build/{stage}.env").read_text().splitlines())

    def page(self) -> str:
        return (self.root / PAGE).read_text()


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    made = Repository(tmp_path)
    made.write(".gitignore", "build\n.venv\n.hypothesis\n.pytest_cache\n__pycache__\n")
    made.write("program.py", "")
    made.write(PAGE, "not run")
    made.write(QUORATE, '#!/bin/sh\necho "$@" >>build/calls\ntest ! -e "build/$2-fails"\n')
    (tmp_path / QUORATE).chmod(0o755)
    made.commit()
    return made


def test_stages_share_a_cluster_and_the_run_ends_with_one_verdict(repository: Repository) -> None:
    verdict = repository.run("all", expected=Verdict.PASSED)
    up_13 = "lab up --name=quorate --release=13 --topology=vip.yaml"
    assert repository.calls() == [DOWN, UP, "a", "b", DOWN, up_13, "c", DOWN, "d", DOWN]
    assert verdict.startswith(f"The gate: PASSED. Commit {read_checkout(repository.root).commit}")
    assert "**The gate passed.**" in repository.page()
    assert repository.environment_of("c")["QUORATE_RELEASE"] == "13"


def test_a_failure_costs_the_cluster_and_a_repeat_does_not_hide_it(repository: Repository) -> None:
    repository.write("build/a.sh", "exit 1")
    assert "FAILED. Failed: a." in repository.run("all", expected=Verdict.FAILED)
    assert repository.calls()[3].startswith("collect --lab quorate")
    assert repository.calls()[4:7] == [DOWN, UP, "b"]
    assert "**The gate failed.**" in repository.page()
    seed = repository.environment_of("a")["QUORATE_SEED"]

    repository.write("build/a.sh", "")
    assert "Passed only when repeated: a." in repository.run("all", expected=Verdict.UNKNOWN)
    assert repository.stages_run() == "a"
    assert repository.environment_of("a")["QUORATE_SEED"] == seed


def test_a_cluster_that_does_not_start_fails_its_stages(repository: Repository) -> None:
    repository.write("build/up-fails", "")
    assert "Failed: a, b, c." in repository.run("all", expected=Verdict.FAILED)
    assert repository.stages_run() == "d"


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_an_interrupted_run_resumes_at_its_stage(repository: Repository, number: signal.Signals) -> None:
    repository.write("build/b.sh", "echo waiting; exec sleep 600")
    with repository.started("all") as process:
        assert process.stdout
        assert "waiting\n" in iter(process.stdout.readline, "")
        assert "another run" in repository.run("all", expected=2)
        # A terminal signals the whole group. A supervisor may signal only the runner.
        (os.kill if number == signal.SIGTERM else os.killpg)(process.pid, number)
        assert process.wait() == (-number if number == signal.SIGKILL else Verdict.UNKNOWN)
    assert repository.page() == "not run"

    repository.write("build/b.sh", "")
    assert "repeated" not in repository.run("all", expected=Verdict.PASSED)
    assert repository.calls()[:3] == [DOWN, UP, "b"]
    assert repository.stages_run() == "bcd"


@pytest.mark.parametrize(
    ("changed", "repeated"),
    [("README.md", ""), ("docs/results/x.json", ""), ("program.py", "abcd"), ("new.yaml", "abcd")],
)
def test_results_count_only_for_the_same_code(repository: Repository, changed: str, repeated: str) -> None:
    repository.run("all", expected=Verdict.PASSED)
    repository.write(changed, "changed")
    repository.commit()
    repository.run("all", expected=Verdict.PASSED)
    assert repository.stages_run() == repeated


@pytest.mark.parametrize(
    "change", ["chmod +x program.py", "rm program.py", "mv program.py other.py", "ln -s program.py link"]
)
def test_the_code_includes_modes_names_and_links(repository: Repository, change: str) -> None:
    before = read_checkout(repository.root)
    repository.sh(change)
    after = read_checkout(repository.root)
    assert after.code != before.code
    assert (before.is_committed, after.is_committed) == (True, False)


def test_uncommitted_code_passes_only_once_it_is_committed(repository: Repository) -> None:
    repository.write("program.py", "changed")
    assert "uncommitted" in repository.run("all", expected=Verdict.UNKNOWN)
    assert repository.page() == "not run"
    repository.commit()
    repository.run("all", expected=Verdict.PASSED)
    assert repository.stages_run() == ""


def test_a_stage_during_which_the_code_changed_does_not_count(repository: Repository) -> None:
    repository.write("build/b.sh", "echo changed >program.py")
    assert "the code changed" in repository.run("all", expected=Verdict.UNKNOWN)
    repository.write("build/b.sh", "")
    repository.write("program.py", "")
    repository.run("all", expected=Verdict.PASSED)
    assert repository.stages_run() == "bcd"


def test_a_stage_or_a_job_runs_by_name_and_is_not_the_gate(repository: Repository) -> None:
    repository.run("stage", "b", expected=Verdict.PASSED)
    assert repository.run("stage", "b", expected=Verdict.PASSED).startswith("Stage b: PASSED")
    assert repository.calls() == [DOWN, UP, "b", DOWN]
    repository.run("nightly", "night", expected=Verdict.PASSED)
    assert repository.stages_run() == "e"
    assert repository.page() == "not run"
    assert "'f' is not one of" in repository.run("stage", "f", expected=2)
    repository.run("all", expected=Verdict.PASSED)
    assert repository.stages_run() == "acd"


def test_the_caller_cannot_change_what_is_tested(repository: Repository) -> None:
    settings = {"PYTEST_ADDOPTS": "-k nothing", "QUORATE_NODE_IMAGE": "old", "MAKEFLAGS": "-i"}
    repository.run("stage", "d", expected=Verdict.PASSED, QUORATE_LAB="second", QUORATE_SEED="chosen", **settings)
    environment = repository.environment_of("d")
    assert not settings.keys() & environment.keys()
    assert environment["QUORATE_SEED"].isdigit()
    assert repository.calls()[0] == "lab down --name second"


@pytest.mark.parametrize(
    ("tests", "failed"),
    [
        ("def test_a(): pass\ndef test_b(): pytest.skip()", "strict"),
        ("def test_a(): pytest.skip()", "strict, lenient"),
        ("def test_a(): pass\ndef test_b(): pytest.xfail()", "strict, lenient"),
        ("", "strict, lenient"),
    ],
    ids=["one-skipped", "all-skipped", "expected-failure", "no-tests"],
)
def test_tests_that_showed_nothing_do_not_pass(repository: Repository, tests: str, failed: str) -> None:
    repository.write("build/test_case.py", f"import pytest\n{tests}\n")
    assert f"Failed: {failed}." in repository.run("nightly", "pytest", expected=Verdict.FAILED)


def test_a_damaged_record_is_named(repository: Repository) -> None:
    repository.write(RECORD, "[")
    assert f"{RECORD} is damaged" in repository.run("all", expected=2)
    assert repository.calls() == []


@pytest.mark.parametrize(("seconds", "is_over"), [(600, False), (660, True)])
def test_the_verdict_reports_an_overrun_of_the_budget(seconds: int, is_over: bool) -> None:
    record = Record("code", attempts={"a": [Attempt(seconds)]})
    _, explanation = judge([Stage(name="a", minutes=10)], record, Checkout("commit", "code", is_committed=True))
    assert ("exceeds the budget of 10 minutes" in explanation) == is_over
