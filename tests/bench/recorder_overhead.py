"""Measure the overhead of history recording by switching it on and off under an unthrottled workload."""

from __future__ import annotations

import itertools
import statistics
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from quorate.lab.chaos.recorder import Recorder
from quorate.lab.cluster.lab import Lab
from quorate.lab.history import HistoryLog
from quorate.lab.workloads.base import Endpoint, Workload
from quorate.lib.errors import Failed
from tests.bench.results import Table

MAX_THROUGHPUT_LOSS = 0.05
_SLICE = 0.1
"""Seconds per time slice. Short slices make background load affect both modes equally."""
_WARM_UP = 2.0
_MIN_PAIRS = 100
"""The minimum number of on/off slice pairs."""
_TARGET_ERROR = 0.012
"""The measurement stops once the standard error is below this value."""


class SwitchableLog(HistoryLog):
    """A history log that counts all completed operations, but writes them only while enabled."""

    def __init__(self, path: Path, header: Mapping[str, Any]) -> None:
        self.enabled = True
        self.completed = 0
        super().__init__(path, header)

    def invoke(self, workload: str, worker: int, f: str, value: Any, *, final: bool = False) -> int:
        return super().invoke(workload, worker, f, value, final=final) if self.enabled else -1

    def complete(self, index: int, outcome: str, node: str = "", result: Any = None, error: str = "") -> None:
        self.completed += 1
        # Write the completion exactly if the invocation was written, so that the history stays well-formed.
        if index > 0:
            super().complete(index, outcome, node, result, error)


@dataclass(frozen=True)
class Overhead:
    """Operations per second in each pair of adjacent time slices, with and without recording.

    *recorded_cpu* and *unrecorded_cpu* are the client's CPU seconds per operation.
    """

    workload: str
    recorded: tuple[float, ...]
    unrecorded: tuple[float, ...]
    recorded_cpu: float
    unrecorded_cpu: float

    @property
    def throughput_loss(self) -> float:
        """The fraction of throughput lost to recording. Noise can make it negative."""
        return 1 - sum(self.recorded) / sum(self.unrecorded)

    @property
    def standard_error(self) -> float:
        """The standard error of :attr:`throughput_loss`."""
        return _standard_error(self.recorded, self.unrecorded)

    @property
    def within_limit(self) -> bool:
        return self.throughput_loss <= MAX_THROUGHPUT_LOSS


def table(overhead: Overhead) -> Table:
    """Return a table with a single row."""
    rates = [f"{statistics.mean(slices):.0f}" for slices in (overhead.recorded, overhead.unrecorded)]
    row = [overhead.workload, *rates, f"{overhead.throughput_loss:.1%}", f"{overhead.standard_error:.1%}"]
    headings = ("workload", "recording on (ops/s)", "recording off (ops/s)", "throughput loss", "standard error")
    return Table("Overhead of history recording", headings, [row])


def measure(lab: Lab, workload: Workload, max_seconds: float = 120.0) -> Overhead:
    """Run *workload* without a rate limit until the result is precise enough or *max_seconds* have passed.

    The caller must hold the lab's lock. Raises Failed if no operation succeeds.
    """
    workload.prepare(lab)
    endpoints = [Endpoint.of(lab, node) for node in lab.nodes]
    rates: dict[bool, list[float]] = {True: [], False: []}
    cpu, ops = Counter[bool](), Counter[bool]()
    with tempfile.TemporaryDirectory() as name:
        log = SwitchableLog(Path(name) / "history.jsonl", {})
        recorder = Recorder(log, workload, endpoints, replace(workload.profile, rate=0))
        recorder.start()
        try:
            time.sleep(_WARM_UP)
            deadline = time.monotonic() + max_seconds
            for number, on in enumerate(_slice_order() if recorder.ok_count else ()):
                if number % 2 == 0 and (time.monotonic() > deadline or _is_precise(rates[True], rates[False])):
                    break
                log.enabled = on
                began, completed, used = time.monotonic(), log.completed, time.process_time_ns()
                time.sleep(_SLICE)
                count = log.completed - completed
                rates[on].append(count / (time.monotonic() - began))
                cpu[on] += time.process_time_ns() - used
                ops[on] += count
        finally:
            recorder.stop()
            log.close()
    if not (ops[True] and ops[False]):
        raise Failed(f"workload {workload.name} had no successful operation: {recorder.last_error or 'none completed'}")
    return Overhead(
        workload.name,
        tuple(rates[True]),
        tuple(rates[False]),
        cpu[True] / ops[True] / 1e9,
        cpu[False] / ops[False] / 1e9,
    )


def _slice_order() -> Iterator[bool]:
    """Yield whether to record in each slice, alternating which mode comes first in a pair."""
    return itertools.cycle((True, False, False, True))


def _is_precise(recorded: Sequence[float], unrecorded: Sequence[float]) -> bool:
    return len(unrecorded) >= _MIN_PAIRS and _standard_error(recorded, unrecorded) < _TARGET_ERROR


def _standard_error(recorded: Sequence[float], unrecorded: Sequence[float]) -> float:
    differences = [off - on for on, off in zip(recorded, unrecorded, strict=True)]
    return float(statistics.stdev(differences) / len(differences) ** 0.5 / max(statistics.mean(unrecorded), 1e-9))
