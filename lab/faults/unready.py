"""Incidents in which a service keeps running but cannot work, or fails for a cause that is easy to misdiagnose.

The scripts keep their notes in ``/run/chaos.*``, which a reboot removes together with the fault.
"""

from __future__ import annotations

from dataclasses import replace

from quorate.lab.faults.incidents import ScriptedIncident, command_for
from quorate.lab.faults.roles import Role
from quorate.lab.faults.selection import NodesAt
from quorate.lab.workloads.sql_set import PROXIED_TABLE

_CLEAN_UP = "quorate-recover {} --cleanup"


def _note_pid(name: str) -> str:
    return f"cp /run/quorate/{name}.pid /run/chaos.pid"


def _not_restarted(name: str) -> str:
    return f"cmp -s /run/quorate/{name}.pid /run/chaos.pid || {{ echo '{name} was restarted' >&2; exit 1; }}"


def _await_weight(backend: str, *, zero: bool) -> str:
    """Return a script that waits until the local HAProxy has withdrawn this node from *backend*, or put it back."""
    return command_for("await_traffic.sh", backend, "lose" if zero else "regain")


# -- The active database server cannot write ---------------------------------------------------------------------------

READ_LOCK = ScriptedIncident(
    name="read-lock",
    description="hold FLUSH TABLES WITH READ LOCK on the active database server, as a locking backup does",
    service="galera",
    position=Role.WRITER,
    cause=command_for("hold_lock.sh", "FLUSH TABLES WITH READ LOCK"),
    correction="rm -f /run/chaos.lock",
    ends_with_boot=True,
)
BACKUP = replace(
    READ_LOCK,
    expectation=f"""
    timeout 10 sh -c 'until grep -qx finished /run/chaos.backup; do sleep 0.2; done' ||
        {{ echo "the backup was interrupted: $(tail -n 1 /run/chaos.backup)" >&2; exit 1; }}
    {_await_weight("galera", zero=False)}
    """,
)
READ_ONLY = ScriptedIncident(
    name="read-only",
    description="set read_only on the active database server",
    service="galera",
    position=Role.WRITER,
    cause="pgrep -xo mariadbd >/run/chaos.read-only; timeout 15 mariadb -e 'SET GLOBAL read_only=1'",
    # A restart of the server also ends read_only.
    correction="""
    while pkill -0 -x --pidfile /run/chaos.read-only mariadbd && ! mariadb -e 'SET GLOBAL read_only=0'; do sleep 1; done
    """,
    ends_with_boot=True,
)
READ_ONLY_WITHOUT_RESTART = replace(
    READ_ONLY,
    cause=f"{_note_pid('galera')}; {READ_ONLY.cause}",
    expectation=f"{_not_restarted('galera')}\n{_await_weight('galera', zero=False)}",
)
KILLED_SENTINEL = replace(
    READ_ONLY_WITHOUT_RESTART,
    name="sentinel-killed-during-withdrawal",
    description="set read_only on the active database server, and kill its sentinel once it is withdrawn",
    cause=f"""
    {READ_ONLY_WITHOUT_RESTART.cause}
    {_await_weight("galera", zero=True)}
    kill -KILL "$(quorate-sentinel status --json | python3 -c 'import json, sys; print(json.load(sys.stdin)["pid"])')"
    """,
)
BLOCKED_JOURNAL = replace(
    READ_ONLY,
    name="read-only-with-blocked-journal",
    description="block journald on the node of the active database server, and then set read_only there",
    cause=f"{command_for('block_journal.sh')}\n{READ_ONLY.cause}",
    correction=f"pkill -CONT -x systemd-journal || true\n{READ_ONLY.correction}",
)
RETURNING_WRITER = replace(
    READ_ONLY,
    name="returning-writer",
    description="withdraw the active database server, let it return, and then reload and restart its node's HAProxy",
    cause=f"{READ_ONLY.cause}\n{_await_weight('galera', zero=True)}",
    expectation=f"{_await_weight('galera', zero=False)}\n{command_for('require_no_failback.sh')}",
    restarts_nothing=True,
)
TABLE_LOCK = replace(
    BACKUP,
    name="table-lock",
    description="lock Nova's flavors on the active database server, as a dump does",
    service="nova-api",
    cause=command_for("hold_lock.sh", "LOCK TABLES nova_api.flavors READ LOCAL"),
    restarts_nothing=True,
)
COPYING_ALTER = ScriptedIncident(
    name="copying-alter",
    description="run a long ALTER TABLE that copies its table",
    service="galera",
    position=Role.WRITER,
    cause=command_for("copy_table.sh", "350"),
    # This command waits for the ALTER TABLE.
    correction="mariadb -e 'DROP DATABASE IF EXISTS chaos_alter'",
    restarts_nothing=True,
    is_shared=True,
)
LONG_ALTER = replace(COPYING_ALTER, name="long-alter", cause=command_for("copy_table.sh", "1000"))
LOCKED_CHECK_ACCOUNT = ScriptedIncident(
    name="locked-check-account",
    description="lock the account with which HAProxy checks the database",
    service="galera",
    position=1,
    cause="""
    for host in $(mariadb -NBe "SELECT host FROM mysql.user WHERE user = 'haproxy'"); do
        mariadb -e "ALTER USER haproxy@'$host' ACCOUNT LOCK"
    done
    # The workloads keep their connections, so they alone would not show that new ones fail.
    sleep 8
    socat -T 2 -u TCP:127.0.0.1:3307 - | grep -aq MariaDB || { echo 'HAProxy has no server' >&2; exit 1; }
    """,
    correction="mariadb </etc/quorate/accounts.sql",
    restarts_nothing=True,
)

