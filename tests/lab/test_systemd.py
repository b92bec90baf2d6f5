"""Supervision of real services through their systemd units, each test in one container."""

from __future__ import annotations

import pytest

from quorate.lab.docker import engine
from quorate.lib.rc import DEGRADED, ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED, NOT_RUNNING
from tests.support.lab.pacemaker_shell import start_pacemaker
from tests.support.lab.sandbox import PEERS, Sandbox, open_sandbox
from tests.support.lab.units import (
    add_resource,
    configure_services,
    edit_unit,
    expect,
    show,
    wait_for,
    write,
)

pytestmark = pytest.mark.stage("agents")

UNITS = {"galera": "mariadb", "rabbitmq": "rabbitmq-server", "sentinel": "quorate-sentinel"}
AGENTS = "/usr/lib/ocf/resource.d/quorate"
SERVERS = "mariadbd,mysqld_safe,beam.smp,quorate-sentinel"
# Opens AMQP connections, then runs the agent's monitor and lists those that are still established.
HOLD_CONNECTIONS = f"""
import amqp, concurrent.futures, subprocess, sys
held = [amqp.Connection(userid="test", password="test", connect_timeout=60) for _ in range(int(sys.argv[1]))]
list(concurrent.futures.ThreadPoolExecutor(50).map(amqp.Connection.connect, held))
subprocess.run(["env", "OCF_RESKEY_peers={PEERS}", "{AGENTS}/rabbitmq", "monitor"], check=True)
subprocess.run(["ss", "-tn", "sport = 5672"], check=True)
"""


@pytest.fixture
def node(systemd_sandbox: Sandbox) -> Sandbox:
    configure_services(systemd_sandbox)
    return systemd_sandbox


def reloads(node: Sandbox) -> int:
    return node.sh("journalctl --sync; journalctl -o cat _PID=1").count("Reloading")


def assert_stopped(node: Sandbox, name: str) -> None:
    assert node.run("ps", "-o", "comm=", "-C", SERVERS).output == ""
    assert show(node, UNITS[name], "ActiveState") == "inactive"
    expect(node, name, "probe", NOT_RUNNING)


@pytest.mark.parametrize("name", ["galera", "rabbitmq", "sentinel"])
def test_only_the_agent_restarts_a_crashed_service(node: Sandbox, name: str) -> None:
    unit = UNITS[name]
    limits = "[Unit]\nStartLimitBurst=1\nStartLimitIntervalSec=1h\n[Service]\nTimeoutStartSec=1ms\nLimitNOFILE=12345"
    edit_unit(node, unit, f"{limits}\nRestart=always\nRestartSec=0")
    expect(node, name, "start")
    pid = show(node, unit, "MainPID")
    reloads_before = reloads(node)
    assert "12345" in node.sh(f"grep 'open files' /proc/{pid}/limits")
    node.sh("mv /bin/systemctl /bin/systemctl.away")
    expect(node, name, "monitor")
    node.sh(f"mv /bin/systemctl.away /bin/systemctl; kill -KILL {pid}")
    wait_for(node, f"systemctl is-failed {unit}")
    assert node.agent(name, "monitor").rc in (NOT_RUNNING, ERR_GENERIC)
    for action in ("stop", "start", "monitor", "stop"):
        expect(node, name, action)
    assert reloads(node) == reloads_before > 0
    assert_stopped(node, name)


def test_start_does_not_start_a_back_end_that_the_unit_wants(node: Sandbox) -> None:
    edit_unit(node, "quorate-sentinel", "[Unit]\nWants=mysql.service rabbitmq-server.service")
    expect(node, "sentinel", "start")
    assert show(node, "mariadb", "ActiveState") == "inactive"
    assert show(node, "rabbitmq-server", "ActiveState") == "inactive"


def test_running_units_are_adopted_and_stop_before_pacemaker_at_shutdown(node: Sandbox) -> None:
    units = "mariadb rabbitmq-server"
    node.sh("galera_new_cluster; systemctl start rabbitmq-server")
    pids = show(node, units, "MainPID")
    restart = show(node, units, "Restart")
    start_pacemaker(node)
    node.sh("crm_attribute -n maintenance-mode -v true")
    for name in UNITS:
        add_resource(node, name)
    wait_for(node, "[ $(crm_mon -1 | grep -c Started) = 2 ]")
    assert show(node, units, "Restart") == restart
    assert "no" not in restart.split()

    node.sh("crm_attribute -n maintenance-mode -v false")
    wait_for(node, f"[ $(systemctl show -p Restart {units} | grep -cx Restart=no) = 2 ] && crm_resource --wait")
    assert show(node, units, "MainPID") == pids

    node.sh("rm /run/systemd/system/mariadb.service.d/*; systemctl daemon-reload")
    expect(node, "galera", "probe")
    assert show(node, "mariadb", "Restart") == "no"

    # The journal of a container is volatile, so keep a copy that outlives the shutdown.
    recorder = "journalctl -f -n 0 -o cat >/var/log/shutdown"
    node.sh(f"systemd-run -p DefaultDependencies=no sh -c '{recorder}'")
    wait_for(node, "logger recording; test -s /var/log/shutdown")
    node.run("systemctl", "poweroff")
    # A deadlock would last for 70 % of the stop timeout.
    node.container.wait(timeout=110)
    log = b"".join(node.container.get_archive("/var/log/shutdown")[0]).decode(errors="replace")
    for name, unit in UNITS.items():
        events = (f"stop operation for {name}", f"Stopping {unit}.service", f"{unit}.service: Deactivated successfully")
        positions = [log.find(event) for event in (*events, "Stopped pacemaker.service")]
        assert [0, *positions] == sorted([0, *positions]), log


