"""A pytest plugin that adds to a part's JUnit file what was tested, where, and whether the whole part ran."""

from __future__ import annotations

import hashlib
import os
import platform
import re
import shlex
import subprocess
from datetime import UTC, datetime
from pathlib import Path
from xml.etree import ElementTree

import pytest

import quorate

NOT_CODE = re.compile(r"\.md$|\tdocs/(images|results)/|\tmkdocs\.yml$")
"""Matches the files whose changes need no new test run, in lines that end with a tab and the path."""


def checkout_state(root: Path) -> dict[str, str]:
    """Return the ``commit``, a digest of its ``code``, and ``dirty`` (yes or no). Code outside Git is dirty."""

    def git(*arguments: str) -> list[str]:
        output = subprocess.check_output(["git", *arguments], cwd=root, text=True, stderr=subprocess.DEVNULL)
        return output.rstrip("\0\n").split("\0") if output else []

    try:
        (commit,) = git("rev-parse", "HEAD")
        code = [line for line in git("ls-tree", "-rz", "HEAD") if not NOT_CODE.search(line)]
        changes = git("status", "--porcelain", "-z", "--no-renames", "--untracked-files=all")
    except (OSError, subprocess.CalledProcessError):
        return {"commit": "unknown", "code": "unknown", "dirty": "yes"}
    return {
        "commit": commit[:8],
        "code": hashlib.sha256("\0".join(code).encode()).hexdigest()[:16],
        "dirty": "no" if all(NOT_CODE.search(f"\t{line[3:]}") for line in changes) else "yes",
    }


def _processor() -> str:
    model = re.search(r"^model name\s*: (.+)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return f"{model[1] if model else platform.machine()}, {len(os.sched_getaffinity(0))} cores"


def _selects_whole_part(config: pytest.Config, part: str) -> bool:
    """Return whether pytest has exactly the arguments that make gives it when root runs *part*."""
    if os.environ.get("PYTEST_ADDOPTS"):
        return False
    argv = ["make", "--dry-run", f"part-{part}", "UNLESS_ROOT="]
    recipe = subprocess.run(argv, cwd=config.rootpath, capture_output=True, text=True, check=False).stdout
    return list(config.invocation_params.args) in map(
        shlex.split, re.findall(r"pytest (.*)", recipe.replace("\\\n", ""))
    )


class Recorder:
    """Write the properties of the test suite that :func:`tests.record.summary.read_junit` reads."""

    @classmethod
    def register(cls, config: pytest.Config) -> None:
        """Enable the plugin if this process writes the JUnit file of a part, which is the name of its suite."""
        part = config.getini("junit_suite_name")
        if config.option.xmlpath and part != "pytest" and not hasattr(config, "workerinput"):
            config.pluginmanager.register(cls(config, part))

    def __init__(self, config: pytest.Config, part: str) -> None:
        self._part = part
        self._file = Path(config.option.xmlpath).resolve()
        self._state = checkout_state(config.rootpath)
        self._whole_part = _selects_whole_part(config, part)
        self._finished: set[str] = set()
        self._properties = {
            **self._state,
            "version": quorate.__version__,
            "processor": _processor(),
            "started": datetime.now(UTC).isoformat(timespec="seconds"),
            "complete": "no",
        }

    def pytest_sessionstart(self) -> None:
        """Replace the previous file, so that a run that is killed leaves a record of an incomplete run."""
        root = ElementTree.Element("testsuites")
        ElementTree.SubElement(root, "testsuite", name=self._part)
        self._file.parent.mkdir(parents=True, exist_ok=True)
        self._write(root)

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        self._finished.add(nodeid)

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session: pytest.Session, exitstatus: int) -> None:
        """Add the properties to the file that pytest has just written."""
        ended = exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED)
        if ended and self._whole_part and len(self._finished) == session.testscollected:
            self._properties["complete"] = "yes"
        now = checkout_state(session.config.rootpath)
        if now["dirty"] == "yes" or now["code"] != self._state["code"]:
            self._properties["dirty"] = "yes"
        self._write(ElementTree.parse(self._file).getroot())

    def _write(self, root: ElementTree.Element) -> None:
        properties = ElementTree.Element("properties")
        for name, value in self._properties.items():
            ElementTree.SubElement(properties, "property", name=name, value=value)
        root[0].insert(0, properties)
        ElementTree.ElementTree(root).write(self._file, encoding="utf-8", xml_declaration=True)
