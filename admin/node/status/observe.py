"""Collect the status of the local node. Nothing is published, repaired or restarted."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any
from xml.etree.ElementTree import Element

from quorate.admin.node.doctor.node import Node, Request, Service, Source
from quorate.admin.node.doctor.resources import is_foreign_proxy
from quorate.admin.node.status.activities import Change, read_change
from quorate.admin.node.status.addresses import address_jobs, stand_ins_by_resource
from quorate.admin.node.status.capacity_warnings import CapacityWarning
from quorate.admin.node.status.depth import is_left_to_status
from quorate.admin.node.status.forked import Job, at_normal_priority, run_forked
from quorate.admin.node.status.indirect import Symptom, degraded_monitors, published_symptoms
from quorate.admin.node.status.instance_check import LATE, as_backend, check, quick_check
from quorate.admin.node.status.observation import (
    Check,
    Evidence,
    Observation,
    Readiness,
    Records,
    SentinelStatus,
)
from quorate.agents import capacity, registry
from quorate.agents.common.clustered import Clustered
from quorate.agents.network.dns_alias import Alias, DnsAlias
from quorate.agents.network.haproxy import Haproxy
from quorate.agents.sentinel.decide.failures import REPORTED
from quorate.agents.sentinel.decide.reports import READY, UNKNOWN
from quorate.lib.cluster import crm_mon, stranded
from quorate.lib.errors import Failed, Problem
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import RUN_DIR
from quorate.lib.ocf.readiness import preload
from quorate.lib.probes import haproxy
from quorate.lib.probes.dns import address_records
from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection
from quorate.lib.rc import OcfError
from quorate.lib.redact import redact
from quorate.lib.system import systemd
from quorate.lib.system.cib import primitive_and_parents
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import TIMED_OUT, Result
from quorate.lib.untrusted import decode_dataclass

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

QUERY_TIMEOUT = 3.0
"""Seconds for a reply from the sentinel, a DNS server, or an HAProxy that has another agent."""
VERDICT_TIME = 0.6
"""Seconds near the end of the time limit, in which a check that has timed out tests the disk and gives its result."""
REFRESH_TIME = 0.5
"""Seconds at the end of the time limit, in which Pacemaker and the sentinel are asked again."""
CHECK_TIME = 20.0
"""Seconds that are kept for each check. If there is more time, the checks take turns: started together, twenty of them
can overload a small node, and then report their own timeouts."""
LIVE_SHARE = 0.65
"""With recent evidence: the share of the time limit for the live checks."""
DETAIL_SHARE = 0.45
"""The share of the live checks' time for a check that only adds detail to the sentinel's result."""
HURRIED_SHARE = 0.05
"""With recent evidence: the share of the time limit for the live checks if a peer is sick or unclean. A check that
takes longer is probably waiting for that peer."""
QUICK_SHARE = 0.07
"""The share of the time limit for the checks that only add detail to the results of a running sentinel."""
FRESH_TIME = 7.0
"""Seconds to wait for the sentinel's next results."""
FRESH_POLL_INTERVAL = 0.5
OVERVIEW_LIFETIME = 2.0
"""Seconds by which the answers of Pacemaker and the sentinel may be older than the checks."""
_MEASURED_LATE = "Some capacity checks did not finish in time; add --full"
_NOT_DURING_FAULT = "Only the disks and the queues are measured during a fault; add --full"
_CHEAP_READINGS = (capacity.Kind.DISK, capacity.Kind.QUEUE)


class _Agents(Mapping[str, type[Agent]]):
    """The agent classes by name. Each is imported on its first use, and most clusters use only a few."""

    def __getitem__(self, name: str) -> type[Agent]:
        return registry.load(name)

    def __iter__(self) -> Iterator[str]:
        return iter(registry.CLASSES)

    def __len__(self) -> int:
        return len(registry.CLASSES)


class _JobKind(Enum):
    PACEMAKER = auto()
    SENTINEL = auto()
    SYMPTOMS = auto()
    CHECK = auto()
    PROXY = auto()
    ALIAS = auto()
    ADDRESS = auto()
    CAPACITY = auto()
    DISKS = auto()
    CHANGE = auto()


@dataclass(frozen=True)
class _JobKey:
    kind: _JobKind
    resource: str = ""


