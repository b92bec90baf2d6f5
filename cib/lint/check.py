"""Check the configuration that results from a change, before a command emits or applies it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator

from lxml import etree

from quorate.cib.canonical.normalize import normalize
from quorate.cib.formats.secret import Redactor
from quorate.cib.formats.threads import xml_thread_pool
from quorate.cib.lint.rule import LintSeverity
from quorate.cib.lint.rules import crm_verify
from quorate.cib.lint.rules.fence_parameters import fencing_parameter_unknown
from quorate.cib.lint.run import LintFinding, lint, select_rules
from quorate.cib.pacemaker.agent_metadata import Catalogue, InstalledCatalogue
from quorate.cib.query.cluster import CibView, read_cib
from quorate.cib.query.resources import PROMOTED_ROLES
from quorate.cib.scheduler.result import Simulation
from quorate.cib.scheduler.runner import SimulationTimeout, cold_start
from quorate.cib.sources.document import Document
from quorate.lib.errors import Failed, Problem, Unavailable

COLD_START = "cold-start"
"""The name with which ``--allow`` accepts a failed simulation, as it accepts a lint rule."""

MAX_SIMULATED_NODES = 100
"""The most nodes for which the cold-start simulation and crm_verify are run.

On a larger cluster the scheduler, which crm_verify also runs, takes minutes.
"""
_TOO_LARGE = f"the cluster has more than {MAX_SIMULATED_NODES} nodes"
_CRM_VERIFY_RULES = {rule.id for rule in crm_verify.RULES}
_MAX_SHOWN = 3


def check_change(
    current: etree._Element | None,
    target: etree._Element,
    allowed: Collection[str] = (),
    agents: Catalogue | None = None,
) -> list[str]:
    """Refuse to replace the CIB *current* (None for a new cluster) with *target* if the result cannot work.

    Faults that *current* already has are accepted. This runs crm_verify and crm_simulate.

    Args:
        current: The cluster's CIB. Its status section is ignored.
        target: The complete CIB after the change.
        allowed: Ids of lint rules, or :data:`COLD_START`, whose faults the operator accepts.
        agents: The metadata for lint. By default, the ``meta-data`` action of the installed agents is run.

    Returns:
        Warnings: new lint warnings of an existing cluster, unknown parameters of fence agents, lost instances, and
        the checks that had to be skipped.

    Raises:
        Problem: *target* has a new lint error, or a resource no longer starts when all nodes start together.
        Failed: Pacemaker rejects *target*.
    """
    if current is not None and normalize(current) == normalize(target):
        return []
    before = None if current is None else read_cib(current)
    after = read_cib(target)
    wants_cold_start = COLD_START not in allowed and bool(after.members)
    is_too_large = len(after.hosts) > MAX_SIMULATED_NODES
    # Lint and the two cold-start simulations mostly wait for other programs, so run them in parallel.
    with xml_thread_pool() as pool:
        if wants_cold_start and not is_too_large:
            old_start = pool.submit(_previous_cold_start, before)
            new_start = pool.submit(cold_start, target)
        findings, skipped = _lint_change(before, after, set(allowed) - {COLD_START}, agents or InstalledCatalogue())
    if errors := [finding for finding in findings if finding.rule.severity is LintSeverity.ERROR]:
        faults = [f"{finding.message} ({finding.rule.id}: {finding.rule.fix})" for finding in errors]
        raise _refusal(
            "the resulting configuration has a new error", faults, sorted({finding.rule.id for finding in errors})
        )
    # A new cluster gets its warnings from the topology reader, but the reader does not use the fence agents' metadata.
    shown = [finding for finding in findings if before or finding.rule is fencing_parameter_unknown]
    warnings = [f"{finding.message} ({finding.rule.id}: {finding.rule.fix})" for finding in shown] + skipped
    if not wants_cold_start:
        return warnings
    if is_too_large:
        return [*warnings, f"the cold start was not checked: {_TOO_LARGE}"]
    try:
        old = old_start.result()
        new = new_start.result()
    except (Unavailable, Failed) as error:
        # If Pacemaker also rejects the current CIB, this change has not caused the error.
        if not isinstance(error, Unavailable | SimulationTimeout) and (old or before is None):
            raise
        return [*warnings, f"the cold start was not checked: {error}"]
    if faults := list(_cold_start_faults(before, old, after, new)):
        raise _refusal("a cold start would fail", Redactor([target]).redact(faults), [COLD_START])
    had, has = (Counter(instance.resource for instance in state.active) for state in (old or new, new))
    return warnings + [
        f"after a cold start, {name} has {has[name]} instead of {had[name]} instances"
        for name in after.by_id
        if 0 < has[name] < had[name]
    ]


def _refusal(summary: str, faults: list[str], names: list[str]) -> Problem:
    more = f"; and {len(faults) - _MAX_SHOWN} more" if len(faults) > _MAX_SHOWN else ""
    options = " ".join(f"--allow {name}" for name in names)
    return Problem(f"refused, because {summary}: {'; '.join(faults[:_MAX_SHOWN])}{more}. To accept that, add {options}")


def _lint_change(
    before: CibView | None, after: CibView, allowed: set[str], agents: Catalogue
) -> tuple[list[LintFinding], list[str]]:
    """Return the new findings, and a warning if crm_verify had to be left out."""
    cause = _TOO_LARGE
    if len(after.hosts) <= MAX_SIMULATED_NODES:
        try:
            return _new_findings(before, after, allowed, agents), []
        except Unavailable as error:
            cause = str(error)
    findings = _new_findings(before, after, allowed | _CRM_VERIFY_RULES, agents)
    return findings, [f"the configuration was not checked with crm_verify: {cause}"]


def _new_findings(before: CibView | None, after: CibView, allowed: set[str], agents: Catalogue) -> list[LintFinding]:
    if before is None or not before.has_fencing_method:
        # The cluster has no fencing that it could lose, and a topology disables fencing only explicitly.
        allowed = allowed | {"fencing-off"}
    rules = select_rules(ignore=allowed, min_severity=LintSeverity.WARNING)
    findings = lint(Document("", after.root), rules, agents, LintSeverity.WARNING)
    old = lint(Document("", before.root), rules, agents, LintSeverity.WARNING) if before and findings else []
    if before and not before.primitives and after.primitives:
        # crm_verify also reports a missing fencing device in an empty cluster. That old finding must not hide the same
        # finding in the new CIB.
        old = [finding for finding in old if finding.rule is not crm_verify.crm_verify_error]
    # A change can alter the wording of an old finding, or the id of its element.
    known = {(finding.rule.id, key) for finding in old for key in (finding.message, finding.id) if key}
    return [
        finding
        for finding in findings
        if known.isdisjoint({(finding.rule.id, finding.message), (finding.rule.id, finding.id)})
    ]


def _previous_cold_start(before: CibView | None) -> Simulation | None:
    try:
        return cold_start(before.root) if before and before.members else None
    except SimulationTimeout:
        raise
    except Failed:
        return None  # The change may be the one that repairs the configuration.


def _cold_start_faults(
    before: CibView | None, old: Simulation | None, after: CibView, new: Simulation
) -> Iterator[str]:
    known = {(stall.task, stall.resource) for stall in old.stalls} if old else set()
    stalls = {stall.resource: stall for stall in reversed(new.stalls) if (stall.task, stall.resource) not in known}
    yield from map(str, reversed(stalls.values()))
    started, promoted = _running(new)
    was_started, was_promoted = _running(old) if old else (set(), set())
    blocked = {action.resource: f" ({action.reason})" for action in new.actions if action.blocked and action.reason}
    for name in (resource for resource in after.by_id if resource not in stalls):
        is_new = before is None or name not in before.by_id
        if name not in started:
            if is_new or name in was_started:
                yield f"{name} would not start on any node{blocked.get(name, '')}"
        elif after.is_promotable(name) and name not in promoted and (is_new or name in was_promoted):
            yield f"no instance of {name} would be promoted"


def _running(state: Simulation) -> tuple[set[str], set[str]]:
    """Return the ids of the active primitives, and of the promoted ones."""
    promoted = {instance.resource for instance in state.active if instance.role in PROMOTED_ROLES}
    return {instance.resource for instance in state.active}, promoted
