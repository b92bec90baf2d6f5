"""The sentinel in a running lab: what each node's daemon says, and a lab that has it for the length of a ``with``."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from quorate.cib.generate.xml import render_cib
from quorate.cib.safe_xml import parse_xml
from quorate.cib.topology.build import build
from quorate.lab import layout, paths
from quorate.lab.cluster import health, state
from quorate.lab.cluster.crm_mon import clones_of
from quorate.lab.healing import healed_by, retry
from quorate.lab.interrupt import terminable
from quorate.lab.progress import Progress
from quorate.lab.services import SERVICES
from quorate.lib.errors import Failed, Problem

if TYPE_CHECKING:
    from quorate.lab.cluster.lab import Lab

PROGRAM = "/usr/sbin/quorate-sentinel"
RESOURCE = "sentinel"
CLONE = f"{RESOURCE}-clone"
ALIVE = "alive"

_WATCHING = 120.0
"""Seconds that the daemons get to run and to watch everything."""
_GONE = 120.0
_WHOLE = 240.0
_LOOK = 0.5
_BEFORE_COUNTING = 10.0
"""Seconds after a change of the CIB in which Pacemaker still probes and arranges its monitors anew."""


# -- what a daemon says ----------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Watch:
    """One instance that a daemon watches. *agent* is empty for another provider's; *last_check* is seconds ago."""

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
    """One report of a daemon, at *at* (wall clock): *why*, and what became of it."""

    at: float
    instance: str
    reason: str
    outcome: str


@dataclass(frozen=True)
class Status:
    """What one node's daemon says: since when it runs (wall clock), how often it was late, how much it reported."""

    node: str
    pid: int
    since: float
    stalls: int
    watched: tuple[Watch, ...]
    reports: tuple[FailureReport, ...]
    reported: int

    def of(self, instance: str) -> Watch | None:
        """What it says of *instance*; None when it does not watch it."""
        return next((watch for watch in self.watched if watch.instance == instance), None)


def parse_status(text: str) -> Status:
    """The :class:`Status` in the JSON that ``quorate-sentinel status --json`` prints. Raises :class:`Failed`."""
    try:
        said = json.loads(text)
        return Status(
            str(said["node"]),
            int(said["pid"]),
            float(said["since"]),
            int(said["stalls"]),
            tuple(_watch(each) for each in said["watched"]),
            tuple(
                FailureReport(float(one["at"]), str(one["instance"]), str(one["reason"]), str(one["outcome"]))
                for one in said["reports"]
            ),
            int(said["reported"]),
        )
    except (ValueError, TypeError, KeyError) as error:
        said = " ".join(text.split())[:120] or "nothing"
        raise Failed(f"not the status of a sentinel ({type(error).__name__}: {error}): {said}") from None


def _watch(said: dict[str, Any]) -> Watch:
    look = said["last_check"]
    return Watch(
        str(said["instance"]),
        str(said["agent"]),
        int(said["pid"]),
        str(said["state"]),
        int(said["failed_checks"]),
        str(said["detail"]),
        None if look is None else float(look),
        int(said["reports"]),
    )


def status(lab: Lab, node: str, timeout: float = 10.0) -> Status:
    """What the daemon of *node* says within *timeout* seconds. Raises :class:`Failed` when there is none."""
    told = lab.exec(node, [PROGRAM, "status", "--json"], timeout=timeout, check=False)
    if told.rc:
        said = (told.err.strip() or told.out.strip())[-300:] or f"ended with {told.rc}"
        raise Failed(f"node {node}: the sentinel does not tell its status: {said}")
    try:
        return parse_status(told.out)
    except Failed as failure:
        raise Failed(f"node {node}: {failure}") from None


def unwatched(seen: Status, instances: Sequence[str]) -> list[str]:
    """Which of *instances* this daemon does not watch as alive, one phrase each."""
    found = []
    for instance in instances:
        watch = seen.of(instance)
        if watch is None:
            found.append(f"node {seen.node}: the sentinel does not watch {instance}")
        elif watch.state != ALIVE:
            found.append(f"node {seen.node}: to the sentinel {instance} is {watch.state}{_because(watch.detail)}")
    return found


def _because(seen: str) -> str:
    return f" ({seen})" if seen else ""


def wanting(lab: Lab, nodes: Sequence[str] = (), instances: Sequence[str] = ()) -> tuple[str, ...]:
    """What keeps the daemons of *nodes* (default: all) from watching *instances* (default: every service there is)."""
    names = tuple(instances) or tuple(service.name for service in SERVICES if service.clone in lab.clones())
    found: list[str] = []
    for node in nodes or lab.nodes:
        try:
            found += unwatched(status(lab, node), names)
        except Failed as failure:
            found.append(str(failure))
    return tuple(found)


def await_watching(
    lab: Lab, nodes: Sequence[str] = (), instances: Sequence[str] = (), patience: float = _WATCHING
) -> None:
    """Until nothing is :func:`wanting`. Raises :class:`Failed` after *patience* seconds."""
    _await(lambda: wanting(lab, nodes, instances), patience)


def await_status(lab: Lab, node: str, patience: float = _WATCHING) -> Status:
    """The status of the daemon of *node*, once it tells one. Raises :class:`Failed` after *patience* seconds."""
    until = time.monotonic() + patience
    while True:
        try:
            return status(lab, node)
        except Failed:
            if time.monotonic() > until:
                raise
            time.sleep(_LOOK)


