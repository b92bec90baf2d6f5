"""End a state transfer without harming the donor, and explain and delay one that keeps failing.

The logs that are read here only supply the text of a message.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from quorate.lib.ocf.log_excerpt import first_error
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.redact import redact
from quorate.lib.system.process import POLL_INTERVAL, SIGCONT, SIGTERM

if TYPE_CHECKING:
    from collections.abc import Callable

    from quorate.agents.galera.state import GaleraStore
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host
    from quorate.lib.system.process import Process

# Seconds between two transfers: this much for each failure in a row, up to the maximum. The first retry is immediate.
RETRY_DELAY, MAX_RETRY_DELAY = 30.0, 120.0
BACKUP_LOGS = ("mariabackup.backup.log", "mariadb-backup.backup.log")
_DONOR = re.compile(r"requested state transfer from .*Selected \S+ \(([\w.-]+)\)")
_FAILURE = re.compile(r"State transfer to .* failed: (.*)|WSREP_SST: \[ERROR\] (.*?)(?: \(\d+ [\d:.]+\))?$")


def end_helpers(host: Host, server: Process, find: Callable[[], list[Process]], deadline: Deadline) -> None:
    """Terminate the SST scripts below *server*, which are among the processes that *find* returns.

    MariaDB does not shut down while they run. Killed at the stop's timeout, it would not leave the cluster in order,
    and a donor that is the only other member would lose its quorum. Without them, it leaves at once.
    """
    signalled: set[int] = set()
    while not deadline.passed():
        candidates = find()
        family = {server.pid} | signalled
        while children := {process.pid for process in candidates if process.parent in family} - family:
            family |= children
        helpers = {process.pid for process in candidates} & family - {server.pid}
        if not helpers:
            return
        # Only once, because a script cleans up when it gets the signal.
        for pid in helpers - signalled:
            host.kill(pid, SIGTERM)
            host.kill(pid, SIGCONT)
        signalled |= helpers
        host.clock.sleep(POLL_INTERVAL)


def find_failure(log: list[str]) -> tuple[str, str] | None:
    """Return the donor ("" if unknown) and the cause, if the joiner's last run in *log* shows a failed transfer."""
    begin = max((index for index, line in enumerate(log) if "Starting MariaDB" in line), default=0)
    matches = ((index, _FAILURE.search(log[index])) for index in range(begin, len(log)))
    # If a command of the script fails, only the line before the script's cleanup says why.
    causes = [
        log[index - 1] if index and "Cleanup after exit" in match[0] else match[1] or match[2]
        for index, match in matches
        if match
    ]
    donors = [match[1] for line in log[begin:] if (match := _DONOR.search(line))]
    if not causes:
        return None
    return donors[-1] if donors else "", redact(next((cause for cause in causes if "on donor" in cause), causes[0]))


def record_failure(store: GaleraStore, log: list[str]) -> None:
    """Record the failed transfer of a joiner that has exited, if it had begun one. Raises OSError."""
    failure = find_failure(log)
    if failure or store.is_publish_pending():
        store.record_failed_transfer(*(failure or ("", redact(first_error(log[-50:])) or "the server exited")))
        store.clear_publish_pending()


def publish_donor_error(host: Host, store: GaleraStore, datadir: str) -> None:
    """Publish why this node's last backup for an SST failed, or that it did not. Raises OcfError."""
    for path in (f"{datadir}/{name}" for name in BACKUP_LOGS):
        line = "".join(host.files.tail(path, 1))
        if line:
            cause = "" if "completed OK" in line else re.sub(r"^\[\d+\] (?:FATAL ERROR: )?[\d-]+ [\d:]+ ", "", line)
            store.publish_donor_error(re.sub(r"[^\w .,:/()'-]", " ", redact(cause), flags=re.ASCII)[:100])


def describe_failures(store: GaleraStore) -> str:
    """Return the donor and the cause of this node's last transfer if it failed, and otherwise ""."""
    failed = store.failed_transfers()
    if failed is None:
        return ""
    count, _, donor, cause = failed
    try:
        # Otherwise the donor's log may be that of an earlier transfer.
        if "on donor" in cause:
            cause = store.donor_errors().get(donor) or cause
    except OcfError:
        pass
    return f"SST{f' from {donor}' if donor else ''} failed{f' {count} times' if count > 1 else ''}: {cause}"


def require_retry_due(store: GaleraStore) -> None:
    """Raise OcfError(ERR_GENERIC) if transfers keep failing and the last one is recent. Each one loads a donor."""
    count, age, _, _ = store.failed_transfers() or (0, 0.0, "", "")
    if count > 1 and 0 <= age < min(count * RETRY_DELAY, MAX_RETRY_DELAY):
        raise OcfError(ERR_GENERIC, describe_failures(store))
