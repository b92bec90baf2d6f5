"""Measure what runs out with time: memory, checkpoint numbers, disks, certificates, queues and the last backup.

``quorate status`` and the sentinel's metrics share these readings, and take them only on request. They decide nothing:
an instance that is about to run out of something still serves, and the fix is often a restart of all instances.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from xml.etree.ElementTree import Element

from quorate.agents.certificates import certificate_files, galera_options
from quorate.agents.common.clustered import Clustered
from quorate.agents.common.sql_monitor import SqlMonitor
from quorate.agents.ndb.config import MAX_GCI
from quorate.agents.ndb.data import NdbData
from quorate.agents.ndb.sql import NdbSql
from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.agents.rabbitmq.checks.disk_limit import disk_free_limit
from quorate.lib.cluster.status_codes import Code
from quorate.lib.ocf.agent import Agent
from quorate.lib.system import libraries
from quorate.lib.system.certificates import read_expiry
from quorate.lib.system.systemd import systemctl

LAST_BACKUP = "quorate-last-backup"
"""The cluster property with the Unix time at which the last complete backup began."""
PURGE_UNIT = "quorate-nova-purge.service"
"""The unit that ``config.nova-purge-days`` installs beside nova-api."""
DAY = 86400
FULL_DISK = 0.99
"""The used share from which a disk counts as full."""
# https://dev.mysql.com/doc/refman/8.4/en/mysql-cluster-ndbinfo-memoryusage.html
_MEMORY_QUERY = "SELECT used, total FROM ndbinfo.memoryusage WHERE memory_type = 'Data memory' AND total > 0"


class Kind(StrEnum):
    """What can run out. The values appear in the JSON of the status."""

    NDB_MEMORY = "ndb-memory"
    NDB_CHECKPOINTS = "ndb-checkpoints"
    DISK = "disk"
    QUEUE = "queue"
    CERTIFICATE = "certificate"
    PURGE = "purge"
    BACKUP = "backup"


@dataclass(frozen=True, kw_only=True)
class Rule:
    """How one kind is exported and announced.

    Attributes:
        label: The metric's label for the subject of a reading, or "" if there is none.
        threshold: The value from which the status warns. For a Unix time, it is the seconds that remain of a
            certificate, or that have passed since a backup. ``examples/prometheus/alerts.yaml`` has the same numbers.
        warning: A format with ``subject``, and either ``value`` or ``date``.
    """

    code: Code
    metric: str
    documentation: str
    label: str = ""
    threshold: float
    warning: str
    advice: str


RULES = {
    Kind.NDB_MEMORY: Rule(
        code=Code.NDB_MEMORY,
        metric="quorate_ndb_data_memory_used_ratio",
        documentation="The used share of DataMemory on the fullest data node.",
        # Writes fail at about 95%, because NDB keeps MinFreePct for restarts.
        threshold=0.8,
        warning="NDB uses {value:.0%} of its DataMemory, and refuses new rows at about 95%",
        advice="raise the parameter data_memory of ndb-mgmd, or archive and purge Nova's deleted rows",
    ),
    Kind.NDB_CHECKPOINTS: Rule(
        code=Code.NDB_CHECKPOINTS,
        metric="quorate_ndb_checkpoints_used_ratio",
        documentation="The used share of NDB's numbers for global checkpoints.",
        # At this threshold, the checkpoint numbers last for four more months with the gcp_interval of durable commits.
        threshold=0.9,
        warning="NDB has used {value:.0%} of its checkpoint numbers, and stops at 100%",
        advice="back up and restore it; see 'Reset the checkpoint numbers' in the NDB guide",
    ),
    Kind.DISK: Rule(
        code=Code.DISK_LOW,
        metric="quorate_data_disk_used_ratio",
        documentation="The used share of the space or the inodes that a data directory can get.",
        label="path",
        threshold=0.85,
        warning="The disk of {subject} has used {value:.0%} of the space or inodes that the service can get",
        advice="enlarge the file system, or remove other files from it; compare df and df -i",
    ),
    Kind.QUEUE: Rule(
        code=Code.QUEUE_BACKLOG,
        metric="quorate_rabbitmq_queue_ready_messages",
        documentation="The messages that no consumer has taken, for the longest queues.",
        label="queue",
        threshold=10000,
        warning="The queue {subject} has {value:.0f} messages that no consumer has taken",
        advice="start its consumer, or stop its publisher and delete it; see: rabbitmqctl list_queues name consumers",
    ),
    Kind.CERTIFICATE: Rule(
        code=Code.CERTIFICATE_EXPIRES,
        metric="quorate_certificate_expiry_timestamp_seconds",
        documentation="When the certificate file expires.",
        label="path",
        threshold=30 * DAY,
        warning="The certificate {subject} is not valid after {date}",
        advice="see 'Renew a certificate' in the TLS guide; NDB's own certificates come from ndb_sign_keys",
    ),
    Kind.PURGE: Rule(
        code=Code.PURGE_FAILED,
        metric="quorate_nova_purge_failed",
        documentation="1 if this node's last purge of Nova's deleted rows has failed.",
        threshold=1,
        warning="The last purge of Nova's deleted rows has failed",
        advice=f"see journalctl -u {PURGE_UNIT}. The warning ends with the next run, or with systemctl reset-failed",
    ),
    Kind.BACKUP: Rule(
        code=Code.BACKUP_OLD,
        metric="quorate_last_backup_timestamp_seconds",
        documentation="When the last complete backup began.",
        threshold=2 * DAY,
        warning="The last backup is from {date}",
        advice="run quorate backup, and check its timer. If you make no regular backups with it, run: "
        f"crm_attribute --name {LAST_BACKUP} --delete",
    ),
}


def code_of_warning(kind: Kind, value: float) -> Code:
    """Return the status code for a reading of this *kind* that has passed its warning threshold."""
    return Code.DISK_FULL if kind is Kind.DISK and value >= FULL_DISK else RULES[kind].code


@dataclass(frozen=True)
class Reading:
    """One *value*, in the unit of its kind's metric.

    Attributes:
        subject: The file, directory or queue, if the kind has a label.
        notice: For a certificate, how many seconds before its expiry the resource asks for a warning. This value is
            used only if it is longer than the threshold of the :class:`Rule`.
    """

    kind: Kind
    value: float
    subject: str = ""
    notice: float = 0

    def warning(self, now: float) -> str:
        """Say what is running out at the Unix time *now*, or return "" if there is enough of it."""
        rule = RULES[self.kind]
        if self.kind is Kind.CERTIFICATE:
            is_due = self.value - now < max(rule.threshold, self.notice)
        elif self.kind is Kind.BACKUP:
            is_due = now - self.value > rule.threshold
        else:
            is_due = self.value >= rule.threshold
        if not is_due:
            return ""
        date = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(self.value))
        return rule.warning.format(subject=self.subject, value=self.value, date=date)


@dataclass(frozen=True)
class Unmeasured:
    """The readings of one *kind* are missing or incomplete for *resource*."""

    kind: Kind
    resource: str
    error: str


def measure(agents: Sequence[Agent], kinds: Collection[Kind] = tuple(Kind)) -> Iterator[Reading | Unmeasured]:
    """Yield the readings of this node's *agents*, each within its ``deadline``. A shared file appears repeatedly.

    This changes nothing and raises nothing. It runs programs and queries NDB, and blocks if a disk hangs.
    """
    # The measurements that can block on a disk or a peer come last.
    sources: dict[Kind, Callable[[Agent], Iterator[Reading | Unmeasured]]] = {
        Kind.QUEUE: _queues,
        Kind.CERTIFICATE: _certificates,
        Kind.PURGE: _purge,
        Kind.DISK: _disk,
        Kind.NDB_CHECKPOINTS: _ndb_checkpoints,
        Kind.NDB_MEMORY: _ndb_memory,
    }
    for kind, source in sources.items():
        for agent in agents if kind in kinds else ():
            try:
                yield from source(agent)
            except Exception as error:
                yield Unmeasured(kind, agent.context.instance, libraries.explain(error) or str(error))


def last_backup(cib: Element) -> list[Reading]:
    """Return the reading for the last backup, or none if the *cib* records no backup."""
    pairs = cib.iterfind(f"configuration/crm_config/cluster_property_set/nvpair[@name='{LAST_BACKUP}']")
    times = [float(pair.attrib["value"]) for pair in pairs if pair.get("value", "").isdecimal()]
    return [Reading(Kind.BACKUP, max(times))] if times else []


def _queues(agent: Agent) -> Iterator[Reading]:
    # Use the queue lengths that the depth-20 monitor has saved. Listing the queues again would start an Erlang VM, and
    # wake every queue.
    if isinstance(agent, RabbitMQ) and agent.state.longest_queues.exists():
        for name, messages in json.loads(agent.state.longest_queues.read()).items():
            yield Reading(Kind.QUEUE, messages, name)


def _certificates(agent: Agent) -> Iterator[Reading | Unmeasured]:
    notice = int(agent.params.get("certificate_days", "0")) * DAY
    for path, is_ca in dict(certificate_files(agent, galera_options(agent, agent.deadline))).items():
        try:
            yield Reading(Kind.CERTIFICATE, read_expiry(agent.host, path, is_ca=is_ca), path, notice)
        except (OSError, ValueError):
            yield Unmeasured(Kind.CERTIFICATE, agent.context.instance, f"{path} has no readable certificate")


def _purge(agent: Agent) -> Iterator[Reading]:
    if agent.name == "nova-api" and agent.host.files.exists(f"/etc/systemd/system/{PURGE_UNIT}"):
        state = systemctl(agent.host, agent.deadline.remaining(), "show", "-p", "ActiveState", "--value", PURGE_UNIT)
        yield Reading(Kind.PURGE, float(state.strip() == "failed"))


def _disk(agent: Agent) -> Iterator[Reading]:
    if isinstance(agent, Clustered):
        # RabbitMQ blocks all publishers when the free space falls to disk_free_limit, so that much space is not usable.
        reserved = disk_free_limit(agent.broker) if isinstance(agent, RabbitMQ) else 0
        path = agent.data_path()
        yield Reading(Kind.DISK, agent.host.files.used_share(path, reserved), path)


def _ndb_checkpoints(agent: Agent) -> Iterator[Reading]:
    if isinstance(agent, NdbData):
        checkpoints = agent.store().checkpoints()
        if not checkpoints:
            raise ValueError("its system files show no checkpoint")
        yield Reading(Kind.NDB_CHECKPOINTS, max(checkpoints.values()) / MAX_GCI)


def _ndb_memory(agent: Agent) -> Iterator[Reading]:
    if isinstance(agent, NdbSql):
        rows = SqlMonitor(agent.host, agent.params).query(_MEMORY_QUERY, agent.deadline)
        if not rows:
            raise ValueError("ndbinfo.memoryusage shows no data node")
        yield Reading(Kind.NDB_MEMORY, max(int(used) / int(total) for used, total in rows))
