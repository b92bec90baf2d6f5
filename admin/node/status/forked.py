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
"""Yields ever more complete results, which can be pickled and are not None."""
_CONCURRENCY = 2


def run_forked(jobs: Mapping[_Key, Job], seconds: float, spread: float = 0) -> dict[_Key, Any]:
    """Run *jobs* in parallel for at most *seconds*, and return the last result that each has yielded.

    During the first *spread* seconds, the jobs take turns, so that they do not starve each other of CPU time. A job
    that hangs delays the next one only by its share of that time.

    A job without a result is left out. An exception only ends its job. The children are killed, but may remain until
    this process exits. Call this only while there is no other thread. Raises OSError if a child cannot be created.
    """
    began = time.monotonic()
    latest_start = {key: spread * number / len(jobs) for number, key in enumerate(jobs)}
    waiting = deque(jobs)
    running: dict[Any, _Key] = {}
    children: list[int] = []
    results: dict[_Key, Any] = {}
    try:
        while (waiting or running) and (elapsed := time.monotonic() - began) < seconds:
            while waiting and (len(running) < _CONCURRENCY or latest_start[waiting[0]] <= elapsed):
                key = waiting.popleft()
                pid, reader = _fork(jobs[key])
                children.append(pid)
                running[reader] = key
            until = began + (min(latest_start[waiting[0]], seconds) if waiting else seconds)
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
        # The pipe stays open while any thread hangs, so its end cannot mark the end of the job.
        writer.send(None)
    finally:
        os._exit(0)
