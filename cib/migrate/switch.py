"""Give running resources other agents without restarting them.

Pacemaker restarts a resource whose agent differs from its operation history. So the definitions are replaced in
maintenance mode, the history is deleted, and the new agents' probes find the services running. The whole cluster is in
maintenance mode, because a resource counts as stopped until its probe returns, which would stop its dependents.

Invariant: maintenance mode ends only if the scheduler, given the real probe results, would take no action.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress

from lxml import etree

from quorate.cib.canonical.normalize import configuration
from quorate.cib.formats.secret import Redactor
from quorate.cib.lint.check import check_change
from quorate.cib.migrate.target import AgentSwitch, find_switches, switched
from quorate.cib.pacemaker.agent_metadata import QUORATE_PROVIDER
from quorate.cib.plan import backups
from quorate.cib.plan.apply import SettleTimeout, wait_until_settled
from quorate.cib.plan.errors import RolledBack
from quorate.cib.plan.history_workarounds import delete_probe_records
from quorate.cib.plan.merge import digest
from quorate.cib.plan.nvsets import unset
from quorate.cib.plan.pending_operations import DEGRADED_CODES, PENDING_CODE
from quorate.cib.plan.predict import current_time
from quorate.cib.plan.push import load, require_tools
from quorate.cib.query.cluster import CibView, read_cib
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import base_id
from quorate.cib.query.status import failed_operations
from quorate.cib.query.values import boolean
from quorate.cib.scheduler.result import ExecutedAction, ExecutedActionKind
from quorate.cib.scheduler.runner import parse, simulate
from quorate.cib.sources.live import query
from quorate.cib.topology.model import SENTINEL
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.errors import Failed, Problem

_MAINTENANCE = "maintenance-mode"
_CHECKS = 3
"""Checks of the probe results, one second apart. A promotion score reaches the CIB later than the probe's result."""


def migrate(
    cluster: Gateway,
    source: etree._Element,
    timeout: SettleTimeout,
    report: Callable[[str], None],
    *,
    dry_run: bool,
    allowed: Collection[str] = (),
) -> None:
    """Switch the resources of *cluster* to the agents that they have in the CIB *source*, after saving a backup.

    A cluster that was in maintenance mode stays in it. *timeout* applies to each step. *report* gets progress lines.
    *allowed* is passed to :func:`~quorate.cib.lint.check.check_change`.

    Raises:
        Problem: The resources cannot be switched, or the cluster is not healthy. Nothing was changed.
        RolledBack: The new agents did not find the services as they were, and the old agents manage them again.
        Failed: Another step failed. The message says if the cluster is still in maintenance mode.
    """
    require_tools()
    text = query(cluster)
    before = read_cib(parse(text))
    wanted = read_cib(source)
    switches = find_switches(before, wanted)
    if not switches:
        report("nothing to switch: no resource has the same id and another agent")
        return
    for warning in check_change(before.root, switched(before.root, wanted, switches), allowed):
        report(f"warning: {warning}")
    migration = _Migration(cluster, switches, timeout, _running_instances(before, switches))
    for switch in switches:
        report(f"{switch.resource}: {switch.old} → {switch.new}")
    if dry_run:
        return
    report(f"CIB backup: {backups.save(text, backups.default_directory())}")
    was_managed = not boolean(value(before.properties, _MAINTENANCE))
    try:
        report("probing with the new agents, in maintenance mode")
        failure = migration.switch_or_restore(wanted, before)
        if was_managed:
            migration.run("crm_attribute", "--name", _MAINTENANCE, "--delete")
    except (Problem, KeyboardInterrupt) as error:
        raise Failed(
            f"{str(error) or 'interrupted'}; the cluster may still be in maintenance mode: see 'If the switch fails' "
            "in the guide 'Migrate an existing cluster'"
        ) from None
    migration.settle()
    if failure:
        raise RolledBack(f"{failure}; the previous agents were restored, and nothing was restarted")
    if problems := migration.problems():
        raise Failed(f"the agents were switched, but {problems}")
    report("switched" if was_managed else "switched; the cluster stays in maintenance mode")


def _managed(root: etree._Element) -> etree._Element:
    result = copy.deepcopy(root)
    for section in result.iterfind("configuration/crm_config"):
        unset(section, "cluster_property_set", [_MAINTENANCE])
    return result


def has_runnable_actions(cib: CibView) -> bool:
    """Whether an operation is running or due, in maintenance mode.

    ``crm_resource --wait`` (2.1.5) is not usable there: after a failed probe it waits until its timeout.
    """
    if cib.root.find(f"status//lrm_rsc_op[@interval='0'][@rc-code='{PENDING_CODE}']") is not None:
        return True
    steps = simulate(cib.root, now=current_time()).steps
    return any(not _never_completes(cib, step) for step in steps if step.kind == ExecutedActionKind.RESOURCE)


def _never_completes(cib: CibView, step: ExecutedAction) -> bool:
    resource = base_id(step.resource)
    if step.task == "cancel":
        # A monitor that has returned OCF_DEGRADED stays in the history, so every transition cancels it again.
        codes = cib.node_states[step.node].xpath(".//lrm_resource[@id=$id]/lrm_rsc_op/@rc-code", id=resource)
        return any(code in DEGRADED_CODES for code in codes)
    # A failed probe looks due again after its failure-timeout, but Pacemaker does not repeat it before the next event.
    return step.task == "monitor" and any(failed_operations(cib, resource, step.node))


