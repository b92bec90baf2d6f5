"""Parse the output of ``crm_mon --output-as=xml``. No I/O."""

from __future__ import annotations

import html
import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from quorate.lib.errors import Failed
from quorate.lib.rc import ERR_ARGS, ERR_CONFIGURED, ERR_INSTALLED, ERR_PERM, ERR_UNIMPLEMENTED, WARNINGS

COMMAND = ("crm_mon", "-1", "--inactive", "--output-as=xml")
PROMOTED = "Promoted"
ACTIVE_ROLES = ("Started", PROMOTED, "Unpromoted")
_CHANGING_ROLES = ("Starting", "Stopping", "Promoting", "Demoting", "Migrating")
"""crm_mon shows these operations as the role.

It lists only the other operations, such as a monitor, in the attribute ``pending``.
"""
_HARD_EXIT_CODES = (ERR_ARGS, ERR_UNIMPLEMENTED, ERR_PERM, ERR_INSTALLED, ERR_CONFIGURED)
INFINITY = 1000000
_PENDING_CALL = "-1"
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
    remote: bool = False
    standby_on_fail: bool = False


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
    agent: str = ""
    managed: bool = True
    target_role: str = ""
    orphaned: bool = False

    @property
    def disabled(self) -> bool:
        """Whether the operator has stopped the resource."""
        return self.target_role == "Stopped"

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
    exit_code: int = 1

    @property
    def is_hard(self) -> bool:
        """Whether this failure bans the resource from its node until it expires, regardless of migration-threshold.

        Source: Pacemaker Administration, "OCF Return Codes", recovery types hard and fatal.
        """
        return self.exit_code in _HARD_EXIT_CODES

    @property
    def resource(self) -> str:
        """The id of the resource. *operation* has the form ``RESOURCE_ACTION_INTERVAL``."""
        return re.sub(r"_(migrate_)?[a-z-]+_\d+$", "", self.operation)

    def __str__(self) -> str:
        return f"{self.operation} on {self.node}: {self.status}{f' ({self.reason})' if self.reason else ''}"


@dataclass(frozen=True)
class FailCount:
    """How often *resource* has failed on *node*. At *threshold*, Pacemaker no longer starts it there."""

    resource: str
    node: str
    count: int
    threshold: int


@dataclass(frozen=True)
class ClusterStatus:
    """A snapshot of the cluster status.

    *options* has cluster options such as ``maintenance-mode``. *pending_fencing* has (action, node) pairs.
    *failed_fencing* has the nodes whose last finished fencing has failed. *failing_devices* has the (id, node) of each
    started fence device whose last operation has failed. With ``on-fail=ignore``, such a device looks healthy in
    crm_mon.
    """

    dc: str
    quorate: bool
    nodes: tuple[NodeState, ...]
    instances: tuple[Instance, ...]
    failures: tuple[Failure, ...]
    options: Mapping[str, str] = field(default_factory=dict, hash=False)
    fail_counts: tuple[FailCount, ...] = ()
    pending_fencing: tuple[tuple[str, str], ...] = ()
    failed_fencing: frozenset[str] = frozenset()
    failing_devices: frozenset[tuple[str, str]] = frozenset()

    @property
    def has_pending_actions(self) -> bool:
        """Whether any resource has a pending operation, including a probe or a first monitor."""
        return any(instance.pending or instance.role in _CHANGING_ROLES for instance in self.instances)


def parse(text: str) -> ClusterStatus:
    """Parse the output of ``crm_mon -1 --output-as=xml --inactive``. Raises Failed if it is not XML."""
    try:
        root = ElementTree.fromstring(text)
    except ElementTree.ParseError as error:
        raise Failed(f"crm_mon did not print XML: {error}") from None
    dc = root.find("summary/current_dc")
    options = root.find("summary/cluster_options")
    failing_devices = frozenset(_failing_devices(root))
    return ClusterStatus(
        dc=(dc.get("name") or "") if dc is not None and dc.get("present") == "true" else "",
        quorate=dc is not None and dc.get("with_quorum") == "true",
        nodes=tuple(_node(element) for element in root.iterfind("nodes/node")),
        instances=tuple(_instances(root, _degraded(root) | failing_devices)),
        failures=tuple(_failure(element) for element in root.iterfind("failures/failure")),
        options={} if options is None else dict(options.attrib),
        fail_counts=tuple(_fail_counts(root)),
        pending_fencing=tuple(
            (event.get("action") or "", event.get("target") or "")
            for event in root.iterfind("fence_history/fence_event[@status='pending']")
        ),
        failed_fencing=_failed_fencing(root),
        failing_devices=failing_devices,
    )


