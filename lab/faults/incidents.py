"""Faults from operators' reports: damaged files, configuration mistakes and exhausted limits."""

from __future__ import annotations

import random
import shlex
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from quorate.agents.rabbitmq.server import erlang
from quorate.lab.faults import helpers
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.faults.process import Processes, SignalName
from quorate.lab.faults.selection import ALL_NODES, NodesAt, NodeSelection, Position, node_at
from quorate.lab.healing import healed_by
from quorate.lab.services import service
from quorate.lib.scripts import read_script

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest
    from quorate.lib.system.host import Result

_SCRIPT_TIMEOUT = 300.0
"""Seconds allowed for the script that causes or corrects an incident."""


@dataclass(frozen=True, kw_only=True)
class ScriptedIncident:
    """Run the shell script *cause* on one node, and *correction* when the fault is healed.

    Attributes:
        position: The node's position in the topology, counted from 1, or its role.
        crash: The nodes on which *service* is killed after *cause*, if any.
        expectation: A script that runs after the correction. If the cluster has not behaved as it should, the script
            fails and says why in its last line on standard error. The script's standard output becomes
            :attr:`Injected.set_aside`.
        corrected_on: The position of the node that runs *correction*, if that is another node.
        ends_with_boot: Whether a power-off ends the fault too. Such a fault may overlap with others.
        is_shared: Whether the cause affects all nodes alike, so that there is no healthy node to fail over to.
        restarts_nothing: Whether every service on every node must still have the same process after the correction.
    """

    name: str
    description: str
    service: str
    position: Position
    cause: str
    correction: str = ""
    crash: NodeSelection | None = None
    expectation: str = ""
    corrected_on: Position | None = None
    ends_with_boot: bool = False
    restarts_nothing: bool = False
    is_shared: bool = False
    needs_machines = False

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        if reason := helpers.missing_service_reason(cluster, self.service):
            return reason
        return NodesAt(self.position).unavailable_reason(cluster)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        node = node_at(cluster, self.position)
        processes = _main_processes(cluster) if self.restarts_nothing else set()
        crashed = () if self.crash is None else self.crash.choose(cluster, rng)
        kill = partial(
            Processes.of(service(self.service)).send_signal, cluster, signal=SignalName.KILL, respawn_window=0
        )
        with healed_by(partial(self._correct, cluster, node)):
            result = _run(cluster, node, self.cause, check=False)
            if result.rc:
                raise NotInjected(f"node {node}: {self.name}: {result.err.strip() or f'exit code {result.rc}'}")
            with ThreadPoolExecutor(len(cluster.nodes)) as pool:
                list(pool.map(kill, crashed))
            injected = Injected(crashed or (node,), f"{node}: {self.description}")
            yield injected
        if self.restarts_nothing:
            restarted = ", ".join(sorted(label for label, _ in processes - _main_processes(cluster)))
            injected.findings.append(f"restarted: {restarted}" if restarted else "")
        if self.expectation:
            result = _run(cluster, node, self.expectation, check=False)
            problem = result.err.strip().rpartition("\n")[2] or f"exit code {result.rc}"
            injected.findings.append(f"{node}: {problem}" if result.rc else "")
            injected.set_aside.extend(map(int, result.out.split()))

    def _correct(self, cluster: ClusterUnderTest, affected: str) -> None:
        node = affected if self.corrected_on is None else node_at(cluster, self.corrected_on)
        correct = partial(_run, cluster, node, self.correction)
        if self.ends_with_boot:
            # Another fault may have paused the node.
            helpers.retry_while_powered(cluster, node, correct, _SCRIPT_TIMEOUT)
        else:
            correct()


def _main_processes(cluster: ClusterUnderTest) -> set[tuple[str, str]]:
    """Return ``RESOURCE on NODE`` and the content of the pid file for every running instance."""
    return {
        (f"{line.partition('.pid:')[0]} on {node}", line)
        for node in cluster.nodes
        for line in _run(cluster, node, "cd /run/quorate; grep -H . *.pid").out.splitlines()
    }


