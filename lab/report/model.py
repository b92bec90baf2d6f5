"""The data model of a report, and reading and writing it as ``report.json``."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from math import inf, isfinite
from pathlib import Path, PurePosixPath
from typing import Any

import msgspec

from quorate.cib.formats.files import write_atomically
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict, worst
from quorate.lab.checkers.failover import DEADLINE, GOAL
from quorate.lab.report import format_1
from quorate.lab.workloads.rpc import STOCK_RPC
from quorate.lib.errors import Failed, Problem

FORMAT = 2
"""The file format version. Increase it when the meaning of a field changes."""
FILE = "report.json"
PLACEMENT = "placement of resources"
"""The subject of a weakness that can interrupt any service."""


@dataclass(frozen=True)
class Machine:
    """The lab host: CPU *cores*, *memory* in GiB, and the versions of the kernel and the container engine."""

    cores: int
    memory: float
    kernel: str
    engine: str

    def describe(self) -> dict[str, str]:
        """Return display labels and formatted values."""
        return {
            "CPU": f"{self.cores} cores",
            "memory": f"{self.memory:.1f} GiB",
            "kernel": self.kernel,
            "container engine": self.engine,
        }


@dataclass(frozen=True)
class Header:
    """The environment of a run.

    *date* is ISO 8601 in UTC. *commit* is empty outside a Git checkout. *versions* are those of the nodes' packages.
    *agents* maps each service to its resource agent (``class:provider:type``). *peer* names the alternative, such as
    keepalived, that replaced Quorate in this run, if any.
    """

    date: str
    quorate: str
    commit: str
    machine: Machine
    versions: Mapping[str, str]
    topology: str
    agents: Mapping[str, str]
    seed: int | None = None
    peer: str = ""

    @property
    def peer_note(self) -> str:
        """A note about the alternative, such as keepalived, that replaced Quorate in this run, or an empty string."""
        if not self.peer:
            return ""
        return (
            f"The peer is the lab with {self.peer} and HAProxy, set as Kolla-Ansible sets them. "
            "It is not Kolla itself, so only the APIs are judged."
        )

    @property
    def display_date(self) -> str:
        return self.date.replace("T", " ").replace("Z", " UTC")

    @property
    def code_version(self) -> str:
        return f"quorate {self.quorate} ({self.commit})" if self.commit else f"quorate {self.quorate}"


@dataclass(frozen=True)
class Latencies:
    """The number of successful requests in one phase of a run, and their latency percentiles (s)."""

    ok: int = 0
    p50: float | None = None
    p95: float | None = None
    p99: float | None = None


@dataclass(frozen=True)
class Outage:
    """The measure of an outage in a report of format 1, which has no failover time.

    *downtime* is the seconds from the first error to the last. *gap* is the longest time (s) without a success, which
    began *gap_at* seconds after the start of the run.
    """

    downtime: float
    gap: float
    gap_at: float


@dataclass(frozen=True)
class WorkloadStats:
    """The availability of one workload.

    Attributes:
        requests: All operations of the run.
        failed, unknown: The operations since the fault that failed, and that are indeterminate.
        judged: The requests since the fault on which the failover time rests. Without such requests, nothing was
            measured.
        slow, bad, stray: The judged requests that were slow, that were bad, and that were bad but are tolerated.
        failover_s, return_s: The times of the worst client. None if its requests did not become good again.
        outage: Only in a report of format 1, which has no judged requests.
    """

    workload: str
    requests: int
    failed: int
    unknown: int
    failed_before_fault: int
    judged: int
    slow: int
    bad: int
    stray: int
    failover_s: float | None
    return_s: float | None
    before: Latencies
    during: Latencies
    after: Latencies
    outage: Outage | None = None

    @property
    def errors(self) -> int:
        """Failed and indeterminate requests since the fault."""
        return self.failed + self.unknown

    @property
    def failover_time(self) -> float:
        """The failover time in seconds, or infinity if the requests did not become good again.

        *failover_s* stores infinity as None, because JSON has no infinity.
        """
        return inf if self.failover_s is None else self.failover_s

    @property
    def return_time(self) -> float:
        """The return time in seconds, or infinity if the requests did not become good again.

        *return_s* stores infinity as None, because JSON has no infinity.
        """
        return inf if self.return_s is None else self.return_s


@dataclass(frozen=True)
class ClusterEvent:
    """An event from the cluster's logs, *t* seconds after the start of the run."""

    t: float
    kind: str
    node: str
    text: str


