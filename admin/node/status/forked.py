"""Run jobs that may hang in the kernel, each in a child process that is never waited for.

A thread in state D survives SIGKILL, and keeps every descriptor of its process open. In our own process it would
prevent the exit, and ssh would wait for the end of our output. See also :class:`quorate.lib.system.disk.DiskProbe`.
The executors of ``concurrent.futures`` cannot be used here, because Python joins their workers when it exits.
"""

from __future__ import annotations

import os
import signal
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from multiprocessing.connection import Connection, Pipe, wait
from typing import Any, NoReturn, TypeVar

_Key = TypeVar("_Key")
Job = Callable[[], Iterable[Any]]
"""A function that yields increasingly complete results. Each result must be picklable, and must not be None."""
_CONCURRENCY = 2


def run_forked(
    jobs: Mapping[_Key, Job], seconds: float, spread: float = 0, limits: Mapping[_Key, float] | None = None
) -> dict[_Key, Any]:
    """Run *jobs* in parallel for at most *seconds*, and return the last result that each has yielded.

    *limits* gives some jobs fewer seconds, which also count from the call.

    During the first *spread* seconds, the jobs take turns, so that they do not starve each other of CPU time. A job
    that hangs delays the next one only by its share of that time.

    A job without a result is left out. An exception only ends its job. The children are killed, but may remain until
    this process exits. Call this only while there is no other thread. Raises OSError if a child cannot be created.
    """
    began = time.monotonic()
    latest_start = {key: spread * number / len(jobs) for number, key in enumerate(jobs)}
    ends = {key: min(seconds, (limits or {}).get(key, seconds)) for key in jobs}
    waiting = deque(jobs)
    running: dict[Any, _Key] = {}
    children: list[int] = []
    results: dict[_Key, Any] = {}
    try:
        while waiting or running:
            elapsed = time.monotonic() - began
            end = max(ends[key] for key in (*waiting, *running.values()))
            if elapsed >= end:
                break
            while waiting and (len(running) < _CONCURRENCY or latest_start[waiting[0]] <= elapsed):
                key = waiting.popleft()
                pid, reader = _fork(jobs[key])
                children.append(pid)
                running[reader] = key
            until = began + (min(latest_start[waiting[0]], end) if waiting else end)
            ready: list[Any] = wait(list(running), max(until - time.monotonic(), 0))
            for connection in ready:
                try:
                    result = connection.recv()
                except (EOFError, OSError):
                    result = None
                if result is None:
                    del running[connection]
                else:
                    results[running[connection]] = result
    finally:
        for pid in children:
            with suppress(OSError):
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, os.WNOHANG)
    return results


def at_normal_priority(job: Job) -> Job:
    """Return *job* without the raised CPU priority of this process. Pass the result only to :func:`run_forked`."""

    def run() -> Iterable[Any]:
        with suppress(OSError):
            os.setpriority(os.PRIO_PROCESS, 0, max(0, os.getpriority(os.PRIO_PROCESS, 0)))
        return job()

    return run


def _fork(job: Job) -> tuple[int, Connection]:
    """Start *job* in a child process, and return its pid and the pipe on which its results arrive."""
    reader, writer = Pipe(duplex=False)
    with writer:
        pid = os.fork()
        if pid == 0:
            _run_child(job, writer)
    return pid, reader


def _run_child(job: Job, writer: Connection) -> NoReturn:
    try:
        null = os.open(os.devnull, os.O_RDWR)
        for descriptor in range(3):
            os.dup2(null, descriptor)
        with suppress(Exception):
            for result in job():
                writer.send(result)
        # None marks the end of the job. End-of-file cannot, because a hung thread keeps the pipe open.
        writer.send(None)
    finally:
        os._exit(0)
