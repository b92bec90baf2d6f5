"""Find and signal processes. :mod:`quorate.lab.faults.process` sends this file to a node, which needs only Python.

The only argument is a JSON object with the fields of ``Processes`` and an ``action``: find, send or resume.
"""

from __future__ import annotations

import json
import os
import pwd
import signal
import sys
import time
from contextlib import suppress
from typing import Any, NamedTuple

# Positions in /proc/PID/stat, counted from the field after the command. See proc_pid_stat(5).
_STATE = 0
_PARENT = 1
_THREADS = 17
_START_TIME = 19


class ProcessStat(NamedTuple):
    """Fields of ``/proc/PID/stat``. The first two identify a process, and *start* is in clock ticks."""

    pid: int
    start: int
    stopped: bool
    command: str
    uid: int
    parent: int


def _read(path: str) -> str:
    # The account that owns a pid file could replace it with a FIFO or a link.
    try:
        with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW), "rb") as file:
            return (file.read(1 << 18) or b"").decode(errors="replace")
    except OSError:
        return ""


def _read_process(pid: int) -> ProcessStat | None:
    try:
        uid = os.stat(f"/proc/{pid}").st_uid
    except OSError:
        return None
    head, _, tail = _read(f"/proc/{pid}/stat").rpartition(")")
    fields = tail.split()
    # A zombie that still has threads is exiting and still holds its sockets.
    if not fields or fields[_STATE] in "Xx" or (fields[_STATE] == "Z" and int(fields[_THREADS]) <= 1):
        return None
    return ProcessStat(
        pid=pid,
        start=int(fields[_START_TIME]),
        stopped=fields[_STATE] in "Tt",
        command=head.partition(" (")[2],
        uid=uid,
        parent=int(fields[_PARENT]),
    )


def _is_in_container(process: ProcessStat) -> bool:
    lines = _read(f"/proc/{process.pid}/status").splitlines()
    return any(line.startswith("NSpid:") and len(line.split()) > 2 for line in lines)


def _has_mark(process: ProcessStat, owner: dict[str, Any]) -> bool:
    if [process.pid, process.start] in owner["known"]:
        return True
    # Quorate's pid files also have the start time.
    records = ([str(process.pid)], [str(process.pid), str(process.start)])
    if any(_read(path).split() in records for path in owner["pid_files"]):
        return True
    groups = _read(f"/proc/{process.pid}/cgroup").replace("\n", "/").split("/")
    if "system.slice" in groups and any(unit in groups for unit in owner["units"]):
        return True
    # The instance of a clone may have a suffix such as ':0'.
    variables = {variable.partition(":")[0] for variable in _read(f"/proc/{process.pid}/environ").split("\0")}
    return any(f"OCF_RESOURCE_INSTANCE={resource}" in variables for resource in owner["resources"])


def _belongs_to(process: ProcessStat | None, owner: dict[str, Any]) -> bool:
    while process and process.pid > 1 and not _is_in_container(process):
        if _has_mark(process, owner):
            return True
        process = _read_process(process.parent)
    return False


def _find(request: dict[str, Any]) -> list[ProcessStat]:
    uid = pwd.getpwnam(request["user"]).pw_uid if request["user"] else None
    has_any_name = request["owner"] is not None and not request["commands"]
    processes = (_read_process(int(name)) for name in os.listdir("/proc") if name.isdigit())
    return [
        process
        for process in processes
        if process and (has_any_name or process.command in request["commands"]) and uid in (None, process.uid)
        if not request["argument"] or request["argument"] in _read(f"/proc/{process.pid}/cmdline")
        if request["owner"] is None or _belongs_to(process, request["owner"])
    ]


def _kill(process: ProcessStat, number: int) -> None:
    with suppress(ProcessLookupError):
        os.kill(process.pid, number)


def _send(request: dict[str, Any]) -> dict[str, object]:
    started = time.monotonic()
    number = request["signal"]
    sent = 0.0
    hit: list[tuple[int, int]] = []
    while True:
        # A master process that briefly outlives its worker respawns it, so signal new processes for a short time.
        # Processes that appear later belong to the recovery.
        fresh = []
        if not hit or time.monotonic() < started + request["respawn_window"]:
            fresh = [process for process in _find(request) if process[:2] not in hit]
        for process in fresh:
            hit.append(process[:2])
            _kill(process, number)
        sent = sent or time.time()
        left = [now for pid, start in hit if (now := _read_process(pid)) and now.start == start]
        confirmed = time.time()
        done = not fresh and (all(process.stopped for process in left) if number == signal.SIGSTOP else not left)
        if done or time.monotonic() > started + request["wait"]:
            return {"hit": hit, "left": len(left), "done": done, "sent": sent, "confirmed": confirmed}
        time.sleep(0.002 if number == signal.SIGKILL else 0.02)


def _resume(request: dict[str, Any]) -> None:
    for process in _find(request):
        if process.stopped:
            _kill(process, signal.SIGCONT)
    time.sleep(0.05)
    if left := [process.pid for process in _find(request) if process.stopped]:
        sys.exit(f"still stopped: {left}")


def main() -> None:
    """Perform the requested action, and print its result as JSON."""
    request = json.loads(sys.argv[1])
    if request["action"] == "find":
        print(json.dumps([process[:2] for process in _find(request)]))
    elif request["action"] == "send":
        print(json.dumps(_send(request)))
    else:
        _resume(request)


if __name__ == "__main__":
    main()
