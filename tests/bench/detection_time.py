"""Measure the time from a service's crash or hang until Pacemaker reacts, and until the service recovers.

Timestamps come from Pacemaker's log, so the benchmark can poll rarely without losing precision.
"""

from __future__ import annotations

import json
import random
import time
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path

import msgspec

from quorate.admin.progress import Progress
from quorate.lab.cluster import health
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults import helpers
from quorate.lab.faults.process import Processes
from quorate.lab.healing import healed_by
from quorate.lab.services import BASE_SERVICES, Service
from quorate.lib.errors import Failed, Problem
from tests.bench.availability import Availability, poll_service
from tests.bench.results import Stats, Table
from tests.support.lab import actions, sentinels
from tests.support.lab.actions import RecoveryTimes

DETECTION_TIMEOUT = 180.0
"""Seconds for Pacemaker to begin recovery."""
RECOVERY_TIMEOUT = 300.0
"""Seconds for the service to become healthy again."""
POLLING_JITTER = 10.0
"""Maximum random delay before a failure, in seconds. It spreads the failures over the monitor interval."""
SENTINEL_JITTER = 1.0
"""The corresponding delay with the sentinel, which checks about once a second."""
CRASH_LOOP_FAILURES, CRASH_LOOP_WINDOW = 3, 130.0
"""The sentinel treats more failures of one instance than this, within this many seconds, as a crash loop."""
_RESIGNAL_PERIOD = 0.1
_CONNECT_INTERVAL, _CONNECT_TIMEOUT = 0.05, 0.5
_POLL_INTERVAL = 1.0
_SENTINEL_TIMEOUT = 60.0


@dataclass(frozen=True)
class Target:
    """The processes of the resource *name*. *service* is None if its port is unreachable from outside the node."""

    name: str
    user: str
    commands: tuple[str, ...]
    service: Service | None = None

    @property
    def clone(self) -> str:
        return f"{self.name}-clone"

    @property
    def processes(self) -> Processes:
        return Processes.of(self.service) if self.service else Processes(self.user, self.commands)


TARGETS = (
    *(Target(service.name, service.user, service.commands, service) for service in BASE_SERVICES),
    # HAProxy listens on the loopback interface only.
    Target("haproxy", "", ("haproxy",)),
)


@dataclass(frozen=True)
class Settings:
    """Fail each of *services* (default: all) *rounds* times, with SIGSTOP if *stop* is set, else SIGKILL."""

    rounds: int = 3
    stop: bool = False
    services: tuple[str, ...] = ()
    jitter: float = POLLING_JITTER
    seed: int = 0


@dataclass(frozen=True)
class Detection:
    """The timeline of one failure, in seconds since the last process exited or SIGSTOP was sent.

    Attributes:
        reported_s: The sentinel reported the failure. None if a recurring monitor detected it first.
        detected_s: Pacemaker began its first recovery action. 0 if that was before the last process exited.
        recovered_s: The resource was started and the service responded.
        start_s: The start action began, if logged. The remaining time is the service's own startup.
    """

    service: str
    node: str
    reported_s: float | None
    detected_s: float
    recovered_s: float
    start_s: float | None = None


@dataclass(frozen=True)
class Summary:
    """Statistics over the :class:`Detection` results of one service."""

    service: str
    failures: int
    reported_by_sentinel: int
    detected_s: Stats
    recovered_s: Stats
    start_s: Stats | None


@dataclass(frozen=True)
class Run:
    """The results of one benchmark run, which can be saved and compared with other runs."""

    label: str
    signal: str
    detections: tuple[Detection, ...]


def summarize(detections: Iterable[Detection]) -> list[Summary]:
    """Return one summary per service, in order of first appearance."""
    by_service: dict[str, list[Detection]] = defaultdict(list)
    for detection in detections:
        by_service[detection.service].append(detection)
    return [_summarize_service(service, group) for service, group in by_service.items()]


def _summarize_service(service: str, detections: Sequence[Detection]) -> Summary:
    starts = [detection.start_s for detection in detections if detection.start_s is not None]
    return Summary(
        service,
        failures=len(detections),
        reported_by_sentinel=sum(detection.reported_s is not None for detection in detections),
        detected_s=Stats.of(detection.detected_s for detection in detections),
        recovered_s=Stats.of(detection.recovered_s for detection in detections),
        start_s=Stats.of(starts) if starts else None,
    )