def _run(cluster: ClusterUnderTest, node: str, script: str, *, check: bool = True) -> Result:
    return cluster.exec(node, ["sh", "-ec", script], timeout=_SCRIPT_TIMEOUT, check=check)


def command_for(script: str, *arguments: str) -> str:
    """Return a shell command that runs the shell, Python or Erlang file ``scripts/SCRIPT`` with *arguments*.

    The command contains the program, because the nodes do not have the file.
    """
    name, _, language = script.rpartition(".")
    if language == "erl":
        return shlex.join(["rabbitmqctl", "eval", erlang.call(name, *arguments, module=__name__)])
    if language == "py":
        return shlex.join(["python3", "-ISc", read_script(__name__, script), *arguments])
    return shlex.join(["sh", "-c", read_script(__name__, script), script, *arguments])


_BROKER = "/var/lib/rabbitmq/mnesia/rabbit@$(uname -n)"
_NDB = "/var/lib/mysql-cluster/data/ndb_??_fs"
STATE_FILES = {
    "galera": {
        "redo-log": "/var/lib/mysql/ib_logfile0",
        "system-tablespace": "/var/lib/mysql/ibdata1",
        "aria-control": "/var/lib/mysql/aria_log_control",
        "aria-log": "/var/lib/mysql/aria_log.0*",
        "grant-table": "/var/lib/mysql/mysql/db.frm",
        "gcache": "/var/lib/mysql/galera.cache",
        "grastate": "/var/lib/mysql/grastate.dat",
        "gvwstate": "/var/lib/mysql/gvwstate.dat",
    },
    "rabbitmq": {
        "wal": f"{_BROKER}/quorum/*/*.wal",
        "segment": f"{_BROKER}/quorum/*/*/*.segment",
        "raft-metadata": f"{_BROKER}/quorum/*/*.dets",
        "schema": f"{_BROKER}/schema.DAT",
        "mnesia-tables": f"{_BROKER}/*.DCD {_BROKER}/*.LOG",
        "vhost-config": f"{_BROKER}/msg_stores/vhosts/*/.config",
        "message-store": f"{_BROKER}/msg_stores/vhosts/*/msg_store_persistent/*.rdq",
        "feature-flags": f"{_BROKER}-feature_flags",
    },
    "ndb-data": {
        "redo-log": f"{_NDB}/D*/DBLQH/S*.FragLog",
        "checkpoint": f"{_NDB}/LCP/*/*.ctl {_NDB}/LCP/*/*.Data",
        "system-file": f"{_NDB}/D?/DBDIH/P0.sysfile",
        "schema": f"{_NDB}/D?/DBDICT/P0.SchemaLog",
    },
}
"""Shell patterns for each kind of state file, by service."""
DAMAGES = ("truncate", "zero", "delete")
# The operator runs the command that an exit reason names, if there is one.
_REBUILD_IF_ADVISED = """
command=$(crm_mon -1 | grep -o "quorate-recover {name} --rebuild $(crm_node --name)" | head -n 1)
[ -z "$command" ] || $command --no-copy --yes
"""


def damaged(name: str, kind: str, damage: str) -> ScriptedIncident:
    """Return the fault that kills the service *name* on the third node and leaves its files of one *kind* damaged."""
    command = service(name).commands[0]
    program = command_for("damage_files.py", damage)
    script = f'{program} "$(pgrep -x {command})" {STATE_FILES[name][kind]}'
    description = f"kill {name} on one node, and {damage} its {kind.replace('-', ' ')}"
    return ScriptedIncident(
        name=f"{damage}-{name}-{kind}",
        description=description,
        service=name,
        position=3,
        cause=script,
        correction=_REBUILD_IF_ADVISED.format(name=name),
    )


DAMAGED_FILES = tuple(
    damaged(name, kind, damage) for name, kinds in STATE_FILES.items() for kind in kinds for damage in DAMAGES
)

