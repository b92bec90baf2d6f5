"""A missing library gives one message that names its Debian package."""

from __future__ import annotations

import re
from pathlib import Path
from unittest.mock import Mock

import pytest

from quorate.admin import commands
from quorate.lib.ocf.dispatch import call
from quorate.lib.rc import DEGRADED, ERR_INSTALLED, SUCCESS, Rc
from quorate.lib.system import libraries
from tests.support.calling import Service
from tests.support.fake_host import FakeHost

ROOT = Path(__file__).parents[4]
import_pika = Mock(side_effect=ModuleNotFoundError(name="pika"))


@pytest.mark.parametrize("path", ["debian/control", "lab/setup.sh", "docs/guides/migrate.md"])
def test_every_library_is_installed(path: str) -> None:
    assert set(libraries.PACKAGES.values()) <= set(re.findall(r"python3-[\w-]+", (ROOT / path).read_text()))


@pytest.mark.parametrize(("action", "expected"), [("start", ERR_INSTALLED), ("monitor", DEGRADED)])
def test_an_action_names_the_package(action: str, expected: Rc) -> None:
    class WithoutPika(Service):
        parameters = ()
        validate = monitor = import_pika

    rc, reason = call(WithoutPika, action, {}, FakeHost())
    assert rc == expected
    assert "python3-pika" in reason


def test_a_stop_succeeds() -> None:
    class WithoutPika(Service):
        before_stop = port_block = after_stop = import_pika

    rc, _ = call(WithoutPika, "stop", {}, FakeHost())
    assert rc == SUCCESS


def test_a_command_prints_one_line(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr(commands, "load_command", import_pika)
    assert commands.run_command("quorate-status") == 3
    (line,) = capsys.readouterr().err.splitlines()
    assert "python3-pika" in line


def test_a_missing_module_of_our_own_is_not_a_library() -> None:
    assert libraries.explain(ModuleNotFoundError(name="quorate.lib.gone")) == ""
