"""The scenario group ``health``: one instance cannot work, and its clients must not wait for the operator."""

from __future__ import annotations

from dataclasses import replace

from quorate.lab.chaos.scenario import Scenario, failover
from quorate.lab.checkers.during_fault import GivesVerdict, NamesCause
from quorate.lab.faults import unready
from quorate.lab.faults.base import Fault
from quorate.lab.faults.composed.aliases import service_fault
from quorate.lab.faults.incidents import ScriptedIncident
from quorate.lab.faults.roles import Role

_WRITES = ("sql-proxy", "nova-api")
_QUEUES = ("queue-mirrored", "queue-quorum")
_RECOVERY = 240.0


def _scenario(
    fault: Fault, workloads: tuple[str, ...], *causes: str, hold: float = 25.0, everywhere: bool = False
) -> Scenario:
    """Return the scenario of a fault. With *everywhere*, the clients on the affected node must also work again."""
    scenario = Scenario(
        f"health-{fault.name}",
        fault.description,
        fault,
        workloads,
        hold=hold,
        recovery=_RECOVERY,
        everywhere=everywhere,
        samples_status=True,
        checkers=(NamesCause(causes),) if causes else (),
    )
    is_shared = isinstance(fault, ScriptedIncident) and fault.is_shared
    return scenario if is_shared else failover(scenario)


_SESSION = r"wait for session \d+ on \S+ \(user root, "
HEALTH = (
    _scenario(unready.BACKUP, _WRITES, f"{_SESSION}FLUSH TABLES WITH READ LOCK", everywhere=True),
    replace(
        _scenario(unready.TABLE_LOCK, _WRITES, f"{_SESSION}LOCK TABLES READ on nova_api.flavors", hold=80),
        uninterrupted=("sql-proxy",),
    ),
    _scenario(unready.COPYING_ALTER, ("sql-proxy",), f"{_SESSION}ALTER TABLE on chaos_alter.copied", hold=20),
    _scenario(unready.LOCKED_CHECK_ACCOUNT, _WRITES, "account 'haproxy' gets error 4151", everywhere=True),
    _scenario(unready.RETURNING_WRITER, ("sql-proxy",), everywhere=True),
    _scenario(unready.READ_ONLY_WITHOUT_RESTART, _WRITES, r"galera on \S+: .*read.only", everywhere=True),
    _scenario(service_fault("hung-disk-galera", Role.WRITER), _WRITES, r"galera on \S+: .*\bdisk"),
    _scenario(service_fault("hung-disk-rabbitmq", "3"), _QUEUES, r"rabbitmq on \S+: .*\bdisk"),
    _scenario(unready.HUNG_PROXY, _WRITES, r"haproxy on \S+: "),
    _scenario(unready.CRASHED_VHOST, _QUEUES, r"rabbitmq on \S+: .*virtual host.* down"),
    _scenario(unready.API_WITHOUT_DATABASE, ("nova-api",), r"nova-api on \S+: ", everywhere=True),
    _scenario(
        unready.UNREACHABLE_NODE,
        _WRITES,
        *(rf"{name} on \S+: .*(unreachable|answers locally, but not to)" for name in ("galera", "rabbitmq")),
    ),
    _scenario(unready.BUSY_APACHE, ("dashboard",), r"dashboard on \S+: "),
    _scenario(unready.MISTYPED_PROBE_PATH, ("keystone",), r"keystone on \S+: .*probe_path", everywhere=True),
    _scenario(unready.KILLED_SENTINEL, _WRITES, r"galera on \S+: .*read.only", everywhere=True),
    _scenario(unready.TWO_PRIMARY_COMPONENTS, _WRITES, r"CRITICAL: galera on \S+: .*(diverged|primary comp)"),
    _scenario(unready.REPLICATION_OFF, _WRITES, r"galera on \S+: (?=.*wsrep_on)(?=.*rows)"),
    _scenario(unready.CLEANUP_AFTER_START, _QUEUES),
    # On a busy host, the first SST fails after 30 s, and the start that then reports the cause takes another 20 s.
    _scenario(unready.FAILING_SST, _WRITES, r"galera on \S+: (?=.*(SST|state transfer))(?=.*fail)", hold=75),
    _scenario(unready.STOPPED_BROKER_APP, _QUEUES, r"rabbitmq on \S+: .*(stop_app|\bstopped)"),
    _scenario(unready.DRAINED_BROKER, _QUEUES, r"rabbitmq on \S+: .*drain"),
    _scenario(
        unready.FULL_LOG_DISKS,
        ("sql-proxy", "queue-quorum"),
        *(rf"(?=.*/var/log/{name})(?=.*(full|no space))" for name in ("mysql", "rabbitmq")),
        # On a busy host, the broker's start fails after 45 s. The agent finds the cause only if the disk is still full
        # at that time.
        hold=70,
    ),
    replace(_scenario(unready.BUSY_HOST, ("sql-proxy",)), checkers=(GivesVerdict(),)),
)
