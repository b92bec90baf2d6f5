"""Parse ``crm_mon --output-as=xml`` and the CIB status, and list a cluster's health problems. No I/O."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from lxml import etree

from quorate.cib.safe_xml import parse_xml
from quorate.lab.services import SERVICES
from quorate.lib.errors import Failed
from quorate.lib.rc import WARNINGS

PROMOTED = "Promoted"
ACTIVE_ROLES = ("Started", PROMOTED, "Unpromoted")
_ACTIVE_PASSIVE = frozenset(service.clone for service in SERVICES if service.active_passive)
_RECURRING = re.compile(r"(.+)_monitor_[1-9]\d*")


@dataclass(frozen=True)
class NodeState:
    """A node's membership state according to crm_mon."""

    name: str
    online: bool
    standby: bool
    maintenance: bool
    pending: bool
    unclean: bool


@dataclass(frozen=True)
class Instance:
    """A resource instance. *clone* is empty if it is not cloned, and *node* is empty if it is inactive."""

    resource: str
    clone: str
    node: str
    role: str
    failed: bool
    blocked: bool
    pending: str

    @property
    def healthy(self) -> bool:
        """Whether the instance is active and not failed, blocked or waiting for an operation."""
        return self.role in ACTIVE_ROLES and not (self.failed or self.blocked or self.pending)


@dataclass(frozen=True)
class Failure:
    """An entry in crm_mon's list of failed resource actions."""

    operation: str
    node: str
    status: str
    reason: str

    def __str__(self) -> str:
        return f"{self.operation} on {self.node}: {self.status}{f' ({self.reason})' if self.reason else ''}"


@dataclass(frozen=True)
class Health:
    """A snapshot of the cluster status."""

    dc: str
    quorate: bool
    nodes: tuple[NodeState, ...]
    instances: tuple[Instance, ...]
    failures: tuple[Failure, ...]

    @property
    def has_pending_actions(self) -> bool:
        """Whether any resource has a pending operation, including a probe or a first monitor."""
        return any(each.pending for each in self.instances)

    def health_problems(self, nodes: Iterable[str], clones: Mapping[str, int]) -> tuple[str, ...]:
        """Return one message per health problem.

        A healthy cluster has a DC and quorum, all *nodes* online, every active/active clone on every node, and all
        other resources active. *clones* maps clone ids to their promoted-max (0 if not promotable).
        """
        wanted = tuple(nodes)
        states = {state.name: state for state in self.nodes}
        problems = [
            f"node {name} is {_node_problem(states.get(name))}" for name in wanted if _node_problem(states.get(name))
        ]
        problems += [] if self.dc else ["no DC"]
        problems += [] if self.quorate else ["no quorum"]
        for clone, promoted in clones.items():
            running = {each.node: each.role for each in self.instances if each.clone == clone and each.healthy}
            absent = [name for name in wanted if name not in running]
            if absent and not (running and clone in _ACTIVE_PASSIVE):
                problems.append(f"{clone} is not Started on {', '.join(absent)}")
            promoted_count = sum(running.get(name) == PROMOTED for name in wanted)
            if promoted_count < min(promoted, len(wanted)):
                problems.append(f"{clone} is {PROMOTED} on {promoted_count} of {min(promoted, len(wanted))} nodes")
        for each in self.instances:
            if not each.clone and not each.healthy:
                problems.append(f"{each.resource} is {each.role}{' (failed)' if each.failed else ''}")
            elif each.failed or each.blocked:
                problems.append(f"{each.resource} is {'blocked' if each.blocked else 'failed'} on {each.node or '?'}")
        return tuple(dict.fromkeys(problems))


def _node_problem(state: NodeState | None) -> str:
    if state is None:
        return "unknown to the cluster"
    flags = {
        "unclean": state.unclean,
        "offline": not state.online,
        "pending": state.pending,
        "in standby": state.standby,
        "in maintenance": state.maintenance,
    }
    return next((label for label, is_set in flags.items() if is_set), "")


def clones_of(xml: str | bytes) -> dict[str, int]:
    """Map each clone id in a CIB or resources section to its promoted-max (0 if not promotable)."""
    root = parse_xml(xml)
    return {clone.get("id") or "": _promoted_max(clone) for clone in root.iterfind(".//clone")}


