"""Only a whole run on committed code is a pass in the test record. The runs use the real make, pytest and Git."""

from __future__ import annotations

import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from tests.record.junit import checkout_state
from tests.record.summary import ROOT, Run, conclusions, latest, read_junit
from tests.support.matrix import slow_if_repeated

PYTEST = f"{sys.executable} -m pytest --junit-xml out/core.xml --override-ini junit_suite_name=core"
FILES = {
    ".gitignore": "out\n__pycache__\n",
    "Makefile": f"part-core:\n\t{PYTEST} $(UNLESS_ROOT) $(WORKERS)\n",
    "conftest.py": "from tests.record.junit import Recorder\ndef pytest_configure(config): Recorder.register(config)\n",
    "test_it.py": "import os, pytest\ndef test_a(): pass\ndef test_b(): exec(os.environ.get('BODY', ''))\n",
}
RUN = Run(
    part="core",
    version="1.0",
    commit="abc",
    code="code",
    dirty=False,
    complete=True,
    passed=2,
    failed=0,
    skipped=0,
    seconds=60,
    started="2000-01-01",
    processor="Xeon",
)


def commit(root: Path, files: dict[str, str]) -> dict[str, str]:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    script = "git init -q && git add . && git -c user.name=a -c user.email=a@example.org commit -qm change"
    subprocess.run(["sh", "-c", script], cwd=root, env={"PATH": "/usr/bin:/bin"}, check=True)
    return checkout_state(root)


@pytest.mark.parametrize(
    ("command", "result"),
    slow_if_repeated(
        [
            ("make", "passed"),
            ("make WORKERS='-p xdist.plugin -n 1'", "passed"),
            ("BODY='assert 0' make", "failed"),
            (f"{PYTEST} -k test_a", "incomplete"),
            ("PYTEST_ADDOPTS='-k test_a' make", "incomplete"),
            ("make UNLESS_ROOT='-k test_a'", "incomplete"),
            ("BODY='raise KeyboardInterrupt' make", "incomplete"),
            ("BODY='pytest.exit(returncode=0)' make", "incomplete"),
            ("make; BODY='os._exit(0)' make", "incomplete"),
            ("""BODY='open("new.py", "w").close()' make""", "uncommitted code"),
        ],
        column=1,
    ),
)
def test_result_of_a_run(command: str, result: str, tmp_path: Path) -> None:
    state = commit(tmp_path, FILES)
    environment = {"PATH": "/usr/bin:/bin", "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    subprocess.run(["sh", "-c", command], cwd=tmp_path, env=environment, check=False)
    run = read_junit(tmp_path / "out/core.xml")
    assert run.part == "core"
    assert run.commit == state["commit"]
    assert run.result == result


def test_documentation_is_not_code(tmp_path: Path) -> None:
    code = commit(tmp_path, FILES)["code"]
    assert commit(tmp_path, {"README.md": "", "docs/results/tests.json": ""})["code"] == code
    (tmp_path / "docs/results/tests.json").write_text("[]")
    assert checkout_state(tmp_path)["dirty"] == "no"
    assert commit(tmp_path, {"Makefile": ""})["code"] != code


@pytest.mark.parametrize(
    "change",
    [{"code": "other"}, {"version": "0.9"}, {"failed": 1}, {"dirty": True}, {"complete": False}, {"passed": 0}],
)
def test_every_part_must_pass_on_the_same_code(change: dict[str, object]) -> None:
    def passes(*runs: Run) -> bool:
        return next(conclusions(latest(runs), {"test-all": ["core", "ndb"]}, "1.0")).startswith("**All parts")

    other = replace(RUN, part="ndb", commit="def")
    assert passes(RUN, other)
    assert not passes(RUN)
    assert not passes(RUN, replace(other, **change))


def test_a_later_failure_replaces_a_pass_but_an_interrupted_run_does_not() -> None:
    interrupted = replace(RUN, started="2000-01-02", complete=False)
    assert latest([RUN, interrupted])["core"] == RUN
    assert latest([replace(interrupted, failed=1), RUN])["core"].result == "failed"
