"""Query the sentinels of a running lab, and switch them on or off temporarily."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from quorate.admin.workstation.cluster_health import clones_of
from quorate.admin.workstation.progress import Progress
from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.generate.xml import render_cib
from quorate.cib.topology.build import build
from quorate.lab import layout, paths
from quorate.lab.cluster import health
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.docker.restore import forget_penalties, wait_for_closed_decisions
from quorate.lab.healing import healed_by, retry
from quorate.lab.interrupt import terminable
from quorate.lab.services import SERVICES
from quorate.lib.errors import Failed, Problem

PROGRAM = "/usr/sbin/quorate-sentinel"
RESOURCE = "sentinel"
CLONE = f"{RESOURCE}-clone"
ALIVE = "alive"

_WATCH_TIMEOUT = 120.0
"""Seconds to wait until the sentinels are running and watching every service."""
_STOP_TIMEOUT = 120.0
_HEALTHY_TIMEOUT = 240.0
_POLL_INTERVAL = 0.5
_SETTLE_DELAY = 10.0
"""Seconds to wait after a CIB change, while Pacemaker still runs probes and reschedules monitors."""


# -- status -----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Watch:
    """A watched resource instance. *agent* is empty for other providers. *last_check* is an age in seconds."""

    instance: str
    agent: str
    pid: int
    state: str
    failed_checks: int
    detail: str
    last_check: float | None
    reports: int


@dataclass(frozen=True)
class FailureReport:
    """A failure that a sentinel detected at Unix time *at*, and the *outcome* of reporting it to Pacemaker."""

    at: float
    instance: str
    reason: str
    outcome: str


@dataclass(frozen=True)
class Status:
    """The status of one sentinel. *since* is its Unix start time, and *reported* its total number of reports."""

    node: str
    pid: int
    since: float
    stalls: int
    watched: tuple[Watch, ...]
    reports: tuple[FailureReport, ...]
    reported: int

    def of(self, instance: str) -> Watch | None:
        """Return the entry for *instance*, or None if it is not watched."""
        return next((watch for watch in self.watched if watch.instance == instance), None)


def parse_status(text: str) -> Status:
    """Parse the output of ``quorate-sentinel status --json``. Raises Failed if it is malformed."""
    try:
        data = json.loads(text)
        return Status(
            node=str(data["node"]),
            pid=int(data["pid"]),
            since=float(data["since"]),
            stalls=int(data["stalls"]),
            watched=tuple(_parse_watch(each) for each in data["watched"]),
            reports=tuple(
                FailureReport(
                    float(report["at"]), str(report["instance"]), str(report["reason"]), str(report["outcome"])
                )
                for report in data["reports"]
            ),
            reported=int(data["reported"]),
        )
    except (ValueError, TypeError, KeyError) as error:
        data = " ".join(text.split())[:120] or "nothing"
        raise Failed(f"invalid sentinel status ({type(error).__name__}: {error}): {data}") from None


def _parse_watch(data: dict[str, Any]) -> Watch:
    last_check = data["last_check"]
    return Watch(
        instance=str(data["instance"]),
        agent=str(data["agent"]),
        pid=int(data["pid"]),
        state=str(data["state"]),
        failed_checks=int(data["failed_checks"]),
        detail=str(data["detail"]),
        last_check=None if last_check is None else float(last_check),
        reports=int(data["reports"]),
    )


def status(cluster: ClusterUnderTest, node: str, timeout: float = 10.0) -> Status:
    """Query the sentinel on *node*. Raises Failed if it does not respond within *timeout* seconds."""
    result = cluster.exec(node, [PROGRAM, "status", "--json"], timeout=timeout, check=False)
    if result.rc:
        output = (result.err.strip() or result.out.strip())[-300:] or f"exit code {result.rc}"
        raise Failed(f"node {node}: cannot read the sentinel status: {output}")
    try:
        return parse_status(result.out)
    except Failed as failure:
        raise Failed(f"node {node}: {failure}") from None


def unwatched(node_status: Status, instances: Sequence[str]) -> list[str]:
    """Return a message for each of *instances* that the sentinel does not watch or does not consider alive."""
    problems = []
    for instance in instances:
        watch = node_status.of(instance)
        if watch is None:
            problems.append(f"node {node_status.node}: the sentinel does not watch {instance}")
        elif watch.state != ALIVE:
            detail = f" ({watch.detail})" if watch.detail else ""
            problems.append(f"node {node_status.node}: the sentinel reports {instance} as {watch.state}{detail}")
    return problems


def watch_problems(
    cluster: ClusterUnderTest, nodes: Sequence[str] = (), instances: Sequence[str] = ()
) -> tuple[str, ...]:
    """Return the :func:`unwatched` messages for *instances* (default: all services) on *nodes* (default: all)."""
    clones = {} if instances else cluster.clones()
    names = tuple(instances) or tuple(s.name for s in SERVICES if s.clone in clones and not s.active_passive)
    problems: list[str] = []
    for node in nodes or cluster.nodes:
        try:
            problems += unwatched(status(cluster, node), names)
        except Failed as failure:
            problems.append(str(failure))
    return tuple(problems)


def await_watching(
    cluster: ClusterUnderTest, nodes: Sequence[str] = (), instances: Sequence[str] = (), timeout: float = _WATCH_TIMEOUT
) -> None:
    """Wait until *instances* are watched and alive on *nodes*. Raises Failed after *timeout* seconds."""
    _await(lambda: watch_problems(cluster, nodes, instances), timeout)


def await_status(cluster: ClusterUnderTest, node: str, timeout: float = _WATCH_TIMEOUT) -> Status:
    """Wait for the sentinel on *node* to respond and return its status. Raises Failed after *timeout* seconds."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            return status(cluster, node)
        except Failed:
            if time.monotonic() > deadline:
                raise
            time.sleep(_POLL_INTERVAL)