def test_activating_unit_is_adopted(node: Sandbox) -> None:
    start_pacemaker(node)
    node.sh("sed -i '1a until [ -e /run/continue ]; do sleep 0.2; done' /usr/bin/galera_recovery")
    node.sh("galera_new_cluster >/dev/null 2>&1 &")
    wait_for(node, "pgrep galera_recovery")
    pid = show(node, "mariadb", "MainPID")
    expect(node, "galera", "probe", DEGRADED)
    add_resource(node, "galera")
    wait_for(node, "systemctl show -p Restart mariadb | grep -x Restart=no")
    node.sh("touch /run/continue")
    wait_for(node, "attrd_updater -Q -n quorate-galera | grep run: && systemctl is-active mariadb")
    assert show(node, "mariadb", "MainPID") == pid


def test_pending_restart_is_a_failure_and_stop_cancels_it(node: Sandbox) -> None:
    edit_unit(node, "mariadb", "[Service]\nRestartSec=1h")
    node.sh("galera_new_cluster; systemctl kill -s KILL mariadb")
    wait_for(node, "systemctl show -p SubState mariadb | grep auto-restart")
    expect(node, "galera", "probe", ERR_GENERIC)
    expect(node, "galera", "stop")
    assert_stopped(node, "galera")


def test_bootstrap_option_does_not_outlive_the_agent(node: Sandbox) -> None:
    edit_unit(node, "mariadb", "[Service]\nExecStartPre=sh -c 'until [ -e /run/continue ]; do sleep 0.2; done'")
    node.sh("touch /run/continue")
    expect(node, "galera", "start")
    assert " --wsrep-new-cluster" in node.sh("pgrep -ax mariadbd")
    node.sh("systemctl stop mariadb; rm /run/continue")
    assert node.run("grep", "-r", "new-cluster", "/run/quorate", "/run/systemd/system").output == ""

    agent = node.sh(f"OCF_RESKEY_peers={PEERS} {AGENTS}/galera start >/dev/null 2>&1 & echo $!")
    wait_for(node, "systemctl show -p SubState mariadb | grep start-pre")
    node.sh(f"kill -KILL {agent}; grep -r new-cluster /run/quorate")
    node.sh("touch /run/continue")
    # Only the unit's own command spells the option with underscores.
    wait_for(node, "pgrep -ax mariadbd | grep wsrep.start.position >/tmp/arguments")
    assert "new-cluster" not in node.sh("grep wsrep_start_position /tmp/arguments")


def test_unit_options_apply_and_a_failed_start_quotes_the_journal(node: Sandbox) -> None:
    edit_unit(node, "mariadb", '[Service]\nEnvironment="MYSQLD_OPTS=--max-connections=77 --skip-log-error"')
    value = "a'b\"$HOME`id`%n;*"
    expect(node, "galera", "start", options=f"--report-host={value}")
    assert node.sh("mariadb -Ne 'SELECT @@max_connections, @@report_host'").split() == ["77", value]
    expect(node, "galera", "stop")
    write(node, "/usr/local/bin/broken", "#!/bin/sh\necho cannot open the socket >&2; exit 3")
    node.sh("chmod +x /usr/local/bin/broken")
    reason = expect(node, "galera", "start", ERR_GENERIC, binary="/usr/local/bin/broken").splitlines()[-1]
    assert "status 3" in reason
    assert "cannot open the socket" in reason


@pytest.mark.parametrize("name", ["galera", "rabbitmq"])
def test_suspended_server_with_a_hanging_stop_command_is_stopped(node: Sandbox, name: str) -> None:
    edit_unit(node, UNITS[name], "[Service]\nExecStop=sleep 1000\nSendSIGKILL=no")
    node.sh("galera_new_cluster" if name == "galera" else "systemctl start rabbitmq-server")
    node.sh(f"systemctl kill -s STOP {UNITS[name]}")
    expect(node, name, "probe", ERR_GENERIC)
    expect(node, name, "stop", timeout=30)
    assert_stopped(node, name)


