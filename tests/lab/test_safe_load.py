"""The load command of cib.md on a real Pacemaker: one running node, and two offline nodes in its CIB."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.cib.canonical.key import Section, SettingKey, SettingKind
from quorate.cib.canonical.normalize import normalize
from quorate.lab.docker import engine
from tests.support.lab.pacemaker_shell import PacemakerShell, start_pacemaker
from tests.support.lab.sandbox import Sandbox, open_sandbox

pytestmark = pytest.mark.stage("tools")

GUIDE = Path(__file__).parents[2] / "docs/guides/cib.md"
(LOAD,) = (line for line in GUIDE.read_text().splitlines() if line.startswith("quorate") and "configure load" in line)
SETTLE = "crm_resource --wait --timeout=60s"

# The services are placed on the offline nodes, so that they need no configuration.
TOPOLOGY = """\
cluster: {options: {startup-fencing: false, dc-deadtime: 1s}}
nodes:
  - {name: n1, address: 192.0.2.1, attributes: {rack: r1}}
  - {name: n2, address: 192.0.2.2, roles: [controller]}
  - {name: n3, address: 192.0.2.3, roles: [controller]}
fencing:
  - {name: power, agent: fence_test, parameters: {ip: 192.0.2.9}, meta: {is-managed: false}}
levels:
  - {nodes: [n1], devices: [[power]]}
services:
  galera: {on: [controller]}
  keystone: {on: [controller]}
resources:
  app: {agent: "ocf:pacemaker:Dummy", clone: true, parameters: {fake: one}}
  job: {agent: "ocf:pacemaker:Dummy", parameters: {fake: one}}
