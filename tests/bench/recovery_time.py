"""Compare how quickly one service recovers under the resource agents of different topologies.

The topologies alternate on the same nodes, with all other services stopped, so that only the agents differ.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from quorate.admin.cluster_health import clones_of
from quorate.admin.progress import Progress
from quorate.cib.generate.xml import render_cib
from quorate.cib.safe_xml import parse_xml
from quorate.cib.topology.build import build
from quorate.lab import paths
from quorate.lab.cluster import health, ndb
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.docker.restore import reset_brokers
from quorate.lab.faults import helpers
from quorate.lab.faults.process import Processes
from quorate.lab.healing import healed_by, retry
from quorate.lab.layout import read_topology, subnet_of
from quorate.lab.services import Service
from quorate.lib.errors import Failed, Problem
from tests.bench.availability import poll_service
from tests.bench.results import Stats, Table
from tests.support.lab import actions, sentinels
from tests.support.lab.cib import remove_clones

START, KILL, RESTART, POWER_OFF, OUTAGE = "first-start", "kill", "restart", "power-off", "total-outage"
CASES = (START, KILL, RESTART, POWER_OFF, OUTAGE)
"""The cases of a round, in execution order."""
TOPOLOGIES = (paths.DEFAULT_TOPOLOGY, paths.HEARTBEAT_TOPOLOGY)
"""The default comparison: ocf:quorate with the sentinel against ocf:heartbeat."""
RECOVERY_TIMEOUT = 300.0
"""Seconds for the service to recover on all nodes."""
_WIPE_COMMANDS = {"rabbitmq": "rm -rf /var/lib/rabbitmq/mnesia"}
"""Commands that delete a service's data before the first start. Databases keep theirs, because OpenStack needs it."""
_NDB_CLONES = frozenset({"ndb-mgmd-clone", "ndb-data-clone", "ndb-sql-clone"})
"""The parts of MySQL Cluster, which only work together."""
_STOP_TIMEOUT = 180.0
_CONNECT_INTERVAL, _CONNECT_TIMEOUT = 0.2, 1.0
"""Seconds between connection attempts, which is the resolution of the results, and seconds allowed for each."""
_OUTAGE_DETECTION_DELAY = 2.0
"""Seconds after a fault by which port polling has noticed the outage."""
_POLL_INTERVAL = 1.0
_NO_BOOT_DELAY_FILE = "/var/lib/quorate-lab.no-firmware"
"""If this file exists, a node boots without the simulated firmware delay."""
_CASE_DELAY = 5.0
"""Seconds between cases, so that follow-up work such as the first deep monitor can finish."""


@dataclass(frozen=True)
class Variant:
    """One side of the comparison. *cib* is CIB XML that runs only the service under test."""

    label: str
    cib: str


@dataclass(frozen=True)
class Settings:
    """The cases to run and how often. *boot_delay* simulates firmware startup when a node is powered on."""

    rounds: int = 5
    cases: tuple[str, ...] = CASES
    boot_delay: bool = True


@dataclass(frozen=True)
class Recovery:
    """The time until the service had recovered on all nodes, for one case under the variant *label*."""

    label: str
    case: str
    seconds: float


def table(service: str, rounds: int, recoveries: Iterable[Recovery]) -> Table:
    """Return one row per case: each variant's median and range, then the first variant's ratio to the others."""
    by_case: dict[str, dict[str, list[float]]] = {}
    for recovery in recoveries:
        by_case.setdefault(recovery.case, {}).setdefault(recovery.label, []).append(recovery.seconds)
    labels = list(dict.fromkeys(label for by_label in by_case.values() for label in by_label))
    headings = ["case", *(f"{label} (median, range)" for label in labels)]
    headings += [f"{labels[0]} / {label}" for label in labels[1:]]
    rows = []
    for case, by_label in by_case.items():
        stats = [Stats.of(by_label[label]) if label in by_label else None for label in labels]
        rows.append([case, *map(_format_range, stats), *(_format_ratio(stats[0], other) for other in stats[1:])])
    return Table(f"Recovery time of {service} in seconds, {rounds} rounds", headings, rows)


