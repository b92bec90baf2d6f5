"""Carry out a plan: load it, wait until the cluster is at rest, look whether all is as planned, or take it back."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from lxml import etree

from quorate.cib.canonical.normalize import Meaning, configuration, normalize
from quorate.cib.plan import backups
from quorate.cib.plan.cluster import Cluster, query
from quorate.cib.plan.diff import differences
from quorate.cib.plan.errors import RolledBack
from quorate.cib.plan.history_workarounds import forget
from quorate.cib.plan.merge import digest, version, with_marks
from quorate.cib.plan.pending_operations import only_stale_operations_pending
from quorate.cib.plan.plan import Plan
from quorate.cib.plan.predict import Instance, clock, running, state_of
from quorate.cib.plan.push import load, refuse_changed
from quorate.cib.query.resources import base_id
from quorate.cib.scheduler.runner import parse
from quorate.lib.errors import Failed, Problem

SUCCESS = ("0", "8")
"""Exit codes of an operation that found a resource running, or promoted."""
WAIT = 15
"""Seconds after which a cluster that is waited for is looked at: it may be at rest, and its own tool not see it."""
LOOKS = 5
"""How often a cluster at rest is looked at before a difference counts: an agent's promotion score comes late."""


@dataclass(frozen=True)
class SettleTimeout:
    """How long (seconds) the cluster gets to come to rest. The clock is the caller's, for tests."""

    deadline: float = 300.0
    now: Callable[[], float] = time.monotonic
    sleep: Callable[[float], None] = time.sleep


@dataclass(frozen=True)
class Outcome:
    """What came of it. *differences* from what was planned, one sentence each: none is success. *copy* is the former
    CIB's file; None when there was nothing to do."""

    differences: tuple[str, ...]
    copy: Path | None
    seconds: float = 0.0
    remarks: tuple[str, ...] = ()


@dataclass(frozen=True)
class _Goal:
    """What must be true in the end. *seen* says how much of an instance counts, in words; *wanted* are the ones, in
    the same words, that must run, and no others."""

    meaning: Meaning
    wanted: Counter[str]
    seen: Callable[[Instance], str]


def _as_planned(plan: Plan) -> _Goal:
    def seen(instance: Instance) -> str:
        role = "" if instance.resource in plan.prediction.guessed else f" as {instance.role}"
        return f"{instance.resource} on {instance.node}{role}"

    return _Goal(normalize(plan.configuration), Counter(map(seen, plan.prediction.after)), seen)


def _as_before(old: etree._Element) -> _Goal:
    def seen(instance: Instance) -> str:
        # What has moved away need not come back, and promotion is the agents' choice: it must run, that is all.
        return f"an instance of {instance.resource}"

    return _Goal(normalize(old), Counter(map(seen, running(state_of(old)))), seen)


def apply(
    plan: Plan,
    cluster: Cluster,
    *,
    how: str = "crm",
    rollback: bool = False,
    patience: SettleTimeout | None = None,
    where: Path | None = None,
) -> Outcome:
    """Carry out exactly *plan* on *cluster*; *how* is ``crm`` or ``cibadmin``. *where* the former CIB is kept.

    Raises ChangedSince when the cluster's configuration is not the plan's base any more, Failed when loading fails,
    and, with *rollback*, RolledBack when what came of it was not what was planned. Nothing is taken back once somebody
    else has changed the configuration: that would take back their change, too.
    """
    patience = patience or SettleTimeout()
    text = query(cluster)
    held = parse(text)
    refuse_changed(plan.base, version(held), cluster.name)
    if not plan.changes:
        return Outcome((), None)
    kept = backups.keep(text, where or backups.folder())
    forget(cluster, held)
    load(cluster, held, plan.configuration, plan.schema, how, patience.sleep)
    loaded = _asked(cluster, patience, patience.now() + patience.deadline)
    seconds, left = _wait(cluster, _as_planned(plan), patience)
    now = _asked(cluster, patience, patience.now())
    remarks = _overtaken(plan, version(parse(now)).epoch) if how == "crm" and now else ()
    if left and rollback:
        why = "; ".join(left)
        if now and loaded and normalize(now) != normalize(loaded):
            raise Failed(
                f"{why}; not taken back, for somebody else changed the configuration since: the former CIB is {kept}"
            )
        try:
            undone = roll_back(text, cluster, patience=patience)
        except Problem as problem:
            raise Failed(f"{why}; and taking it back failed ({problem}): the former CIB is {kept}") from problem
        if undone.differences:
            words = "; ".join(undone.differences)
            raise Failed(f"{why}; the former configuration ({kept}) was loaded again, but: {words}")
        raise RolledBack(f"{why}; the former configuration ({kept}) is in force again")
    return Outcome(left, kept, seconds, remarks)