_OPTION_FILE = "/etc/mysql/mariadb.conf.d/99-incident.cnf"
_BROKER_OPTION_FILE = "/etc/rabbitmq/conf.d/99-incident.conf"
_NOVA_OPTION_FILE = "/etc/nova/nova.conf.d/99-incident.conf"
_DASHBOARD_SETTINGS = "/etc/openstack-dashboard/local_settings.d/_9999_incident.py"
_COOKIE = "/var/lib/rabbitmq/.erlang.cookie"
_KEYS = "/etc/keystone/fernet-keys"
_SLEEPER = "mariadb -e SELECT SLEEP.600."
_SLOW_SST = "INPUT -p tcp --dport 4444 -m hashlimit --hashlimit-name sst --hashlimit-above 200kb/s -j DROP"
_MOVE_KEYS = f"mkdir /root/keys; mv {_KEYS}/* /root/keys"
_RESTORE_KEYS = f"rm -f {_KEYS}/*; mv /root/keys/* {_KEYS}; rmdir /root/keys; quorate-recover keystone --cleanup"

MISSPELLED_OPTION = ScriptedIncident(
    name="misspelled-option",
    description="add an unknown option to my.cnf on the node that wins a tie, and kill galera on all nodes",
    service="galera",
    position=1,
    cause=f"printf '[mysqld]\\ninnodb_bufer_pool_size=1G\\n' >{_OPTION_FILE}",
    correction=f"rm -f {_OPTION_FILE}",
    crash=ALL_NODES,
)
MISSPELLED_OPTION_ON_JOINER = replace(
    MISSPELLED_OPTION,
    name="misspelled-option-on-joiner",
    description="add an unknown option to my.cnf on the node that joins first, and kill galera on all nodes",
    position=2,
)
_REPLICATION = "INPUT -p tcp -m multiport --ports 4567 ! -i lo -j DROP"
BLOCKED_GALERA_PORT = ScriptedIncident(
    name="blocked-galera-port",
    description="drop Galera's replication traffic on one node, and kill its server",
    service="galera",
    position=3,
    cause=f"iptables -I {_REPLICATION}",
    correction=f"iptables -D {_REPLICATION}",
    crash=NodesAt(3),
)
MISSPELLED_BROKER_OPTION = ScriptedIncident(
    name="misspelled-broker-option",
    description="add an unknown option to RabbitMQ's configuration on one node, and kill its broker",
    service="rabbitmq",
    position=2,
    cause=f"install -Dm 644 /dev/stdin {_BROKER_OPTION_FILE} <<EOF\nheartbeet = 30\nEOF",
    correction=f"rm -f {_BROKER_OPTION_FILE}",
    crash=NodesAt(2),
)
_DISTRIBUTION = "INPUT -p tcp -m multiport --ports 25672 ! -i lo -j DROP"
ISOLATED_QUEUE_LEADER = ScriptedIncident(
    name="isolated-queue-leader",
    description="cut off the broker that leads the queues, while its clients keep reconnecting",
    service="rabbitmq",
    position=1,
    cause=f"iptables -I {_DISTRIBUTION}",
    correction=f"iptables -D {_DISTRIBUTION}",
)
SLOW_PAUSE = ScriptedIncident(
    name="isolated-queue-leader-slow-pause",
    description="cut off the broker that leads the queues, and delay its pause as a busy host does",
    service="rabbitmq",
    position=1,
    cause=f"rabbitmqctl eval 'sys:suspend(rabbit_node_monitor).'; iptables -I {_DISTRIBUTION}",
    correction=f"rabbitmqctl eval 'sys:resume(rabbit_node_monitor).' || true; iptables -D {_DISTRIBUTION}",
)
HUNG_PAUSE = replace(
    ISOLATED_QUEUE_LEADER,
    name="isolated-queue-leader-hung-pause",
    description="cut off the broker that leads the queues, and make its queues hang while it pauses",
    cause=f"{command_for('hang_queues_when_alone.erl')}; iptables -I {_DISTRIBUTION}",
)
ISOLATED_MIRROR = replace(
    ISOLATED_QUEUE_LEADER, name="isolated-mirror", description="cut off the second broker", position=2
)
WRONG_COOKIE = ScriptedIncident(
    name="wrong-cookie",
    description="change the Erlang cookie on one node, and kill its broker",
    service="rabbitmq",
    position=2,
    cause=f"cp -p {_COOKIE} /root/cookie; printf WRONG >{_COOKIE}",
    correction=f"cat /root/cookie >{_COOKIE}; rm /root/cookie",
    crash=NodesAt(2),
)
DELETED_KEYS = ScriptedIncident(
    name="deleted-fernet-keys",
    description="delete the Fernet keys on one node",
    service="keystone",
    position=2,
    cause=_MOVE_KEYS,
    correction=_RESTORE_KEYS,
)
DIFFERENT_KEYS = ScriptedIncident(
    name="different-fernet-keys",
    description="generate new Fernet keys on one node",
    service="keystone",
    position=2,
    cause=f"{_MOVE_KEYS}; for index in 0 1; do head -c 32 /dev/urandom | basenc --base64url | tr -d '\\n' "
    f"| install -o keystone -g keystone -m 600 /dev/stdin {_KEYS}/$index; done",
    correction=_RESTORE_KEYS,
)
UNREADABLE_CONFIG = ScriptedIncident(
    name="unreadable-api-config",
    description="make nova.conf unreadable for Nova on one node, and kill its API",
    service="nova-api",
    position=2,
    cause="cp -p /etc/nova/nova.conf /root/nova.conf; chown root:root /etc/nova/nova.conf",
    correction=(
        "chown --reference /root/nova.conf /etc/nova/nova.conf; rm /root/nova.conf; quorate-recover nova-api --cleanup"
    ),
    crash=NodesAt(2),
)
WRONG_DATABASE_PASSWORD = ScriptedIncident(
    name="wrong-database-password",
    description="change Nova's database password on one node, and kill its API",
    service="nova-api",
    position=2,
    cause=f"install -g nova -m 640 /dev/null {_NOVA_OPTION_FILE}; sed -nE '/^.(api_)?database.$/p; "
    f"s|^(connection = [^/]*//[^:]*:)[^@]*|\\1wrong|p' /etc/nova/nova.conf.d/*-quorate.conf >{_NOVA_OPTION_FILE}",
    correction=f"rm -f {_NOVA_OPTION_FILE}; quorate-recover nova-api --cleanup",
    crash=NodesAt(2),
)


