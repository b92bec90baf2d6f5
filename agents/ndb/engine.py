"""How the sentinels test NDB's nodes. :mod:`quorate.agents.sentinel.decide.rule` decides on the results.

A data node answers only its own cluster, so the peers cannot send it a request. The local sentinel therefore measures
how long the data node waits for a CPU. The other data nodes remove a node as soon as its connections are closed.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING

from quorate.agents.common.engine import Confirmation, Engine, Peer, Probe, Request, Send
from quorate.agents.common.sql_probes import FULL_SIZED_READ, reads
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.ocf.supervised import Processes
    from quorate.lib.system.host import Host

POLL_INTERVAL = 0.05
_WAITING_STATES = (b"R", b"T")
"""The process states in which a thread waits to run: R (runnable) and T (suspended). See proc_pid_stat(5)."""


class SqlNodeEngine(Engine):
    """The sentinel's access to the local SQL node, which stores no rows.

    *check_health* raises HealthCheckError unless the SQL node is connected to the data nodes.
    """

    def __init__(self, host: Host, *, nodes: tuple[str, ...], port: int, check_health: Send) -> None:
        super().__init__(nodes=nodes, client_ports=(port,))
        self._host = host
        self._check_health = check_health

    def probes(self, peer: Peer) -> Mapping[Request, Probe]:
        return {Request.PLAIN: partial(reads, self._host, (peer.address, self.client_ports[0]), FULL_SIZED_READ, "")}

    def confirm(self, deadline: Deadline) -> Confirmation:
        self._check_health(deadline)
        return Confirmation(is_current=True)


class DataNodeEngine(Engine):
    """The sentinel's access to the local data node.

    *has_started* returns whether the data node has all data. *processes* are the data node's processes.
    """

    def __init__(
        self,
        *,
        nodes: tuple[str, ...],
        port: int,
        has_started: Callable[[Deadline], bool],
        processes: Processes,
    ) -> None:
        super().__init__(nodes=nodes, replication_ports=(port,), client_service="ndb-sql")
        self._has_started = has_started
        self._processes = processes

    def own_probes(self) -> Mapping[Request, Probe]:
        return {Request.CPU_TIME: self._turns_on_a_cpu}

    def confirm(self, deadline: Deadline) -> Confirmation:
        if self._has_started(deadline):
            return Confirmation(is_current=True)
        return Confirmation(is_current=False, task="copies the data from its peers")

    @contextmanager
    def _turns_on_a_cpu(self, deadline: Deadline) -> Iterator[Send]:
        yield partial(await_cpu_time, [process.pid for process in self._processes.members(by_tag=False)])


def await_cpu_time(pids: Collection[int], deadline: Deadline) -> None:
    """Return once the processes are idle, or have used two more ticks of CPU time. Raises HealthCheckError."""
    before = _used_ticks(pids)
    for _ in deadline.polls(POLL_INTERVAL):
        if not _wants_cpu(pids) or _used_ticks(pids) >= before + 2:
            return
    raise HealthCheckError("The data node gets no CPU time", timed_out=True)


def _used_ticks(pids: Collection[int]) -> int:
    return sum(int(ticks) for pid in pids for ticks in _stat(f"/proc/{pid}")[11:13])


def _wants_cpu(pids: Collection[int]) -> bool:
    for pid in pids:
        with suppress(OSError):
            threads = (_stat(f"/proc/{pid}/task/{thread}") for thread in os.listdir(f"/proc/{pid}/task"))
            if any(fields and fields[0] in _WAITING_STATES for fields in threads):
                return True
    return False


def _stat(directory: str) -> list[bytes]:
    """Return the first 13 fields of a thread's ``stat`` after the command name, or none if the thread has exited."""
    # This runs about a hundred times a second, so it avoids the further system calls of a buffered file.
    try:
        with open(f"{directory}/stat", "rb", buffering=0) as file:
            return file.read(1024).rpartition(b")")[2].split(maxsplit=13)[:13]
    except OSError:
        return []
