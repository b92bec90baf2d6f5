"""``quorate deploy``, ``rotate`` and ``restart`` refuse bad input with one message, before they change anything."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from quorate.admin.deploy import lease
from quorate.cli import deploy
from quorate.cli.main import main
from tests.support.remote import Call, FakeRemote
from tests.unit.admin.deploy.sites import topology_text

FENCING = "[{name: ipmi, template: ipmi, hosts: {'n[1-3]': '198.51.100.[1-3]'}, parameters: {username: fence}}]"
FILES = {
    "topology.yaml": topology_text(fencing=FENCING),
    "misspelt.yaml": topology_text(services="{galera: {}, keystoen: {}}"),
    "no-proxy.yaml": topology_text(frontend=""),
    "damaged/secrets/account-generation": "two\n",
    "damaged-cib/deployed-cib.xml": "<cib",
}


class Workstation:
    """A directory with FILES, and three unused machines that answer only the examination and the lock."""

    def __init__(self, directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self._directory, self._capsys = directory, capsys
        self.remote = FakeRemote(default=self._answer)
        self.further_facts = ""
        for name, text in FILES.items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_text(text)

    def _answer(self, call: Call) -> str | None:
        if lease.FILE in call.line:
            return call.argv[4]
        if "/etc/os-release" in call.line:
            return f"system debian 13\nhostname {call.node}\naddress 192.0.2.{call.node[1]}\n{self.further_facts}"
        if "ip neighbour" in call.line:
            return ""
        if "getent ahosts" in call.line:
            return "/etc/hosts\n" if call.argv[4] == "false" else None
        return "" if "fernet-keys" in call.line or "credential-keys" in call.line else None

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
        ("deploy topology.yaml", 2, "add --yes"),
        ("rotate topology.yaml passwords --yes", 2, "run `quorate deploy` first"),
        ("restart topology.yaml keystone --node n9", 2, "no node 'n9'"),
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
        "rotate topology.yaml tokens",
        "restart topology.yaml",
        "restart topology.yaml keystone --machines",
        "restart topology.yaml keystone --upgrade",
    ],
)
def test_wrong_usage_reaches_no_machine(workstation: Workstation, command: str) -> None:
    code, _, err = workstation.run(command)
    assert (code, err.count("Error: "), workstation.remote.calls) == (2, 1, [])


def test_machine_with_data_is_refused_even_with_yes(workstation: Workstation) -> None:
    workstation.further_facts = "data /var/lib/mysql/shop\n"
    assert "/var/lib/mysql/shop" in workstation.error("deploy topology.yaml --yes --allow-outage")


def test_run_is_refused_while_another_has_the_lock(workstation: Workstation) -> None:
    workstation.remote.on((), lambda call: "process 7 on laptop\n" if lease.FILE in call.line else None, node="n2")
    assert "process 7 on laptop" in workstation.error("deploy topology.yaml --yes", 1)


def test_dry_run_shows_the_plan_and_takes_no_lock(workstation: Workstation) -> None:
    code, out, err = workstation.run("deploy topology.yaml --dry-run")
    assert code == 0, err
    assert "Install on n1, n2, n3: corosync, pacemaker" in out
    assert "Correct on n1, n2, n3: /etc/hosts." in out
    assert "Set up and start galera, rabbitmq, keystone" in out
    assert not any(lease.FILE in line for line in workstation.remote.lines())
