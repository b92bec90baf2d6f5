"""What one node can tell about itself. Nothing is published, repaired or restarted."""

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
from quorate.admin.node.doctor.resources import QUORATE
from quorate.admin.node.status.activities import Change, read_change
from quorate.admin.node.status.addresses import address_jobs, stand_ins_by_resource
from quorate.admin.node.status.forked import Job, run_forked
from quorate.admin.node.status.indirect import Symptom, degraded_monitors, published_symptoms
from quorate.admin.node.status.observation import (
    NO_WEIGHT,
    Backend,
    Check,
    Evidence,
    Observation,
    Readiness,
    Records,
    SentinelStatus,
)
from quorate.admin.node.status.shortages import Shortage
from quorate.agents import capacity, registry
from quorate.agents.common.clustered import Clustered, Diverged, Joining
from quorate.agents.network.dns_alias import Alias, DnsAlias
from quorate.agents.network.haproxy import Haproxy
from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.agents.rabbitmq.server.ctl import EX_TEMPFAIL, TIMEOUT, TOOL_TIMED_OUT, ControlError
from quorate.agents.sentinel.act.reporter import OutcomeKind
from quorate.agents.sentinel.decide.reports import READY, UNKNOWN
from quorate.lib.cluster import crm_mon, stranded
from quorate.lib.errors import Failed, Problem
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import RUN_DIR
from quorate.lib.ocf.readiness import NoCredentials, Unverified, preload
from quorate.lib.probes import haproxy
from quorate.lib.probes.dns import address_records
from quorate.lib.probes.mysql import LoginRefused, SqlError
from quorate.lib.probes.tcp import Connection, HealthCheckError, accepts
from quorate.lib.rc import OcfError
from quorate.lib.redact import redact
from quorate.lib.system import systemd
from quorate.lib.system.cib import primitive_and_parents
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import TIMED_OUT, Result
from quorate.lib.untrusted import decode_dataclass

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

CONNECT_TIMEOUT = 1.0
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
"""The share of the live checks' time for one that only adds detail to the sentinel's result."""
HURRIED_SHARE = 0.05
"""With recent evidence: the share of the time limit for the live checks if a peer is sick or unclean. A check that
takes longer is probably waiting for that peer."""
FRESH_TIME = 7.0
"""Seconds to wait for the sentinel's next results."""
FRESH_POLL_INTERVAL = 0.5
OVERVIEW_LIFETIME = 2.0
"""Seconds by which the answers of Pacemaker and the sentinel may be older than the checks."""
_LATE = Check(running=True, answers=None, problem="The check did not finish in time", late=True)
_MEASURED_LATE = "The measurements did not finish in time"


class _JobKind(Enum):
    PACEMAKER = auto()
    SENTINEL = auto()
    SYMPTOMS = auto()
    CHECK = auto()
    PROXY = auto()
    ALIAS = auto()
    ADDRESS = auto()
    CAPACITY = auto()
    CHANGE = auto()


@dataclass(frozen=True)
class _JobKey:
    kind: _JobKind
    resource: str = ""


_PACEMAKER = _JobKey(_JobKind.PACEMAKER)
_SENTINEL = _JobKey(_JobKind.SENTINEL)
_SYMPTOMS = _JobKey(_JobKind.SYMPTOMS)
_CAPACITY = _JobKey(_JobKind.CAPACITY)
_CHANGE = _JobKey(_JobKind.CHANGE)
_Results = dict[_JobKey, Any]