_PACEMAKER = _JobKey(_JobKind.PACEMAKER)
_SENTINEL = _JobKey(_JobKind.SENTINEL)
_SYMPTOMS = _JobKey(_JobKind.SYMPTOMS)
_CAPACITY = _JobKey(_JobKind.CAPACITY)
_DISKS = _JobKey(_JobKind.DISKS)
_CHANGE = _JobKey(_JobKind.CHANGE)
_Results = dict[_JobKey, Any]


def observe(host: Host, deadline: Deadline, evidence: Evidence = Evidence.FULL) -> Observation:
    """Ask Pacemaker and the sentinel, run the remaining checks, and return the results that arrive by *deadline*.

    Call this as root, and without other threads. The services are checked even if Pacemaker is down.
    """
    nodes: list[Node] = []
    results: _Results = {}
    try:
        # Query Pacemaker and the sentinel before any check starts, so that even an overloaded node returns their
        # answers.
        results |= _overview(host, deadline.share(0.6))
        asked_at = host.clock.monotonic()
        host.call_with_timeout(lambda: nodes.append(_load_node(host, evidence)), deadline.at_most(deadline.length / 2))
        node = nodes[0]
        first_view = _observation_of(results)
        verdicts = _own_verdicts(node, results.get(_SENTINEL, SentinelStatus())) if evidence is Evidence.RECENT else {}
        if evidence is Evidence.FRESH:
            verdicts = _await_verdicts(node, asked_at, deadline.share(0.4).within(FRESH_TIME))
        end = deadline.within(deadline.remaining() - VERDICT_TIME - REFRESH_TIME)
        if evidence is Evidence.RECENT:
            end = end.within(deadline.length * LIVE_SHARE)
        missing = first_view.sick_peers().union(first_view.missing_nodes())
        jobs = _jobs(node, end, evidence=evidence, verdicts=verdicts, missing=missing)
        for resource, job in address_jobs(node, first_view.crm_mon).items():
            jobs[_JobKey(_JobKind.ADDRESS, resource)] = job
        peers = {
            service.resource.id: list(service.peers)
            for service in node.services()
            if isinstance(service.agent, Clustered)
        }
        spread = 0.0 if evidence is Evidence.RECENT else end.remaining() - CHECK_TIME
        seconds = end.remaining() + VERDICT_TIME
        quick_jobs: dict[_JobKey, Job] = {}
        quick_end = end.within(deadline.length * QUICK_SHARE)
        if evidence is Evidence.RECENT and first_view.crm_mon and node.name in first_view.readiness:
            quick_jobs = _quick_jobs(node, first_view, quick_end)
            jobs |= quick_jobs
        if evidence is Evidence.RECENT and first_view.sick_peers():
            seconds = min(seconds, deadline.length * HURRIED_SHARE)
        jobs = {key: at_normal_priority(job) for key, job in jobs.items()}
        checked_at = host.clock.monotonic()
        results |= run_forked(jobs, seconds, spread, limits=dict.fromkeys(quick_jobs, quick_end.remaining()))
        if host.clock.monotonic() - (checked_at if quick_jobs else asked_at) > OVERVIEW_LIFETIME:
            results |= _overview(host, deadline.within(QUERY_TIMEOUT))
    except TimeoutError as cause:
        return replace(_observation_of(results), error=f"Reading the CIB {cause}", late=True)
    except (Problem, OSError) as cause:
        return replace(_observation_of(results), error=str(cause), late=False)

    def results_of(kind: _JobKind) -> dict[str, Any]:
        return {key.resource: result for key, result in results.items() if key.kind is kind}

    checks = {key.resource: results.get(key, LATE) for key in jobs if key.kind is _JobKind.CHECK}
    delegated = [key.resource for key in quick_jobs if key.kind is _JobKind.CHECK and checks[key.resource].late]
    checks = {resource: check for resource, check in checks.items() if resource not in delegated}
    if _SYMPTOMS in results:
        symptoms, error = results[_SYMPTOMS]
    elif quick_jobs:
        symptoms, error = list(degraded_monitors(node.cib)), ""
    else:
        symptoms, error = [], f"{node.name} did not get the other nodes' states in time"
    measurements = [results.get(key, ([], [_MEASURED_LATE])) for key in (_DISKS, _CAPACITY) if key in jobs]
    warnings = [warning for found, _ in measurements for warning in found]
    unmeasured = list(dict.fromkeys(cause for _, causes in measurements for cause in causes))
    overview = _observation_of(results)
    return replace(
        overview,
        node=node.name,
        checks=checks | results_of(_JobKind.PROXY),
        error=overview.error or error,
        symptoms=symptoms,
        aliases=results_of(_JobKind.ALIAS),
        peers=peers,
        addresses=results_of(_JobKind.ADDRESS),
        shortages=warnings,
        unmeasured=unmeasured,
        stand_ins=stand_ins_by_resource(node.cib, overview.majority),
        change=results.get(_CHANGE, Change()),
        delegated=delegated,
    )