def table(run: Run) -> Table:
    """Return one row per service."""
    rows = []
    for summary in summarize(run.detections):
        times = [_cell(summary.detected_s, 3), _cell(summary.start_s, 3), _cell(summary.recovered_s, 2)]
        rows.append([summary.service, str(summary.failures), str(summary.reported_by_sentinel), *times])
    headings = ("service", "failures", "reported by sentinel", "recovery begins", "start begins", "recovered")
    return Table(f"Seconds after SIG{run.signal} (median / max): {run.label}", headings, rows)


def comparison_table(runs: Sequence[Run]) -> Table:
    """Return one row per service, with the detection and recovery times of *runs* side by side."""
    headings = ["service", *(f"{run.label}: {event}" for event in ("recovery begins", "recovered") for run in runs)]
    by_run = [{summary.service: summary for summary in summarize(run.detections)} for run in runs]
    rows = []
    for service in dict.fromkeys(name for by_service in by_run for name in by_service):
        summaries = [by_service.get(service) for by_service in by_run]
        detected = [_cell(summary.detected_s, 3) if summary else "-" for summary in summaries]
        recovered = [_cell(summary.recovered_s, 2) if summary else "-" for summary in summaries]
        rows.append([service, *detected, *recovered])
    return Table(f"Seconds after SIG{runs[0].signal} (median / max)", headings, rows)


def _cell(stats: Stats | None, digits: int) -> str:
    return f"{stats.median:.{digits}f} / {stats.max:.{digits}f}" if stats else "-"


def save(path: Path, run: Run) -> None:
    """Write *run* to *path* as JSON, creating parent directories."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(asdict(run), indent=1) + "\n", encoding="utf-8")


def load(path: Path) -> Run:
    """Read a file written by :func:`save`. Raises Problem if it is unreadable or malformed."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=Run)
    except OSError as error:
        raise Problem(f"{path}: cannot be read: {error.strerror or error}") from None
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise Problem(f"{path}: not a result file written by --save: {error}") from None


def relative_times(
    target: str, node: str, times: RecoveryTimes, origin: float, responded_at: float | None
) -> Detection:
    """Convert the Unix timestamps of a completed recovery to seconds since the failure at *origin*."""
    assert times.begun is not None, "recovery has not begun"
    assert times.up is not None, "recovery has not finished"
    healthy = max(times.up, responded_at or 0.0)
    return Detection(
        target,
        node,
        None if times.reported is None or times.reported > times.begun else _elapsed(times.reported, origin),
        _elapsed(times.begun, origin),
        _elapsed(healthy, origin),
        None if times.starting is None else _elapsed(times.starting, origin),
    )


def _elapsed(wall: float, origin: float) -> float:
    return round(max(0.0, wall - origin), 3)


def crash_loop_delay(failure_times: Sequence[float], now: float) -> float:
    """Return the seconds to wait so that the sentinel does not treat one more failure as a crash loop."""
    recent = sorted(at for at in failure_times if now - at < CRASH_LOOP_WINDOW)
    return recent[-CRASH_LOOP_FAILURES] + CRASH_LOOP_WINDOW - now if len(recent) >= CRASH_LOOP_FAILURES else 0.0


def select_targets(lab: ClusterUnderTest, names: Sequence[str]) -> list[Target]:
    """Return the named targets, or all of the lab's services. Raises Problem for an unknown name."""
    clones = lab.clones()
    known = {target.name: target for target in TARGETS if target.clone in clones}
    if unknown := [name for name in names if name not in known]:
        raise Problem(f"unknown service {unknown[0]!r}; this lab has: {', '.join(known)}")
    return [known[name] for name in dict.fromkeys(names)] or [target for target in known.values() if target.service]