@pytest.mark.parametrize("name", UNITS)
def test_server_outside_the_unit_is_adopted_and_stopped(node: Sandbox, name: str) -> None:
    if name == "galera":
        node.sh("mysqld_safe --wsrep-new-cluster >/dev/null 2>&1 &")
        wait_for(node, "mariadb -e 'SELECT * FROM mysql.db'")
    elif name == "rabbitmq":
        node.sh("setsid rabbitmq-server >/dev/null 2>&1 &")
        wait_for(node, "ss -ltn | grep -q ':5672 '")
    else:
        expect(node, name, "start", supervisor="direct")
    for action in ("probe", "start", "monitor"):
        expect(node, name, action)
    assert show(node, UNITS[name], "ActiveState") == "inactive"
    expect(node, name, "stop")
    assert_stopped(node, name)


def test_systemd_does_not_stop_a_paused_broker(node: Sandbox) -> None:
    expect(node, "rabbitmq", "start")
    node.sh("rabbitmqctl stop_app")
    assert show(node, "rabbitmq-server", "ActiveState") == "active"


def test_unit_with_other_data_is_left_alone(node: Sandbox) -> None:
    node.sh("cp -a /var/lib/mysql /var/lib/other; galera_new_cluster")
    pid = show(node, "mariadb", "MainPID")
    expect(node, "galera", "probe", NOT_RUNNING, datadir="/var/lib/other")
    assert "mariadb.service" in expect(node, "galera", "start", ERR_GENERIC, datadir="/var/lib/other")
    expect(node, "galera", "stop", datadir="/var/lib/other")
    assert show(node, "mariadb", "MainPID") == pid


def test_start_waits_for_other_units_but_not_for_other_resources(node: Sandbox) -> None:
    edit_unit(node, "quorate-sentinel", "[Unit]\nAfter=mariadb.service")
    edit_unit(node, "mariadb", "[Service]\nExecStart=\nExecStart=sleep 1000")
    node.sh("systemctl start --no-block mariadb")
    assert "list-jobs" in expect(node, "sentinel", "start", ERR_GENERIC, timeout=15)
    assert show(node, "quorate-sentinel", "Job") == ""
    expect(node, "galera", "start", ERR_GENERIC, timeout=15)
    expect(node, "sentinel", "start")
    assert show(node, "mariadb", "ActiveState") == "activating"


def test_unusable_units_are_refused_but_probe_and_stop_succeed(node: Sandbox) -> None:
    node.sh("systemctl mask mariadb")
    edit_unit(node, "rabbitmq-server", "[Service]\nEnvironment=RABBITMQ_MNESIA_BASE=/srv")
    for name, unit, rc, cause in (
        ("galera", "mariadb", ERR_INSTALLED, "masked"),
        ("galera", "absent", ERR_INSTALLED, "does not exist"),
        ("galera", "apache2", ERR_INSTALLED, "Type=forking"),
        ("galera", "systemd-*", ERR_CONFIGURED, "systemd-*"),
        ("rabbitmq", "rabbitmq-server", ERR_INSTALLED, "RABBITMQ_MNESIA_BASE"),
    ):
        assert cause in expect(node, name, "validate-all", rc, unit=unit)
        expect(node, name, "probe", NOT_RUNNING, unit=unit)
        expect(node, name, "stop", unit=unit)
    expect(node, "galera", "validate-all", supervisor="direct")


@pytest.mark.parametrize(("supervisor", "count"), [("systemd", 3900), ("direct", 1300)])
def test_broker_does_not_inherit_the_file_limit_of_pacemaker(node: Sandbox, supervisor: str, count: int) -> None:
    write(node, "/etc/rabbitmq/rabbitmq.conf", "default_user = test\ndefault_pass = test\nhandshake_timeout = 60000")
    node.sh(f"ulimit -Sn 1024; OCF_RESKEY_peers={PEERS} OCF_RESKEY_supervisor={supervisor} {AGENTS}/rabbitmq start")
    outcome = node.run("prlimit", "--nofile=8192", "python3", "-c", HOLD_CONNECTIONS, str(count))
    assert outcome.output.count("ESTAB") == count, outcome.output[-2000:]


@pytest.mark.stage("ndb")
def test_ndb_nodes_run_in_the_shipped_units(ndb_image: str) -> None:
    client = engine.connect()
    names = ("ndb-mgmd", "ndb-data", "ndb-sql")
    with open_sandbox(client, ndb_image, systemd=True) as node:
        assert node.sh("systemd-analyze verify --man=no /lib/systemd/system/quorate-*") == ""
        for name in names:
            expect(node, name, "start")
            pid = show(node, f"quorate-{name}", "MainPID")
            assert node.sh(f"ps -o user= -p {pid}") == "mysql"
            node.sh(f"rm /run/quorate/{name}.pid")
            expect(node, name, "probe")
            node.sh(f"kill -KILL {pid}")
            for action in ("stop", "start", "monitor"):
                expect(node, name, action)
        for name in reversed(names):
            expect(node, name, "stop")
            assert show(node, f"quorate-{name}", "ActiveState") == "inactive"
        assert node.run("pgrep", "-u", "mysql").output == ""
