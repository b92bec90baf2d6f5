"""Name the node that most sentinels find sick, and list the other nodes' symptoms as its consequences. No I/O.

Invariants: no node counts as sick on the report of only one other node. A past decision changes no verdict. A dead
process on a healthy node, and diverged data anywhere, remain root causes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from quorate.admin.node.status.causes import agent_of, needs, service_of
from quorate.admin.node.status.findings import Decision, Finding, Majority, Step
from quorate.admin.node.status.observation import Observation
from quorate.admin.node.status.rows import CLUSTER, ClusterState, Row, Verdict, cluster_row
from quorate.agents import registry
from quorate.agents.common.clustered import Clustered
from quorate.lib.cluster.crm_mon import ACTIVE_ROLES, ClusterStatus, Instance
from quorate.lib.cluster.status_codes import Code, code_of_finding
from quorate.lib.redact import redact


def agreed(observations: Sequence[Observation]) -> Majority:
    """Combine the sentinels' documents. The result has the most severe finding first, and only the open decisions."""
    documents = {observation.node: observation.majority for observation in observations if observation.majority}
    confirmed = [
        finding for document in documents.values() for finding in document.findings if _is_confirmed(finding, documents)
    ]
    confirmed.sort(key=lambda finding: (-list(Step).index(finding.step), bool(finding.service)))
    findings: dict[tuple[str, str], Finding] = {}
    for finding in confirmed:
        findings.setdefault((finding.node, finding.service), replace(finding, evidence=redact(finding.evidence)))
    sick = {finding.node for finding in confirmed}
    trusted = documents.keys() - sick or documents.keys()
    decisions: dict[tuple[str, str, Step], Decision] = {}
    for reporter, document in documents.items():
        for decision in document.decisions:
            if decision.is_open and (reporter in trusted or reporter == decision.node):
                decisions[decision.node, decision.service, decision.step] = replace(
                    decision, evidence=redact(decision.evidence)
                )
    # An eviction is itself the obstacle to the next one, but the operator must only wait for its fencing.
    evicted = {decision.node for decision in decisions.values() if decision.step is Step.EVICT}
    findings |= {key: replace(finding, obstacle="") for key, finding in findings.items() if finding.node in evicted}
    held_up = {service for reporter in trusted for service in documents[reporter].held_up}
    # Each sentinel also passes on the requests of its peers.
    late = {
        replace(request, seconds=0): request
        for reporter in sorted(trusted)
        for request in documents[reporter].late
        if request.observer not in sick
    }
    silent = {node for reporter in trusted for node in documents[reporter].silent}
    return Majority(
        held_up=sorted(held_up),
        findings=list(findings.values()),
        decisions=list(decisions.values()),
        late=list(late.values()),
        silent=sorted(silent),
    )


def _is_confirmed(finding: Finding, documents: Mapping[str, Majority]) -> bool:
    """Return whether most sentinels that answered also find the node of *finding* sick.

    A denial by that node's own sentinel does not count.
    """
    agreeing = {
        reporter
        for reporter, document in documents.items()
        if any(other.node == finding.node for other in document.findings)
    }
    disagreeing = documents.keys() - agreeing - {finding.node}
    is_lone_accusation = len(agreeing.union(finding.witnesses)) == 1 and finding.node not in agreeing
    return len(agreeing) > len(disagreeing) and not is_lone_accusation


def without_sick_claims(observations: Sequence[Observation], majority: Majority) -> list[Observation]:
    """Return *observations* without a sick node's reports about the other nodes, if a healthy node has answered."""
    sick = {finding.node for finding in majority.findings if finding.is_about_node}
    if not any(observation.crm_mon for observation in observations if observation.node not in sick):
        return list(observations)
    return [
        _only_about_itself(observation) if observation.node in sick else observation for observation in observations
    ]


def _only_about_itself(observation: Observation) -> Observation:
    return replace(
        observation,
        crm_mon="",
        checks={name: replace(check, peers={}, backends=[]) for name, check in observation.checks.items()},
        symptoms=[symptom for symptom in observation.symptoms if symptom.node == observation.node],
        readiness={node: verdicts for node, verdicts in observation.readiness.items() if node == observation.node},
        aliases={},
    )


def with_finding(row: Row, instance: Instance, majority: Majority) -> Row:
    """Return *row* as a warning if most sentinels find its node, or the service of *instance* there, sick."""
    if row.verdict in (Verdict.WARNING, Verdict.CRITICAL) and row.code is not Code.WITHDRAWN:
        return row
    for finding in majority.findings:
        if finding.node == row.node and (finding.is_about_node or finding.service == service_of(instance)):
            return row.failing(Verdict.WARNING, _code(finding), _cause(finding), _advice(finding))
    return row


