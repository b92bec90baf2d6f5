"""End a state transfer without harming the donor, and explain and delay one that keeps failing.

The logs that are read here only supply the text of a message.
"""

from __future__ import annotations

import re
from contextlib import suppress
from typing import TYPE_CHECKING

from quorate.agents.galera.state import GaleraStore, TransferFailure
from quorate.lib.ocf.log_excerpt import first_error
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.redact import redact
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import POLL_INTERVAL, SIGCONT, SIGTERM, Process

if TYPE_CHECKING:
    from quorate.lib.ocf.supervised import Processes
    from quorate.lib.system.host import Host

# The delay in seconds before a failed state transfer is retried. It grows by RETRY_DELAY with each failure in a row, up
# to the maximum. The first retry is immediate.
RETRY_DELAY = 30.0
MAX_RETRY_DELAY = 120.0
BACKUP_LOGS = ("mariabackup.backup.log", "mariadb-backup.backup.log")
# MariaDB's SST script on the joiner logs these words, and no code, if the donor has failed.
_ON_DONOR = "on donor"
_DONOR = re.compile(r"requested state transfer from .*Selected \S+ \(([\w.-]+)\)")
_FAILURE = re.compile(r"State transfer to .* failed: (.*)|WSREP_SST: \[ERROR\] (.*?)(?: \(\d+ [\d:.]+\))?$")


def end_helpers(host: Host, server: Process, processes: Processes, deadline: Deadline) -> None:
    """Terminate the SST scripts below *server*, which are among the resource's *processes*.

    MariaDB does not shut down while these scripts run. If it were killed at the stop's timeout, it would not leave the
    cluster cleanly, and a donor that is the only other member would lose its quorum.
    """
    signalled: set[int] = set()
    for _ in deadline.polls(POLL_INTERVAL):
        if deadline.passed():
            return
        candidates = processes.members()
        family = {server.pid} | signalled
        while children := {process.pid for process in candidates if process.parent in family} - family:
            family |= children
        helpers = {process.pid for process in candidates} & family - {server.pid}
        if not helpers:
            return
        # Signal each script only once, because a second signal would interrupt its cleanup.
        for pid in helpers - signalled:
            host.kill(pid, SIGTERM)
            host.kill(pid, SIGCONT)
        signalled |= helpers


def find_failure(log: list[str]) -> TransferFailure | None:
    """Return the failed transfer that the joiner's last run in *log* shows, if any."""
    begin = max((index for index, line in enumerate(log) if "Starting MariaDB" in line), default=0)
    donor = ""
    causes = []
    for index, line in enumerate(log[begin:], start=begin):
        if match := _DONOR.search(line):
            donor = match[1]
        if match := _FAILURE.search(line):
            if index and "Cleanup after exit" in match[0]:
                # If a command of the script fails, only the line before the script's cleanup says why.
                causes.append(log[index - 1])
            else:
                causes.append(match[1] or match[2])
    if not causes:
        return None
    cause = next((cause for cause in causes if _ON_DONOR in cause), causes[0])
    return TransferFailure(donor=donor, cause=redact(cause))


def record_failure(store: GaleraStore, log: list[str]) -> None:
    """Record the failed transfer of a joiner that has exited, if it had begun one. Raises OSError."""
    failure = find_failure(log)
    if failure is None and store.is_publish_pending():
        failure = TransferFailure(donor="", cause=redact(first_error(log[-50:])) or "the server exited")
    if failure:
        store.record_failed_transfer(failure.donor, failure.cause)
        store.clear_publish_pending()


def publish_donor_error(host: Host, store: GaleraStore, datadir: str) -> None:
    """Publish why this node last failed as the donor of an SST, or that it did not fail. Raises OcfError."""
    for path in (f"{datadir}/{name}" for name in BACKUP_LOGS):
        line = "".join(host.files.tail(path, 1))
        if line:
            cause = "" if "completed OK" in line else re.sub(r"^\[\d+\] (?:FATAL ERROR: )?[\d-]+ [\d:]+ ", "", line)
            store.publish_donor_error(re.sub(r"[^\w .,:/()'-]", " ", redact(cause), flags=re.ASCII)[:100])


def describe_failures(store: GaleraStore) -> str:
    """Return the donor and the cause of this node's last transfer if it failed, and otherwise ""."""
    failure = store.last_transfer_failure()
    if failure is None:
        return ""
    # Use the donor's error only if the donor failed. Otherwise that error may be from an earlier transfer.
    if _ON_DONOR in failure.cause:
        with suppress(OcfError):
            failure.cause = store.donor_errors().get(failure.donor) or failure.cause
    return failure.describe()


def require_retry_due(store: GaleraStore) -> None:
    """Raise OcfError(ERR_GENERIC) if transfers keep failing and the last failure is recent.

    Every retry slows a donor down.
    """
    failure = store.last_transfer_failure()
    if failure and failure.count > 1 and 0 <= failure.age < min(failure.count * RETRY_DELAY, MAX_RETRY_DELAY):
        raise OcfError(ERR_GENERIC, describe_failures(store))