# -- A database server diverges ----------------------------------------------------------------------------------------

# The workload inserts no negative numbers, so this row cannot collide with the workload's rows.
_WRITE_ALONE = f"INSERT INTO {PROXIED_TABLE} VALUES (-1)"
_REBUILD = 'quorate-recover galera --rebuild "$(crm_node --name)" --yes --timeout 200'
_READ_COPY = command_for("read_kept_copy.sh", PROXIED_TABLE)
TWO_PRIMARY_COMPONENTS = ScriptedIncident(
    name="two-primary-components",
    description="bootstrap a second Galera cluster by hand and write to it, until an operator rebuilds that node",
    service="galera",
    position=1,
    cause=command_for("bootstrap_second_cluster.sh", _WRITE_ALONE),
    correction=_REBUILD,
    expectation=_READ_COPY,
)
REPLICATION_OFF = ScriptedIncident(
    name="replication-off",
    description=(
        "switch wsrep_on off on the active database server and write to it, until an operator rebuilds that node"
    ),
    service="galera",
    position=Role.WRITER,
    cause=f"mariadb -e 'SET GLOBAL wsrep_on=OFF; SET wsrep_on=OFF; {_WRITE_ALONE}'",
    correction=_REBUILD,
    expectation=_READ_COPY,
)
FAILING_SST = ScriptedIncident(
    name="failing-sst",
    description="lock the account that donors use for an SST, and force an SST to one node",
    service="galera",
    position=3,
    cause="mariadb -e 'ALTER USER mysql@localhost ACCOUNT LOCK'; rm /var/lib/mysql/grastate.dat",
    correction="mariadb -e 'ALTER USER mysql@localhost ACCOUNT UNLOCK'",
    crash=NodesAt(3),
    corrected_on=1,
)

# -- HAProxy and the APIs ----------------------------------------------------------------------------------------------

HUNG_PROXY = ScriptedIncident(
    name="hung-haproxy",
    description="SIGSTOP to HAProxy on one node",
    service="galera",
    position=2,
    cause="pgrep -xo haproxy >/run/chaos.pid; pkill -STOP -x haproxy",
    correction="pkill -CONT -x haproxy || true",
    expectation="! pkill -0 -x --pidfile /run/chaos.pid haproxy || { echo 'HAProxy was not restarted' >&2; exit 1; }",
)
_NOVA_TO_DATABASE = "OUTPUT -o lo -p tcp --dport 3307 -m owner --uid-owner nova -j REJECT --reject-with tcp-reset"
API_WITHOUT_DATABASE = ScriptedIncident(
    name="api-without-database",
    description="reject Nova's connections to the database on one node",
    service="nova-api",
    position=2,
    cause=f"{_note_pid('nova-api')}; iptables -I {_NOVA_TO_DATABASE}\n{_await_weight('nova-api', zero=True)}",
    correction=f"iptables -D {_NOVA_TO_DATABASE}",
    expectation=f"{_await_weight('nova-api', zero=False)}\n{_not_restarted('nova-api')}",
)

# -- A node has no spare CPU time --------------------------------------------------------------------------------------

BUSY_HOST = ScriptedIncident(
    name="busy-host",
    description="run 14 busy processes on one node",
    service="galera",
    position=2,
    cause=command_for("keep_busy.sh", "14", "90"),
    correction="rm -f /run/chaos.busy",
    ends_with_boot=True,
)

# -- Clients cannot use a service that runs ----------------------------------------------------------------------------