def observe(host: Host, deadline: Deadline, evidence: Evidence = Evidence.FULL) -> Observation:
    """Ask Pacemaker and the sentinel, check what they leave open, and return by *deadline* with what has arrived.

    Call this as root, and without other threads. The services are checked even if Pacemaker is down.
    """
    nodes: list[Node] = []
    results: _Results = {}
    try:
        # This comes first and alone, so that a node without CPU time for anything else still delivers it.
        results |= _overview(host, deadline.share(0.6))
        asked_at = host.clock.monotonic()
        host.call_with_timeout(lambda: nodes.append(_load_node(host, evidence)), deadline.at_most(deadline.length / 2))
        node = nodes[0]
        sentinel = results.get(_SENTINEL, SentinelStatus())
        verdicts = _own_verdicts(node, sentinel) if evidence is Evidence.RECENT else {}
        if evidence is Evidence.FRESH:
            verdicts = _await_verdicts(node, asked_at, deadline.share(0.4).within(FRESH_TIME))
        end = deadline.within(deadline.remaining() - VERDICT_TIME - REFRESH_TIME)
        if evidence is Evidence.RECENT:
            end = end.within(deadline.length * LIVE_SHARE)
        first_view = _observation_of(results)
        sick_peers = first_view.sick_peers()
        missing = sick_peers.union(first_view.missing_nodes())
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
        if evidence is Evidence.RECENT and sick_peers:
            seconds = min(seconds, deadline.length * HURRIED_SHARE)
        results |= run_forked(jobs, seconds, spread)
        if host.clock.monotonic() - asked_at > OVERVIEW_LIFETIME:
            results |= _overview(host, deadline.within(QUERY_TIMEOUT))
    except TimeoutError as cause:
        return replace(_observation_of(results), error=f"Reading the CIB {cause}", late=True)
    except (Problem, OSError) as cause:
        return replace(_observation_of(results), error=str(cause), late=False)

    def results_of(kind: _JobKind) -> dict[str, Any]:
        return {key.resource: result for key, result in results.items() if key.kind is kind}

    checks = {key.resource: results.get(key, _LATE) for key in jobs if key.kind is _JobKind.CHECK}
    symptoms, error = results.get(_SYMPTOMS, ([], f"{node.name} did not get the other nodes' states in time"))
    shortages, unmeasured = results.get(_CAPACITY, ([], [_MEASURED_LATE] if _CAPACITY in jobs else []))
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
        shortages=shortages,
        unmeasured=unmeasured,
        stand_ins=stand_ins_by_resource(node.cib, overview.majority),
        change=results.get(_CHANGE, Change()),
    )


def _load_node(host: Host, evidence: Evidence) -> Node:
    node = Node(host, Request(), registry.BY_NAME)
    if evidence is Evidence.FULL:
        # Otherwise each API's child process would import keystoneauth1 again.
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
    reports = [report for report in sentinel.reports if report.outcome.startswith(OutcomeKind.REPORTED)]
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

    Waits until *deadline* for those of the ready instances, which costs the services less than another check.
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
        jobs[_CAPACITY] = partial(_shortages, node, services, limit)
    return jobs


def is_foreign_proxy(agent: str) -> bool:
    """Return whether *agent*, such as ``systemd:haproxy``, runs HAProxy and is not ours."""
    return agent.removesuffix(".service").endswith(f":{Haproxy.name}") and not agent.startswith(QUORATE)


def _ask_pacemaker(host: Host, deadline: Deadline) -> Iterator[Result]:
    # This timeout ends first, so that crm_mon is not left behind.
    timeout = deadline.at_most(deadline.remaining() - 0.1)
    result = host.run(crm_mon.COMMAND, timeout=timeout, env=systemd.ENVIRONMENT)
    if result.rc != TIMED_OUT:
        yield result


def _ask_sentinel(host: Host, deadline: Deadline) -> Iterator[SentinelStatus]:
    with suppress(HealthCheckError, ValueError):
        with Connection(host, f"{RUN_DIR}/sentinel.sock", deadline.within(QUERY_TIMEOUT)) as connection:
            connection.send(b"status\n")
            reply = b""
            while not reply.endswith(b"\n"):
                reply += connection.receive(65536)
        yield decode_dataclass(reply.decode(), SentinelStatus)


