"""Soak test: stress a cluster in which no service fails, and count the failures reported to Pacemaker.

It also counts needless withdrawals from HAProxy and DNS, and needless changes of the active database server.

Pacemaker's log is the authoritative source, because a killed sentinel loses its counters.
"""

from __future__ import annotations

import csv
import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from quorate.admin.workstation.progress import Progress
from quorate.cib.formats.safe_xml import parse_xml
from quorate.lab.chaos.recorder import Recorder
from quorate.lab.cluster import health
from quorate.lab.cluster.clients import Endpoint
from quorate.lab.cluster.power import PAUSED
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults import helpers, operations
from quorate.lab.healing import healed_by, retry
from quorate.lab.history import OK, HistoryLog
from quorate.lab.logs import files
from quorate.lab.logs.events import PACEMAKER, Event
from quorate.lab.workloads.base import LoadProfile
from quorate.lab.workloads.ping import PING_WORKLOADS
from quorate.lib.errors import Failed
from quorate.lib.scripts import read_script
from tests.bench.results import Table
from tests.support.lab import actions, sentinels

CLIENT_TIMEOUT = 60.0
MIN_SUCCESSES = 3
"""Successful requests required from each client before and after a phase."""
MAX_IDLE_FRACTION = 0.1
"""The CPU saturation phase is invalid if the CPUs were idle for more than this fraction of it."""
OBSERVATION_PERIOD = 5.0
"""Seconds to wait for a delayed false positive after a disturbance."""
_HEALTHY_TIMEOUT = 300.0
_SENTINEL_TIMEOUT = 180.0
_POLL_INTERVAL = 0.2
_WITHDRAWN = ": withdrawn from HAProxy and DNS"
_DATABASES = ("galera", "ndb-sql")
_SHOW_STAT = ["sh", "-c", "echo show stat | socat - /run/haproxy/admin.sock"]

_BUSY_LOOP = read_script(__name__, "busy_loop.py")


@dataclass(frozen=True)
class Settings:
    """The length of each phase. The defaults are the full test. *rate* is in requests per second per client."""

    saturation_s: float = 3600.0
    pauses: int = 10
    planned_restarts: int = 200
    rolling_restarts: int = 1
    sentinel_kills: int = 30
    kill_interval_s: float = 20.0
    rate: float = 2.0
    seed: int = 0

    def scaled(self, scale: float) -> Settings:
        """Multiply the saturation time and every count by *scale*, with a minimum of 1."""
        if scale <= 0:
            raise ValueError(f"scale must be greater than 0, not {scale}")
        counts = {
            name: max(1, round(scale * getattr(self, name)))
            for name in ("pauses", "planned_restarts", "rolling_restarts", "sentinel_kills")
        }
        return replace(self, saturation_s=max(1.0, scale * self.saturation_s), **counts)

    def pause_durations(self, shortest: float, longest: float) -> list[float]:
        """Return evenly spaced durations in seconds. The longest comes first, and pauses the active database node."""
        step = (longest - shortest) / max(1, self.pauses - 1)
        return [round(longest - number * step, 3) for number in range(self.pauses)]


@dataclass(frozen=True)
class Result:
    """The outcome of one phase.

    Attributes:
        false_positives: Asynchronous failure reports in Pacemaker's log.
        sentinel_reports: The number of reports according to the sentinels. Too low if a sentinel was killed.
        other_failures: Failed operations and fencing in Pacemaker's log.
        fail_counts: Non-zero fail counts at the end of the phase.
        withdrawals: The sentinels' log lines about instances that they took out of HAProxy and DNS.
        database_changes: Why clients had to leave the active database server, unless the phase stops it on purpose.
    """

    phase: str
    description: str
    seconds: float
    false_positives: tuple[str, ...]
    sentinel_reports: int
    other_failures: tuple[str, ...]
    fail_counts: tuple[str, ...]
    requests: int
    failed_requests: int
    withdrawals: tuple[str, ...] = ()
    database_changes: tuple[str, ...] = ()

    def failure_lines(self) -> list[str]:
        """Describe each failure in one line."""
        return [
            *(f"false positive: {event}" for event in self.false_positives),
            *(f"needless withdrawal: {line}" for line in self.withdrawals),
            *(f"needless change of the database server: {line}" for line in self.database_changes),
            *(f"other failure: {event}" for event in self.other_failures),
            *(f"fail count: {count}" for count in self.fail_counts),
        ]


