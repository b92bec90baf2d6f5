"""Switching agents on a one-node Pacemaker with the real services, including the ways in which it can fail."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from quorate.cib.canonical.key import Section, SettingKey
from quorate.cib.canonical.normalize import normalize
from quorate.lab.docker import engine
from tests.support.lab import migration_guide as guide
from tests.support.lab.pacemaker_shell import PacemakerShell, start_pacemaker
from tests.support.lab.sandbox import Sandbox, open_sandbox

pytestmark = [pytest.mark.stage("tools"), pytest.mark.timeout(900)]

PREPARE = """
    printf '%s\\n' '[mysqld]' wsrep_node_address=127.0.0.1 > /etc/mysql/mariadb.conf.d/99-test.cnf
    printf '%s\\n' 'version: 2.1' 'uuid: 11111111-1111-1111-1111-111111111111' 'seqno: 1' 'safe_to_bootstrap: 1' |
        runuser -u mysql tee /var/lib/mysql/grastate.dat
    sed -i -E 's/^(processes|threads) *=.*/\\1 = 1/' /etc/keystone/keystone-uwsgi.ini
    install -d -o keystone -m 0700 /etc/keystone/fernet-keys
    openssl rand -base64 32 | tr +/ -_ > /etc/keystone/fernet-keys/0
    a2dissite default-ssl
    a2enmod status
"""
CLUSTER = """\
property stonith-enabled=false load-threshold=900%
op_defaults timeout=300s
primitive p_db ocf:heartbeat:galera params wsrep_cluster_address="gcomm://n1" \
    op monitor role=Promoted interval=30s op monitor role=Unpromoted interval=31s
clone ms_db p_db meta promotable=true
primitive mq ocf:heartbeat:rabbitmq-cluster op monitor interval=120s
clone mq-clone mq meta notify=true ordered=true
primitive identity systemd:keystone op monitor interval=30s
clone identity-clone identity
primitive horizon ocf:heartbeat:apache params configfile=/etc/apache2/apache2.conf op monitor interval=30s
clone horizon-clone horizon
primitive vip ocf:pacemaker:Dummy op monitor interval=30s
colocation vip-with-db inf: vip ms_db:Promoted
order db-then-vip Mandatory: ms_db:promote vip:start
"""
# In Pacemaker 2.1.5, crm_resource --wait can return while the last start is still running.
WAIT_FOR_STARTS = "for _ in $(seq 60); do crm_mon -1r | grep -E 'Starting|Stopped' || break; sleep 1; done"
PROCESSES = f"{guide.SERVER_PIDS}; stat -c %y /run/Dummy-vip.state"


@pytest.fixture(scope="module")
def node(node_image: str) -> Iterator[Sandbox]:
    with open_sandbox(engine.connect(), node_image, systemd=True) as sandbox:
        sandbox.sh(PREPARE)
        start_pacemaker(sandbox)
        yield sandbox


@pytest.fixture(scope="module")
def shell(node: Sandbox, tmp_path_factory: pytest.TempPathFactory) -> PacemakerShell:
    """A shell on the running cluster, after the guide's import."""
    shell = PacemakerShell(str(node.container.id), tmp_path_factory.mktemp("migration"))
    shell("crm configure load update -; crm_resource --wait --timeout=300s", CLUSTER)
    shell(WAIT_FOR_STARTS)
    # systemd reports the unit as started before Keystone has loaded.
    node.sh("curl -fs --retry 60 --retry-delay 1 --retry-all-errors http://127.0.0.1:5000/v3")
    shell(f"{guide.IMPORT.strip()} --address n1=127.0.0.1")
    return shell


def agents(shell: PacemakerShell) -> list[str]:
    settings = normalize(shell("cibadmin --query")).settings
    assert SettingKey(Section.PROPERTY, "maintenance-mode") not in settings
    return [settings[SettingKey(Section.RESOURCE, name)] for name in ("p_db", "mq", "identity", "horizon")]


def test_a_failed_probe_restores_the_old_agents(node: Sandbox, shell: PacemakerShell) -> None:
    processes = node.sh(PROCESSES)
    shell("echo '{base: topology.yaml, services: {galera: {parameters: {socket: /run/none}}}}' > wrong.yaml")
    done = shell.run("quorate cib migrate wrong.yaml")
    assert done.returncode == 5, done.stderr
    assert "p_db on n1" in done.stderr, done.stderr
    shell("quorate cib diff before.xml")
    assert node.sh(PROCESSES) == processes


def test_switching_in_both_directions_restarts_nothing(node: Sandbox, shell: PacemakerShell) -> None:
    processes = node.sh(PROCESSES)
    old_agents = agents(shell)
    assert shell.run("quorate cib generate topology.yaml --against live").returncode == 2
    shell(guide.SWITCH + guide.LOAD)
    assert agents(shell) == [f"ocf:quorate:{name}" for name in ("galera", "rabbitmq", "keystone", "dashboard")]
    assert node.sh(PROCESSES) == processes
    for name in ("p_db", "mq"):
        assert 'value="run' in node.sh(f"attrd_updater --query --name quorate-{name}"), "a peer could not rejoin"
    assert shell.run("quorate cib migrate before.xml").returncode == 2, "the sentinel is still running"

    shell(guide.RESTART_N1)
    shell(WAIT_FOR_STARTS)
    units = node.sh("systemctl is-active mariadb rabbitmq-server keystone apache2").split()
    assert units == ["active"] * 4, node.sh("crm_mon -1r; grep -a 'galera(' /var/log/pacemaker/pacemaker.log | tail")
    restarted = node.sh(PROCESSES)
    assert set(restarted.splitlines()).isdisjoint(processes.splitlines())

    shell(guide.SWITCH_BACK)
    assert agents(shell) == old_agents
    assert node.sh(PROCESSES) == restarted
    before = normalize((shell.directory / "before.xml").read_text())
    assert before.settings.items() <= normalize(shell("cibadmin --query")).settings.items()