def _symptoms(node: Node, services: list[Service]) -> Iterator[tuple[list[Symptom], str]]:
    try:
        clustered = [service.agent for service in services if isinstance(service.agent, Clustered)]
        published = [symptom for agent in clustered for symptom in published_symptoms(agent)]
        symptoms = [*published, *degraded_monitors(node.cib)]
        yield symptoms, ""
        # A second result, so that a slow scheduler costs only this warning.
        run = partial(node.host.run, timeout=QUERY_TIMEOUT + 1, env=systemd.ENVIRONMENT)
        with suppress(Failed):
            causes = stranded.find(run, QUERY_TIMEOUT)
            if causes:
                yield [*symptoms, *(Symptom(resource, "", cause) for resource, cause in causes.items())], ""
    except (OcfError, Problem, OSError) as cause:
        yield [], redact(f"{node.name} cannot read the state of the other nodes: {cause}")


def _shortages(node: Node, services: list[Service], deadline: Deadline) -> Iterator[tuple[list[Shortage], list[str]]]:
    """Yield what will run out and what was not measured, again after each finding, because the next one may hang."""
    agents = {service.resource.id: service.agent for service in services}
    for agent in agents.values():
        agent.deadline = deadline
    shortages: list[Shortage] = []
    unmeasured: list[str] = []
    for entry in chain(capacity.last_backup(node.cib), capacity.measure(list(agents.values()))):
        if isinstance(entry, capacity.Unmeasured):
            agent = agents[entry.resource]
            # A stopped instance has a row of its own, or does not belong on this node.
            if isinstance(agent, Daemon) and agent.processes.main():
                unmeasured.append(redact(f"{entry.kind} of {entry.resource}: {entry.error}"))
        elif cause := entry.warning(node.host.clock.time()):
            shortages.append(Shortage(entry.kind, entry.subject, cause, value=entry.value))
            yield shortages, [*unmeasured, _MEASURED_LATE]
    yield shortages, unmeasured


def check(agent: Daemon, node: Node, missing: Collection[str] = (), *, brief: bool = False) -> Iterator[Check]:
    """Run the live check of *agent* by its ``deadline``. Yield the verdict, and again whenever it has more detail.

    A *brief* check becomes a full one if it finds a problem. The *missing* nodes are not contacted.
    """
    result = replace(_check_instance(agent, brief=brief), brief=brief)
    yield result
    if brief and result.running and result.problem and not result.late:
        full = _check_instance(agent)
        result = result if full.late else full
        yield result
    if not result.answers:
        return
    if (result.unverified or not result.problem) and (hindrance := _hindrance(agent)):
        result = replace(result, hindrance=redact(hindrance))
        yield result
    if isinstance(agent, Clustered):
        # Without a membership, the instance is only left out of the comparison.
        with suppress(HealthCheckError, OcfError, OSError):
            if view := agent.membership():
                result = replace(result, cluster=view.cluster, members=list(view.members), member=view.own)
                yield result
    if result.unverified or not result.problem:
        result = replace(result, peers=_reach_peers(agent, node, missing))
        yield result
        if brief and isinstance(agent, RabbitMQ):
            # Each of the remaining questions would start an Erlang VM.
            return
        # Last, because it can take a second of CPU time and says nothing about clients.
        if isinstance(agent, Clustered):
            with suppress(HealthCheckError, OcfError):
                result = replace(result, missing_safeguard=agent.missing_safeguard())
                yield result
        if isinstance(agent, RabbitMQ):
            with suppress(OcfError):
                yield replace(result, unreplicated=agent.unreplicated_queues())