"""
# The devices stay stopped, so crmsh only needs their metadata. The lab's own fence agent has no password parameter.
# Pacemaker discards the output of an agent that exits before its input has been written.
FENCE_AGENT = """\
#!/bin/sh
cat >/dev/null
echo '<resource-agent name="fence_test"><parameters>
<parameter name="ip"><content type="string"/></parameter><parameter name="password"><content type="string"/></parameter>
</parameters><actions><action name="monitor"/></actions></resource-agent>'
"""
FOREIGN = """\
primitive pdu stonith:fence_test params ip=192.0.2.8 pcmk_host_list="n1 n2" meta target-role=Stopped
primitive backup ocf:pacemaker:Dummy op monitor interval=10s
location backup-on-n1 backup 50: n1
xml <fencing-topology><fencing-level id="fencing" target="n2" index="3" devices="pdu"/></fencing-topology>
tag nightly backup
alert log "/bin/true"
property no-quorum-policy=freeze
rsc_defaults build-resource-defaults: resource-stickiness=7
"""


@pytest.fixture(scope="module")
def node(node_image: str) -> Iterator[Sandbox]:
    with open_sandbox(engine.connect(), node_image) as sandbox:
        sandbox.sh(f"install /dev/stdin /usr/sbin/fence_test <<'END'\n{FENCE_AGENT}END")
        start_pacemaker(sandbox)
        sandbox.sh("""
            crm_attribute --name startup-fencing --update false
            cibadmin --create --scope nodes --xml-text '<node id="1" uname="n2"/>'
            cibadmin --create --scope nodes --xml-text '<node id="2" uname="n3"/>'
            cibadmin --query --scope configuration > /root/empty.xml
        """)
        yield sandbox


@pytest.fixture
def shell(node: Sandbox, tmp_path: Path) -> PacemakerShell:
    """A shell on a cluster without resources, in a directory with ``topology.yaml``."""
    node.sh("cibadmin --replace --scope configuration --xml-file /root/empty.xml")
    (tmp_path / "topology.yaml").write_text(TOPOLOGY)
    return PacemakerShell(str(node.container.id), tmp_path)


def settings(shell: PacemakerShell) -> dict[SettingKey, str]:
    return dict(normalize(shell("cibadmin --query")).settings)


def make_busy(shell: PacemakerShell) -> None:
    shell("crm configure load update -", FOREIGN)
    shell("crm_attribute --node n1 --name site --update 'hall 2'; crm_attribute --node n2 --name standby --update on")
    shell(SETTLE)


def test_empty_cluster_and_second_load(shell: PacemakerShell) -> None:
    shell(f"{LOAD}; {SETTLE}")
    assert shell("quorate cib drift topology.yaml") == "no drift"
    assert shell("crm_resource --locate --quiet --resource job") == "n1"
    assert shell("crm_attribute --name cluster-name --query --quiet") == "existing"
    shell("crm_attribute --node n2 --name standby --update on")
    before = shell("cibadmin --query --scope configuration")
    shell(LOAD)
    assert shell("cibadmin --query --scope configuration") == before


@pytest.mark.parametrize("maintenance", ["true", "false"])
def test_busy_cluster_keeps_everything_else(shell: PacemakerShell, maintenance: str) -> None:
    make_busy(shell)
    shell(f"crm_attribute --name maintenance-mode --update {maintenance}; {SETTLE}")
    # Pacemaker 3 writes the same operation again after a load, with another crm-debug-origin.
    history = "cibadmin --query --xpath \"//lrm_rsc_op[@id='backup_last_0']\" | grep -o 'transition-key=.*'"
    before = settings(shell)
    operations = shell(history)
    shell(f"{LOAD}; {SETTLE}")
    after = settings(shell)
    assert before.items() <= after.items()
    assert {
        key for key in after.keys() - before.keys() if key.section not in (Section.RESOURCE, Section.CONSTRAINT)
    } == {
        SettingKey(Section.NODE, "n1", SettingKind.ATTRIBUTE, "rack"),
        SettingKey(Section.NODE, "n2", SettingKind.ATTRIBUTE, "controller-role"),
        SettingKey(Section.NODE, "n3", SettingKind.ATTRIBUTE, "controller-role"),
        SettingKey(Section.FENCING_LEVEL, "n1", name="1"),
        SettingKey(Section.PROPERTY, "start-failure-is-fatal"),
    }
    assert after[SettingKey(Section.RESOURCE, "keystone-clone", SettingKind.META, "migration-threshold")] == "5"
    assert shell(history) == operations
    assert shell("quorate cib generate topology.yaml --against live") == ""


def test_edited_topology_keeps_manual_changes(shell: PacemakerShell) -> None:
    make_busy(shell)
    shell(LOAD)
    shell("""
        crm_resource --resource app-clone --meta --set-parameter target-role --parameter-value Stopped
        cibadmin --modify --xml-text '<clone id="app-clone" description="arr&#234;t: &quot;see  ticket&quot; $1"/>'
        crm resource unmanage job
        crm_resource --resource job --utilization --set-parameter cpu --parameter-value 1
        crm_attribute --node n1 --utilization --name cpu --update 4
        crm configure tag apps app-clone job
        crm_resource --resource galera-clone --ban --node n3
        crm_resource --resource power --set-parameter password --parameter-value 'not in a topology'
        crm_attribute --node n1 --name standby --update on
        crm configure order backup-then-job Optional: backup job
        sed -i 's/fake: one/fake: two/; s/r1/r2/; s/192.0.2.9/192.0.2.10/' topology.yaml
        sed -i 's/cluster: {/&resource-defaults: {failure-timeout: 99s}, /' topology.yaml
    """)
    before = settings(shell)
    shell(LOAD)
    assert settings(shell) == before | {
        SettingKey(Section.RESOURCE, "app", SettingKind.PARAMETER, "fake"): "two",
        SettingKey(Section.RESOURCE, "job", SettingKind.PARAMETER, "fake"): "two",
        SettingKey(Section.RESOURCE, "power", SettingKind.PARAMETER, "ip"): "192.0.2.10",
        SettingKey(Section.NODE, "n1", SettingKind.ATTRIBUTE, "rack"): "r2",
        SettingKey(Section.RESOURCE_DEFAULT, "failure-timeout"): "99s",
        # The device's own value is unchanged, but now differs from the default.
        SettingKey(Section.RESOURCE, "power", SettingKind.META, "failure-timeout"): "0s",
    }


def test_refused_load_changes_nothing(shell: PacemakerShell) -> None:
    shell(f"{LOAD}; {SETTLE}")
    (shell.directory / "topology.yaml").write_text(TOPOLOGY.replace("job: {", "job: {clone: true, "))
    before = settings(shell)
    done = shell.run(LOAD)
    assert done.returncode == 2
    assert "job would move" in done.stderr
    assert settings(shell) == before


def test_apply_removes_other_resources_only_with_prune(shell: PacemakerShell) -> None:
    make_busy(shell)
    before = settings(shell)
    apply = "--save change.plan; quorate cib apply change.plan"
    assert "  resource backup" in shell(f"quorate cib plan topology.yaml {apply}").splitlines()
    assert before.items() < settings(shell).items()
    shell(f"quorate cib plan topology.yaml --prune {apply}")
    assert shell("quorate cib drift topology.yaml") == "no drift"