def kill(lab: Lab, node: str) -> int:
    """kill -9 of the daemon of *node*, once it tells its pid; the pid, which is seen gone. Raises :class:`Failed`."""
    pid = await_status(lab, node).pid
    lab.exec(node, ["kill", "-KILL", str(pid)], timeout=10)
    # One that nobody has waited for yet is gone too.
    alive = ["grep", "-qs", "^State:.[^ZX]", f"/proc/{pid}/status"]
    problem = f"node {node}: the sentinel (pid {pid}) is still running"
    _await(lambda: [] if lab.exec(node, alive, timeout=10, check=False).rc else [problem], 10)
    return pid


def _await(missing: Callable[[], Sequence[str]], patience: float) -> None:
    until = time.monotonic() + patience
    while left := missing():
        if time.monotonic() > until:
            raise Failed(f"not within {patience:.0f} s: {'; '.join(left)}")
        time.sleep(_LOOK)


# -- a lab that has it -----------------------------------------------------------------------------------------------


def is_configured(lab: Lab) -> bool:
    """Whether the loaded CIB has the sentinel."""
    return CLONE in lab.clones()


def conflicts(held: str, wanted: str) -> list[str]:
    """Resources that the CIB *wanted* would run by another agent than *held* does, or not at all: one phrase each."""
    ours, theirs = _agents(wanted), _agents(held)
    return [
        f"{name} is run by {agent}, {'not by ' + ours[name] if name in ours else 'which it does not have'}"
        for name, agent in theirs.items()
        if name != RESOURCE and ours.get(name) != agent
    ]


def _agents(xml: str) -> dict[str, str]:
    """The agent of each resource in the CIB *xml*."""
    found = parse_xml(xml).iterfind("configuration/resources//primitive")
    return {
        each.get("id") or "": ":".join(filter(None, (each.get(key) for key in ("class", "provider", "type"))))
        for each in found
    }


def cib_xml(lab: Lab, sentinel: bool = True) -> str:
    """Return the CIB for the lab's own services with or without the sentinel, and the matching monitor intervals."""
    template = layout.read_topology(paths.DEFAULT_TOPOLOGY if sentinel else paths.POLLING_TOPOLOGY, lab.layout.subnet)
    services = [service for service in lab.topology.services if service.name != RESOURCE]
    services += [service for service in template.services if service.name == RESOURCE]
    return render_cib(build(replace(lab.topology, services=tuple(services), extra=template.extra)))


def loaded(lab: Lab, progress: Progress | None = None) -> AbstractContextManager[None]:
    """Run the block with the sentinel watching every service, then restore the previous CIB.

    No service is restarted, and a CIB that already has the sentinel is left alone. Raises Problem, without changing
    anything, if the services use other agents than ocf:quorate or the sentinel is not installed.
    """
    return _switched(lab, True, progress or Progress())


def polling(lab: Lab, progress: Progress | None = None) -> AbstractContextManager[None]:
    """Run the block without the sentinel and with short monitor intervals. The counterpart of :func:`loaded`."""
    return _switched(lab, False, progress or Progress())


@contextmanager
def _switched(lab: Lab, sentinel: bool, progress: Progress) -> Iterator[None]:
    previous = lab.cib()
    if (CLONE in clones_of(previous)) == sentinel:
        if sentinel:
            await_watching(lab)
        yield
        return
    target = cib_xml(lab, sentinel)
    if problems := conflicts(previous, target):
        raise Problem(f"cannot switch the sentinel on or off in lab {lab.name!r}: {'; '.join(problems)}")
    for node in lab.nodes:
        if lab.exec(node, ["test", "-x", PROGRAM], timeout=10, check=False).rc:
            raise Problem(f"node {node} has no {PROGRAM}: run `quorate lab up --name {lab.name}`")
    with healed_by(partial(_load, lab, previous, cleanup=True)):
        with progress.step(f"loading the CIB {'with' if sentinel else 'without'} the sentinel"):
            _load(lab, target, cleanup=not sentinel)
            time.sleep(_BEFORE_COUNTING)
        yield


def _load(lab: Lab, xml: str, *, cleanup: bool) -> None:
    """Load the CIB *xml* and wait until it is in effect. With *cleanup*, clear failures before and afterwards."""
    sentinel = CLONE in clones_of(xml)
    if cleanup:
        # Clear the sentinel's failures while it is still configured, so that Pacemaker probes it again.
        # Pacemaker would not stop a daemon for which it has no history.
        retry(lab.cleanup)
    retry(partial(lab.load_cib, xml))
    if not sentinel:
        _await(partial(_remaining_instances, lab), _GONE)
    if cleanup:
        retry(lab.cleanup)
    lab.wait_healthy(_WHOLE)
    if sentinel:
        _await(partial(wanting, lab), _WATCHING)


def _remaining_instances(lab: Lab) -> tuple[str, ...]:
    """Describe the sentinel instances that are still active. Matches by resource, because orphans have no clone."""
    try:
        nodes = {each.node for each in lab.health().instances if each.resource == RESOURCE and each.node}
    except Failed as failure:
        return (str(failure),)
    return tuple(f"the sentinel is still active on {node}" for node in sorted(nodes))


@contextmanager
def measuring(lab: Lab, sentinel: bool | None, progress: Progress) -> Iterator[None]:
    """Lock the lab for a benchmark and wait until it is serving.

    *sentinel* selects :func:`loaded` (True), :func:`polling` (False) or the current CIB (None). The previous CIB is
    restored on exit, also after Ctrl-C or SIGTERM. Raises Failed if the lab is locked or does not become healthy.
    """
    with terminable(), state.exclusive_lock(lab.name):
        with progress.step("waiting until the lab is healthy"):
            health.wait_serving(lab)
        with nullcontext() if sentinel is None else _switched(lab, sentinel, progress):
            yield