def await_recovery(cluster: ClusterUnderTest, timeout: float) -> None:
    """Wait until *cluster* serves, and make the sentinels forget the previous test. Raises Failed.

    They would otherwise take the next test's fault for a relapse, and keep that member or node out.
    """
    forget_penalties(cluster)
    health.wait_serving(cluster, timeout)
    wait_for_closed_decisions(cluster)
    forget_penalties(cluster)


def kill(cluster: ClusterUnderTest, node: str) -> int:
    """Send SIGKILL to the sentinel on *node*, wait for it to exit and return its pid. Raises Failed on timeout."""
    pid = await_status(cluster, node).pid
    cluster.exec(node, ["kill", "-KILL", str(pid)], timeout=10)
    # A zombie counts as exited.
    alive = ["grep", "-qs", "^State:.[^ZX]", f"/proc/{pid}/status"]
    problem = f"node {node}: the sentinel (pid {pid}) is still running"
    _await(lambda: [] if cluster.exec(node, alive, timeout=10, check=False).rc else [problem], 10)
    return pid


def _await(check: Callable[[], Sequence[str]], timeout: float) -> None:
    deadline = time.monotonic() + timeout
    while problems := check():
        if time.monotonic() > deadline:
            raise Failed(f"timed out after {timeout:.0f} s: {'; '.join(problems)}")
        time.sleep(_POLL_INTERVAL)


# -- switching between the sentinel and polling -----------------------------------------------------------------------


def is_configured(cluster: ClusterUnderTest) -> bool:
    """Return whether the live CIB contains the sentinel."""
    return CLONE in cluster.clones()


def conflicts(current: str, target: str) -> list[str]:
    """Describe the resources, other than the sentinel, that the CIB *target* would remove or give another agent."""
    new_agents = _agents(target)
    old_agents = _agents(current)
    return [
        f"{name} is run by {agent}, "
        + (f"not by {new_agents[name]}" if name in new_agents else "but is missing from the new CIB")
        for name, agent in old_agents.items()
        if name != RESOURCE and new_agents.get(name) != agent
    ]


def _agents(xml: str) -> dict[str, str]:
    """Map each resource id in the CIB *xml* to its agent."""
    found = parse_xml(xml).iterfind("configuration/resources//primitive")
    return {
        each.get("id") or "": ":".join(filter(None, (each.get(key) for key in ("class", "provider", "type"))))
        for each in found
    }