def _load_node(host: Host, evidence: Evidence) -> Node:
    node = Node(host, Request(), _Agents())
    if evidence is Evidence.FULL:
        # Import the libraries before the fork. Otherwise each API's child process would import keystoneauth1 again.
        for service in node.services():
            if service.is_ours and isinstance(service.agent, Daemon):
                preload(service.agent.readiness_module())
    return node


def _overview(host: Host, deadline: Deadline) -> _Results:
    jobs: dict[_JobKey, Job] = {
        _PACEMAKER: partial(_ask_pacemaker, host, deadline),
        _SENTINEL: partial(_ask_sentinel, host, deadline),
    }
    return run_forked(jobs, deadline.remaining())


def _observation_of(overview: _Results) -> Observation:
    """Return what Pacemaker and the sentinel have answered."""
    view = overview.get(_PACEMAKER)
    sentinel = overview.get(_SENTINEL, SentinelStatus())
    reports = [report for report in sentinel.reports if report.outcome == REPORTED]
    observation = Observation(
        sentinel.node,
        readiness=sentinel.readiness,
        reported={report.instance: redact(report.reason) for report in reports},
        majority=sentinel.majority,
    )
    if view is None:
        return replace(observation, error="crm_mon did not answer in time", late=True)
    if view.rc:
        return replace(observation, error="Pacemaker does not respond")
    return replace(observation, crm_mon=view.out)


def _own_verdicts(node: Node, sentinel: SentinelStatus) -> dict[str, Readiness]:
    """Return the results for the instances of *node* in the *sentinel*'s answer, by resource id."""
    verdicts = sentinel.readiness.get(node.name, {})
    return {name: verdict for name, verdict in verdicts.items() if verdict.state != UNKNOWN}


def _await_verdicts(node: Node, since: float, deadline: Deadline) -> dict[str, Readiness]:
    """Return the sentinel's successful checks that began after the monotonic time *since*, by resource id.

    Waits until *deadline* for the sentinel's next check of each ready instance. That is cheaper than a second check.
    """
    clock = node.host.clock
    while True:
        elapsed = clock.monotonic() - since
        verdicts = _own_verdicts(node, next(_ask_sentinel(node.host, deadline), SentinelStatus()))
        ages = {name: verdict.age for name, verdict in verdicts.items() if verdict.age is not None}
        fresh = {name: verdicts[name] for name, age in ages.items() if age < elapsed}
        if len(fresh) == len(ages) or deadline.remaining() < 2 * FRESH_POLL_INTERVAL:
            return fresh
        clock.sleep(FRESH_POLL_INTERVAL)