def finding_row(finding: Finding, majority: Majority) -> Row:
    """Return the row that names the sick node. It is CRITICAL if the sentinels say that clients suffer from it."""
    row = cluster_row(
        ClusterState.SICK, Verdict.WARNING, _code(finding), _cause(finding), _advice(finding), node=finding.node
    )
    if held_up := [service for service in majority.held_up if can_hold_up(finding, service)]:
        return replace(row, verdict=Verdict.CRITICAL, cause=f"{row.cause}; the clients of {', '.join(held_up)} wait")
    return replace(row, verdict=Verdict.CRITICAL) if finding.step is Step.EVICT else row


def _code(finding: Finding) -> Code:
    return Code.NODE_SICK if finding.is_about_node else code_of_finding(finding.service)


def _cause(finding: Finding) -> str:
    subject = f"Its {finding.service}" if finding.service else "The node"
    witnesses = ", ".join(finding.witnesses) or "the sentinels"
    return f"{subject} is sick, according to {witnesses}: {finding.evidence.removesuffix('.')}"


def _advice(finding: Finding) -> str:
    if finding.obstacle:
        return "correct the cause on {node}, or take it out yourself as the runbook says"
    if finding.step is Step.WITHDRAW and finding.is_about_node:
        return "correct the cause on {node}, or wait: the sentinels have it fenced if its requests fail for a minute"
    if finding.step is Step.WITHDRAW:
        return "correct the cause on {node}; it then gets its clients back by itself"
    if finding.step is Step.CUT_OFF and not finding.is_about_service and not finding.is_about_node:
        return "repair the link of {node}; it is kept out of Corosync until that link no longer loses packets"
    if finding.step is Step.CUT_OFF:
        return "correct the cause on {node}; the sentinels cut it off, and readmit it or have it fenced after its ban"
    return f"wait a few seconds for the sentinels to {finding.step} it, and then correct the cause on {{node}}"


def can_hold_up(finding: Finding, service: str) -> bool:
    """Return whether *service* on the other nodes depends on the sick node or service in *finding*."""
    if service not in registry.CLASSES:
        return False
    is_clustered = issubclass(registry.load(service), Clustered)
    if finding.is_about_node:
        return is_clustered or bool(needs(service))
    return finding.service in needs(service) or (is_clustered and finding.service == service)


def with_sick_nodes(
    view: ClusterStatus,
    rows: Sequence[Row],
    unavailable: Collection[str],
    observations: Mapping[str, Observation],
    majority: Majority,
) -> list[Row]:
    """Return *rows* and a row for each sick node, which becomes the root cause of the problems that follow from it."""
    services = {instance.resource: service_of(instance) for instance in view.instances}
    agents = {instance.resource: agent_of(instance) for instance in view.instances}

    def follows_from(finding: Finding, row: Row) -> bool:
        if not row.verdict or (row.verdict is Verdict.CRITICAL and row.pacemaker != ClusterState.NO_SERVER):
            return False
        resource = row.concerns or row.resource
        if resource == CLUSTER:
            return row.pacemaker == ClusterState.NO_SERVER and finding.is_about_node
        if row.node == finding.node:
            return finding.is_about_node or row.code in (_code(finding), Code.ADDRESS_STAND_IN)
        check = observations[row.node].checks.get(resource) if row.node in observations else None
        is_running = check.running if check else bool(row.concerns) or row.pacemaker in ACTIVE_ROLES
        # If only this instance answers with an error, the sick node is not the cause.
        is_shared = resource in unavailable or services[resource] in majority.held_up
        return is_running and can_hold_up(finding, agents[resource]) and (is_shared or not row.answers)

    result = list(rows)
    # Add no row for a node that has left the cluster, because its state in Pacemaker is more informative.
    remaining = {node.name for node in view.nodes if node.online and not node.unclean and not node.standby}
    # A finding about the whole node also explains those about its services.
    for finding in sorted(majority.findings, key=lambda finding: not finding.is_about_node):
        root = finding_row(finding, majority)
        is_one_instance = finding.step is Step.WITHDRAW and finding.is_about_service
        if finding.node not in remaining or (is_one_instance and root.verdict is Verdict.WARNING):
            continue
        remaining.remove(finding.node)
        affected = [row for row in result if not row.affected_by and follows_from(finding, row)]
        labels = {row.label for row in affected}
        affected += [row for row in result if row.affected_by in labels]
        if any(row.verdict is Verdict.CRITICAL or row.resource in unavailable for row in affected):
            root = replace(root, verdict=Verdict.CRITICAL)
        result = [replace(row, affected_by=root.label) if row in affected else row for row in result]
        result.append(root)
    return result


def held_up_resources(view: ClusterStatus, rows: Sequence[Row], majority: Majority) -> Iterator[str]:
    """Yield the resources whose clients are blocked on all members, if most instances also fail their checks.

    One slow check is not an outage.
    """
    services = {instance.resource: service_of(instance) for instance in view.instances}
    for resource, service in services.items():
        active = [row for row in rows if row.resource == resource and row.pacemaker in ACTIVE_ROLES]
        failing = [row for row in active if row.verdict is Verdict.WARNING]
        if service in majority.held_up and 2 * len(failing) > len(active):
            yield resource