def _check_instance(agent: Daemon, *, brief: bool = False) -> Check:
    process = None
    try:
        # During maintenance, no monitor adopts a server that was restarted by hand.
        process = agent.processes.main() or next(iter(agent.servers_on_data()), None)
        if isinstance(agent, Clustered):
            agent.require_not_diverged()
        if process is None:
            return Check(running=False, answers=False, problem="The service is not running")
        if process.stopped:
            return Check(running=False, answers=False, problem=f"{process.comm} (pid {process.pid}) is suspended")
        replication = agent.inspect_briefly() if brief else agent.inspect()
        servers = agent.servers(agent.check_deadline()) if isinstance(agent, Haproxy) else []
        ignored = redact("; ".join(agent.params.ignored))
        return Check(
            running=True,
            answers=True,
            problem=ignored,
            replication=replication,
            unverified=bool(ignored),
            backends=list(map(_backend, servers)),
        )
    except LoginRefused as error:
        # Clients have their own accounts, so this says nothing about them.
        return Check(running=True, answers=None, problem=redact(error.detail))
    except HealthCheckError as error:
        if error.timed_out and agent.deadline.remaining() < 0.05:
            return replace(_LATE, problem=redact(f"{_LATE.problem}: {error.detail}"))
        cause = ""
        if error.timed_out:
            cause, _ = agent.processes.explain_timeout(agent.host.clock.time())
        detail = f"{cause}: {error.detail}" if cause else error.detail
        return Check(running=True, answers=isinstance(error, SqlError), problem=redact(detail))
    except Diverged as error:
        return Check(running=bool(process), answers=bool(process), problem=redact(error.reason), diverged=True)
    except OcfError as error:
        if isinstance(error, ControlError) and _lacked_time(error, agent.deadline):
            return replace(_LATE, problem=redact(f"{_LATE.problem}: {error.reason}"))
        return Check(
            running=True,
            answers=True,
            problem=redact(error.reason),
            joining=isinstance(error, Joining),
            unverified=isinstance(error, Unverified),
            lacks_credentials=isinstance(error, NoCredentials),
        )
    except Exception as error:
        return Check(running=True, answers=None, problem=redact(f"The check failed: {type(error).__name__}: {error}"))


def _lacked_time(error: ControlError, deadline: Deadline) -> bool:
    """Return whether RabbitMQ's tool was too slow, or the broker had less than its usual time to answer."""
    return error.status in (TIMED_OUT, TOOL_TIMED_OUT) or (error.status == EX_TEMPFAIL and deadline.length < TIMEOUT)


def _backend(server: haproxy.Server) -> Backend:
    if server.is_up:
        problem = "" if server.weight else NO_WEIGHT
    elif server.status.startswith("DOWN"):
        problem = f"DOWN ({server.check.removeprefix('* ')})"
    else:
        problem = server.status
    return Backend(
        name=server.backend,
        service=server.service,
        server=server.name,
        problem=problem,
        is_writer=bool(server.is_writer),
        account_error=server.account_error,
    )


def _hindrance(agent: Daemon) -> str:
    try:
        return agent.hindrance()
    except SqlError as error:
        return f"Cannot list the waiting sessions: {error.detail}"
    except (HealthCheckError, OcfError):
        return ""


def _check_foreign_proxy(host: Host, deadline: Deadline) -> Iterator[Check]:
    """Yield the check of an HAProxy that has another agent, unless it has no admin socket in the usual place."""
    socket = next(parameter.default for parameter in Haproxy.parameters if parameter.name == "socket")
    try:
        servers = haproxy.read_servers(host, str(socket), deadline.within(QUERY_TIMEOUT))
    except HealthCheckError as error:
        if error.timed_out:
            yield Check(running=True, answers=False, problem=f"HAProxy hangs: {error.detail}")
    else:
        yield Check(running=True, answers=True, backends=list(map(_backend, servers)))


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


def _reach_peers(agent: Daemon, node: Node, missing: Collection[str]) -> dict[str, bool]:
    """Connect to the service on the other nodes. Their own checks use the loopback interface and miss a firewall."""
    endpoint = agent.listens_on()
    addresses = {name: node_addresses[0] for name, node_addresses in node.addresses.items() if node_addresses}

    def reaches(name: str) -> bool:
        return bool(endpoint and accepts(agent.host, (addresses[name], endpoint[1]), CONNECT_TIMEOUT))

    # A service may be bound to another network than Corosync's, and is then assumed to be so on all nodes.
    if node.name not in addresses or not reaches(node.name):
        return {}
    return {name: reaches(name) for name in addresses if name != node.name and name not in missing}