def _failing_devices(root: Element) -> Iterable[tuple[str, str]]:
    """Read the operation history, because crm_mon still lists a failure after the device has recovered."""
    started = {
        (element.get("id"), node.get("name"))
        for element in root.iterfind("resources//resource[@failure_ignored='true']")
        for node in element.iterfind("node")
        if (element.get("resource_agent") or "").startswith("stonith:")
    }
    for node in root.iterfind("node_history/node"):
        for history in node.iterfind("resource_history"):
            place = (history.get("id") or "", node.get("name") or "")
            results = [operation.get("rc") for operation in history if operation.get("call") != _PENDING_CALL]
            if place in started and results and results[-1] != "0":
                yield place


def _failed_fencing(root: Element) -> frozenset[str]:
    events = sorted(root.iterfind("fence_history/fence_event[@completed]"), key=lambda entry: entry.attrib["completed"])
    last_status = {event.get("target") or "": event.get("status") for event in events}
    return frozenset(node for node, status in last_status.items() if status == "failed")


def _node(element: Element) -> NodeState:
    return NodeState(
        name=element.get("name") or "",
        online=_true(element, "online"),
        standby=_true(element, "standby"),
        maintenance=_true(element, "maintenance"),
        pending=_true(element, "pending"),
        unclean=_true(element, "unclean"),
        remote=element.get("type") == "remote",
        standby_on_fail=_true(element, "standby_onfail"),
    )


def _degraded(root: Element) -> frozenset[tuple[str, str]]:
    """Return the (resource, node) pairs for which a recurring monitor returned OCF_DEGRADED.

    Pacemaker records this result as a failure entry. If it was the monitor's first result, the original entry stays
    pending, and crm_mon shows the resource as "Monitoring" for minutes.
    """
    degraded = set()
    for failure in root.iterfind("failures/failure"):
        match = _RECURRING.fullmatch(failure.get("op_key") or "")
        if match and int(failure.get("exitcode") or 0) in WARNINGS:
            degraded.add((match[1], failure.get("node") or ""))
    return frozenset(degraded)


def _instances(root: Element, degraded: Collection[tuple[str, str]]) -> Iterable[Instance]:
    clones = {member: clone.get("id") or "" for clone in root.iter("clone") for member in clone.iter("resource")}
    failed_on = {(failure.resource, failure.node) for failure in map(_failure, root.iterfind("failures/failure"))}
    for element in root.iterfind("resources//resource"):
        # Skip an inactive orphan. Pacemaker's scheduler creates one for the operation history of a node beyond
        # clone-max.
        if _true(element, "orphaned") and not _true(element, "active"):
            continue
        resource = (element.get("id") or "").split(":")[0]
        nodes = [node.get("name") or "" for node in element.iterfind("node")] or [""]
        # An address can run on a new node before its failed node has been fenced, and crm_mon has one flag for both.
        suspects = [node for node in nodes if (resource, node) in failed_on] or nodes
        for node in nodes:
            pending = element.get("pending") or ""
            yield Instance(
                resource=resource,
                clone=clones.get(element, ""),
                node=node,
                role=element.get("role") or "",
                failed=_true(element, "failed") and node in suspects,
                blocked=_true(element, "blocked"),
                pending="" if pending == "Monitoring" and (resource, node) in degraded else pending,
                agent=(element.get("resource_agent") or "").replace("::", ":"),
                managed=element.get("managed") != "false",
                target_role=element.get("target_role") or "",
                orphaned=_true(element, "orphaned"),
            )


def _failure(element: Element) -> Failure:
    return Failure(
        operation=element.get("op_key") or element.get("id") or "",
        node=element.get("node") or "",
        status=element.get("exitstatus") or element.get("status") or "",
        # Pacemaker 2.1.5 escapes the reason twice.
        reason=html.unescape(element.get("exitreason") or ""),
        exit_code=_score(element.get("exitcode") or "1"),
    )


def _fail_counts(root: Element) -> Iterable[FailCount]:
    for node in root.iterfind("node_history/node"):
        for history in node.iterfind("resource_history"):
            if count := _score(history.get("fail-count") or ""):
                threshold = _score(history.get("migration-threshold") or "") or INFINITY
                yield FailCount(history.get("id") or "", node.get("name") or "", count, threshold)


def _score(text: str) -> int:
    if text.upper().lstrip("+") == "INFINITY":
        return INFINITY
    return int(text) if text.isdecimal() else 0


def _true(element: Element, name: str) -> bool:
    return element.get(name) == "true"