def cib_xml(cluster: ClusterUnderTest, sentinel: bool = True) -> str:
    """Return the CIB for the lab's own services with or without the sentinel, and the matching monitor intervals."""
    template = layout.read_topology(
        paths.DEFAULT_TOPOLOGY if sentinel else paths.POLLING_TOPOLOGY, layout.subnet_of(cluster.topology.nodes)
    )
    services = [service for service in cluster.topology.services if service.name != RESOURCE]
    services += [service for service in template.services if service.name == RESOURCE]
    operations = {each.name: each.primitives[0].operations for each in template.resources}
    resources = tuple(
        replace(each, primitives=(replace(each.primitives[0], operations=operations[each.name]),))
        if each.name in operations
        else each
        for each in cluster.topology.resources
    )
    return render_cib(build(replace(cluster.topology, services=tuple(services), resources=resources)))


def loaded(cluster: ClusterUnderTest, progress: Progress | None = None) -> AbstractContextManager[None]:
    """Run the block with the sentinel watching every service, then restore the previous CIB.

    No service is restarted, and a CIB that already has the sentinel is left alone. Raises Problem, without changing
    anything, if the services use other agents than ocf:quorate or the sentinel is not installed.
    """
    return _switched(cluster, True, progress or Progress())


def polling(cluster: ClusterUnderTest, progress: Progress | None = None) -> AbstractContextManager[None]:
    """Run the block without the sentinel and with short monitor intervals. The counterpart of :func:`loaded`."""
    return _switched(cluster, False, progress or Progress())


@contextmanager
def _switched(cluster: ClusterUnderTest, sentinel: bool, progress: Progress) -> Iterator[None]:
    previous = cluster.cib()
    if (CLONE in clones_of(previous)) == sentinel:
        if sentinel:
            await_watching(cluster)
        yield
        return
    target = cib_xml(cluster, sentinel)
    if problems := conflicts(previous, target):
        raise Problem(f"cannot switch the sentinel on or off in {cluster}: {'; '.join(problems)}")
    for node in cluster.nodes:
        if cluster.exec(node, ["test", "-x", PROGRAM], timeout=10, check=False).rc:
            raise Problem(f"node {node} has no {PROGRAM}: run `quorate lab up --name {cluster.name}`")
    with healed_by(partial(_load, cluster, previous, cleanup=True)):
        with progress.step(f"loading the CIB {'with' if sentinel else 'without'} the sentinel"):
            _load(cluster, target, cleanup=not sentinel)
            time.sleep(_SETTLE_DELAY)
        yield


def _load(cluster: ClusterUnderTest, xml: str, *, cleanup: bool) -> None:
    """Load the CIB *xml* and wait until it is in effect. With *cleanup*, clear failures before and afterwards."""
    sentinel = CLONE in clones_of(xml)
    if cleanup:
        # Clear the sentinel's failures while it is still configured, so that Pacemaker probes it again.
        # Pacemaker would not stop a daemon for which it has no history.
        retry(cluster.cleanup)
    retry(partial(cluster.reset_cib, xml))
    if not sentinel:
        _await(partial(_remaining_instances, cluster), _STOP_TIMEOUT)
    if cleanup:
        retry(cluster.cleanup)
    cluster.wait_healthy(_HEALTHY_TIMEOUT)
    if sentinel:
        _await(partial(watch_problems, cluster), _WATCH_TIMEOUT)


def _remaining_instances(cluster: ClusterUnderTest) -> tuple[str, ...]:
    """Describe the sentinel instances that are still active. Matches by resource, because orphans have no clone."""
    try:
        nodes = {each.node for each in cluster.health().instances if each.resource == RESOURCE and each.node}
    except Failed as failure:
        return (str(failure),)
    return tuple(f"the sentinel is still active on {node}" for node in sorted(nodes))


@contextmanager
def measuring(cluster: ClusterUnderTest, sentinel: bool | None, progress: Progress) -> Iterator[None]:
    """Lock the lab for a benchmark and wait until it is serving.

    *sentinel* selects :func:`loaded` (True), :func:`polling` (False) or the current CIB (None). The previous CIB is
    restored on exit, also after Ctrl-C or SIGTERM. Raises Failed if the lab is locked or does not become healthy.
    """
    with terminable(), cluster.exclusive_lock():
        with progress.step("waiting until the lab is healthy"):
            health.wait_serving(cluster)
        with nullcontext() if sentinel is None else _switched(cluster, sentinel, progress):
            yield
