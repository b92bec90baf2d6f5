"""The history of a run: every client operation and the marks between them, stored as JSON Lines.

Each operation has one line for its invocation and one for its completion, so operations in flight survive a crash of
the runner. ``t`` is monotonic seconds since the start of the run. ``wall`` is Unix time, used only to correlate with
logs.
"""

from __future__ import annotations

import itertools
import json
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property, partial
from operator import attrgetter
from pathlib import Path
from types import TracebackType
from typing import IO, Any

from quorate.lib.errors import Problem

_encode = json.JSONEncoder(separators=(",", ":"), skipkeys=True, default=repr).encode

OK = "ok"
FAIL = "fail"
INFO = "info"
OUTCOMES = (OK, FAIL, INFO)

# Mark names. FAULT to END are the phases of a run, in order; an aborted run lacks the later ones.
FAULT = "fault"
"""The injection begins."""
INJECTED = "injected"
"""The fault is confirmed. Detail: ``nodes``, ``message`` and ``facts``."""
OUT_OF_RING = "out_of_ring"
"""A fact: the nodes that the fault takes out of Corosync's ring, so that fencing them is right."""
RESTARTS = "restarts"
"""A fact: the pairs of a node and a service that the fault itself restarts."""
HEALING = "healing"
"""Healing begins."""
HEALED = "healed"
RECOVERED = "recovered"
"""Every instance is active and healthy again."""
GAVE_UP = "gave-up"
"""The recovery timed out. ``message`` lists what was still unhealthy."""
REBOOTED = "rebooted"
"""Detail: the ``nodes`` that have booted again since the fault, or are off."""
FINAL = "final"
"""The load has stopped and the final reads begin."""
END = "end"
EVENT = "event"
"""An event from the cluster's logs. Detail: ``kind``, ``node`` and ``text``."""
AUDIT = "audit"
"""The result of an audit. Detail: ``name``, ``value`` (a verdict) and ``message``."""
STATUS = "status"
"""A sample of ``quorate status``. Detail: ``began``, ``healthy``, ``summary``, and ``problems``, its root causes."""
SET_ASIDE = "set-aside"
"""A node was rebuilt. Detail: ``workload``, and its ``elements`` that the kept copy of the old data has."""
MISSED = "missed"
"""A request was due, but could not start because earlier ones were hanging. Detail: ``workload``."""
SATURATED = "saturated"
"""Other work kept the lab from getting the CPU time that it needed. Detail: ``message``."""
HARNESS_ERROR = "harness-error"
"""An error that aborted the run or made it less reliable. Detail: ``message``."""


@dataclass(frozen=True, slots=True)
class Op:
    """One client operation: the function *f* of *workload*, called with *value*.

    As in Jepsen, *outcome* is ``ok``, ``fail`` (definitely had no effect) or ``info`` (indeterminate: it may have taken
    effect, or still may). *node* handled the request. *began* and *ended* are seconds since the start of the run.
    *final* is true for the reads made after the load has stopped. *direct_to* is the node that the client tried first,
    if it chose a node itself. It is empty for a request that went to the front end.
    """

    index: int
    workload: str
    worker: int
    f: str
    value: Any
    began: float
    ended: float
    outcome: str
    node: str = ""
    result: Any = None
    error: str = ""
    wall: float = 0.0
    final: bool = False
    direct_to: str = ""

    @property
    def seconds(self) -> float:
        return self.ended - self.began


@dataclass(frozen=True, slots=True)
class Mark:
    """A named point in time, such as the start of a phase."""

    name: str
    t: float
    wall: float
    detail: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True)