def _jobs(
    node: Node, deadline: Deadline, evidence: Evidence, verdicts: Mapping[str, Readiness], missing: Collection[str]
) -> dict[_JobKey, Job]:
    """Return what to run for the resources of *node*, given the sentinel's *verdicts* that count as *evidence*."""
    services = [service for service in node.services() if service.is_ours and node.source is Source.CIB]
    jobs: dict[_JobKey, Job] = {
        _SYMPTOMS: partial(_symptoms, node, services),
        _CHANGE: lambda: [read_change(node.host)],
    }
    degraded = {symptom.resource for symptom in degraded_monitors(node.cib) if symptom.node == node.name}
    for service in services:
        # In this action, Agent.may_change() refuses a test write while the resource is unmanaged.
        service.agent.context.action = "status"
        service.agent.deadline = deadline
        if isinstance(service.agent, Daemon):
            if verdict := verdicts.get(service.resource.id):
                is_presumed_ready = verdict.state == READY
                if evidence is Evidence.RECENT:
                    service.agent.deadline = deadline.share(DETAIL_SHARE)
            else:
                # A service for which the sentinel has no readiness check is covered by its monitors.
                is_presumed_ready = evidence is Evidence.RECENT and not service.agent.readiness_interval
            brief = is_presumed_ready and service.resource.id not in degraded
            jobs[_JobKey(_JobKind.CHECK, service.resource.id)] = partial(
                check, service.agent, node, missing, brief=brief
            )
        elif isinstance(service.agent, DnsAlias):
            jobs[_JobKey(_JobKind.ALIAS, service.resource.id)] = partial(_read_records, service.agent, node.cib)
    for resource in node.resources:
        if node.source is Source.CIB and is_foreign_proxy(resource.agent):
            jobs[_JobKey(_JobKind.PROXY, resource.id)] = partial(_check_foreign_proxy, node.host, deadline)
    if evidence is not Evidence.FRESH:
        limit = deadline.share(DETAIL_SHARE) if evidence is Evidence.RECENT else deadline
        jobs[_CAPACITY] = partial(_capacity_warnings, node, services, limit)
    return jobs


def _quick_jobs(node: Node, overview: Observation, deadline: Deadline) -> dict[_JobKey, Job]:
    """Return cheap jobs that replace those of :func:`_jobs`, for a *node* on which a sentinel runs.

    If a check has no result by *deadline*, its instance is judged by the sentinel's verdict.
    """
    services = [service for service in node.services() if service.is_ours and node.source is Source.CIB]
    verdicts = overview.readiness[node.name]
    instances = {
        instance.resource: instance
        for instance in (overview.pacemaker.instances if overview.pacemaker else ())
        if instance.node == node.name
    }
    degraded = {symptom.resource for symptom in degraded_monitors(node.cib) if symptom.node == node.name}
    has_fault = _shows_fault(overview)
    jobs: dict[_JobKey, Job] = {
        _SYMPTOMS: partial(_symptoms, node, services, simulate=not has_fault),
        _DISKS: partial(_capacity_warnings, node, services, deadline, _CHEAP_READINGS),
    }
    if has_fault:
        jobs[_CAPACITY] = lambda: [([], [_NOT_DURING_FAULT])]
    else:
        others = [kind for kind in capacity.Kind if kind not in _CHEAP_READINGS]
        jobs[_CAPACITY] = partial(_capacity_warnings, node, services, deadline, others)
    for service in services:
        agent, resource = service.agent, service.resource.id
        if isinstance(agent, Daemon) and not is_left_to_status(agent, instances.get(resource), verdicts.get(resource)):
            agent.deadline = deadline
            job = partial(quick_check, agent, node, verdicts.get(resource), is_degraded=resource in degraded)
            jobs[_JobKey(_JobKind.CHECK, resource)] = job
    return jobs


def _shows_fault(overview: Observation) -> bool:
    """Return whether a node is missing, or the sentinels report a sick node, a silent node or blocked clients."""
    majority = overview.majority
    is_suspect = majority is not None and any((majority.findings, majority.silent, majority.held_up))
    return is_suspect or bool(overview.missing_nodes())


def _ask_pacemaker(host: Host, deadline: Deadline) -> Iterator[Result]:
    # crm_mon's timeout ends just before the deadline, so that no crm_mon process is left behind.
    timeout = deadline.at_most(deadline.remaining() - 0.1)
    result = host.run(crm_mon.COMMAND, timeout=timeout, env=systemd.ENVIRONMENT)
    if result.rc != TIMED_OUT:
        yield result


def _ask_sentinel(host: Host, deadline: Deadline) -> Iterator[SentinelStatus]:
    with suppress(HealthCheckError, ValueError):
        with ProbeConnection(host, f"{RUN_DIR}/sentinel.sock", deadline.within(QUERY_TIMEOUT)) as connection:
            connection.send(b"status\n")
            reply = b""
            while not reply.endswith(b"\n"):
                reply += connection.receive(65536)
        yield decode_dataclass(reply.decode(), SentinelStatus)


