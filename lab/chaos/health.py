"""The scenario group ``health``: one instance cannot work, and its clients must not wait for the operator."""

from __future__ import annotations

from dataclasses import replace

from quorate.lab.chaos.scenario import Scenario
from quorate.lab.checkers.during_fault import ClientsRecover, GivesVerdict, NamesCause
from quorate.lab.faults import unready
from quorate.lab.faults.base import Fault
from quorate.lab.faults.disk import HungDisk
from quorate.lab.faults.helpers import WRITER

_WRITES = ("sql-proxy", "nova-api")
_QUEUES = ("queue-mirrored", "queue-quorum")
_RECOVERY = 240.0


def _scenario(
    fault: Fault, workloads: tuple[str, ...], *causes: str, hold: float = 25.0, everywhere: bool = False
) -> Scenario:
    """The default *hold* covers a client's timeout of 10 s, the detection, and 5 s without errors."""
    return Scenario(
        f"health-{fault.name}",
        fault.description,
        fault,
        workloads,
        hold,
        _RECOVERY,
        samples_status=True,
        checkers=(ClientsRecover(everywhere), *([NamesCause(causes)] if causes else [])),
    )


def _waiting(fault: Fault, workloads: tuple[str, ...], cause: str, hold: float) -> Scenario:
    """Return a scenario in which some clients have to wait until the fault ends."""
    return replace(_scenario(fault, workloads, hold=hold), checkers=(NamesCause((cause,)),))


_SESSION = r"wait for session \d+ on \S+ \(user root, "
HEALTH = (
    _scenario(unready.BACKUP, _WRITES, f"{_SESSION}FLUSH TABLES WITH READ LOCK", everywhere=True),
    replace(
        _waiting(unready.TABLE_LOCK, _WRITES, f"{_SESSION}LOCK TABLES READ on nova_api.flavors", hold=80),
        uninterrupted=("sql-proxy",),
    ),
    _waiting(unready.COPYING_ALTER, ("sql-proxy",), f"{_SESSION}ALTER TABLE on chaos_alter.copied", hold=20),
    _scenario(unready.LOCKED_CHECK_ACCOUNT, _WRITES, "account 'haproxy' gets error 4151", hold=10, everywhere=True),
    _scenario(unready.RETURNING_WRITER, ("sql-proxy",), hold=10, everywhere=True),
    _scenario(unready.READ_ONLY_WITHOUT_RESTART, _WRITES, r"galera on \S+: .*read.only", everywhere=True),
    _scenario(HungDisk("galera", (WRITER,)), _WRITES, r"galera on \S+: .*\bdisk", hold=30),
    _scenario(HungDisk("rabbitmq", (3,)), _QUEUES, r"rabbitmq on \S+: .*\bdisk", hold=30),
    _scenario(unready.HUNG_PROXY, _WRITES, r"haproxy on \S+: "),
    _scenario(unready.CRASHED_VHOST, _QUEUES, r"rabbitmq on \S+: .*virtual host.* down"),
    _scenario(unready.API_WITHOUT_DATABASE, ("nova-api",), r"nova-api on \S+: ", everywhere=True),
    _scenario(
        unready.UNREACHABLE_NODE,
        _WRITES,
        *(rf"{name} on \S+: .*(unreachable|answers locally, but not to)" for name in ("galera", "rabbitmq")),
        hold=15,
    ),
    # Together with the wait for the withdrawal, the fault outlasts one interval and timeout of the monitor.
    _scenario(unready.BUSY_APACHE, ("dashboard",), r"dashboard on \S+: ", hold=35),
    _scenario(unready.MISTYPED_PROBE_PATH, ("keystone",), r"keystone on \S+: .*probe_path", hold=20, everywhere=True),
    _scenario(unready.KILLED_SENTINEL, _WRITES, r"galera on \S+: .*read.only", hold=30, everywhere=True),
    _scenario(unready.TWO_PRIMARY_COMPONENTS, _WRITES, r"CRITICAL: galera on \S+: .*(diverged|primary comp)", hold=20),
    _scenario(unready.REPLICATION_OFF, _WRITES, r"galera on \S+: (?=.*wsrep_on)(?=.*rows)"),
    _scenario(unready.CLEANUP_AFTER_START, _QUEUES, hold=15),
    # On a busy host, the first SST fails after 30 s, and the start that then reports the cause takes another 20 s.
    _scenario(unready.FAILING_SST, _WRITES, r"galera on \S+: (?=.*(SST|state transfer))(?=.*fail)", hold=75),
    _scenario(unready.STOPPED_BROKER_APP, _QUEUES, r"rabbitmq on \S+: .*(stop_app|\bstopped)"),
    _scenario(unready.DRAINED_BROKER, _QUEUES, r"rabbitmq on \S+: .*drain"),
    _scenario(
        unready.FULL_LOG_DISKS,
        ("sql-proxy", "queue-quorum"),
        *(rf"(?=.*/var/log/{name})(?=.*(full|no space))" for name in ("mysql", "rabbitmq")),
        # On a busy host, the broker's start fails after 45 s. Its cause is found only if the disk is still full then.
        hold=70,
    ),
    Scenario(
        f"health-{unready.BUSY_HOST.name}",
        unready.BUSY_HOST.description,
        unready.BUSY_HOST,
        ("sql-proxy",),
        hold=40,
        recovery=_RECOVERY,
        samples_status=True,
        checkers=(GivesVerdict(),),
    ),
)
