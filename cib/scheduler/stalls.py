"""Find the actions of a transition that can never begin, and the constraints that hold them back.

The scheduler can plan an action that waits for an unrunnable action, or for itself through a cycle. The controller runs
the other actions and logs "Transition failed: terminated". crm_simulate calls that an invalid transition, and names no
action.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise

from lxml import etree

from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.query.cluster import CibView
from quorate.cib.query.placement import resource_edges
from quorate.cib.query.resources import base_id
from quorate.cib.scheduler.result import Stall

_OPERATION_KEY = re.compile(r"(.+?)_(?:(?:confirmed-)?(?:pre|post)_notify_[a-z]+|migrate_(?:to|from)|[a-z-]+)_\d+")
_TASKS = {
    "stop": "stop",
    "demote": "demotion",
    "start": "start",
    "promote": "promotion",
    "migrate_to": "migration",
    "monitor": "probe",
    "stonith": "fencing",
    "do_shutdown": "shutdown",
}
"""The operations that are reported, most important first, and their names in messages."""
_COMPLETIONS = {"stopped": "stop", "running": "start", "promoted": "promote", "demoted": "demote"}
"""The pseudo-actions that end an operation of a group or clone."""


def find_stalls(cib: CibView, graph: str) -> tuple[Stall, ...]:
    """Return the actions that never begin in the transition *graph* (XML) of *cib*, except recurring monitors."""
    actions: dict[str, etree._Element] = {}
    inputs: dict[str, list[str]] = {}
    for synapse in parse_xml(graph).iterfind("synapse"):
        triggers = {trigger.get("id", ""): trigger for trigger in synapse.iterfind("inputs/trigger/*")}
        for identifier, trigger in triggers.items():
            actions.setdefault(identifier, trigger)
        for action in synapse.iterfind("action_set/*"):
            actions[action.get("id", "")] = action
            inputs[action.get("id", "")] = list(triggers)
    # An input that is not in the graph is unrunnable. Make that input wait for itself, so that it never completes.
    sorter = TopologicalSorter({action: inputs.get(action, [action]) for action in actions})
    stuck = set(actions)
    with suppress(CycleError):
        sorter.prepare()
    while ready := sorter.get_ready():
        stuck.difference_update(ready)
        sorter.done(*ready)
    waiting = {
        action_id: [other for other in inputs[action_id] if other in stuck]
        for action_id in inputs
        if action_id in stuck
    }
    orders: dict[frozenset[str], list[str]] = {}
    for edge in resource_edges(cib, cib.orders):
        orders.setdefault(frozenset(map(cib.top_level_id, (edge.first, edge.then))), []).append(edge.id)
    stalls = (
        _explain(cib, [actions[step] for step in _path(waiting, action_id)], orders)
        for action_id in waiting
        if _is_reported(actions[action_id])
    )
    return tuple(sorted(dict.fromkeys(stalls), key=lambda stall: list(_TASKS.values()).index(stall.task)))


def _is_reported(action: etree._Element) -> bool:
    recurring = action.tag == "rsc_op" and not action.get("operation_key", "").endswith("_0")
    return action.tag != "pseudo_event" and action.get("operation") in _TASKS and not recurring


def _path(waiting: Mapping[str, list[str]], action: str) -> Iterator[str]:
    """Yield *action* and the chain of actions that it waits for, up to an unrunnable action or the first repetition."""
    seen = set()
    while action in waiting and action not in seen:
        yield action
        seen.add(action)
        action = min(waiting[action], key=waiting.__contains__)
    yield action


def _explain(cib: CibView, path: list[etree._Element], orders: Mapping[frozenset[str], list[str]]) -> Stall:
    first = path[0]
    last = path[-1]
    owners = [cib.top_level_id(name) for name in map(_resource, path) if name in cib.resources]
    pairs = [frozenset((one, other)) for one, other in pairwise(owners) if one != other] or [frozenset(owners[:1])]
    constraints = tuple(dict.fromkeys(name for pair in pairs for name in orders.get(pair, ())))
    if last in path[:-1]:
        members = dict.fromkeys(cib.top_level_id(_resource(action)) for action in path[path.index(last) :])
        reason = f"it waits for a cycle of actions of {', '.join(filter(None, members))}"
    else:
        task = _COMPLETIONS.get(last.get("operation", ""), last.get("operation", ""))
        subject = " on ".join(filter(None, (_resource(last), last.get("on_node")))) or "the cluster"
        reason = f"it waits for the {_TASKS.get(task, f'action {task}')} of {subject}, which cannot run"
    if constraints:
        reason += f" (order{'s' if len(constraints) > 1 else ''} {', '.join(constraints)})"
    return Stall(
        task=_TASKS[first.get("operation", "")],
        resource=_resource(first),
        node=first.get("on_node", ""),
        reason=reason,
        constraints=constraints,
    )


def _resource(action: etree._Element) -> str:
    match = _OPERATION_KEY.fullmatch(action.get("operation_key", ""))
    return base_id(match[1]) if match else ""