def _misconfigured(name: str, mistake: str, service_name: str, path: str, text: str) -> ScriptedIncident:
    """Return the fault that writes *text*, a format for printf(1), to *path* on the second node and kills a service."""
    cause = f"printf '{text}\\n' | install -m 644 /dev/stdin {path}"
    # An instance that has started still uses the wrong setting, so restart it. The restart fails if no instance runs.
    restart = f'crm_resource --restart -r {service(service_name).clone} -N "$(crm_node --name)" || true'
    # Restart before the cleanup. After a cleanup, the instance counts as stopped until its probe, and is not restarted.
    correction = f"rm -f {path}; {restart}; quorate-recover {service_name} --cleanup"
    return ScriptedIncident(
        name=name,
        description=f"{mistake} on one node, and kill {service_name} there",
        service=service_name,
        position=2,
        cause=cause,
        correction=correction,
        crash=NodesAt(2),
    )


INVALID_DASHBOARD_SETTINGS = _misconfigured(
    "invalid-dashboard-settings",
    "name a missing module in Horizon's settings",
    "dashboard",
    _DASHBOARD_SETTINGS,
    'SESSION_ENGINE = "sesions"',
)
WRONG_KEYSTONE_URL = _misconfigured(
    "wrong-keystone-url",
    "give Horizon a wrong Keystone URL",
    "dashboard",
    _DASHBOARD_SETTINGS,
    'OPENSTACK_KEYSTONE_URL = "http://127.0.0.1:9/v3"',
)
WRONG_SERVICE_PASSWORD = _misconfigured(
    "wrong-service-password",
    "change Nova's password for Keystone",
    "nova-api",
    _NOVA_OPTION_FILE,
    "[keystone_authtoken]\\npassword = wrong",
)
INVALID_DATABASE_URL = _misconfigured(
    "invalid-database-url",
    "give Keystone an invalid database URL",
    "keystone",
    "/etc/keystone/keystone.conf.d/99-incident.conf",
    "[database]\\nconnection = mysql+pymysql//keystone@db/keystone",
)
HUNG_API_START = ScriptedIncident(
    name="hung-api-start",
    description="make Nova block while it reads its configuration on one node, and kill its API",
    service="nova-api",
    position=2,
    cause=f"mkfifo -m 644 {_NOVA_OPTION_FILE}",
    correction=WRONG_SERVICE_PASSWORD.correction,
    crash=NodesAt(2),
)
TOO_MANY_CONNECTIONS = ScriptedIncident(
    name="too-many-connections",
    description="use up max_connections on one Galera node",
    service="galera",
    position=3,
    cause=command_for("use_up_connections.sh", _SLEEPER),
    correction=f"""
    pkill -xf '{_SLEEPER}' || true
    until mariadb -e "SET GLOBAL max_connections=$(cat /root/max_connections)"; do sleep 1; done
    """,
)
SLOW_SST = ScriptedIncident(
    name="slow-sst",
    description="force an SST to one node, and throttle it",
    service="galera",
    position=3,
    cause=f"iptables -I {_SLOW_SST}; rm /var/lib/mysql/grastate.dat",
    correction=f"iptables -D {_SLOW_SST}",
    crash=NodesAt(3),
)
ZEROED_REDO_LOG = ScriptedIncident(
    name="zeroed-redo-log",
    description=(
        "zero the head of ib_logfile0 on one node and kill galera on all nodes, until an operator runs quorate-recover"
    ),
    service="galera",
    position=3,
    cause="pkill -STOP mariadbd; dd if=/dev/zero of=/var/lib/mysql/ib_logfile0 bs=4096 count=3 conv=notrunc",
    correction="quorate-recover galera --yes; "
    'until quorate-recover galera --rebuild "$(crm_node --name)" --no-copy --yes; do sleep 2; done',
    crash=ALL_NODES,
)
ROOT_PASSWORD = ScriptedIncident(
    name="root-password",
    description="replace the socket authentication of the database's root account with a password",
    service="galera",
    position=1,
    cause="mariadb -e \"ALTER USER root@localhost IDENTIFIED BY 'incident'\"",
    correction="MYSQL_PWD=incident mariadb -e 'ALTER USER root@localhost IDENTIFIED VIA unix_socket'",
    is_shared=True,
)
LOGIN_OVERLOAD = ScriptedIncident(
    name="login-overload",
    description="run 50 password-login loops against each Keystone",
    service="keystone",
    position=1,
    cause=f"{command_for('flood_logins.py')} $(crm_node --partition) >/dev/null 2>&1 & echo $! >/run/logins.pid",
    correction="pkill --pidfile /run/logins.pid",
    is_shared=True,
)
INCIDENTS = (
    MISSPELLED_OPTION,
    MISSPELLED_OPTION_ON_JOINER,
    BLOCKED_GALERA_PORT,
    ZEROED_REDO_LOG,
    ROOT_PASSWORD,
    TOO_MANY_CONNECTIONS,
    SLOW_SST,
    MISSPELLED_BROKER_OPTION,
    WRONG_COOKIE,
    DELETED_KEYS,
    DIFFERENT_KEYS,
    UNREADABLE_CONFIG,
    WRONG_DATABASE_PASSWORD,
    INVALID_DASHBOARD_SETTINGS,
    WRONG_KEYSTONE_URL,
    WRONG_SERVICE_PASSWORD,
    INVALID_DATABASE_URL,
    HUNG_API_START,
    LOGIN_OVERLOAD,
)