_NEW_CONNECTIONS = "INPUT ! -i lo -p tcp --syn -j DROP"
_NOTE_ALL_PIDS = "cat /run/quorate/*.pid >/run/chaos.pid"
_NOTHING_RESTARTED = (
    "cat /run/quorate/*.pid | cmp -s - /run/chaos.pid || { echo 'a service was restarted' >&2; exit 1; }"
)
UNREACHABLE_NODE = ScriptedIncident(
    name="unreachable-node",
    description="drop all new TCP connections to one node",
    service="keystone",
    position=1,
    cause=f"""
    {_NOTE_ALL_PIDS}; iptables -I {_NEW_CONNECTIONS}
    {_await_weight("keystone", zero=True)}
    {command_for("await_no_clients.sh")}
    """,
    correction=f"iptables -D {_NEW_CONNECTIONS}",
    expectation=f"{_await_weight('keystone', zero=False)}\n{_NOTHING_RESTARTED}",
)
_EXPORT_APACHE_PORT = "if [ -e /etc/quorate/tls/ca.pem ]; then export port=443; else export port=80; fi"
_DASHBOARD_WITHDRAWN = "echo port $port | socat - /run/quorate/sentinel.sock | grep -q withdrawn"
BUSY_APACHE = ScriptedIncident(
    name="busy-apache",
    description="hold 450 unfinished requests on one node's Apache",
    service="dashboard",
    position=2,
    cause=f"""
    {_NOTE_ALL_PIDS}; touch /run/chaos.requests
    {_EXPORT_APACHE_PORT}
    {command_for("hold_requests.py")} "$port" >/dev/null 2>&1 &
    timeout 40 sh -c 'until {_DASHBOARD_WITHDRAWN}; do sleep 1; done' || {{ echo 'it was not withdrawn' >&2; exit 1; }}
    {command_for("await_no_clients.sh")} "$port"
    """,
    correction="rm -f /run/chaos.requests",
    expectation=f"""
    {_EXPORT_APACHE_PORT}
    timeout 60 sh -c 'while {_DASHBOARD_WITHDRAWN}; do sleep 1; done' || {{ echo 'it stayed withdrawn' >&2; exit 1; }}
    {_NOTHING_RESTARTED}
    """,
)
MISTYPED_PROBE_PATH = ScriptedIncident(
    name="mistyped-probe-path",
    description="give Keystone's monitor a path that does not exist",
    service="keystone",
    position=1,
    cause=(
        f"{_NOTE_ALL_PIDS}; crm_resource --resource keystone --set-parameter probe_path --parameter-value /helthcheck"
    ),
    correction="crm_resource --resource keystone --delete-parameter probe_path",
    expectation=f"crm_resource --wait --timeout=30 >&2\n{_NOTHING_RESTARTED}",
)

# -- RabbitMQ ----------------------------------------------------------------------------------------------------------

CRASHED_VHOST = ScriptedIncident(
    name="crashed-vhost",
    description="crash the message store of one broker until its virtual host stays down",
    service="rabbitmq",
    position=3,
    # The crashes run in the background, because the broker may be restarted before the last one.
    cause=command_for("crash_message_store.erl"),
    expectation=command_for("await_vhost.sh"),
)
STOPPED_BROKER_APP = ScriptedIncident(
    name="stopped-broker-app",
    description="run rabbitmqctl stop_app on one broker",
    service="rabbitmq",
    position=3,
    cause="rabbitmqctl stop_app",
    # Pacemaker may be restarting the broker.
    correction="rabbitmqctl start_app || true",
)
DRAINED_BROKER = ScriptedIncident(
    name="drained-broker",
    description="run rabbitmq-upgrade drain on one broker",
    service="rabbitmq",
    position=3,
    cause=f"{_note_pid('rabbitmq')}; rabbitmq-upgrade drain",
    correction="rabbitmq-upgrade revive || true",
    expectation=_not_restarted("rabbitmq"),
)
CLEANUP_AFTER_START = ScriptedIncident(
    name="cleanup-after-start",
    description="kill one broker, and clean up as advised during the first monitor after its start",
    service="rabbitmq",
    position=3,
    cause=command_for("clean_up_after_start.sh"),
    expectation=f"""
    crm_resource --wait --timeout=15 >&2 || {{ echo 'Pacemaker still waits for an action' >&2; exit 1; }}
    {_not_restarted("rabbitmq")}
    """,
)
FULL_LOG_DISKS = ScriptedIncident(
    name="full-log-disks",
    description="fill the file systems of MariaDB's and RabbitMQ's logs on one node, and kill both",
    service="galera",
    position=3,
    cause=command_for("fill_log_disks.sh"),
    correction=(
        f"umount --lazy /var/log/mysql /var/log/rabbitmq; {_CLEAN_UP.format('galera')}; {_CLEAN_UP.format('rabbitmq')}"
    ),
)
