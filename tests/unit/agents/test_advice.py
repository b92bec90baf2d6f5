"""Advice keeps no service down, and reaches the operator in the log, in validate-all and in the doctor."""

from __future__ import annotations

import pytest

from quorate.admin.node.doctor.agents import AGENTS
from quorate.admin.node.doctor.model import Finding, Severity
from quorate.admin.node.doctor.node import Node, Request
from quorate.admin.node.doctor.resources import Resource
from quorate.agents import registry
from quorate.agents.openstack.glance_api import GlanceApi
from quorate.agents.openstack.keystone import KeystoneApi
from quorate.lib.ocf.dispatch import call
from quorate.lib.rc import ERR_ARGS, ERR_PERM, SUCCESS
from tests.support.calling import RecordingLog, run_action
from tests.support.doctor_node import examine
from tests.support.openstack_node import Machine


def doctor(machine: Machine) -> list[Finding]:
    request = Request("n1", [Resource("r1", "ocf:quorate:keystone")])
    return examine(AGENTS, Node(machine.host, request, registry.BY_NAME))


def test_keystone_starts_with_a_world_readable_configuration(capsys: pytest.CaptureFixture[str]) -> None:
    machine = Machine(KeystoneApi)
    assert doctor(machine) == []
    machine.host.files.put(machine.config, "[token]\nprovider = jws\n[ldap]\npassword = sesame\n", 0o644)
    fix = f"chmod o-r {machine.config}"
    log = RecordingLog()
    assert run_action(KeystoneApi, machine.host, "start", {}, log=log) == (SUCCESS, "")
    assert any(line.startswith("WARNING") and fix in line for line in log.lines)
    assert machine.act("monitor", depth=10) == (SUCCESS, "")
    assert call(KeystoneApi, "validate-all", {}, machine.host) == (SUCCESS, "")
    assert fix in capsys.readouterr().err
    assert [(finding.severity, finding.fix) for finding in doctor(machine)] == [(Severity.WARNING, fix)]


def test_the_doctor_foresees_that_a_running_service_would_not_start_again() -> None:
    machine = Machine(KeystoneApi)
    assert machine.act("start") == (SUCCESS, "")
    machine.host.files.modes[machine.config] = 0o666
    (finding,) = doctor(machine)
    assert machine.act("stop") == (SUCCESS, "")
    rc, reason = machine.act("start")
    assert rc == ERR_PERM
    assert reason in finding.message


def test_a_site_in_an_apache_that_does_not_run_prevents_no_start() -> None:
    machine = Machine(KeystoneApi)
    machine.host.files.put("/etc/apache2/apache2.conf", "Listen 5000\nWSGIScriptAlias / /usr/bin/keystone-wsgi-public")
    assert machine.act("validate-all")[0] == ERR_ARGS
    assert machine.act("start") == (SUCCESS, "")
    (finding,) = doctor(machine)
    assert "unit=apache2" in finding.message


def test_only_a_readable_file_with_credentials_is_reported() -> None:
    machine = Machine(KeystoneApi)
    machine.host.files.put(machine.config, "[token]\nprovider = jws\n#password = example\n", 0o644)
    assert doctor(machine) == []
    fragment = f"{machine.config}.d/60-own.conf"
    machine.host.files.put(fragment, "[database]\nconnection = mysql://keystone:sesame@db/keystone\n", 0o644)
    assert [finding.fix for finding in doctor(machine)] == [f"chmod o-r {fragment}"]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("\ufeff[DEFAULT]\n", "byte order mark"),
        ("[DEFAULT]\nsesame\n", "line 2"),
        ("[DEFAULT]\nbind_port = $nosuch\n", "unset or circular"),
        ("[DEFAULT]\na = $b\nb = $a\nbind_port = $a\n", "unset or circular"),
        ("[DEFAULT]\nbind_port = http\n", "is not a port"),
    ],
)
def test_a_file_that_oslo_config_rejects_fails_only_validate_all(text: str, cause: str) -> None:
    machine = Machine(GlanceApi)
    machine.host.files.users.add("glance")
    machine.host.files.put("/usr/bin/glance-api", mode=0o755)
    machine.host.files.put(machine.config, text, 0o640)
    rc, reason = call(GlanceApi, "validate-all", {}, machine.host)
    assert rc == ERR_ARGS
    assert cause in reason
    assert "sesame" not in reason
    assert machine.act("start") == (SUCCESS, "")
