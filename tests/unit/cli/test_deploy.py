"""``quorate deploy``, ``rotate`` and ``restart`` refuse bad input with one message, before they change anything."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from quorate.cli import deploy
from quorate.cli.main import main
from tests.support.deploy.sites import topology_text
from tests.support.remote import Call, FakeRemote

FENCING = "[{name: ipmi, template: ipmi, hosts: {'n[1-3]': '198.51.100.[1-3]'}, parameters: {username: fence}}]"
FILES = {
    "topology.yaml": topology_text(fencing=FENCING),
    "misspelt.yaml": topology_text(services="{galera: {}, keystoen: {}}"),
    "no-proxy.yaml": topology_text(frontend=""),
    "damaged/secrets/account-generation": "two\n",
    "damaged-cib/deployed-cib.xml": "<cib",
    "damaged-record/revision.json": "{}",
}


class Workstation:
    """A directory with FILES, and three unused machines that answer only the lock."""

    def __init__(self, directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self._directory = directory
        self._capsys = capsys
        self.remote = FakeRemote(default=self._answer)
        for name, text in FILES.items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_text(text)

    def _answer(self, call: Call) -> str | None:
        return call.argv[4] if call.argv[3] == "lock" else None

    def run(self, command: str) -> tuple[object, str, str]:
        """Return the exit code, standard output and standard error of a *command* that must write no file."""
        before = set(self._directory.rglob("*"))
        with pytest.raises(SystemExit) as end:
            main(shlex.split(command))
        assert set(self._directory.rglob("*")) == before
        return end.value.code, *self._capsys.readouterr()

    def error(self, command: str, code: int = 2) -> str:
        """Return the only error message of *command*."""
        actual, _, err = self.run(command)
        (message,) = (line for line in err.splitlines() if not line.startswith("warning: "))
        assert actual == code, message
        return message


@pytest.fixture
def workstation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Workstation:
    result = Workstation(tmp_path, capsys)
    monkeypatch.chdir(tmp_path)
    real = deploy.SshRemote
    monkeypatch.setattr(deploy, "SshRemote", lambda nodes, ssh: result.remote if ssh == "ssh" else real(nodes, ssh))
    return result


@pytest.mark.parametrize(
    ("command", "code", "message"),
    [
        ("deploy missing.yaml", 2, "missing.yaml"),
        ("restart missing.yaml keystone", 2, "missing.yaml"),
        ("deploy misspelt.yaml", 2, "keystoen"),
        ("deploy no-proxy.yaml --yes", 2, "without HAProxy"),
        ("deploy topology.yaml --site damaged --yes", 2, "damaged/secrets/account-generation"),
        ("deploy topology.yaml --site damaged-cib --yes", 2, "deployed-cib.xml"),
        ("deploy topology.yaml --ssh no-such-ssh", 3, "no-such-ssh is not installed"),
        ("deploy topology.yaml --ssh false --yes", 1, "n1: cannot log in"),
        ("restart topology.yaml keystone --site damaged-record", 2, "revision.json"),
        ("restart topology.yaml keystone --node n9", 2, "no node 'n9'"),
        ("standby topology.yaml n9", 2, "no node 'n9'"),
        ("deploy --lab quorate --site site", 2, "--lab cannot be combined with --site"),
        ("restart keystone --lab quorate --ssh false", 2, "--lab cannot be combined with --ssh"),
    ],
)
def test_bad_input_gets_one_message(workstation: Workstation, command: str, code: int, message: str) -> None:
    assert message in workstation.error(command, code)


@pytest.mark.parametrize(
    "command",
    [
        "deploy topology.yaml --site topology.yaml",
        "deploy topology.yaml --timeout 0",
        "rotate topology.yaml",
        "rotate --lab quorate",
        "backup --lab quorate",
        "deploy",
        "rotate topology.yaml tokens",
        "restart topology.yaml",
        "restart topology.yaml keystone --machines",
        "restart topology.yaml keystone --upgrade",
    ],
)
def test_wrong_usage_reaches_no_machine(workstation: Workstation, command: str) -> None:
    code, _, err = workstation.run(command)
    assert code == 2
    assert err.count("Error: ") == 1
    assert workstation.remote.calls == []
