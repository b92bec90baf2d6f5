"""The operator's commands over real ssh, from a workstation that does not have the ``docker`` package."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest
from lxml import etree

from quorate.admin.node.status.model import Verdict
from quorate.lab.docker.lab import Lab
from tests.support.lab.ssh import GUEST, OPERATOR, SshWorkstation, ssh_workstation

pytestmark = pytest.mark.stage("tools")

LOGINS = pytest.mark.parametrize("login", ["", f"{OPERATOR}@"], ids=["root", "sudo"])
RESOURCE = "ssh-test"


@pytest.fixture(scope="module")
def workstation(shared_lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[SshWorkstation]:
    shared_lab.wait_healthy(180)
    with ssh_workstation(shared_lab, tmp_path_factory.mktemp("ssh")) as opened:
        yield opened


def report(workstation: SshWorkstation, *arguments: str) -> Any:
    done = workstation.quorate(*arguments, "--json")
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout)


@LOGINS
def test_status(lab: Lab, workstation: SshWorkstation, login: str) -> None:
    found = report(workstation, "status", "--timeout=60", *(f"--host={login}{node}" for node in lab.nodes))
    assert found["verdict"] == "OK"
    assert sorted(found["checked"]) == list(lab.nodes)
    assert found["indirect"] == {}


@LOGINS
def test_doctor(lab: Lab, workstation: SshWorkstation, login: str) -> None:
    hosts = [f"--host={login}{node}" for node in lab.nodes]
    found = report(workstation, "doctor", *hosts, "--check", "keys", "--check", "clock", "--check", "galera")
    assert found["verdict"] == "healthy"
    assert found["compared"] is True
    assert found["nodes"] == {node: {"checked": True, "resources_from": "cib"} for node in lab.nodes}


@LOGINS
def test_plan_apply_and_rollback(lab: Lab, workstation: SshWorkstation, login: str) -> None:
    def is_running() -> bool:
        result = lab.exec("n3", ["crm_resource", "--locate", "--resource", RESOURCE], check=False)
        return "is running on" in result.out

    original = lab.cib()
    new = etree.fromstring(original.encode())
    agent = {"class": "ocf", "provider": "pacemaker", "type": "Dummy"}
    primitive = etree.SubElement(new.find("configuration/resources"), "primitive", id=RESOURCE, **agent)
    monitor = {"id": f"{RESOURCE}-monitor", "name": "monitor", "interval": "10s", "timeout": "20s"}
    etree.SubElement(etree.SubElement(primitive, "operations"), "op", monitor)
    (workstation.directory / "new.xml").write_bytes(etree.tostring(new))
    # The first host cannot be used, so the commands continue with the second.
    hosts = ("--host", f"{GUEST}@n1", "--host", f"{login}n2")
    try:
        plan = report(workstation, "cib", "plan", "new.xml", "--save", "change.plan", *hosts)
        assert "start" in [each["kind"] for each in plan["prediction"]["effects"] if each["resource"] == RESOURCE]
        applied = report(workstation, "cib", "apply", "change.plan", *hosts)
        assert is_running()
        assert applied["backup"].startswith(str(workstation.directory / "state"))
        report(workstation, "cib", "rollback", applied["backup"], *hosts)
        assert not is_running()
    finally:
        if f'<primitive id="{RESOURCE}"' in lab.cib():
            lab.reset_cib(original)


def test_a_login_without_sudo_gets_one_clear_message(workstation: SshWorkstation) -> None:
    done = workstation.quorate("cib", "verify", "live", "--host", f"{GUEST}@n1")
    assert done.returncode == 3, done.stderr
    assert done.stderr.count("\n") == 1, done.stderr
    assert "sudo: a password is required" in done.stderr
    assert workstation.quorate("status", "--host", f"{GUEST}@n1").returncode == Verdict.UNKNOWN