def table(results: Iterable[Result]) -> Table:
    """Return one row per phase."""
    headings = (
        "phase",
        "duration",
        "false positives",
        "other failures",
        "fail counts",
        "requests",
        "failed requests",
        "withdrawals",
        "database changes",
    )
    rows = [
        [
            f"{result.phase}: {result.description}",
            format_duration(result.seconds),
            str(len(result.false_positives)),
            str(len(result.other_failures)),
            str(len(result.fail_counts)),
            str(result.requests),
            str(result.failed_requests),
            str(len(result.withdrawals)),
            str(len(result.database_changes)),
        ]
        for result in results
    ]
    return Table("Failures reported on a healthy cluster", headings, rows)


def format_duration(seconds: float) -> str:
    """Format *seconds* as, for example, ``33 min 20 s``."""
    minutes, rest = divmod(round(seconds), 60)
    return f"{minutes} min {rest:02d} s" if minutes else f"{rest} s"


def fail_counts(cib: str, ignored: Sequence[str] = ()) -> tuple[str, ...]:
    """Return ``NODE: RESOURCE#OPERATION COUNT`` for each non-zero fail count, except for *ignored* resources."""
    counts = []
    for state in parse_xml(cib).iterfind("status/node_state"):
        for pair in state.iterfind("transient_attributes//nvpair"):
            operation = (pair.get("name") or "").partition("fail-count-")[2]
            if (
                operation
                and operation.partition("#")[0].partition(":")[0] not in ignored
                and pair.get("value") not in (None, "", "0")
            ):
                counts.append(f"{state.get('uname')}: {operation} {pair.get('value')}")
    return tuple(counts)


def format_events(events: Iterable[Event]) -> tuple[str, ...]:
    """Format each event as ``HH:MM:SS NODE: TEXT``, in UTC."""
    return tuple(f"{datetime.fromtimestamp(event.wall, UTC):%H:%M:%S} {event.node}: {event.text}" for event in events)


def withdrawals(logs: Mapping[str, str]) -> tuple[str, ...]:
    """Return ``NODE: LINE`` for each withdrawal in *logs*, the text of Pacemaker's log by node."""
    return tuple(f"{node}: {line}" for node, text in logs.items() for line in text.splitlines() if _WITHDRAWN in line)


def times_marked_down(stat: str) -> dict[str, int]:
    """Return how often HAProxy has marked the active database server down, by its name, from ``show stat``."""
    rows = [row for row in csv.DictReader(stat.splitlines()) if row["svname"] != "BACKEND"]
    chosen = {row["svname"] for row in rows if row["# pxname"].endswith("-writer") and row["weight"] == "1"}
    # The majority backend comes last, so its counts are the ones that remain.
    return {
        row["svname"]: int(row["chkdown"])
        for row in rows
        if row["# pxname"].removesuffix("-majority") in _DATABASES
        and (row["svname"] in chosen if chosen else row["act"] == "1")
    }


def database_changes(
    withdrawn: Sequence[str], before: Mapping[str, Mapping[str, int]], after: Mapping[str, Mapping[str, int]]
) -> tuple[str, ...]:
    """Describe each time that the active database server lost its clients.

    *withdrawn* comes from :func:`withdrawals`. *before* and *after* have :func:`times_marked_down` for each proxy.
    """
    active = {server for counts in (*before.values(), *after.values()) for server in counts}
    return (
        *(
            line
            for line in withdrawn
            if line.partition(":")[0] in active and any(f" {name}{_WITHDRAWN}" in line for name in _DATABASES)
        ),
        *(
            f"{proxy}: HAProxy marked {server} down"
            for proxy, counts in after.items()
            for server, count in counts.items()
            for _ in range(count - before[proxy].get(server, count if before[proxy] else 0))
        ),
        *(
            f"{proxy}: HAProxy left {server}"
            for proxy, counts in after.items()
            for server in before[proxy]
            if counts and server not in counts
        ),
    )


def _read_proxies(lab: ClusterUnderTest) -> dict[str, dict[str, int]]:
    """Return :func:`times_marked_down` by node. It is empty for a node without HAProxy."""
    return {node: times_marked_down(lab.exec(node, _SHOW_STAT, check=False).out) for node in lab.nodes}