def _format_range(stats: Stats | None) -> str:
    return f"{stats.median:.1f} ({stats.min:.1f}-{stats.max:.1f})" if stats else "-"


def _format_ratio(first: Stats | None, other: Stats | None) -> str:
    return f"{first.median / other.median:.2f}" if first and other and other.median else "-"


def build_variant(lab: ClusterUnderTest, topology: Path, service: Service) -> Variant:
    """Reduce *topology* to *service*, fencing and the sentinel. Raises Problem if it lacks the service."""
    xml = render_cib(build(read_topology(topology, subnet_of(lab.topology.nodes))))
    clones = clones_of(xml)
    if service.clone not in clones:
        raise Problem(f"{topology}: the topology does not define the service {service.name}")
    needed = _NDB_CLONES if service.clone in _NDB_CLONES else {service.clone}
    label = "quorate" if topology.resolve() == paths.DEFAULT_TOPOLOGY else topology.stem
    return Variant(label, remove_clones(xml, set(clones) - {*needed, sentinels.CLONE}))


def measure(
    lab: ClusterUnderTest,
    service: Service,
    variants: Sequence[Variant],
    settings: Settings,
    progress: Progress | None = None,
) -> list[Recovery]:
    """Run the selected cases for each variant, reversing the order of the variants every round.

    The caller must hold the lab's lock. The original CIB is always restored. Raises Failed if a recovery times out;
    earlier results have been printed to *progress* by then.
    """
    progress = progress or Progress()
    original_cib = lab.cib()
    recoveries: list[Recovery] = []
    with healed_by(partial(_set_boot_delay, lab, enabled=True), partial(_restore, lab, original_cib)):
        if not settings.boot_delay:
            _set_boot_delay(lab, enabled=False)
        for number in range(settings.rounds):
            order = variants if number % 2 == 0 else variants[::-1]
            for variant in order:
                with progress.step(f"round {number + 1} of {settings.rounds}: {variant.label}"):
                    for case, trigger in _prepare_cases(
                        lab, service, variant, lab.nodes[number % len(lab.nodes)], settings.cases
                    ):
                        seconds = _time_recovery(lab, service, trigger)
                        progress.note(f"{variant.label}, {case}: {seconds:.1f} s")
                        recoveries.append(Recovery(variant.label, case, seconds))
    return recoveries


def _prepare_cases(
    lab: ClusterUnderTest, service: Service, variant: Variant, node: str, selected: Collection[str]
) -> Iterator[tuple[str, Callable[[], float | None]]]:
    """Prepare the lab for each selected case, then yield the case and the function that triggers it.

    A trigger returns the Unix time to measure from, or None to measure from the moment it was called.
    """
    _stop_all_services(lab, service, variant)
    if START in selected:
        yield START, partial(lab.reset_cib, variant.cib)
    else:
        lab.reset_cib(variant.cib)
    has_sentinel = sentinels.CLONE in clones_of(variant.cib)
    for case, trigger in (
        (KILL, partial(_kill, lab, service, node)),
        (RESTART, partial(_restart, lab, service)),
        (POWER_OFF, partial(_power_off, lab, [node])),
        (OUTAGE, partial(_power_off, lab, lab.nodes)),
    ):
        if case not in selected:
            continue
        time.sleep(_CASE_DELAY)
        health.wait_serving(lab)
        # Wiped brokers lack the monitoring user, so their monitors return OCF_DEGRADED. Pacemaker reschedules such
        # monitors in every transition, which would take CPU time from the recovering node.
        reset_brokers(lab)
        lab.cleanup()
        health.wait_serving(lab)
        if has_sentinel:
            sentinels.await_watching(lab, instances=[service.name])
        yield case, trigger


