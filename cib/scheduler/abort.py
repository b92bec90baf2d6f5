"""End a simulated transition where a changed promotion score would abort it.

The controller aborts a transition when a node attribute changes: running actions finish, and the scheduler plans the
rest again, often differently. crm_simulate always completes the transition, so its later actions are undone here.
"""

from __future__ import annotations

from dataclasses import replace

from lxml import etree

from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.query.cluster import CibView
from quorate.cib.query.resources import base_id
from quorate.cib.scheduler.agent_attributes import score_changes
from quorate.cib.scheduler.graph import GraphAction, TransitionGraph
from quorate.cib.scheduler.result import Simulation
from quorate.cib.scheduler.synthetic_status import node_states, remove_element

_ROLE_CHANGES = ("start", "stop", "promote", "demote")


def skipped_actions(cib: CibView, run: Simulation) -> set[GraphAction]:
    """Return the role changes of *run* that have not begun when the first promotion score changes.

    The result is empty for transitions whose history cannot be partly undone: those with guest fencing, live migration
    or globally unique clones.
    """
    changes = score_changes(cib)
    if not changes or run.fenced_guests or any(step.task == "migrate_to" for step in run.steps):
        return set()
    unique = {name for clone in cib.containers if clone.unique for name in clone.members}
    times = TransitionGraph(run.graph).finish_times()
    change_times = [time for action, time in times.items() if (action.resource, action.operation) in changes]
    abort = min(change_times, default=float("inf"))
    skipped = {action for action, time in times.items() if time > abort and action.operation in _ROLE_CHANGES}
    return set() if any(action.resource in unique for action in skipped) else skipped


def undo(run: Simulation, before: etree._Element, skipped: set[GraphAction]) -> Simulation:
    """Return *run* without the *skipped* actions. *before* is its input CIB, which is consumed.

    ``active`` and ``nodes`` are not updated: the scheduler must read them from the new ``after``.
    """
    steps = tuple(step for step in run.steps if GraphAction(step.resource, step.task, step.node) not in skipped)
    last = {(step.resource, step.node): step.task for step in steps if step.task in _ROLE_CHANGES}
    root = parse_xml(run.after)
    for resource, node in {(action.resource, action.node) for action in skipped}:
        original = _histories(before, resource, node)
        for history in _histories(root, resource, node):
            if original and (resource, node) not in last:
                history[:] = list(original[0])
            else:
                # Without an earlier history, a probe has found the resource stopped.
                _end_history_with(history, last.get((resource, node), "stop"))
    begun = tuple(
        action
        for action in run.actions
        if not action.resource or action.node in run.fenced or (action.resource, action.node) in last
    )
    return replace(run, actions=begun, steps=steps, after=etree.tostring(root, encoding="unicode"), aborted=True)


def _histories(root: etree._Element, resource: str, node: str) -> list[etree._Element]:
    histories = (
        history for state in node_states(root, node) for history in state.iterfind("lrm/lrm_resources/lrm_resource")
    )
    return [history for history in histories if base_id(history.get("id", "")) == resource]


def _end_history_with(history: etree._Element, operation: str) -> None:
    for entry in list(history):
        if entry.get("id", "").endswith("_last_0"):
            entry.set("operation", operation)
            entry.set("operation_key", f"{history.get('id')}_{operation}_0")
        elif not entry.get("id", "").endswith("_last_failure_0"):
            remove_element(entry)