class History:
    """A recorded run, with *ops* sorted by index and *marks* by time."""

    header: Mapping[str, Any]
    ops: tuple[Op, ...]
    marks: tuple[Mark, ...]

    def of(self, workload: str) -> tuple[Op, ...]:
        """The operations of one workload."""
        return self._by_workload.get(workload, ())

    @cached_property
    def _by_workload(self) -> Mapping[str, tuple[Op, ...]]:
        by_workload: dict[str, list[Op]] = {}
        for op in self.ops:
            by_workload.setdefault(op.workload, []).append(op)
        return {workload: tuple(ops) for workload, ops in by_workload.items()}

    @property
    def workloads(self) -> tuple[str, ...]:
        """The workload names in header order, followed by any that occur only in operations."""
        named = list(self.header.get("workloads", ()))
        return tuple(dict.fromkeys([*named, *(op.workload for op in self.ops)]))

    def mark(self, name: str) -> Mark | None:
        """The first mark of that name."""
        return next((mark for mark in self.marks if mark.name == name), None)

    def all(self, name: str) -> tuple[Mark, ...]:
        """Every mark of that name."""
        return tuple(mark for mark in self.marks if mark.name == name)

    @property
    def rebooted(self) -> tuple[str, ...] | None:
        """The nodes that were rebooted, or None if that was not recorded."""
        mark = self.mark(REBOOTED)
        return tuple(mark.detail["nodes"]) if mark else None

    @property
    def end(self) -> float:
        """The time of the last record."""
        return max([0.0, *(op.ended for op in self.ops), *(mark.t for mark in self.marks)])


class HistoryLog:
    """Thread-safe history writer.

    Records are queued without locking. The first writer to arrive after the flush interval serializes and writes the
    queue, so values and results must not be modified after they are passed in. Values that JSON cannot represent are
    written as their ``repr``.
    """

    FLUSH_INTERVAL = 0.5

    def __init__(self, path: Path, header: Mapping[str, Any]) -> None:
        self._file: IO[str] = path.open("w", encoding="utf-8")
        self._lock = threading.Lock()
        self._pending: deque[Callable[[], str]] = deque()
        self._started = time.monotonic()
        self._due = self._started + self.FLUSH_INTERVAL
        self._indices = itertools.count(1)
        self._write(_line, {"type": "run", "wall": round(time.time(), 6), **header})

    def now(self) -> float:
        """Seconds since the run began."""
        return time.monotonic() - self._started

    def invoke(self, workload: str, worker: int, f: str, value: Any, *, final: bool = False) -> int:
        """Record the invocation of an operation and return its index."""
        index = next(self._indices)
        self._write(
            _invoked,
            index,
            workload=workload,
            worker=worker,
            f=f,
            value=value,
            final=final,
            t=self.now(),
            wall=time.time(),
        )
        return index

    def complete(
        self, index: int, outcome: str, node: str = "", result: Any = None, error: str = "", *, direct_to: str = ""
    ) -> None:
        """Record the completion of operation *index*."""
        self._write(
            _completed, index, outcome, node=node, result=result, error=error, direct_to=direct_to, t=self.now()
        )

    def mark(self, name: str, /, *, at: float | None = None, **detail: Any) -> float:
        """Record a mark at run time *at* (default: now), flush, and return its time."""
        t = self.now() if at is None else at
        wall = time.time() - self.now() + t
        self._write(_line, {"type": "mark", "name": name, "t": round(t, 6), "wall": round(wall, 6), "detail": detail})
        self.flush()
        return t

    def at_wall(self, wall: float) -> float:
        """Convert a Unix time of this host to seconds since the start of the run."""
        return self.now() - (time.time() - wall)

    def flush(self) -> None:
        with self._lock:
            self._due = time.monotonic() + self.FLUSH_INTERVAL
            lines = []
            for _ in range(len(self._pending)):
                serialize = self._pending.popleft()
                lines.append(serialize())
            if not self._file.closed:
                self._file.write("".join(lines))
                self._file.flush()

    def close(self) -> None:
        """Flush and close the file. Later records are discarded."""
        self.flush()
        with self._lock:
            self._file.close()

    def _write(self, serialize: Callable[..., str], *args: Any, **fields: Any) -> None:
        self._pending.append(partial(serialize, *args, **fields))
        if time.monotonic() > self._due:
            self.flush()

    def __enter__(self) -> HistoryLog:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


