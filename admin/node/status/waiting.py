"""Blame a sick peer, instead of the healthy nodes that only wait for that peer. No I/O.

Invariant: a process that has exited, and an error that only one instance answers with, remain root causes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from quorate.admin.node.status.causes import agent_of, service_of
from quorate.admin.node.status.findings import Finding, LateRequest, Majority
from quorate.admin.node.status.rows import CLUSTER, ClusterState, Row, Verdict, cluster_row
from quorate.admin.node.status.sick_nodes import can_hold_up
from quorate.agents.common.engine import Request
from quorate.agents.sentinel.decide.rule import WINDOW
from quorate.lib.cluster.crm_mon import ClusterStatus
from quorate.lib.cluster.status_codes import Code

_NODE_FAULTS = (Code.FENCING_FAILED, Code.NODE_UNCLEAN, Code.NODE_SICK, Code.NODE_UNRESPONSIVE, Code.LINK_SICK)
_SYMPTOMS = (Code.CHECK_LATE, Code.REQUESTS_FAIL, Code.NO_SERVER, Code.MISROUTED, Code.MEMBERS_MISSING)
"""The codes that any sick node or service can cause on the other nodes."""
_DELAYS = (Code.NO_ANSWER, Code.NOT_READY, Code.DEGRADED, Code.WITHDRAWN)
"""The codes that a sick node or service can cause in the instances that depend on it."""
_LISTED_REQUESTS = 3


def failing_requests(majority: Majority) -> list[LateRequest]:
    """Return the sentinels' requests that fail or are late now, and have been for half of the observation window.

    A member's check of itself is left out, because its result is that member's readiness.
    """
    return [
        late
        for late in majority.late
        if late.seconds >= WINDOW / 2 and not late.is_kind(Request.OWN_CHECK, Request.CPU_TIME)
    ]


def request_rows(view: ClusterStatus, rows: Sequence[Row], majority: Majority) -> Iterator[Row]:
    """Yield rows for the sentinels' failed or late requests that no finding of the majority explains yet."""
    explained = {row.node for row in rows if row.resource == CLUSTER and row.code in (*_NODE_FAULTS, Code.NODE_OFFLINE)}
    for node, witnesses in majority.unresponsive().items():
        if node not in explained:
            explained.add(node)
            cause = f"Its sentinel is silent, and the requests of {', '.join(witnesses)} to it fail or are late"
            advice = "check whether {node} hangs, or has lost its power or its network"
            yield cluster_row(ClusterState.SICK, Verdict.WARNING, Code.NODE_UNRESPONSIVE, cause, advice, node=node)
    services = {instance.resource: service_of(instance) for instance in view.instances}
    unusable = {(services.get(row.resource), row.node) for row in rows if row.verdict is Verdict.WARNING}
    paths = {
        f"from {late.observer} to {late.service} on {late.address or late.node}"
        for late in failing_requests(majority)
        if explained.isdisjoint((late.node, late.observer)) and (late.service, late.node) not in unusable
    }
    failing = {service for service, _ in unusable}
    paths |= {f"to {service} on all nodes" for service in majority.held_up if service not in failing}
    if paths:
        listed = ", ".join(sorted(paths)[:_LISTED_REQUESTS]) + (", and others" if len(paths) > _LISTED_REQUESTS else "")
        cause = f"The sentinels' requests fail or are late, and the faulty node is not known yet: {listed}"
        advice = "repeat this command in 10 s; if this remains, check the network between those nodes, and their load"
        yield cluster_row(ClusterState.LATE, Verdict.WARNING, Code.REQUESTS_FAIL, cause, advice)


def with_peers_as_causes(view: ClusterStatus, rows: Sequence[Row], majority: Majority) -> list[Row]:
    """Return *rows*, in which whatever only waits for a sick or lost peer is ``affected_by`` that peer."""
    agents = {instance.resource: agent_of(instance) for instance in view.instances}
    result = list(rows)
    for culprit, finding in _culprits(view, rows, majority) if view.quorate else ():
        if culprit not in result:
            continue
        waiting = [
            row
            for row in result
            if row != culprit and not row.affected_by
            if _waits_for(row, finding, agents.get(row.concerns or row.resource, ""), rows)
        ]
        # A node can have several rows with one label.
        remaining = {row.label for row in result if row.verdict and not row.affected_by and row not in waiting}
        labels = {row.label for row in waiting} - remaining
        if culprit.code in (Code.NOT_READY, Code.NO_ANSWER):
            result[result.index(culprit)] = replace(culprit, code=Code.INSTANCE_SICK)
        result = [
            replace(row, affected_by=culprit.label) if row in waiting or row.affected_by in labels else row
            for row in result
        ]
    return result


def _culprits(view: ClusterStatus, rows: Sequence[Row], majority: Majority) -> Iterator[tuple[Row, Finding]]:
    """Yield each root cause that the peers have evidence against, and a Finding with its node and service.

    The rows about whole nodes come first.
    """
    roots = [row for row in rows if row.verdict and not row.affected_by]
    for code in _NODE_FAULTS:
        yield from ((row, Finding(row.node)) for row in roots if row.resource == CLUSTER and row.code is code)
    services = {instance.resource: service_of(instance) for instance in view.instances}
    for finding in majority.findings:
        for row in roots:
            is_named = services.get(row.resource) == finding.service or row.code is Code.INSTANCE_SICK
            if finding.is_about_service and row.node == finding.node and is_named:
                yield row, finding


def _waits_for(row: Row, finding: Finding, agent: str, rows: Sequence[Row]) -> bool:
    """Return whether the problem in *row*, which is about an instance of *agent*, can follow from *finding*."""
    if row.code in _SYMPTOMS:
        return True
    if row.node == finding.node:
        return finding.is_about_node and row.code in (Code.NO_ANSWER, Code.PORT_UNREACHABLE, Code.ADDRESS_STAND_IN)
    if row.code not in _DELAYS or not can_hold_up(finding, agent):
        return False
    is_shared = any(
        other.resource == row.resource and other.code in _DELAYS and other.node not in (row.node, finding.node)
        for other in rows
    )
    return is_shared or not (row.code is Code.NOT_READY and row.answers)