def _running_instances(cib: CibView, switches: Sequence[AgentSwitch]) -> set[tuple[str, str]]:
    """Return (resource, node) for each instance to switch.

    Raises Problem unless the cluster is ready for the switch.
    """
    state = simulate(_managed(cib.root), run=False, now=current_time())
    ids = {switch.resource for switch in switches}
    instances = [instance for instance in state.active if instance.resource in ids]
    obstacles = [f"node {name} is offline" for name in cib.members if name not in state.online]
    obstacles += [f"{name} is not running" for name in sorted(ids - {instance.resource for instance in instances})]
    unready = []
    for instance in instances:
        if instance.failed:
            unready.append(f"{instance.resource} on {instance.node} is failed")
        elif not instance.managed:
            unready.append(f"{instance.resource} on {instance.node} is unmanaged")
        elif instance.role not in ("Started", "Promoted"):
            unready.append(f"{instance.resource} on {instance.node} is {instance.role}")
    obstacles += sorted(unready)
    obstacles += [f"Pacemaker is about to {action}" for action in state.actions if not action.blocked]
    if any(cib.by_id[name].provider == QUORATE_PROVIDER for name in ids):
        # Quorate's sentinel would keep checking the services, and would report the other agents' planned stops as
        # failures.
        sentinels = {
            primitive.id
            for primitive in cib.primitives
            if (primitive.provider, primitive.type) == (QUORATE_PROVIDER, SENTINEL)
        }
        obstacles += {
            f"{instance.owner} must be stopped first" for instance in state.active if instance.resource in sentinels
        }
    if obstacles:
        raise Problem(f"{'; '.join(obstacles)}; nothing was changed")
    return {(instance.resource, instance.node) for instance in instances}


class _Migration:
    """The steps of one migration. *running* holds the (resource, node) pairs that must stay active."""

    def __init__(
        self, cluster: Gateway, switches: Sequence[AgentSwitch], timeout: SettleTimeout, running: set[tuple[str, str]]
    ) -> None:
        self.cluster = cluster
        self.switches = switches
        self.timeout = timeout
        self.running = running

    def switch_or_restore(self, wanted: CibView, before: CibView) -> str:
        """Enter maintenance mode and switch the agents.

        If the switch fails, restore the old agents and return the reason.
        """
        self.run("crm_attribute", "--name", _MAINTENANCE, "--update", "true")
        try:
            self._switch_to(wanted)
        except (Problem, KeyboardInterrupt) as error:
            failure = str(error) or "interrupted"
            try:
                self._switch_to(before)
            except Problem as second:
                raise Failed(f"{failure}; restoring the previous agents also failed: {second}") from None
            return failure
        return ""

    def _switch_to(self, source: CibView) -> None:
        self._wait_while(has_runnable_actions)
        current = parse(query(self.cluster))
        target = switched(current, source, self.switches)
        if digest(target) != digest(current):
            section = etree.tostring(configuration(target), encoding="unicode", with_tail=False)
            load(self.cluster, current, section, "", clock=self.timeout.clock)
            self._probe()
        for _ in range(_CHECKS):
            if not (problems := self.problems()):
                with suppress(Failed):
                    delete_probe_records(self.cluster, parse(query(self.cluster)))
                return
            self.timeout.clock.sleep(1.0)
        raise Failed(problems)

    def _probe(self) -> None:
        """Delete the resources' history, and wait for the probes that Pacemaker then runs."""
        self._wait_while(has_runnable_actions)
        for switch in self.switches:
            self.run("crm_resource", "--refresh", "--force", "--resource", switch.clone)
        # The refresh returns before the CIB is updated, so the cluster can look idle.
        self._wait_while(lambda cib: self._has_old_history(cib) or has_runnable_actions(cib))

    def _has_old_history(self, cib: CibView) -> bool:
        return any(
            (history.get("provider") or "") != cib.by_id[resource].provider
            for resource, node in self.running
            for history in cib.node_states[node].iter("lrm_resource")
            if base_id(history.get("id", "")) == resource
        )

    def _wait_while(self, busy: Callable[[CibView], bool]) -> None:
        for _ in self.timeout.start().polls(1.0):
            if not busy(read_cib(parse(query(self.cluster)))):
                return
        raise Failed(f"Pacemaker still has pending operations after {self.timeout.seconds:g} s")

    def problems(self) -> str:
        """Describe the instances that are not running, or else what Pacemaker would do outside maintenance mode."""
        cib = read_cib(parse(query(self.cluster)))
        state = simulate(_managed(cib.root), run=False, now=current_time())
        problems = []
        for resource, node in sorted(self.running - {(e.resource, e.node) for e in state.active if not e.failed}):
            reasons = [
                operation.exit_reason or f"exit code {operation.rc}"
                for operation in failed_operations(cib, resource, node)
            ]
            reason = reasons[-1] if reasons else "not running"
            problems.append(f"{cib.by_id[resource].agent} reports for {resource} on {node}: {reason}")
        problems = problems or [f"Pacemaker would {action}" for action in state.actions if not action.blocked]
        return Redactor([cib.root]).redact("; ".join(problems))

    def settle(self) -> None:
        """Wait until no actions are pending. Raises Failed."""
        error = wait_until_settled(self.cluster, self.timeout.start())
        if error:
            raise Failed(error)

    def run(self, *argv: str) -> None:
        """Run a command on the cluster. Raises Failed."""
        result = self.cluster.run(argv, timeout=self.timeout.seconds)
        if result.rc:
            raise Failed(f"`{' '.join(argv)}` failed: {result.summary()}")
