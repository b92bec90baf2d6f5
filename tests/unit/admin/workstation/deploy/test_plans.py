"""The steps that each command plans, their marks, and what they leave alone."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

import pytest
from lxml import etree

from quorate.admin.workstation.deploy.projects import AGENT_LIBRARIES
from quorate.admin.workstation.deploy.steps import CANNOT_BE_UNDONE, INTERRUPTS_CLIENTS
from tests.support.deploy.machines import Machine
from tests.support.deploy.workstation import SERVICES, Snapshot, Workstation, described, with_parameter

OUTAGE = with_parameter("galera", "port: 3310")


def planned(output: str) -> list[str]:
    """Return the descriptions of the numbered steps, without their marks."""
    return re.findall(r"^ +\d+\. (.*?)\.(?: \[.*\])?$", output, re.MULTILINE)


def assert_in_order(output: str, beginnings: Sequence[str]) -> None:
    found = [beginning for step in planned(output) for beginning in beginnings if step.startswith(beginning)]
    assert found == list(beginnings), output


@pytest.mark.parametrize("command", ["deploy", "rotate passwords fernet-keys", "restart keystone"])
def test_a_dry_run_prints_the_steps_that_a_run_takes(command: str, workstation: Workstation, three: Snapshot) -> None:
    topology = described(config="{haproxy: {maxconn: 9000}}")
    plan = workstation.run(f"{command} --dry-run", topology)
    assert workstation.snapshot() == three
    assert INTERRUPTS_CLIENTS not in plan
    taken = re.findall(r"^  done +([A-Z].*?)  [\d.]+ s$", workstation.run(f"{command} --yes", topology), re.MULTILINE)
    assert len(taken) > 3
    assert taken == planned(plan)


def test_each_service_of_a_new_cluster_starts_after_what_it_needs(unused: Snapshot, tmp_path: Path) -> None:
    topology = described(services=SERVICES.replace("sentinel", "placement: {}, sentinel"))
    expected = [
        "Record a new revision",
        "Install packages",
        "Check the fence devices",
        "Correct any default",
        "Stop and disable the standalone services",
        "Install the configuration",
        "Run the doctor",
        "Start Corosync",
        "Start galera, rabbitmq, sentinel",
        "Create the missing databases",
        "Create the missing schemas of keystone, placement",
        "Start keystone",
        "Register",
        "Start placement",
    ]
    assert_in_order(Workstation(tmp_path, unused).run("deploy --dry-run", topology), expected)


def test_one_node_leaves_before_another_joins(workstation: Workstation) -> None:
    workstation.lints = True
    expected = [
        "Remove n3",
        "Delete the accounts for n3",
        "Create the accounts for n4",
        "Change the CIB",
        "Replace /etc/corosync/corosync.conf",
        "Make Pacemaker forget n3",
        "Start Corosync and Pacemaker on n4",
        "Wait for the services on n4",
        "Restart galera, rabbitmq on n2",
        "Restart galera, rabbitmq on n1",
    ]
    assert_in_order(workstation.run("deploy --dry-run --remove-node n3", described((1, 2, 4))), expected)


def test_a_new_lint_error_is_refused(workstation: Workstation) -> None:
    workstation.lints = True
    topology = described(cluster="{options: {no-quorum-policy: ignore}}")
    assert "--allow " in workstation.run("deploy --yes", topology, code=2)


def outage_step(workstation: Workstation, topology: str) -> str:
    output = workstation.run("deploy --dry-run", topology)
    assert "you must add --allow-outage" in output
    (line,) = (line for line in output.splitlines() if INTERRUPTS_CLIENTS in line)
    return line


@pytest.mark.parametrize("topology", [OUTAGE, described(tls="none")], ids=["port", "TLS of Galera"])
def test_a_plain_outage_can_be_undone(topology: str, workstation: Workstation) -> None:
    assert outage_step(workstation, topology).endswith(f"Stop galera on all nodes at once. {INTERRUPTS_CLIENTS}")


def test_a_switch_to_tls_everywhere_cannot_be_undone(workstation: Workstation) -> None:
    assert CANNOT_BE_UNDONE in outage_step(workstation, described(tls="all"))


@pytest.mark.parametrize("marker", ["stop-everywhere.galera", "passwords"])
def test_an_outage_after_an_interruption_cannot_be_undone(marker: str, workstation: Workstation) -> None:
    workstation.machines["n1"].markers = {"run", marker}
    assert CANNOT_BE_UNDONE in outage_step(workstation, OUTAGE)


def test_an_outage_in_which_a_node_joins_cannot_be_undone(workstation: Workstation) -> None:
    workstation.machines.state.machines["n2"] = Machine()
    assert CANNOT_BE_UNDONE in outage_step(workstation, OUTAGE)


def test_the_restart_of_an_only_instance_needs_consent(workstation: Workstation) -> None:
    topology = described(services=SERVICES.replace("keystone: {}", "keystone: {on: [api]}"))
    topology = topology.replace("name: n1,", "name: n1, roles: [api],")
    assert "outage of keystone, because it runs on only" in workstation.run("restart keystone --yes", topology, code=2)


def test_an_upgrade_installs_missing_libraries_with_the_agents(workstation: Workstation) -> None:
    machines = workstation.machines
    old_agents = "0" * 64
    for node in machines.members:
        machines[node].agents = old_agents
        machines[node].version = "0.4.0"
        machines[node].packages -= set(AGENT_LIBRARIES)

    def require_libraries() -> None:
        for node in machines.members:
            assert machines[node].agents == old_agents or machines[node].packages >= set(AGENT_LIBRARIES)

    machines.after_command = require_libraries
    workstation.run("deploy --yes")
    assert machines["n1"].agents != old_agents
    assert {event.split()[1] for event in machines.events} == {"sentinel"}


RULE_BASED_DEFAULTS = """<meta_attributes id="own-hours" score="1">
  <rule id="own-rule" score="INFINITY"><date_expression id="own-date" operation="gt" start="2020-01-01"/></rule>
  <nvpair id="own-stickiness" name="resource-stickiness" value="7"/>
