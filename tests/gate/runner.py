"""Run stages in order, on clusters that consecutive stages share."""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from types import FrameType
from xml.etree import ElementTree

from tests.gate.record import Attempt, Record, read_checkout
from tests.gate.stages import Cluster, Command, Stage, pytest_command

RESULTS = "build/gate"
RECORD = f"{RESULTS}/record.json"
QUORATE = ".venv/bin/quorate"

# These only say where things are. Any other setting of the caller could select other tests, sizes or images.
_INHERITED = ("QUORATE_LAB", "QUORATE_SUBNET", "QUORATE_STATE", "QUORATE_NDB_ARCHIVE")
_NOT_INHERITED = ("QUORATE_", "PYTEST_", "MAKEFLAGS", "MFLAGS")


class Stopped(Exception):
    """The run ended early, and the current stage has no result."""


class Runner:
    """Run stages in the checkout *root*, and add each result to *record* and to its file."""

    def __init__(self, root: Path, record: Record) -> None:
        self._root = root
        self._record = record
        self._lab = os.environ.get("QUORATE_LAB") or "quorate"
        self._shared: Cluster | None = None
        """The running cluster, if the stage that last used it has passed."""
        self._child: subprocess.Popen[bytes] | None = None
        self._is_interrupted = False

    def run(self, stages: Sequence[Stage]) -> None:
        """Run all *stages*, also after a failure. The lab of the last stage stays if that stage failed.

        Raises Stopped after SIGINT or SIGTERM, or if the code has changed.
        """
        self._record.save(self._root / RECORD)
        with self._catching_signals():
            for stage in stages:
                print(f"gate: {stage.name} starts", flush=True)
                attempt = self._attempt(stage)
                if read_checkout(self._root).code != self._record.code:
                    raise Stopped(f"the code changed during the stage {stage.name}")
                self._record.attempts.setdefault(stage.name, []).append(attempt)
                self._record.save(self._root / RECORD)
                print(f"gate: {stage.name}, {attempt.seconds / 60:.1f} min: {attempt.problem or 'passed'}", flush=True)
            if stages and self._record.has_passed(stages[-1].name):
                self._call((QUORATE, "lab", "down", "--name", self._lab), os.environ)

    def _attempt(self, stage: Stage) -> Attempt:
        began = time.monotonic()
        results = self._root / RESULTS / stage.name
        if results.exists():
            shutil.rmtree(results)
        results.mkdir()
        environment = self._environment(stage)
        problem = ""
        for template in self._commands(stage):
            command = tuple(word.replace("{results}", f"{RESULTS}/{stage.name}") for word in template)
            if code := self._call(command, environment):
                problem = f"`{shlex.join(command)}` exited with {code}"
                break
        passed, skipped, failed = _count_tests(results)
        if failed:
            problem = f"failed: {', '.join(failed)}"
        elif skipped and not problem and not (stage.may_skip and passed):
            problem = f"skipped: {', '.join(skipped)}"
        seconds = time.monotonic() - began
        if problem and stage.cluster:
            self._call((QUORATE, "collect", "--lab", self._lab, "-o", str(results / "lab.tar.gz")), environment)
        self._shared = None if problem else stage.cluster
        return Attempt(seconds, problem, passed, len(skipped))

    def _commands(self, stage: Stage) -> Iterator[Command]:
        if stage.packages:
            yield ("lab/setup.sh", "only", *stage.packages)
        if stage.cluster is None or stage.cluster != self._shared:
            yield (QUORATE, "lab", "down", "--name", self._lab)
            if stage.cluster and not stage.creates_cluster:
                options = {
                    "--name": self._lab,
                    "--release": str(stage.cluster.release),
                    "--topology": stage.cluster.topology,
                    "--subnet": os.environ.get("QUORATE_SUBNET", ""),
                }
                yield (QUORATE, "lab", "up", *(f"{name}={value}" for name, value in options.items() if value))
        yield from stage.commands
        if stage.marker:
            output = ("--verbose", "--capture=tee-sys", "--durations=15")
            yield pytest_command("tests", *output, "-m", "lab", "tests/lab", "--stage", stage.marker)

    def _environment(self, stage: Stage) -> dict[str, str]:
        environment = {
            name: value
            for name, value in os.environ.items()
            if name in _INHERITED or not name.startswith(_NOT_INHERITED)
        }
        environment["QUORATE_SEED"] = str(self._record.seed)
        if stage.cluster:
            environment["QUORATE_RELEASE"] = str(stage.cluster.release)
        return {**environment, **stage.environment}

    def _call(self, command: Command, environment: Mapping[str, str]) -> int:
        """Return the exit code. After a signal, wait until the command has cleaned up, and raise Stopped."""
        code = 0
        if not self._is_interrupted:
            try:
                self._child = subprocess.Popen(command, cwd=self._root, env=environment)
            except OSError as error:
                raise Stopped(f"cannot run {command[0]}: {error.strerror}") from error
            code = self._child.wait()
        if self._is_interrupted:
            raise Stopped("the run was interrupted")
        return code

    @contextmanager
    def _catching_signals(self) -> Iterator[None]:
        def interrupt(number: int, _frame: FrameType | None) -> None:
            self._is_interrupted = True
            # The terminal has already sent SIGINT to the command, and a second one would abort its cleanup.
            if number == signal.SIGTERM and self._child:
                self._child.terminate()

        previous = {number: signal.signal(number, interrupt) for number in (signal.SIGINT, signal.SIGTERM)}
        try:
            yield
        finally:
            for number, handler in previous.items():
                signal.signal(number, handler)


def _count_tests(results: Path) -> tuple[int, list[str], list[str]]:
    """Return the number of passed tests, and the names of the skipped and the failed ones, from the JUnit files.

    An expected failure counts as a failure.
    """
    passed, skipped, failed = 0, [], []
    for file in sorted(results.glob("*.xml")):
        for case in ElementTree.parse(file).iterfind(".//testcase[@name]"):
            if any(case.find(path) is not None for path in ("failure", "error", "skipped[@type='pytest.xfail']")):
                failed.append(case.attrib["name"])
            elif case.find("skipped") is not None:
                skipped.append(case.attrib["name"])
            else:
                passed += 1
    return passed, skipped, failed