def idle_fraction(before: str, after: str) -> float:
    """Return the fraction of CPU time spent idle or in I/O wait between two readings of ``/proc/stat``."""
    first, last = (_cpu_ticks(text) for text in (before, after))
    spent = [b - a for a, b in zip(first, last, strict=True)]
    _user, _nice, _system, idle, iowait, *_ = spent
    return (idle + iowait) / max(1, sum(spent))


def _cpu_ticks(text: str) -> list[int]:
    """Return user, nice, system, idle, iowait, irq, softirq and steal. Guest time is included in user."""
    return [int(field) for field in text.splitlines()[0].split()[1:9]]


@contextmanager
def saturate_cpus(seconds: float, cores: int = 0) -> Iterator[list[int]]:
    """Run one busy loop per core at normal priority for the duration of the block. Yield their PIDs."""
    argv = [sys.executable, "-I", "-S", "-c", _BUSY_LOOP, str(int(seconds) + 120)]
    loops: list[subprocess.Popen[bytes]] = []
    try:
        for _ in range(cores or os.cpu_count() or 1):
            loops.append(subprocess.Popen(argv, stdin=subprocess.DEVNULL))
        yield [loop.pid for loop in loops]
    finally:
        for loop in loops:
            loop.send_signal(signal.SIGKILL)
        for loop in loops:
            loop.wait()


def _run_cpu_saturation(lab: ClusterUnderTest, settings: Settings, progress: Progress) -> str:
    stat = Path("/proc/stat")
    with saturate_cpus(settings.saturation_s) as loops:
        before = stat.read_text(encoding="ascii")
        time.sleep(settings.saturation_s)
        idle = idle_fraction(before, stat.read_text(encoding="ascii"))
    if idle > MAX_IDLE_FRACTION:
        raise Failed(f"could not saturate the CPUs: they were idle for {idle:.0%} of the phase")
    return f"{len(loops)} busy processes, {idle:.1%} idle"


@contextmanager
def fencing_off(lab: ClusterUnderTest) -> Iterator[None]:
    """Set ``stonith-enabled=false`` for the duration of the block, then restore the previous value."""
    option = ["crm_attribute", "--type", "crm_config", "--name", "stonith-enabled"]
    before = operations.run_on_any_node(lab, [*option, "--query", "--quiet", "--default", "true"]).strip()
    with healed_by(partial(retry, partial(operations.run_on_any_node, lab, [*option, "--update", before]))):
        operations.run_on_any_node(lab, [*option, "--update", "false"])
        yield


def _run_node_pauses(limits: tuple[float, float], lab: ClusterUnderTest, settings: Settings, progress: Progress) -> str:
    shortest, longest = limits
    with fencing_off(lab):
        for number, seconds in enumerate(settings.pause_durations(shortest, longest)):
            node = lab.nodes[number % len(lab.nodes)]
            progress.detail(f"{node} for {seconds:.2f} s")
            with healed_by(partial(helpers.unfreeze, lab, node)):
                helpers.freeze(lab, node)
                frozen = time.monotonic()
                if lab.power.state(node).status != PAUSED:
                    raise Failed(f"could not pause the container of node {node}")
                time.sleep(max(0.0, seconds - (time.monotonic() - frozen)))
            time.sleep(OBSERVATION_PERIOD)
            health.wait_serving(lab, _HEALTHY_TIMEOUT)
    return f"{settings.pauses} pauses of up to {longest:g} s"


def _run_planned_restarts(lab: ClusterUnderTest, settings: Settings, progress: Progress) -> str:
    rng = random.Random(settings.seed)
    # Include clones with third-party agents, which do not notify the sentinel before a stop.
    clones = [clone for clone in lab.clones() if clone != sentinels.CLONE]
    done = 0
    for batch in random_batches(clones, lab.nodes, settings.planned_restarts, rng):
        stop_and_start(lab, batch)
        done += len(batch)
        progress.detail(
            f"{done} of {settings.planned_restarts}: {', '.join(f'{clone} on {node}' for clone, node in batch)}"
        )
    return f"{settings.planned_restarts} planned stops and starts"


Instances = Sequence[tuple[str, str]]
"""Clone instances as (clone ID, node name) pairs."""


