"""Logging to the cluster's log file."""

from __future__ import annotations

import syslog
from pathlib import Path

import pytest

from quorate.lib.ocf import Log


def test_ha_logfile_is_appended_to(tmp_path: Path) -> None:
    path = tmp_path / "ha.log"
    path.write_text("before\n")
    log = Log("keystone(k1)", {"HA_logfile": str(path)})
    log.error("first\nsecond")
    log.info("third")
    lines = path.read_text().splitlines()
    assert lines[0] == "before"
    assert [line.partition("] ")[2] for line in lines[1:]] == ["ERROR: first", "ERROR: second", "INFO: third"]
    assert all("keystone(k1)[" in line for line in lines[1:])


@pytest.mark.parametrize("name", ["HA_logfile", "HA_LOGFILE", "PCMK_logfile"])
def test_the_log_file_under_each_of_its_names(tmp_path: Path, name: str) -> None:
    path = tmp_path / "ha.log"
    path.touch()
    Log("a", {name: str(path)}).error("message")
    assert path.read_text().count("ERROR: message") == 1


def test_ha_logfile_is_not_created(tmp_path: Path) -> None:
    path = tmp_path / "ha.log"
    Log("a", {"HA_logfile": str(path)}).error("message")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("path", ["none", "", "/nowhere/at/all", "/", "/dev/full"])
def test_unwritable_log_file_is_ignored(path: str, monkeypatch: pytest.MonkeyPatch) -> None:
    lines = []
    monkeypatch.setattr(syslog, "syslog", lambda level, line: lines.append(line))
    Log("a", {"HA_logfile": path}).error("message")
    assert lines == ["ERROR: message"]


def test_surrogates_are_escaped(tmp_path: Path) -> None:
    log = tmp_path / "ha.log"
    log.touch()
    Log("a", {"HA_logfile": str(log)}).error("a record of version \ud800")
    assert log.read_text().endswith("ERROR: a record of version \\ud800\n")
