"""The live check of one instance on the local node. Nothing is published, repaired or restarted."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import replace

from quorate.admin.node.doctor.node import Node
from quorate.admin.node.status.depth import Depth, depth_beside_sentinel
from quorate.admin.node.status.observation import (
    Backend,
    Check,
    Readiness,
)
from quorate.agents.common.clustered import Clustered, Diverged, Joining
from quorate.agents.network.haproxy import Haproxy
from quorate.agents.openstack.http_service import HttpService
from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.agents.rabbitmq.server.ctl import EX_TEMPFAIL, TIMEOUT, TOOL_TIMED_OUT, ControlError
from quorate.agents.sentinel.decide.reports import READY
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.readiness import NoCredentials, Unverified
from quorate.lib.probes import haproxy
from quorate.lib.probes.mysql import LoginRefused, SqlError
from quorate.lib.probes.tcp import HealthCheckError, accepts
from quorate.lib.rc import OcfError
from quorate.lib.redact import redact
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import TIMED_OUT

CONNECT_TIMEOUT = 1.0
LATE = Check(running=True, answers=None, problem="The check did not finish in time", late=True)


def quick_check(agent: Daemon, node: Node, verdict: Readiness | None, *, is_degraded: bool) -> Iterator[Check]:
    """Yield what a cheap check adds to the sentinel's *verdict*, or nothing."""
    depth = depth_beside_sentinel(agent, verdict, is_degraded=is_degraded)
    if depth is not Depth.PROCESS:
        yield from check(agent, node, brief=depth is Depth.BRIEF, has_sentinel=True)
        return
    if is_degraded and isinstance(agent, HttpService) and verdict and verdict.state == READY:
        # The last monitor was degraded. One request to the service's health check shows whether a wrong parameter is
        # the cause. If the request succeeds, the monitor's result is reported.
        depth = Depth.BRIEF
    if (result := check_instance(agent, depth)).problem:
        yield replace(result, brief=True)


def check(
    agent: Daemon, node: Node, missing: Collection[str] = (), *, brief: bool = False, has_sentinel: bool = False
) -> Iterator[Check]:
    """Run the live check of *agent* by its ``deadline``. Yield the verdict, and again whenever it has more detail.

    A *brief* check becomes a full one if it finds a problem. The *missing* nodes are not contacted. If the node
    *has_sentinel*, no peer is contacted, and a broker never gets the full check.
    """
    result = replace(check_instance(agent, Depth.BRIEF if brief else Depth.FULL), brief=brief)
    yield result
    may_deepen = not (has_sentinel and isinstance(agent, RabbitMQ))
    if brief and may_deepen and result.running and result.problem and not result.late:
        full = check_instance(agent)
        result = result if full.late else full
        yield result
    if not result.answers:
        return
    if (result.unverified or not result.problem) and (blocker := _find_blocker(agent)):
        result = replace(result, hindrance=redact(blocker))
        yield result
    if isinstance(agent, Clustered):
        # If the membership cannot be read, the instance is only left out of the comparison of the members.
        with suppress(HealthCheckError, OcfError, OSError):
            if view := agent.membership():
                result = replace(result, cluster=view.cluster, members=list(view.members), member=view.own)
                yield result
    if result.unverified or not result.problem:
        if not has_sentinel:
            result = replace(result, peers=_reach_peers(agent, node, missing))
            yield result
        if brief and isinstance(agent, RabbitMQ):
            # Skip the remaining checks, because each of them would start an Erlang VM.
            return
        # Check the safeguards last, because that can take a second of CPU time and does not show whether clients are
        # served.
        if isinstance(agent, Clustered):
            with suppress(HealthCheckError, OcfError):
                result = replace(result, missing_safeguard=agent.missing_safeguard())
                yield result
        if isinstance(agent, RabbitMQ):
            with suppress(OcfError):
                yield replace(result, unreplicated=agent.unreplicated_queues())


def check_instance(agent: Daemon, depth: Depth = Depth.FULL) -> Check:
    """Return whether the instance of *agent* runs and answers. An error of the check becomes the result's problem."""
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
        replication = _inspect(agent, depth)
        servers = agent.servers(agent.check_deadline()) if isinstance(agent, Haproxy) else []
        ignored = redact("; ".join(agent.params.ignored))
        return Check(
            running=True,
            answers=True,
            problem=ignored,
            replication=replication,
            unverified=bool(ignored),
            backends=list(map(as_backend, servers)),
        )
    except LoginRefused as error:
        # Only the monitor's account was refused. Clients have their own accounts, and may be unaffected.
        return Check(running=True, answers=None, problem=redact(error.detail))
    except HealthCheckError as error:
        if error.timed_out and agent.deadline.remaining() < 0.05:
            return replace(LATE, problem=redact(f"{LATE.problem}: {error.detail}"))
        cause = ""
        if error.timed_out:
            cause, _ = agent.processes.explain_timeout(agent.host.clock.time())
        detail = f"{cause}: {error.detail}" if cause else error.detail
        return Check(running=True, answers=isinstance(error, SqlError), problem=redact(detail))
    except Diverged as error:
        return Check(running=bool(process), answers=bool(process), problem=redact(error.reason), diverged=True)
    except OcfError as error:
        if isinstance(error, ControlError) and _lacked_time(error, agent.deadline):
            return replace(LATE, problem=redact(f"{LATE.problem}: {error.reason}"))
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


def _inspect(agent: Daemon, depth: Depth) -> str:
    if depth is Depth.PROCESS:
        if isinstance(agent, HttpService):
            # check_consistency() sends no request. It is needed because the sentinel notices different Fernet keys only
            # when it renews its token.
            agent.check_consistency()
        return ""
    return agent.inspect_briefly() if depth is Depth.BRIEF else agent.inspect()


def _lacked_time(error: ControlError, deadline: Deadline) -> bool:
    """Return whether RabbitMQ's tool was too slow, or the broker had less than its usual time to answer."""
    return error.status in (TIMED_OUT, TOOL_TIMED_OUT) or (error.status == EX_TEMPFAIL and deadline.length < TIMEOUT)


def as_backend(server: haproxy.BackendServer) -> Backend:
    """Return what the status reports about one *server* of HAProxy."""
    if server.is_up:
        problem = "" if server.weight else "weight 0"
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
        is_withdrawn=server.is_up and not server.weight,
        is_disabled=server.status.startswith(("MAINT", "DRAIN")),
    )


def _find_blocker(agent: Daemon) -> str:
    try:
        return agent.blocker()
    except SqlError as error:
        return f"Cannot list the waiting sessions: {error.detail}"
    except (HealthCheckError, OcfError):
        return ""


def _reach_peers(agent: Daemon, node: Node, missing: Collection[str]) -> dict[str, bool]:
    """Connect to the service on the other nodes. Their own checks use the loopback interface and miss a firewall."""
    endpoint = agent.listens_on()
    addresses = {name: node_addresses[0] for name, node_addresses in node.addresses.items() if node_addresses}

    def reaches(name: str) -> bool:
        return bool(endpoint and accepts(agent.host, (addresses[name], endpoint[1]), CONNECT_TIMEOUT))

    # If the service does not answer at this node's own Corosync address, it is bound to another network. Assume the
    # same for the peers, and do not test them.
    if node.name not in addresses or not reaches(node.name):
        return {}
    return {name: reaches(name) for name in addresses if name != node.name and name not in missing}