</meta_attributes>"""


def with_objects_of_former_keys(cib: str) -> str:
    """Add what the keys `tags`, `alerts`, `utilization` and `defaults` of 0.3.0 generated. `defaults` needed a rule."""
    root = etree.fromstring(cib)
    additions = [
        ("configuration", '<tags><tag id="own-tag"><obj_ref id="keystone-clone"/></tag></tags>'),
        ("configuration", '<alerts><alert id="own-alert" path="/usr/local/bin/page"/></alerts>'),
        (".//node", '<utilization id="own-node"><nvpair id="own-cpus" name="cpu" value="8"/></utilization>'),
        (".//clone/primitive", '<utilization id="own-use"><nvpair id="own-cpu" name="cpu" value="1"/></utilization>'),
        (".//rsc_defaults", RULE_BASED_DEFAULTS),
    ]
    for parent, xml in additions:
        root.find(parent).append(etree.fromstring(xml))
    return etree.tostring(root, encoding="unicode")


def with_operators_defaults(cib: str) -> str:
    root = etree.fromstring(cib)
    additions = [(".//rsc_defaults/*", '<nvpair id="own-priority" name="priority" value="1"/>')]
    if root.find(".//op_defaults") is None:
        additions.append(("configuration", '<op_defaults><meta_attributes id="op-options"/></op_defaults>'))
    additions.append((".//op_defaults/*", '<nvpair id="own-pending" name="record-pending" value="true"/>'))
    for parent, xml in additions:
        root.find(parent).append(etree.fromstring(xml))
    root.find(".//rsc_defaults//*[@name='migration-threshold']").attrib.update({"id": "own-threshold", "value": "7"})
    return etree.tostring(root, encoding="unicode")


@pytest.mark.parametrize("was_generated", [False, True], ids=["set with crmsh", "generated by 0.3.0"])
def test_tags_utilization_alerts_and_defaults_stay(was_generated: bool, workstation: Workstation) -> None:
    state = workstation.machines.state

    def settings() -> dict[str, dict[str, str]]:
        elements = etree.fromstring(state.cib).xpath("//*[starts-with(@id, 'own-')] | //obj_ref")
        return {element.get("id"): dict(element.attrib) for element in elements}

    state.cib = with_objects_of_former_keys(with_operators_defaults(state.cib))
    if was_generated:
        deployed = workstation.site / "deployed-cib.xml"
        deployed.write_text(with_objects_of_former_keys(deployed.read_text()))
    before = settings()
    workstation.run("deploy --yes", with_parameter("keystone", "probe_path: /v3/"))
    assert 'value="/v3/"' in state.cib
    assert settings() == before
