"""Read a transition graph, as written by ``crm_simulate --save-graph``."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from graphlib import CycleError, TopologicalSorter
from typing import NamedTuple

from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.query.resources import base_id


class GraphAction(NamedTuple):
    """An *operation* of the primitive *resource* on *node*."""

    resource: str
    operation: str
    node: str


class TransitionGraph:
    """The actions of a transition and the order between them. Actions without an order run concurrently."""

    def __init__(self, xml: str) -> None:
        self._inputs: dict[str, list[str]] = {}
        self._actions: dict[tuple[str, str], dict[str, str]] = {}
        self._durations: dict[str, int] = {}
        self._fencing: set[str] = set()
        self._recoveries: dict[str, tuple[str, str]] = {}
        for synapse in parse_xml(xml).iterfind("synapse"):
            for action in synapse.iterfind("action_set/*"):
                identifier = action.get("id", "")
                self._inputs[identifier] = [trigger.get("id", "") for trigger in synapse.iterfind("inputs/trigger/*")]
                self._durations[identifier] = int(action.tag != "pseudo_event" and action.get("operation") != "cancel")
                operation = action.get("operation", "")
                if action.tag == "crm_event" and operation == "stonith":
                    self._fencing.add(identifier)
                elif operation in ("start", "stop"):
                    # The stop on a lost node is a pseudo-action, which names its resource only in this key.
                    resource = base_id(action.get("operation_key", "").removesuffix(f"_{operation}_0"))
                    self._recoveries[identifier] = resource, operation
                for primitive in action.iterfind("primitive"):
                    key = base_id(primitive.get("id", "")), operation
                    self._actions.setdefault(key, {})[identifier] = action.get("on_node", "")

    def actions(self, resource: str, operation: str) -> dict[str, str]:
        """Return {action id: node} for each *operation* of the primitive *resource*."""
        return self._actions.get((resource, operation), {})

    def finish_times(self) -> dict[GraphAction, int]:
        """Return when each action ends, if every agent call takes one unit of time.

        The result is empty if the graph has a cycle.
        """
        times: dict[str, int] = {}
        try:
            for action in TopologicalSorter(self._inputs).static_order():
                start = max((times[predecessor] for predecessor in self._inputs.get(action, ())), default=0)
                times[action] = start + self._durations.get(action, 0)
        except CycleError:
            return {}
        return {
            GraphAction(resource, operation, node): times[action]
            for (resource, operation), nodes in self._actions.items()
            for action, node in nodes.items()
        }

    def waiting_for_fencing(self) -> set[tuple[str, str]]:
        """Return (resource id, ``start`` or ``stop``) for each such action that never begins if fencing fails."""
        successors: dict[str, list[str]] = {}
        for action, inputs in self._inputs.items():
            for predecessor in inputs:
                successors.setdefault(predecessor, []).append(action)
        waiting = _reached(successors, self._fencing)
        return {key for action, key in self._recoveries.items() if action in waiting}

    def predecessors(self, action: str) -> set[str]:
        """Return the ids of all actions that must complete before *action* begins."""
        return _reached(self._inputs, [action])


def _reached(edges: Mapping[str, list[str]], starts: Iterable[str]) -> set[str]:
    """Return the actions at the end of any path of one or more *edges* from *starts*."""
    reached: set[str] = set()
    pending = list(starts)
    while pending:
        new = set(edges.get(pending.pop(), ())) - reached
        reached |= new
        pending += new
    return reached
