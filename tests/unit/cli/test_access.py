"""The options with which the commands reach a cluster."""

from __future__ import annotations

import subprocess
import sys

import click
import pytest

from quorate.admin.node.status import command as status_command
from quorate.admin.node.status.model import Report
from quorate.cli.access import Access
from quorate.cli.main import quorate_command
from quorate.cli.output import echo_data
from quorate.lib.cluster.remote import LocalRemote, Remote
from quorate.lib.errors import Problem, Unavailable
from quorate.lib.system.host import Result
from tests.support.remote import FakeRemote

CIB_COMMANDS = (
    "apply",
    "diff",
    "drift",
    "generate",
    "import",
    "lint",
    "migrate",
    "plan",
    "prove",
    "rollback",
    "verify",
)
COMMANDS = ("status", "doctor", "collect", "rabbitmq forget", *(f"cib {name}" for name in CIB_COMMANDS))


@pytest.mark.parametrize("name", COMMANDS)
def test_every_command_takes_the_same_options(name: str) -> None:
    command = quorate_command
    for word in name.split():
        command = command.get_command(click.Context(command), word)
    assert {"--host", "--ssh", "--lab"} <= {option for each in command.params for option in each.opts}


def test_only_lab_needs_the_docker_package() -> None:
    code = f"""
import sys
sys.modules["docker"] = None
from quorate.cli.main import main, quorate_command
for name in {COMMANDS}:
    quorate_command.main([*name.split(), "--help"], standalone_mode=False)
main(["cib", "lint", "live", "--lab", "quorate"])
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert done.stderr == "quorate: --lab needs the Python package docker; install it, or use --host\n"
    assert done.returncode == Unavailable.exit_code


def test_help_works_without_the_docker_package_and_the_lab_names_it() -> None:
    code = """
import sys
sys.modules["docker"] = None
from quorate.cli.main import main, quorate_command
quorate_command.main(["--help"], standalone_mode=False)
main(["lab", "up", "--name", "other"])
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert "doctor" in done.stdout
    assert done.stderr == "quorate: lab needs the Python package docker; install it\n"
    assert done.returncode == Unavailable.exit_code


@pytest.mark.parametrize("command", ["rabbitmq forget n3", "cib lint live", "doctor --check clock"])
def test_ssh_without_a_host_does_not_run_on_this_machine(command: str) -> None:
    with pytest.raises(Problem, match="--ssh needs --host"):
        quorate_command.main([*command.split(), "--ssh", "ssh n1"], standalone_mode=False)


def test_status_without_a_host_uses_ssh_for_the_peers(monkeypatch: pytest.MonkeyPatch) -> None:
    calls = []

    def collect(remote: Remote, ssh: str, timeout: int, evidence: str) -> Report:
        calls.append((type(remote), ssh, evidence))
        return Report.of_error("not checked")

    monkeypatch.setattr("quorate.cli.status.collect", collect)
    monkeypatch.setattr(status_command, "collect", collect)
    monkeypatch.setattr(sys, "argv", ["quorate-status", "--ssh", "ssh -p 2222", "--full"])
    status_command.main()
    quorate_command.main(["status", *sys.argv[1:]], standalone_mode=False)
    assert calls == [(LocalRemote, "ssh -p 2222", "full")] * 2


def test_lab_and_host_exclude_each_other() -> None:
    with pytest.raises(Problem, match="cannot be combined"):
        Access(("n1",), lab="quorate").remote()


def test_the_first_node_that_answers_is_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    remote = FakeRemote(default="<cib/>").on("cibadmin", Result(102, "", "not connected"), node="n2")
    remote.unreachable = {"n1"}
    monkeypatch.setattr(Access, "remote", lambda _: remote)
    access = Access()
    assert access.gateway.node == "n3"
    remote.unreachable = {"n3"}
    assert access.gateway.node == "n3"
    remote.unreachable = {"n1", "n3"}
    with pytest.raises(Unavailable, match="n1 is unreachable; n2: cibadmin: not connected; n3 is unreachable"):
        Access().document("live")


@pytest.mark.parametrize(("terminal", "printed"), [(False, "a\u202e\tb\n"), (True, "a \tb\n")])
def test_a_configuration_is_filtered_only_for_a_terminal(
    terminal: bool, printed: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys.stdout, "isatty", lambda: terminal)
    echo_data("a\u202e\tb\n")
    assert capsys.readouterr().out == printed