def _stop_all_services(lab: ClusterUnderTest, service: Service, variant: Variant) -> None:
    """Stop every resource except fencing, and wipe the data that the previous variant left."""
    empty = remove_clones(variant.cib, clones_of(variant.cib))
    lab.reset_cib(empty)
    fencing = {primitive.get("id") for primitive in parse_xml(empty).iterfind(".//primitive")}
    helpers.wait_until(
        "every service stopped", lambda: not _any_resource_active(lab, fencing), _STOP_TIMEOUT, _POLL_INTERVAL
    )
    for node in lab.nodes:
        if service.name in _WIPE_COMMANDS:
            lab.exec(node, ["sh", "-c", _WIPE_COMMANDS[service.name]], timeout=30)


def _any_resource_active(lab: ClusterUnderTest, ignored: Collection[str | None]) -> bool:
    """Return whether a resource outside *ignored* is active, including orphans. True if the status is unknown."""
    try:
        return any(instance.node and instance.resource not in ignored for instance in lab.health().instances)
    except Failed:
        return True


def _kill(lab: ClusterUnderTest, service: Service, node: str) -> float:
    return Processes.of(service).send_signal(lab, node, "KILL", respawn_window=_CONNECT_INTERVAL).confirmed


def _restart(lab: ClusterUnderTest, service: Service) -> None:
    """Restart the clone on all nodes with one command, as an operator would."""
    argv = ["crm_resource", "--restart", "--resource", service.clone]
    lab.exec(lab.nodes[0], argv, timeout=RECOVERY_TIMEOUT)


def _power_off(lab: ClusterUnderTest, nodes: Sequence[str]) -> None:
    """Power off *nodes* simultaneously. After a total outage, power them on again; otherwise fencing does that."""
    with ThreadPoolExecutor(len(nodes)) as pool:
        list(pool.map(lab.power.off, nodes))
        if len(nodes) == len(lab.nodes):
            list(pool.map(lab.power.on, nodes))


def _time_recovery(lab: ClusterUnderTest, service: Service, trigger: Callable[[], float | None]) -> float:
    """Call *trigger* and return the seconds until *service* is started and responds on every node."""
    log_positions = {node: actions.log_position(lab, node) for node in lab.nodes}
    with poll_service(lab, service, lab.nodes, _CONNECT_INTERVAL, _CONNECT_TIMEOUT) as availability:
        began = time.time()
        began = trigger() or began
        deadline = time.monotonic() + RECOVERY_TIMEOUT
        time.sleep(_OUTAGE_DETECTION_DELAY)
        while problems := (
            *(f"{service.name} on {node} is not responding" for node in availability.unresponsive_nodes()),
            *lab.health_problems(),
        ):
            if time.monotonic() > deadline:
                raise Failed(f"{service.name} did not recover within {RECOVERY_TIMEOUT:.0f} s: {'; '.join(problems)}")
            # Poll rarely to save CPU. The result comes from port polling and Pacemaker's log, not from this loop.
            time.sleep(_POLL_INTERVAL)
    served = began
    if service.clone in _NDB_CLONES:
        # SQL nodes accept connections even when no data node is running.
        helpers.wait_until(
            "every SQL node accepting writes", lambda: not ndb.health_problems(lab), RECOVERY_TIMEOUT, _CONNECT_INTERVAL
        )
        served = time.time()
    started = [
        actions.recovery_times(
            actions.events_since(lab, node, log_positions[node], began), service.name, node, began
        ).up
        or 0.0
        for node in lab.nodes
    ]
    return round(max(served, availability.available_since(), *started) - began, 2)


def _set_boot_delay(lab: ClusterUnderTest, *, enabled: bool) -> None:
    command = ["rm", "-f"] if enabled else ["touch"]
    for node in lab.nodes:
        lab.exec(node, [*command, _NO_BOOT_DELAY_FILE])


def _restore(lab: ClusterUnderTest, original_cib: str) -> None:
    """Load *original_cib*, wait for a healthy lab, and recreate the users that wiped brokers have lost."""
    retry(partial(lab.reset_cib, original_cib))
    retry(lab.cleanup)
    health.wait_serving(lab, 2 * RECOVERY_TIMEOUT)
    reset_brokers(lab)