@dataclass(frozen=True)
class Entry:
    """The result of one scenario.

    Attributes:
        folder: The scenario's directory, relative to the report's.
        began: Start of the run, ISO 8601 in UTC.
        injected: The fault's confirmation message; empty if it was not confirmed.
        value: The overall verdict.
        error: Why the run was aborted, if it was.
        marks: Start of each phase, in seconds since *began*.
        detected_s, first_recovered_s, all_recovered_s: Seconds from the fault until the cluster detected it, until the
            first affected instance recovered, and until all had. None if that never happened.
        lab_rebuilt_reason: Why the lab was rebuilt before this scenario, if it was.
        fault_at: When the fault took effect, in seconds since *began*. The failover time counts from here.
        limit: The limit in seconds for the failover time and the return time, or None.
        deadline, per_node, everywhere: As in the scenario.
        known_failure: What is known about this failure, if it is a listed known failure.
        rebooted: The nodes that were rebooted, by the fault or by the cluster. None if that was not recorded.
    """

    name: str
    description: str
    folder: str
    began: str
    seed: int
    fault: str
    injected: str
    nodes: tuple[str, ...]
    value: str
    expect: str
    error: str
    marks: Mapping[str, float]
    detected_s: float | None
    first_recovered_s: float | None
    all_recovered_s: float | None
    verdicts: tuple[Verdict, ...]
    workloads: tuple[WorkloadStats, ...]
    events: tuple[ClusterEvent, ...]
    lab_rebuilt_reason: str = ""
    fault_at: float | None = None
    limit: float | None = None
    deadline: float = DEADLINE
    per_node: tuple[str, ...] = ()
    everywhere: bool = False
    known_failure: str = ""
    rebooted: tuple[str, ...] | None = None

    def __post_init__(self) -> None:
        folder = PurePosixPath(self.folder)
        if folder.is_absolute() or ".." in folder.parts:
            raise ValueError("`folder` must be inside the report directory")
        for value in (self.value, self.expect, *(verdict.value for verdict in self.verdicts)):
            if value not in (VALID, INVALID, UNKNOWN):
                raise ValueError(f"A verdict must be valid, invalid or unknown, got {value!r}")

    @property
    def expected(self) -> bool:
        return self.value == self.expect

    @property
    def judged(self) -> tuple[WorkloadStats, ...]:
        """The workloads that were measured, without the workload that runs only for comparison."""
        if not self.injected:
            return ()
        return tuple(stats for stats in self.workloads if stats.judged and stats.workload != STOCK_RPC)

    @property
    def slowest_failover(self) -> WorkloadStats | None:
        """The workload with the longest failover time, or None if none was measured."""
        return max(self.judged, key=lambda stats: (stats.failover_time, stats.bad), default=None)

    @property
    def failover_time(self) -> float | None:
        """The longest failover time of any workload, in seconds.

        It is infinite if the requests did not become good again, and None if no workload was measured.
        """
        return max((stats.failover_time for stats in self.judged), default=None)

    @property
    def return_time(self) -> float | None:
        """The longest return time of any workload, in seconds.

        It is infinite if the requests did not become good again, and None if no workload was measured.
        """
        return max((stats.return_time for stats in self.judged), default=None)

    @property
    def misses_goal(self) -> bool:
        """Whether the failover time is within the limit, but above the goal."""
        return self.limit is not None and GOAL < (self.failover_time or 0) <= self.limit

    @property
    def lost(self) -> int | None:
        """Acknowledged items that were lost, summed over all checkers; None if no checker counts them."""
        return self._total("lost")

    @property
    def reboots(self) -> int | None:
        """How many nodes were rebooted, or None if that was not recorded."""
        return None if self.rebooted is None else len(self.rebooted)

    @property
    def written(self) -> int:
        """The number of acknowledged rows, messages, tokens and Nova objects that the checkers have looked for."""
        return sum(self._total(metric) or 0 for metric in ("acknowledged", "confirmed", "issued", "created"))

    @property
    def duplicated(self) -> int | None:
        """Duplicated items, summed over all checkers; None if no checker counts them."""
        return self._total("duplicated")

    def _total(self, metric: str) -> int | None:
        values = [verdict.metrics.get(metric) for verdict in self.verdicts]
        numbers = [value for value in values if isinstance(value, int)]
        return sum(numbers) if numbers else None