def roll_back(
    former: str, cluster: Cluster, *, patience: SettleTimeout | None = None, where: Path | None = None
) -> Outcome:
    """Load the configuration of the CIB *former* again, forget the failures that came since, and wait.

    It goes by cibadmin: whatever crmsh made of the change must not hinder its end. With *where*, what is there now is
    kept there first. Raises Problem when *former* is another cluster's.
    """
    patience = patience or SettleTimeout()
    text = query(cluster)
    held, old = parse(text), parse(former)
    was, now = version(old), version(held)
    if was.cluster and now.cluster and was.cluster != now.cluster:
        raise Problem(f"{cluster.name}: is the cluster {now.cluster!r}, and the copy is of {was.cluster!r}")
    kept = backups.keep(text, where) if where is not None else None
    target = with_marks(held, old)
    if digest(target) != now.digest:
        section = etree.tostring(target, encoding="unicode", with_tail=False)
        # Without it, what could be reloaded is restarted: better than to stay with what is taken back.
        with suppress(Failed):
            forget(cluster, held)
        load(cluster, held, section, old.get("validate-with", ""), "cibadmin", patience.sleep)
    known = {each.get("id", "") for each in configuration(old).iter("primitive")}
    failed = sorted((_failures(parse(query(cluster))) - _failures(old)).keys() & known)
    if failed:
        _rest(cluster, patience, patience.now() + patience.deadline)
        for resource in failed:
            cluster.run(["crm_resource", "--cleanup", "--resource", resource], timeout=60)
    seconds, left = _wait(cluster, _as_before(old), patience)
    return Outcome(left, kept, seconds)


def _verify(cib: str, goal: _Goal) -> tuple[str, ...]:
    """How the cluster with *cib* differs from *goal*, one sentence each."""
    changes = differences(goal.meaning, normalize(cib))
    state = state_of(cib)
    there = Counter(map(goal.seen, running(state)))
    broken = {f"{each.resource} on {each.node}" for each in state.active if each.failed}
    return (
        *(f"the configuration differs: {change.place} is {change.action}" for change in changes),
        *(f"{what} does not run, and should" for what in sorted((goal.wanted - there).elements())),
        *(f"{what} runs, and should not" for what in sorted((there - goal.wanted).elements())),
        *(f"{what} has failed" for what in sorted(broken)),
    )


def _wait(cluster: Cluster, goal: _Goal, patience: SettleTimeout) -> tuple[float, tuple[str, ...]]:
    """Until all is as it should be, or the cluster is at rest and it is not, or time is up: (seconds, what differs)."""
    begun = patience.now()
    until = begun + patience.deadline
    looks = 0
    while True:
        trouble = _rest(cluster, patience, until)
        cib = _asked(cluster, patience, until)
        if not cib:
            return patience.now() - begun, (trouble or "the cluster does not say what its configuration is",)
        left = _verify(cib, goal)
        looks += 1
        if not left and not trouble:
            return patience.now() - begun, ()
        if trouble or looks >= LOOKS or patience.now() >= until:
            return patience.now() - begun, (*((trouble,) if trouble else ()), *left)
        patience.sleep(1.0)


def _asked(cluster: Cluster, patience: SettleTimeout, until: float) -> str:
    """The CIB; empty when the cluster has not given it by the time *until*. While a node takes over, nobody does."""
    while True:
        try:
            return query(cluster)
        except Problem:
            if patience.now() >= until:
                return ""
            patience.sleep(1.0)


def _rest(cluster: Cluster, patience: SettleTimeout, until: float) -> str:
    """Wait until the cluster has nothing left to do; a sentence when it still has at the time *until*."""
    words = "no time was left to ask"
    while (left := until - patience.now()) > 0:
        seconds = max(1, min(int(left), WAIT))
        ran = cluster.run(["crm_resource", "--wait", f"--timeout={seconds}s"], timeout=left + 15)
        if ran.rc == 0:
            return ""
        words = ran.words
        with suppress(Problem):
            if only_stale_operations_pending(query(cluster), clock()):
                return ""
        # Without an answer, a node may just be taking over as DC.
        patience.sleep(min(1.0, max(0.1, left)))
    return f"the cluster has not come to rest after {patience.deadline:g} s ({words})"


def _failures(cib: etree._Element) -> Counter[str]:
    """Resources (primitives' ids) with the number of failed operations that the cluster remembers."""
    return Counter(
        base_id(resource.get("id", ""))
        for resource in cib.iterfind("status/node_state/lrm/lrm_resources/lrm_resource")
        for operation in resource.iterfind("lrm_rsc_op")
        if "_last_failure_" in operation.get("id", "") and operation.get("rc-code") not in SUCCESS
    )


def _overtaken(plan: Plan, epoch: int) -> tuple[str, ...]:
    if epoch <= plan.base.epoch + 1:
        return ()
    more = epoch - plan.base.epoch - 1
    return (f"the configuration was changed {more} more time(s) around the loading: look whether that was you",)
