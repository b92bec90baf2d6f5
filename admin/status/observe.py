"""What one node can tell about itself. Nothing is published, repaired or restarted."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace

from quorate.admin.doctor.node import Node, Request
from quorate.admin.doctor.resources import read_cib
from quorate.admin.status.indirect import Symptom, degraded_monitors, published_symptoms
from quorate.agents import registry
from quorate.agents.common.clustered import Clustered, Diverged, Joining
from quorate.lib.cluster import crm_mon
from quorate.lib.errors import Problem
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.probes.mysql import LoginRefused, SqlError
from quorate.lib.probes.tcp import HealthCheckError, accepts
from quorate.lib.rc import OcfError
from quorate.lib.redact import redact
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost
from quorate.lib.untrusted import decode_json

CHECK_TIMEOUT = 30.0
"""Seconds for all checks of one service."""
CONNECT_TIMEOUT = 1.0


@dataclass(frozen=True)
class Check:
    """The live check of one instance.

    Attributes:
        running: Whether its main process exists.
        answers: Whether it responded, or None if the check itself failed.
        problem: Why clients cannot use it, or "".
        replication: The replication state of a usable clustered service.
        peers: Whether the same port of each other node accepts a connection from here.
        joining: Whether the problem is only that it is still copying data from its peers.
        diverged: Whether the problem is that it may have writes which its peers lack.
        cluster, members, member: Its :class:`quorate.agents.common.membership.Membership`, if it reports one.
        missing_safeguard: A protection that it should have and lacks, although clients can use it.
    """

    running: bool
    answers: bool | None
    problem: str = ""
    replication: str = ""
    peers: dict[str, bool] = field(default_factory=dict)
    joining: bool = False
    diverged: bool = False
    cluster: str = ""
    members: list[str] = field(default_factory=list)
    member: str = ""
    missing_safeguard: str = ""


_CHECK = {
    **dict.fromkeys(("running", "joining", "diverged"), bool),
    **dict.fromkeys(("problem", "replication", "cluster", "member", "missing_safeguard"), str),
    "answers": (bool, type(None)),
    "peers": {str: bool},
    "members": [str],
}
_SYMPTOM = {"resource": str, "node": str, "problem": str, "joining": bool, "diverged": bool}
_OBSERVATION = {"node": str, "crm_mon": str, "checks": {str: _CHECK}, "error": str, "symptoms": [_SYMPTOM]}


@dataclass(frozen=True)
class Observation:
    """One node's output of crm_mon and its checks by resource id. If something is missing, *error* says why.

    *symptoms* are the problems of any node's instances that this node knows of without a check.
    """

    node: str
    crm_mon: str = ""
    checks: dict[str, Check] = field(default_factory=dict)
    error: str = ""
    symptoms: list[Symptom] = field(default_factory=list)

    def encode(self) -> str:
        """Return one line of JSON."""
        return json.dumps(asdict(self))

    @classmethod
    def decode(cls, node: str, output: str, error: str) -> Observation:
        """Parse the last line of *output*. If that fails, return an empty observation of *node* with *error*."""
        try:
            fields = decode_json(output.strip().rpartition("\n")[2], _OBSERVATION)
            checks = {name: Check(**each) for name, each in fields["checks"].items()}
            symptoms = [Symptom(**each) for each in fields.get("symptoms", ())]
            return cls(fields["node"] or node, fields["crm_mon"], checks, fields["error"], symptoms)
        except (KeyError, TypeError, ValueError):
            return cls(node, error=redact(error.strip().rpartition("\n")[2]) or "invalid response")


def observe() -> Observation:
    """Check the services of this node, as root and in the main thread. They are checked even if Pacemaker is down."""
    try:
        node = Node(RealHost(), Request(), registry.BY_NAME)
    except (Problem, OSError) as cause:
        return Observation("", error=str(cause))
    services = [each for each in node.services() if each.is_ours and node.source == "cib"]
    checks = {each.resource.id: check(each.agent, node) for each in services if isinstance(each.agent, Daemon)}
    try:
        clustered = [each.agent for each in services if isinstance(each.agent, Clustered)]
        symptoms = [symptom for agent in clustered for symptom in published_symptoms(agent)]
        symptoms += degraded_monitors(read_cib(node.host))
        error = ""
    except (OcfError, Problem, OSError) as cause:
        symptoms, error = [], redact(f"{node.name} cannot read the state of the other nodes: {cause}")
    # Last, so that Pacemaker's view is not older than the checks.
    result = node.run(*crm_mon.COMMAND)
    if result.rc:
        return Observation(node.name, checks=checks, error="Pacemaker does not respond")
    return Observation(node.name, result.out, checks, error, symptoms)


def check(agent: Daemon, node: Node) -> Check:
    """Run the live check of *agent*. Never raises."""
    agent.deadline = Deadline(agent.host.clock, CHECK_TIMEOUT)
    result = _check_instance(agent, node)
    if isinstance(agent, Clustered) and result.answers:
        # Without a membership, the instance is only left out of the comparison.
        with suppress(HealthCheckError, OcfError, OSError):
            if view := agent.membership():
                return replace(result, cluster=view.cluster, members=list(view.members), member=view.own)
    return result


def _check_instance(agent: Daemon, node: Node) -> Check:
    process = None
    try:
        # During maintenance, no monitor adopts a server that was restarted by hand.
        process = agent.processes.main() or next(iter(agent.servers_on_data()), None)
        if isinstance(agent, Clustered):
            agent.require_not_diverged()
        if process is None:
            return Check(False, False, "The service is not running")
        if process.stopped:
            return Check(True, False, f"{process.comm} (pid {process.pid}) is suspended")
        usable = Check(True, True, replication=agent.inspect(), peers=_reach_peers(agent, node))
        return replace(usable, missing_safeguard=agent.missing_safeguard()) if isinstance(agent, Clustered) else usable
    except LoginRefused as error:
        # Clients have their own accounts, so this says nothing about them.
        return Check(True, None, redact(error.detail))
    except HealthCheckError as error:
        cause = agent.explain_timeout(agent.host.clock.time())[0] if error.timed_out else ""
        detail = f"{cause}: {error.detail}" if cause else error.detail
        return Check(True, isinstance(error, SqlError), redact(detail))
    except Diverged as error:
        return Check(bool(process), bool(process), redact(error.reason), diverged=True)
    except OcfError as error:
        return Check(True, True, redact(error.reason), joining=isinstance(error, Joining))
    except Exception as error:
        return Check(True, None, redact(f"The check failed: {type(error).__name__}: {error}"))


def _reach_peers(agent: Daemon, node: Node) -> dict[str, bool]:
    """Connect to the service on the other nodes. Their own checks use the loopback interface and miss a firewall."""
    endpoint = agent.listens_on()
    addresses = {name: each[0] for name, each in node.addresses.items() if each}

    def reaches(name: str) -> bool:
        return bool(endpoint and accepts(agent.host, (addresses[name], endpoint[1]), CONNECT_TIMEOUT))

    # A service may be bound to another network than Corosync's, and is then assumed to be so on all nodes.
    if node.name not in addresses or not reaches(node.name):
        return {}
    return {name: reaches(name) for name in addresses if name != node.name}