def measure(lab: ClusterUnderTest, settings: Settings, progress: Progress | None = None) -> list[Detection]:
    """Fail one service at a time, rotating through the nodes and waiting for full recovery in between.

    The caller must hold the lab's lock. Raises Failed if detection or recovery times out.
    """
    progress = progress or Progress()
    targets = select_targets(lab, settings.services)
    has_sentinel = sentinels.is_configured(lab)
    jitter = min(settings.jitter, SENTINEL_JITTER) if has_sentinel else settings.jitter
    rng = random.Random(settings.seed)
    failure_times: dict[tuple[str, str], list[float]] = defaultdict(list)
    detections = []
    for number in range(settings.rounds):
        with progress.step(f"round {number + 1} of {settings.rounds}"):
            for index, target in enumerate(targets):
                node = lab.nodes[(number + index) % len(lab.nodes)]
                previous = failure_times[(target.name, node)]
                progress.detail(f"{target.name} on {node}")
                time.sleep(max(crash_loop_delay(previous, time.monotonic()), rng.uniform(0, jitter)))
                if has_sentinel:
                    sentinels.await_watching(lab, [node], [target.name], _SENTINEL_TIMEOUT)
                previous.append(time.monotonic())
                detection = measure_detection(lab, target, node, stop=settings.stop)
                detections.append(detection)
                progress.detail(
                    f"{target.name} on {node}: detected in {detection.detected_s:.3f} s, recovered in "
                    f"{detection.recovered_s:.2f} s"
                )
                health.wait_serving(lab)
            # A cleanup triggers probes on every node. Once per round is enough: no instance fails twice in a round.
            reset_failures(lab)
    return detections


def reset_failures(lab: ClusterUnderTest) -> None:
    """Wait for a healthy lab and clear its fail counts, so that they do not add up to migration-threshold."""
    health.wait_serving(lab)
    lab.cleanup()
    health.wait_serving(lab)


def measure_detection(lab: ClusterUnderTest, target: Target, node: str, *, stop: bool = False) -> Detection:
    """Kill *target* on *node*, or suspend it if *stop* is set, and time its recovery. Raises Failed on timeout."""
    log_position = actions.log_position(lab, node)
    signal = "STOP" if stop else "KILL"
    healing = (
        [partial(helpers.retry_while_powered, lab, node, partial(target.processes.resume, lab, node))] if stop else []
    )
    with healed_by(*healing):
        # Look for surviving processes only briefly, or the restarted service would be signalled too.
        signalled = target.processes.send_signal(lab, node, signal, respawn_window=_RESIGNAL_PERIOD)
        origin = signalled.sent if stop else signalled.confirmed
        with (
            poll_service(lab, target.service, [node], _CONNECT_INTERVAL, _CONNECT_TIMEOUT, until_up=True)
            if target.service
            else nullcontext(Availability(()))
        ) as availability:
            times = _wait_for_recovery(lab, target, node, log_position, signalled.sent, availability, f"SIG{signal}")
    return relative_times(target.name, node, times, origin, availability.available_since())


def _wait_for_recovery(
    lab: ClusterUnderTest,
    target: Target,
    node: str,
    log_position: Mapping[str, int],
    sent: float,
    availability: Availability,
    signal: str,
) -> RecoveryTimes:
    """Wait until the service responds and the lab is healthy. Return the times logged since *sent* (Unix time)."""
    began = time.monotonic()
    while True:
        # Sleep first: reading the log would take CPU time from the recovery that is just beginning.
        time.sleep(_POLL_INTERVAL)
        times = actions.recovery_times(actions.events_since(lab, node, log_position, sent), target.name, node, sent)
        elapsed = time.monotonic() - began
        if times.begun is None:
            if elapsed > DETECTION_TIMEOUT:
                raise Failed(
                    f"{target.name} on {node}: Pacemaker did not react to {signal} within {DETECTION_TIMEOUT:.0f} s"
                )
        elif times.up is not None and not availability.unresponsive_nodes() and not lab.health_problems():
            # Read the log again: the resource may have been promoted or stopped in the meantime.
            times = actions.recovery_times(actions.events_since(lab, node, log_position, sent), target.name, node, sent)
            if times.up is not None:
                return times
        elif elapsed > RECOVERY_TIMEOUT:
            fallback = "not responding" if availability.unresponsive_nodes() else "not started"
            reason = "; ".join(lab.health_problems()) or fallback
            raise Failed(f"{target.name} on {node}: not healthy {RECOVERY_TIMEOUT:.0f} s after {signal}: {reason}")
