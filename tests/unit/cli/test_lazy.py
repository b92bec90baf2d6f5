"""Lazy loading of commands, and error handling in the entry point."""

from __future__ import annotations

import subprocess
import sys

import click
import docker.errors
import pytest
import requests.exceptions

from quorate.cli import main
from quorate.cli.cib.group import cib
from quorate.cli.lab import cluster
from quorate.cli.lazy import LazyGroup

GROUPS = [main.quorate_command, cib, cluster.lab]


@pytest.mark.parametrize("group", GROUPS, ids=lambda group: group.name)
def test_every_lazy_command_can_be_loaded(group: LazyGroup) -> None:
    context = click.Context(group)
    names = group.list_commands(context)
    assert names == sorted(set(names))
    for name in names:
        command = group.get_command(context, name)
        assert command is not None
        assert command.name == name
        assert command.get_short_help_str()


@pytest.mark.parametrize("group", [main.quorate_command, cib], ids=lambda group: group.name)
def test_listed_summaries_are_those_of_the_commands(group: LazyGroup) -> None:
    context = click.Context(group)
    listed, loaded = click.HelpFormatter(width=500), click.HelpFormatter(width=500)
    group.format_commands(context, listed)
    click.Group.format_commands(group, context, loaded)
    assert listed.getvalue() == loaded.getvalue()


@pytest.mark.parametrize("arguments", [["--help"], ["cib", "--help"]])
def test_help_imports_no_command(arguments: list[str]) -> None:
    code = (
        "import sys; from quorate.cli.main import quorate_command as q;"
        f"q.main({arguments}, standalone_mode=False);"
        "sys.exit(str([m for m in ('docker', 'lxml', 'rich', 'yaml', 'quorate.admin') if m in sys.modules] or ''))"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert done.stderr.strip() == ""
    assert "Commands:" in done.stdout


def test_unknown_command_is_none() -> None:
    assert main.quorate_command.get_command(click.Context(main.quorate_command), "nothing") is None


def test_cib_init_does_not_import_lab_libraries() -> None:
    code = (
        "import sys; from quorate.cli.main import quorate_command as q;"
        "q.main(['cib', 'init'], standalone_mode=False);"
        "sys.exit(str([m for m in ('docker', 'pika', 'pymysql', 'lxml', 'quorate.lab') if m in sys.modules] or ''))"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert done.stderr.strip() == ""
    assert "services:" in done.stdout


@pytest.mark.parametrize(
    "error",
    [docker.errors.DockerException("gone"), requests.exceptions.ConnectionError("gone")],
    ids=lambda error: type(error).__name__,
)
def test_docker_error_prints_one_line(
    error: Exception, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fail(*_args: object, **_kwargs: object) -> None:
        raise error

    monkeypatch.setattr(main.quorate_command, "main", fail)
    with pytest.raises(SystemExit) as ended:
        main.main([])
    assert ended.value.code == 3
    assert capsys.readouterr().err == "quorate: Docker request failed: gone\n"


def test_unexpected_error_propagates(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_args: object, **_kwargs: object) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr(main.quorate_command, "main", fail)
    with pytest.raises(ZeroDivisionError):
        main.main([])
