"""The stable codes of the causes in the status, the sentinel's metrics and the alert rules.

A released value never changes. Each is the heading of a runbook in ``docs/runbooks``.
"""

from __future__ import annotations

from enum import StrEnum


class Code(StrEnum):
    """The code of one cause of failure. *page* is the name of the page that has its runbook."""

    page: str

    def __new__(cls, value: str, page: str = "") -> Code:
        code = str.__new__(cls, value)
        code._value_ = value
        code.page = page
        return code

    @property
    def runbook(self) -> str:
        """The path and the anchor of the runbook."""
        return f"docs/runbooks/{self.page}.md#{self.value}"

    NO_QUORUM = "no-quorum", "nodes"
    PACEMAKER_DOWN = "pacemaker-down", "nodes"
    NODE_SICK = "node-sick", "nodes"
    LINK_SICK = "link-sick", "nodes"
    NODE_UNRESPONSIVE = "node-unresponsive", "nodes"
    SENTINEL_SILENT = "sentinel-silent", "nodes"
    NODE_UNCLEAN = "node-unclean", "nodes"
    FENCING_FAILED = "fencing-failed", "nodes"
    FENCING_DISABLED = "fencing-disabled", "nodes"
    FENCE_DEVICE_FAILS = "fence-device-fails", "nodes"
    NODE_OFFLINE = "node-offline", "nodes"

    INSTANCE_SICK = "instance-sick", "services"
    INSTANCE_FAILED = "instance-failed", "services"
    NOT_RUNNING = "not-running", "services"
    NO_ANSWER = "no-answer", "services"
    NOT_READY = "not-ready", "services"
    SHARED_FAILURE = "shared-failure", "services"
    REQUESTS_FAIL = "requests-fail", "services"
    PORT_UNREACHABLE = "port-unreachable", "services"
    BLOCKED = "blocked", "services"
    NOT_STARTED = "not-started", "services"
    IN_TRANSITION = "in-transition", "services"
    WITHDRAWN = "withdrawn", "services"
    DEGRADED = "degraded", "services"
    STRANDED = "stranded", "services"

    DIVERGED = "diverged", "data"
    MEMBER_ABSENT = "member-absent", "data"
    MEMBERS_MISSING = "members-missing", "data"
    JOINING = "joining", "data"
    DATABASE_WAITS = "database-waits", "data"
    BROKER_ALARM = "broker-alarm", "data"
    UNPROTECTED = "unprotected", "data"
    QUEUES_UNREPLICATED = "queues-unreplicated", "data"

    ADDRESS_UNREACHABLE = "address-unreachable", "traffic"
    ADDRESS_UNVERIFIED = "address-unverified", "traffic"
    ADDRESS_STAND_IN = "address-stand-in", "traffic"
    NO_SERVER = "no-server", "traffic"
    MISROUTED = "misrouted", "traffic"
    NOT_STEERED = "not-steered", "traffic"
    DNS_RECORDS = "dns-records", "traffic"

    CHANGE_RUNNING = "change-running", "changes"
    CHANGE_UNFINISHED = "change-unfinished", "changes"
    RESTORE_RUNNING = "restore-running", "changes"
    RESTORE_UNFINISHED = "restore-unfinished", "changes"
    MAINTENANCE = "maintenance", "changes"
    STANDBY = "standby", "changes"
    DISABLED = "disabled", "changes"

    NOT_CHECKED = "not-checked", "checks"
    CHECK_LATE = "check-late", "checks"
    NOT_VERIFIED = "not-verified", "checks"
    NO_CREDENTIALS = "no-credentials", "checks"
    NO_RESOURCES = "no-resources", "checks"

    DISK_FULL = "disk-full", "capacity"
    DISK_LOW = "disk-low", "capacity"
    NDB_MEMORY = "ndb-memory", "capacity"
    NDB_CHECKPOINTS = "ndb-checkpoints", "capacity"
    QUEUE_BACKLOG = "queue-backlog", "capacity"
    CERTIFICATE_EXPIRES = "certificate-expires", "capacity"
    PURGE_FAILED = "purge-failed", "capacity"
    BACKUP_OLD = "backup-old", "capacity"


def code_of_finding(service: str) -> Code:
    """Return the code for the sentinels' finding about a *service*, a link such as ``link eth1``, or "" for a node."""
    if not service:
        return Code.NODE_SICK
    return Code.LINK_SICK if " " in service else Code.INSTANCE_SICK