def _line(fields: Mapping[str, Any]) -> str:
    return f"{_encode(fields)}\n"


def _invoked(index: int, *, workload: str, worker: int, f: str, value: Any, final: bool, t: float, wall: float) -> str:
    # Formatted by hand for speed: this runs for every operation, in a client thread.
    last = ',"final":true' if final else ""
    return (
        f'{{"type":"invoke","i":{index},"w":{_encode(workload)},"p":{worker},"f":{_encode(f)},"v":{_value(value)},'
        f'"t":{t:.6f},"wall":{wall:.6f}{last}}}\n'
    )


def _completed(index: int, outcome: str, *, node: str, result: Any, error: str, direct_to: str, t: float) -> str:
    optional = f',"n":{_encode(node)}' if node else ""
    if direct_to:
        optional += f',"d":{_encode(direct_to)}'
    if result is not None:
        optional += f',"r":{_value(result)}'
    if error:
        optional += f',"e":{_encode(error)}'
    return f'{{"type":"{outcome}","i":{index},"t":{t:.6f}{optional}}}\n'


def _value(value: Any) -> str:
    if value is None:
        return "null"
    return str(value) if type(value) is int else _encode(value)


def read_history(path: Path) -> History:
    """Read a history file. Raises :class:`Problem`, naming the line, if it is malformed.

    A truncated last line is ignored. Operations without a completion get the outcome ``info``.
    """
    header: Mapping[str, Any] = {}
    open_ops: dict[int, dict[str, Any]] = {}
    ops: list[Op] = []
    marks: list[Mark] = []
    last = 0.0
    for number, line in _lines(path):
        try:
            kind = line["type"]
            if kind == "run":
                header = line
            elif kind == "mark":
                marks.append(Mark(line["name"], line["t"], line["wall"], line["detail"]))
                last = max(last, line["t"])
            elif kind == "invoke":
                open_ops[line["i"]] = line
                last = max(last, line["t"])
            elif kind in OUTCOMES:
                ops.append(_op(open_ops.pop(line["i"]), line))
                last = max(last, line["t"])
            else:
                raise ValueError(kind)
        except (KeyError, TypeError, ValueError) as error:
            raise Problem(f"{path}:{number}: not a valid history record ({type(error).__name__}: {error})") from None
    unfinished = {"type": INFO, "t": last, "e": "did not complete before the run ended"}
    ops += [_op(line, unfinished) for line in open_ops.values()]
    return History(header, tuple(sorted(ops, key=attrgetter("index"))), tuple(sorted(marks, key=attrgetter("t"))))


def _lines(path: Path) -> Iterator[tuple[int, dict[str, Any]]]:
    try:
        with path.open(encoding="utf-8") as file:
            number = 0
            for number, text in enumerate(file, 1):
                if not text.endswith("\n"):
                    return
                try:
                    line = json.loads(text)
                except ValueError:
                    raise Problem(f"{path}:{number}: not JSON") from None
                yield number, line
    except OSError as error:
        raise Problem(f"{path}: cannot be read: {error.strerror or error}") from error
    except UnicodeDecodeError:
        raise Problem(f"{path}: not a history: not UTF-8 text") from None


def _op(invoked: Mapping[str, Any], completed: Mapping[str, Any]) -> Op:
    return Op(
        index=invoked["i"],
        workload=invoked["w"],
        worker=invoked["p"],
        f=invoked["f"],
        value=invoked["v"],
        began=invoked["t"],
        ended=completed["t"],
        outcome=completed["type"],
        node=completed.get("n", ""),
        result=completed.get("r"),
        error=completed.get("e", ""),
        wall=invoked["wall"],
        final=invoked.get("final", False),
        direct_to=completed.get("d", ""),
    )