def _symptoms(node: Node, services: list[Service], *, simulate: bool = True) -> Iterator[tuple[list[Symptom], str]]:
    """Yield the problems that any node has published, and an error or "".

    With *simulate*, also run Pacemaker's scheduler to find the resources that have no other node to run on.
    """
    try:
        clustered = [service.agent for service in services if isinstance(service.agent, Clustered)]
        published = [symptom for agent in clustered for symptom in published_symptoms(agent)]
        symptoms = [*published, *degraded_monitors(node.cib)]
        yield symptoms, ""
        if not simulate:
            return
        # Yield the simulation's result separately, so that a slow scheduler cannot delay the problems that were yielded
        # above.
        run = partial(node.host.run, timeout=QUERY_TIMEOUT + 1, env=systemd.ENVIRONMENT)
        with suppress(Failed):
            causes = stranded.find(run, QUERY_TIMEOUT)
            if causes:
                yield [*symptoms, *(Symptom(resource, "", cause) for resource, cause in causes.items())], ""
    except (OcfError, Problem, OSError) as cause:
        yield [], redact(f"{node.name} cannot read the state of the other nodes: {cause}")


def _capacity_warnings(
    node: Node, services: list[Service], deadline: Deadline, kinds: Collection[capacity.Kind] = tuple(capacity.Kind)
) -> Iterator[tuple[list[CapacityWarning], list[str]]]:
    """Yield the capacity warnings and what was not measured.

    Both lists are yielded again after each finding, because the next measurement may hang.
    """
    agents = {service.resource.id: service.agent for service in services}
    for agent in agents.values():
        agent.deadline = deadline
    warnings: list[CapacityWarning] = []
    unmeasured: list[str] = []
    backups = capacity.last_backup(node.cib) if capacity.Kind.BACKUP in kinds else []
    for entry in chain(backups, capacity.measure(list(agents.values()), kinds)):
        if isinstance(entry, capacity.Unmeasured):
            agent = agents[entry.resource]
            # Report a failed measurement only for a running instance. A stopped instance has a row of its own, or does
            # not belong on this node.
            if isinstance(agent, Daemon) and agent.processes.main():
                unmeasured.append(redact(f"{entry.kind} of {entry.resource}: {entry.error}"))
        elif cause := entry.warning(node.host.clock.time()):
            warnings.append(CapacityWarning(entry.kind, entry.subject, cause, value=entry.value))
            yield warnings, [*unmeasured, _MEASURED_LATE]
    yield warnings, unmeasured


def _check_foreign_proxy(host: Host, deadline: Deadline) -> Iterator[Check]:
    """Yield the check of an HAProxy that has another agent, unless it has no admin socket in the usual place."""
    socket = next(parameter.default for parameter in Haproxy.parameters if parameter.name == "socket")
    try:
        servers = haproxy.read_servers(host, str(socket), deadline.within(QUERY_TIMEOUT))
    except HealthCheckError as error:
        if error.timed_out:
            yield Check(running=True, answers=False, problem=f"HAProxy hangs: {error.detail}")
    else:
        yield Check(running=True, answers=True, backends=list(map(as_backend, servers)))


def _read_records(agent: DnsAlias, cib: Element) -> Iterator[Records]:
    records = Records(agent.params.text("name"), _colocated_with(cib, agent.context.instance))
    yield replace(records, error="The DNS server did not answer in time")
    try:
        alias = Alias(agent.params)
        addresses = address_records(agent.host, alias.server, alias.name, agent.deadline.within(QUERY_TIMEOUT))
    except (HealthCheckError, OcfError) as error:
        yield replace(records, error=redact(f"Cannot read the records of {records.name}: {error}"))
    else:
        listed = sorted({alias.owners.get(address, address) for address in addresses})
        yield replace(
            records, listed=listed, absent=sorted({alias.owners[key] for key in alias.owners.keys() - addresses})
        )


def _colocated_with(cib: Element, resource: str) -> list[str]:
    """Return the primitives that a colocation constraint without resource sets places *resource* with."""
    own = {
        element.get("id") for part in cib.iterfind("configuration") for element in primitive_and_parents(part, resource)
    }
    others = {colocation.get("with-rsc") for colocation in cib.iter("rsc_colocation") if colocation.get("rsc") in own}
    targets = [element for element in cib.iterfind("configuration/resources//*[@id]") if element.get("id") in others]
    return [primitive.attrib["id"] for target in targets for primitive in target.iter("primitive")]
