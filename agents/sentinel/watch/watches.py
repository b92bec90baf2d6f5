"""Keep a :class:`ProcessWatch` for each watch record, and for each pid file in the parameter ``watch``."""

from __future__ import annotations

import os
import time
from collections import defaultdict, deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from quorate.agents.sentinel.background import LogOnce
from quorate.agents.sentinel.decide.failures import Failure, History, ProcessState
from quorate.agents.sentinel.instances import Instances
from quorate.agents.sentinel.options import Options
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.agents.sentinel.watch.health_checks import HealthChecker
from quorate.agents.sentinel.watch.health_lease import HealthLeases
from quorate.agents.sentinel.watch.pidfiles import main_process
from quorate.agents.sentinel.watch.process_watch import CHECK_INTERVAL, ProcessWatch, Stalls
from quorate.lib.ocf import Log, watch_records
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import WATCH_RECORD
from quorate.lib.ocf.watch_records import InvalidRecordError, WatchRecord

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

RELOAD_INTERVAL = 30.0
"""Seconds between reloads of the records, even if the directory appears unchanged."""
MAX_REPORTS = 20
"""The number of recent reports in the status."""


class Watches:
    """The watched instances, for use by one thread. *post* takes a function and its arguments to run in that thread."""

    def __init__(
        self,
        host: Host,
        log: Log,
        cluster: Cluster,
        *,
        instances: Instances,
        options: Options,
        post: Callable[..., object],
    ) -> None:
        self.stalls = Stalls(log)
        self.leases = HealthLeases(host, options.run_dir)
        self._directory = WATCH_RECORD.directory(run=options.run_dir)
        self.histories = defaultdict[str, History](History)
        self._host = host
        self._log = log
        self._log_once = LogOnce(log.error)
        self._cluster = cluster
        self._instances = instances
        self._pid_files = options.pid_files
        self._post = post
        self._watches: dict[str, ProcessWatch] = {}
        self._failures: deque[tuple[float, str, Failure]] = deque(maxlen=MAX_REPORTS)
        self._version: tuple[int, int] | None = None
        self._reload_at = 0.0
        self._rejected: dict[str, str] = {}

    def open(self) -> None:
        """Create the directories. Raises OSError."""
        self._host.files.make_dir(self._directory, 0o700)
        self.leases.open()

    def close(self) -> None:
        for watch in self._watches.values():
            watch.close()
        self.leases.close()

    def records(self) -> list[WatchRecord]:
        return [watch.record for watch in self._watches.values()]

    def scan(self) -> None:
        """Follow the changes of the records and the pid files, and renew the health leases."""
        now, version = time.monotonic(), None
        with suppress(OSError):
            status = os.lstat(self._directory)
            version = (status.st_ino, status.st_mtime_ns)
        if version != self._version or now >= self._reload_at:
            self._version, self._reload_at = version, now + RELOAD_INTERVAL
            self.reload()
        for instance, path in self._pid_files.items():
            known = self._watches.get(instance)
            # A Quorate agent's record takes precedence over the pid file.
            if not (known and known.record.agent) and (process := main_process(self._host, path)):
                self._watch(WatchRecord(instance, agent="", pid=process.pid, start=process.start, parameters={}))
        for instance, watch in self._watches.items():
            if watch.is_healthy(now):
                self.leases.grant(instance, CHECK_INTERVAL)
            else:
                self.leases.revoke(instance)
        self.leases.renew()

    def reload(self) -> None:
        """Read all records, and apply the additions, changes and removals."""
        try:
            records, rejected = watch_records.read_all(self._directory)
        except InvalidRecordError as error:
            records, rejected = {}, {self._directory: error.reason}
        except OSError as error:
            records, rejected = {}, {self._directory: f"cannot be read: {error.strerror}"}
            self._reload_at = 0.0
        for name, reason in sorted(rejected.items() - self._rejected.items()):
            self._log.error(f"Watch record {name} {reason}: ignoring it")
        self._rejected = rejected
        for record in self.records():
            if record.agent and record.instance not in records:
                self.forget(record.instance)
        for record in records.values():
            self._watch(record)

    def forget(self, instance: str) -> None:
        if known := self._watches.pop(instance, None):
            known.close()
        self._instances.forget(instance)
        self.leases.revoke(instance)

    def document(self) -> dict[str, Any]:
        """Return this part of ``status --json``. ``last_check`` is an age in seconds, and ``at`` a Unix time."""
        now = time.monotonic()
        watched = [
            {
                "instance": instance,
                "agent": watch.record.agent,
                "pid": watch.record.pid,
                "state": watch.state.state(now),
                "failed_checks": watch.state.failed_checks,
                "detail": watch.state.detail,
                "last_check": watch.state.checked_at and round(max(0.0, now - watch.state.checked_at), 3),
                "reports": watch.state.history.reports,
            }
            for instance, watch in sorted(self._watches.items())
        ]
        reports = [
            {"at": round(at, 3), "instance": instance, "reason": failure.reason, "outcome": failure.outcome}
            for at, instance, failure in self._failures.copy()
        ]
        reported = sum(history.reports for history in self.histories.values())
        return {"stalls": self.stalls.count, "watched": watched, "reports": reports, "reported": reported}

    def _watch(self, record: WatchRecord) -> None:
        watch = self._watches.get(record.instance)
        if watch and watch.record.fields == record.fields:
            return
        try:
            self._start(record, watch)
        except RuntimeError as error:
            self.forget(record.instance)
            self._reload_at = 0.0
            self._log_once(f"{record.instance}: left to the monitors until it can be watched: {error}")

    def _start(self, record: WatchRecord, watch: ProcessWatch | None) -> None:
        if watch is None or not _is_same_process(watch.record, record):
            self.forget(record.instance)
            watch = ProcessWatch(
                self._host,
                self._log,
                self._cluster,
                record=record,
                state=ProcessState(self.histories[record.instance]),
                stalls=self.stalls,
                is_registered=self._is_registered,
                failures=self._failures,
                on_exit=partial(self._post, self._on_exit),
            )
            self._watches[record.instance] = watch
            watch.start()
        watch.record = record
        if record.agent and not watch.state.has_exited and not watch.state.is_reported:
            agent = self._instances.create_agent(record, "monitor")
            watch.checker = HealthChecker(agent, self._instances.is_ready) if isinstance(agent, Daemon) else None
            self._instances.watch(record)

    def _on_exit(self, watch: ProcessWatch) -> None:
        instance = watch.record.instance
        if self._watches.get(instance) is watch:
            self.leases.revoke(instance)
            self._instances.note_exit(instance)

    def _is_registered(self, record: WatchRecord) -> bool:
        if not record.agent:
            process = main_process(self._host, self._pid_files[record.instance])
            return process is None or (process.pid, process.start) == (record.pid, record.start)
        try:
            current = watch_records.read(self._directory, record.instance)
        except InvalidRecordError:
            return False
        return current is not None and _is_same_process(current, record)


def _is_same_process(one: WatchRecord, other: WatchRecord) -> bool:
    return (one.pid, one.start) == (other.pid, other.start)