def random_batches(clones: Sequence[str], nodes: Sequence[str], number: int, rng: random.Random) -> Iterator[Instances]:
    """Yield *number* random instances in batches, selecting every clone equally often.

    No clone or node occurs twice in a batch, so stopping a batch leaves every service available.
    """
    remaining: list[str] = []
    while number:
        remaining = remaining or rng.sample(clones, len(clones))
        size = min(number, len(nodes), len(remaining))
        yield list(zip(remaining[:size], rng.sample(nodes, size), strict=True))
        remaining = remaining[size:]
        number = number - size


def stop_and_start(lab: ClusterUnderTest, instances: Instances) -> None:
    """Ban *instances*, wait until they have stopped, clear the bans, and wait until the lab is healthy."""
    with healed_by(*(partial(retry, partial(_clear_ban, lab, *instance)) for instance in instances)):
        for clone, node in instances:
            operations.run_on_any_node(lab, ["crm_resource", "--ban", "--resource", clone, "--node", node])
        for clone, node in instances:
            operations.await_state(f"{clone} stopped on {node}", partial(_is_stopped, lab, clone, node))
    lab.wait_healthy(_HEALTHY_TIMEOUT)


def _clear_ban(lab: ClusterUnderTest, clone: str, node: str) -> None:
    operations.run_on_any_node(lab, ["crm_resource", "--clear", "--resource", clone, "--node", node])


def _is_stopped(lab: ClusterUnderTest, clone: str, node: str) -> bool:
    return node not in operations.active_nodes(lab, clone)


def _run_rolling_restarts(lab: ClusterUnderTest, settings: Settings, progress: Progress) -> str:
    for number in range(settings.rolling_restarts):
        with operations.RollingRestart(strict=True).inject(lab, random.Random(settings.seed + number)) as injected:
            progress.detail(injected.message)
    return f"{settings.rolling_restarts} rolling restart{'s' if settings.rolling_restarts > 1 else ''}"


def _run_sentinel_kills(lab: ClusterUnderTest, settings: Settings, progress: Progress) -> str:
    for number in range(settings.sentinel_kills):
        node = lab.nodes[number % len(lab.nodes)]
        started = time.monotonic()
        sentinels.kill(lab, node)
        progress.detail(f"{number + 1} of {settings.sentinel_kills}: {node}")
        time.sleep(max(0.0, settings.kill_interval_s - (time.monotonic() - started)))
    sentinels.await_watching(lab, timeout=_SENTINEL_TIMEOUT)
    return f"{settings.sentinel_kills} sentinel kills, {settings.kill_interval_s:g} s apart"


@dataclass(frozen=True)
class Phase:
    """A disturbance that must not be reported as a service failure. *run* returns a description of what it did."""

    name: str
    run: Callable[[ClusterUnderTest, Settings, Progress], str]
    needs_sentinel: bool = False
    stops_database: bool = False


PHASES = (
    Phase("cpu-saturation", _run_cpu_saturation),
    Phase("node-pause", partial(_run_node_pauses, (0.5, 1.5))),
    # The server may be withdrawn during such a pause. Its clients then move, but nothing may restart.
    Phase("long-node-pause", partial(_run_node_pauses, (2.0, 3.0)), stops_database=True),
    Phase("planned-restart", _run_planned_restarts, stops_database=True),
    Phase("rolling-restart", _run_rolling_restarts, stops_database=True),
    Phase("sentinel-kill", _run_sentinel_kills, needs_sentinel=True),
)


def measure(
    lab: ClusterUnderTest,
    settings: Settings,
    progress: Progress | None = None,
    phases: Sequence[Phase] = PHASES,
    on_result: Callable[[Result], None] | None = None,
) -> list[Result]:
    """Run the phases under light client load, calling *on_result* after each one.

    The caller must hold the lab's lock. Raises Failed if a disturbance did not take effect or a client cannot reach its
    service.
    """
    progress = progress or Progress()
    has_sentinel = sentinels.is_configured(lab)
    results = []
    for phase in phases:
        if phase.needs_sentinel and not has_sentinel:
            continue
        with progress.step(phase.name):
            results.append(_measure_phase(lab, phase, settings, progress, has_sentinel))
        if on_result is not None:
            on_result(results[-1])
    return results