@dataclass(frozen=True)
class Weakness:
    """A setting that defeats a failover of *subject*, which is a service or ``fencing``. *code* names its kind."""

    code: str
    subject: str
    message: str


@dataclass(frozen=True)
class Report:
    """A report of one run.

    *skipped* has the reason for each scenario that could not run. The run ended before the scenarios in *unfinished*.
    """

    header: Header
    entries: tuple[Entry, ...]
    weaknesses: tuple[Weakness, ...] = ()
    skipped: Mapping[str, str] = field(default_factory=dict)
    unfinished: tuple[str, ...] = ()

    @property
    def passed(self) -> bool:
        """Whether every planned scenario had its expected verdict, and no weakness was found."""
        return all(entry.expected for entry in self.entries) and not self.weaknesses and not self.unfinished

    @property
    def value(self) -> str:
        return worst([entry.value for entry in self.entries])

    @property
    def workloads(self) -> tuple[str, ...]:
        """Every workload of any scenario, in the order in which they first appear."""
        return tuple(dict.fromkeys(stats.workload for entry in self.entries for stats in entry.workloads))


def write_report(folder: Path, report: Report) -> Path:
    """Write ``report.json`` in *folder* atomically and return its path. Raises :class:`Failed`."""
    document = _to_json({"format": FORMAT, **asdict(report)})
    text = json.dumps(document, indent=1, ensure_ascii=True, allow_nan=False) + "\n"
    return save(folder / FILE, text)


def _to_json(value: Any) -> Any:
    """Convert *value* to JSON types. A checker's metrics may include sets, infinities and arbitrary objects."""
    if isinstance(value, Mapping):
        return {str(key): _to_json(inner) for key, inner in value.items()}
    if isinstance(value, set | frozenset):
        return sorted((_to_json(inner) for inner in value), key=repr)
    if isinstance(value, list | tuple):
        return [_to_json(inner) for inner in value]
    if isinstance(value, float):
        return value if isfinite(value) else str(value)
    return value if value is None or isinstance(value, str | int) else str(value)


def save(path: Path, text: str) -> Path:
    """Write one file of a report, and return *path*. A write error raises :class:`Failed`: it is no input error."""
    try:
        write_atomically(path, text, parents=True)
    except Problem as error:
        raise Failed(str(error)) from None
    return path


@dataclass(frozen=True)
class _Version:
    format: int


def read_report(folder: Path) -> Report:
    """Read ``report.json`` in *folder*. Raises :class:`Problem`, naming the line or JSON path, if it is malformed."""
    path = folder / FILE
    try:
        # Unlike msgspec's parser, the json module reports line numbers and accepts the lone surrogates found in logs.
        # Non-finite numbers become strings, which validation then rejects with their path.
        text = path.read_text(encoding="utf-8")
        document = json.loads(text, parse_constant=str, parse_float=lambda number: _to_json(float(number)))
        version = msgspec.convert(document, _Version).format
        if version > FORMAT:
            raise Problem(f"{path}: format {version} is newer than this version of quorate, which reads up to {FORMAT}")
        if version < FORMAT:
            format_1.upgrade(document)
        return msgspec.convert(document, Report)
    except msgspec.ValidationError as error:
        raise Problem(f"{path}: {error}") from None
    except FileNotFoundError:
        raise Problem(f"{folder}: not a report directory: {FILE} is missing") from None
    except OSError as error:
        raise Problem(f"{path}: cannot be read: {error.strerror or error}") from None
    except UnicodeDecodeError:
        raise Problem(f"{path}: invalid chaos report: not UTF-8 text") from None
    except json.JSONDecodeError as error:
        raise Problem(f"{path}:{error.lineno}: not JSON: {error.msg}") from None
    except RecursionError:
        raise Problem(f"{path}: invalid chaos report: nested too deeply") from None