def pending_operations(cib: str | bytes, *, first: bool = False) -> tuple[str, ...]:
    """Return the operations that may be executing according to the CIB status, as ``NAME_monitor_10000 on NODE``.

    These are the operations without a result and, unless *first* is set, all active recurring operations, which can run
    again at any time. Maintenance mode cancels the latter and removes them from the status.

    Fence devices and entries older than the resource's last start or stop are ignored. So is a recurring operation
    whose first run failed: Pacemaker records that under ``last_failure`` and leaves the original entry pending.
    """
    root = parse_xml(cib)
    found = []
    for state in root.iterfind("status/node_state"):
        for resource in state.iterfind("lrm/lrm_resources/lrm_resource"):
            if resource.get("class") == "stonith":
                continue
            calls = {op.get("id") or "": int(op.get("call-id") or 0) for op in resource.iterfind("lrm_rsc_op")}
            last = calls.get(f"{resource.get('id')}_last_0", 0)
            failed = resource.find(f"lrm_rsc_op[@id='{resource.get('id')}_last_failure_0']")
            failed_transition = failed.get("transition-key") if failed is not None else None
            for op in resource.iterfind("lrm_rsc_op"):
                name = op.get("id") or ""
                pending = op.get("op-status") == "-1"
                if pending and failed_transition and op.get("transition-key") == failed_transition:
                    continue
                recurring = op.get("interval", "0") != "0" and calls[name] > last and "_last_failure_" not in name
                if pending or (recurring and not first):
                    found.append(f"{op.get('operation_key') or name} on {state.get('uname')}")
    return tuple(found)


def _promoted_max(clone: etree._Element) -> int:
    pairs = clone.iterfind("meta_attributes/nvpair")
    meta = {pair.get("name", ""): pair.get("value", "") for pair in pairs}
    if meta.get("promotable", "").lower() not in ("true", "on", "yes", "y", "1"):
        return 0
    # Pacemaker still accepts the legacy name master-max. The default is 1.
    promoted_max = meta.get("promoted-max") or meta.get("master-max") or "1"
    return int(promoted_max) if promoted_max.isdigit() else 1


def parse_crm_mon(text: str) -> Health:
    """Parse the output of ``crm_mon -1 --output-as=xml --inactive``. Raises Failed if it is not XML."""
    try:
        root = parse_xml(text)
    except etree.XMLSyntaxError as error:
        raise Failed(f"crm_mon did not print XML: {error}") from None
    dc = root.find("summary/current_dc")
    return Health(
        dc=(dc.get("name") or "") if dc is not None and dc.get("present") == "true" else "",
        quorate=dc is not None and dc.get("with_quorum") == "true",
        nodes=tuple(_node(element) for element in root.iterfind("nodes/node")),
        instances=tuple(_instances(root, _degraded(root))),
        failures=tuple(_failure(element) for element in root.iterfind("failures/failure")),
    )


def _node(element: etree._Element) -> NodeState:
    return NodeState(
        name=element.get("name") or "",
        online=_true(element, "online"),
        standby=_true(element, "standby"),
        maintenance=_true(element, "maintenance"),
        pending=_true(element, "pending"),
        unclean=_true(element, "unclean"),
    )


def _degraded(root: etree._Element) -> frozenset[tuple[str, str]]:
    """Return the (resource, node) pairs for which a recurring monitor returned OCF_DEGRADED.

    Pacemaker records this result as a failure entry. If it was the monitor's first result, the original entry stays
    pending, and crm_mon shows the resource as "Monitoring" for minutes.
    """
    found = set()
    for failure in root.iterfind("failures/failure"):
        match = _RECURRING.fullmatch(failure.get("op_key") or "")
        if match and int(failure.get("exitcode") or 0) in WARNINGS:
            found.add((match[1], failure.get("node") or ""))
    return frozenset(found)


def _instances(root: etree._Element, degraded: Collection[tuple[str, str]]) -> Iterable[Instance]:
    for element in root.iterfind("resources//resource"):
        parent = element.getparent()
        while parent is not None and parent.tag not in ("clone", "resources"):
            parent = parent.getparent()
        clone = (parent.get("id") or "") if parent is not None and parent.tag == "clone" else ""
        resource = (element.get("id") or "").split(":")[0]
        for node in [node.get("name") or "" for node in element.iterfind("node")] or [""]:
            pending = element.get("pending") or ""
            yield Instance(
                resource=resource,
                clone=clone,
                node=node,
                role=element.get("role") or "",
                failed=_true(element, "failed"),
                blocked=_true(element, "blocked"),
                pending="" if pending == "Monitoring" and (resource, node) in degraded else pending,
            )


def _failure(element: etree._Element) -> Failure:
    return Failure(
        operation=element.get("op_key") or element.get("id") or "",
        node=element.get("node") or "",
        status=element.get("exitstatus") or element.get("status") or "",
        reason=element.get("exitreason") or "",
    )


def _true(element: etree._Element, name: str) -> bool:
    return element.get(name) == "true"