def _measure_phase(
    lab: ClusterUnderTest, phase: Phase, settings: Settings, progress: Progress, has_sentinel: bool
) -> Result:
    health.wait_serving(lab, _HEALTHY_TIMEOUT)
    lab.cleanup()
    health.wait_serving(lab, _HEALTHY_TIMEOUT)
    if has_sentinel:
        sentinels.await_watching(lab)
    # Failures of the sentinel resource itself are expected, because one phase kills it.
    ignored = (sentinels.RESOURCE,)
    with tempfile.TemporaryDirectory(dir=lab.folder) as folder, _clients(lab, settings, Path(folder)) as recorders:
        counters_before = _report_counters(lab) if has_sentinel else {}
        log_positions = {node: actions.log_position(lab, node) for node in lab.nodes}
        proxies_before = _read_proxies(lab)
        wall = time.time()
        started = time.monotonic()
        description = phase.run(lab, settings, progress)
        seconds = time.monotonic() - started
        time.sleep(OBSERVATION_PERIOD)
        health.wait_serving(lab, _HEALTHY_TIMEOUT)
        ok_counts = {recorder.workload.name: recorder.ok_count for recorder in recorders}
        _await_success(recorders, ok_counts)
    events = [event for node in lab.nodes for event in actions.events_since(lab, node, log_positions[node], wall)]
    ops = [op for recorder in recorders for op in recorder.ops]
    logs = {node: files.read(lab, node, (PACEMAKER,), log_positions[node]) for node in lab.nodes}
    withdrawn = withdrawals({node: "".join(texts.values()) for node, texts in logs.items()})
    if phase.stops_database:
        withdrawn = tuple(line for line in withdrawn if "(non-Primary)" not in line)
    return Result(
        phase=phase.name,
        description=description,
        seconds=seconds,
        false_positives=format_events(actions.reported_failures(events)),
        sentinel_reports=_count_new_reports(counters_before, _report_counters(lab)) if has_sentinel else 0,
        other_failures=format_events(actions.other_failures(events, ignored)),
        fail_counts=fail_counts(lab.cib(), ignored),
        requests=len(ops),
        failed_requests=sum(op.outcome != OK for op in ops),
        withdrawals=withdrawn,
        database_changes=()
        if phase.stops_database
        else database_changes(withdrawn, proxies_before, _read_proxies(lab)),
    )


def _report_counters(lab: ClusterUnderTest) -> dict[str, tuple[int, int]]:
    """Return (PID, number of failures reported) for the sentinel on each node."""
    statuses = (sentinels.await_status(lab, node) for node in lab.nodes)
    return {status.node: (status.pid, status.reported) for status in statuses}


def _count_new_reports(before: Mapping[str, tuple[int, int]], after: Mapping[str, tuple[int, int]]) -> int:
    """Count the reports between two readings. A sentinel with a new PID has restarted its counter from 0."""
    total = 0
    for node, (pid, reported) in after.items():
        previous_pid, count = before.get(node, (0, 0))
        total += reported - count if previous_pid == pid else reported
    return total


@contextmanager
def _clients(lab: ClusterUnderTest, settings: Settings, folder: Path) -> Iterator[list[Recorder]]:
    """Run a light client for every service. The block starts once each client has had successful requests."""
    endpoints = [Endpoint.of(lab, node) for node in lab.nodes]
    clones = lab.clones()
    workloads = [
        workload for workload in (create() for create in PING_WORKLOADS) if f"{workload.service}-clone" in clones
    ]
    for workload in workloads:
        workload.prepare(lab)
    with HistoryLog(folder / "history.jsonl", {"lab": lab.name}) as log:
        profile = LoadProfile(settings.rate, workers=2)
        recorders = [Recorder(log, workload, endpoints, profile) for workload in workloads]
        try:
            for recorder in recorders:
                recorder.start()
            _await_success(recorders, {})
            yield recorders
        finally:
            for recorder in recorders:
                recorder.halt()
            for recorder in recorders:
                recorder.stop()


def _await_success(recorders: Sequence[Recorder], before: Mapping[str, int]) -> None:
    """Wait until each client has MIN_SUCCESSES more successes than in *before*. Raises Failed on timeout."""
    deadline = time.monotonic() + CLIENT_TIMEOUT
    while waiting := [
        recorder for recorder in recorders if recorder.ok_count < before.get(recorder.workload.name, 0) + MIN_SUCCESSES
    ]:
        if time.monotonic() > deadline:
            reason = waiting[0].last_error or "no request completed"
            raise Failed(
                f"too few requests to {waiting[0].workload.service} succeeded within {CLIENT_TIMEOUT:.0f} s: {reason}"
            )
        time.sleep(_POLL_INTERVAL)
