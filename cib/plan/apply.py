"""Apply a plan: load the configuration, wait for the cluster to settle, verify the result, optionally roll back."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING

from lxml import etree

from quorate.cib.canonical.normalize import CanonicalConfig, configuration, normalize
from quorate.cib.plan import backups
from quorate.cib.plan.diff import differences
from quorate.cib.plan.errors import RolledBack
from quorate.cib.plan.history_workarounds import delete_probe_records
from quorate.cib.plan.merge import digest, version
from quorate.cib.plan.pending_operations import only_stale_operations_pending
from quorate.cib.plan.plan import CibPlan
from quorate.cib.plan.predict import PredictedInstance, active_instances, current_time, read_state
from quorate.cib.plan.push import load, require_tools, require_unchanged
from quorate.cib.query.cluster import read_cib
from quorate.cib.query.status import count_last_failure_records
from quorate.cib.scheduler.runner import parse
from quorate.cib.sources.live import query
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.errors import Failed, Problem
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Clock

SETTLE_POLL_INTERVAL = 15
"""Seconds per ``crm_resource --wait`` call.

Between calls we check whether crm_resource is waiting for stale operations.
"""
VERIFY_ATTEMPTS = 5
"""Checks of a settled cluster, one second apart, before a difference is reported. Promotion scores can be late."""


@dataclass(frozen=True)
class SettleTimeout:
    """The time allowed for the cluster to settle. Tests can replace the clock."""

    seconds: float = 300.0
    clock: Clock = time

    def start(self) -> Deadline:
        """Return the deadline of a wait that begins now."""
        return Deadline(self.clock, self.seconds)


@dataclass(frozen=True)
class Outcome:
    """The result of an apply or rollback.

    *differences* describes each deviation from the expected state and is empty on success. *backup* is the file with
    the previous CIB, if one was written. *seconds* is the time spent waiting for the cluster to settle.
    """

    differences: tuple[str, ...]
    backup: Path | None
    seconds: float = 0.0


@dataclass(frozen=True)
class _ExpectedState:
    """The expected configuration and the exact set of active instances.

    *describe* reduces an instance to the properties that must match. *instances* counts these descriptions.
    """

    config: CanonicalConfig
    instances: Counter[str]
    describe: Callable[[PredictedInstance], str]


def _planned_state(plan: CibPlan) -> _ExpectedState:
    def describe(instance: PredictedInstance) -> str:
        role = "" if instance.resource in plan.prediction.assumed_promotions else f" as {instance.role}"
        return f"{instance.resource} on {instance.node}{role}"

    return _ExpectedState(normalize(plan.configuration), Counter(map(describe, plan.prediction.after)), describe)


def _previous_state(old: etree._Element) -> _ExpectedState:
    def describe(instance: PredictedInstance) -> str:
        # Ignore node and role: a resource that moved need not move back, and the agents decide on promotion.
        return f"an instance of {instance.resource}"

    return _ExpectedState(normalize(old), Counter(map(describe, active_instances(read_state(old)))), describe)


def apply(
    plan: CibPlan,
    cluster: Gateway,
    *,
    rollback: bool = False,
    timeout: SettleTimeout | None = None,
    backup_dir: Path | None = None,
) -> Outcome:
    """Back up the current CIB, load *plan* and verify the result.

    With *rollback*, restore the previous configuration if verification fails. This is skipped if another client has
    changed the configuration in the meantime, because it would revert that change too.

    Raises:
        StalePlan: The configuration changed after the plan was made.
        RolledBack: Verification failed and the previous configuration was restored.
        Failed: Loading failed, or the rollback failed or was skipped.
        Unavailable: This machine lacks Pacemaker's tools, or the CIB cannot be queried. Nothing was changed.
    """
    require_tools()
    timeout = timeout or SettleTimeout()
    text = query(cluster)
    current = parse(text)
    require_unchanged(plan.base, version(current), cluster.node)
    if not plan.changes:
        return Outcome((), None)
    backup = backups.save(text, backup_dir or backups.default_directory())
    delete_probe_records(cluster, current)
    try:
        load(cluster, current, plan.configuration, plan.schema, clock=timeout.clock)
    except Failed as failure:
        failure.add_note(f"CIB backup: {backup}")
        raise
    loaded = _query_with_retry(cluster, timeout.start())
    seconds, deviations = _settle_and_verify(cluster, _planned_state(plan), timeout)
    if deviations and rollback:
        now = _query_with_retry(cluster, Deadline(timeout.clock, 0))
        reason = "; ".join(deviations)
        if now and loaded and normalize(now) != normalize(loaded):
            raise Failed(
                f"{reason}; not rolled back, because another client changed the configuration (CIB backup: {backup})"
            )
        try:
            restored = roll_back(text, cluster, timeout=timeout)
        except Problem as problem:
            raise Failed(
                f"{reason}; rollback failed ({problem}); retry with `quorate cib rollback {backup}`"
            ) from problem
        if restored.differences:
            detail = "; ".join(restored.differences)
            raise Failed(f"{reason}; restored the configuration from {backup}, but verification failed: {detail}")
        raise RolledBack(f"{reason}; rolled back to the previous configuration ({backup})")
    return Outcome(deviations, backup, seconds)


def roll_back(
    previous_cib: str, cluster: Gateway, *, timeout: SettleTimeout | None = None, backup_dir: Path | None = None
) -> Outcome:
    """Restore the configuration of *previous_cib* (XML), clean up resources that failed since, and verify.

    If *backup_dir* is given, the current CIB is saved there first. Raises Problem if *previous_cib* belongs to
    another cluster.
    """
    require_tools()
    timeout = timeout or SettleTimeout()
    text = query(cluster)
    current = parse(text)
    old = parse(previous_cib)
    backup_version = version(old)
    live = version(current)
    if backup_version.cluster and live.cluster and backup_version.cluster != live.cluster:
        raise Problem(
            f"{cluster.node}: the cluster is {live.cluster!r}, but the backup is of {backup_version.cluster!r}"
        )
    backup = backups.save(text, backup_dir) if backup_dir is not None else None
    target = configuration(old)
    if digest(target) != live.digest:
        section = etree.tostring(target, encoding="unicode", with_tail=False)
        # If this step fails, resources restart instead of reloading. A restart is better than keeping the bad
        # configuration.
        with suppress(Failed):
            delete_probe_records(cluster, current)
        load(cluster, current, section, old.get("validate-with", ""), clock=timeout.clock)
    before = read_cib(old)
    after = read_cib(parse(query(cluster)))
    new_failures = count_last_failure_records(after) - count_last_failure_records(before)
    failed = sorted(new_failures.keys() & before.by_id.keys())
    for resource in failed:
        # A cleanup during a monitor's first run stalls Pacemaker. quorate-recover avoids the stall, but may not be
        # installed on the nodes.
        wait_until_settled(cluster, timeout.start())
        cluster.run(["crm_resource", "--cleanup", "--resource", resource], timeout=60)
    seconds, deviations = _settle_and_verify(cluster, _previous_state(old), timeout)
    return Outcome(deviations, backup, seconds)


def _verify(cib: str, expected: _ExpectedState) -> tuple[str, ...]:
    """Return one message for each difference between *cib* and *expected*."""
    changes = differences(expected.config, normalize(cib))
    state = read_state(cib)
    active = Counter(map(expected.describe, active_instances(state)))
    failed = {f"{instance.resource} on {instance.node}" for instance in state.active if instance.failed}
    return (
        *(f"the configuration differs: {change.label} is {change.action}" for change in changes),
        *(f"{instance} is expected but not running" for instance in sorted((expected.instances - active).elements())),
        *(f"{instance} is running unexpectedly" for instance in sorted((active - expected.instances).elements())),
        *(f"{instance} has failed" for instance in sorted(failed)),
    )


def _settle_and_verify(
    cluster: Gateway, expected: _ExpectedState, timeout: SettleTimeout
) -> tuple[float, tuple[str, ...]]:
    """Wait for the cluster to settle in the *expected* state. Return (seconds waited, remaining differences)."""
    started_at = timeout.clock.monotonic()
    deadline = timeout.start()
    deviations: tuple[str, ...] = ()
    for _ in islice(deadline.polls(1.0), VERIFY_ATTEMPTS):
        error = wait_until_settled(cluster, deadline)
        cib = _query_with_retry(cluster, deadline)
        if not cib:
            deviations = (error or "cannot verify the result: the CIB query failed",)
            break
        deviations = _verify(cib, expected)
        if error:
            deviations = (error, *deviations)
        if error or not deviations:
            break
    return timeout.clock.monotonic() - started_at, deviations


def _query_with_retry(cluster: Gateway, deadline: Deadline) -> str:
    """Return the CIB, or an empty string if queries still fail at *deadline*. Queries fail during a DC election."""
    for _ in deadline.polls(1.0):
        with suppress(Problem):
            return query(cluster)
    return ""


def wait_until_settled(cluster: Gateway, deadline: Deadline) -> str:
    """Wait until no actions are pending. Return an error message if *deadline* passes, otherwise an empty string."""
    detail = "timed out before `crm_resource --wait` could run"
    # The command is repeated, because it also fails during a DC election.
    for _ in deadline.polls(1.0):
        remaining = deadline.remaining()
        if not remaining:
            break
        seconds = max(1, min(int(remaining), SETTLE_POLL_INTERVAL))
        try:
            result = cluster.run(["crm_resource", "--wait", f"--timeout={seconds}s"], timeout=remaining + 15)
        except Unreachable as error:
            # For example, the change has moved the address at which the node was reached.
            detail = str(error)
        else:
            if result.rc == 0:
                return ""
            detail = result.summary()
        with suppress(Problem):
            if only_stale_operations_pending(query(cluster), current_time()):
                return ""
    return f"the cluster did not settle within {deadline.length:g} s ({detail})"
