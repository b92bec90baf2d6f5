"""Audits of RabbitMQ: cluster membership, queue replicas and the services' user."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from quorate.admin.workstation.nodeconfig.rabbitmq import AMQP_USER
from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.agents.rabbitmq.server.cluster_status import is_probe_queue
from quorate.lab.audits.evidence import Assessment, Audit, AuditEvidence, Query, QueryResponse
from quorate.lab.audits.pacemaker import CIB, configuration, first_cib
from quorate.lib.scripts import read_script

STATUS = Query("rabbitmq status", ("rabbitmqctl", "cluster_status", "--formatter", "json"), timeout=20)
_LIST = read_script(__name__, "list_queues.sh")
QUEUES = Query("rabbitmq queues", ("sh", "-c", _LIST), timeout=20, once=True)
USERS = Query("rabbitmq users", ("rabbitmqctl", "list_users", "--formatter", "json"), timeout=20, once=True)
_DOWN = ("down", "crashed", "stopped", "minority", "terminated")


def cluster(evidence: AuditEvidence) -> Assessment:
    """Check that every node sees all nodes as running members, without partitions or alarms."""
    problems: list[str] = []
    responses = evidence.responses_to(STATUS)
    for response in responses:
        data = _parse_json(response)
        if isinstance(data, dict):
            problems += [f"{response.node} sees: {message}" for message in cluster_problems(data, evidence.nodes)]
        else:
            problems.append(f"rabbitmqctl on {response.node}: {response.error_summary}")
    summary = f"{len(responses)} nodes see each other, no partition, no alarm"
    return Assessment(summary, tuple(problems), evidence.errors_for(STATUS))


def cluster_problems(status: dict[str, Any], nodes: Sequence[str]) -> list[str]:
    """Describe how one node's ``cluster_status`` differs from a healthy cluster of *nodes*."""
    problems = []
    members = _hosts([*status.get("disk_nodes", ()), *status.get("ram_nodes", ())])
    running = _hosts(status.get("running_nodes", ()))
    # The brokers may have other host names than the nodes.
    if len(members) != len(nodes):
        problems.append(f"the members are {_list(members)}")
    if len(running) != len(nodes):
        problems.append(f"the running nodes are {_list(running)}")
    if status.get("partitions"):
        problems.append(f"partitions: {json.dumps(status['partitions'])}")
    if status.get("alarms"):
        problems.append(f"alarms: {json.dumps(status['alarms'])}")
    for node, state in status.get("maintenance_status", {}).items():
        if state not in ("not under maintenance", "unknown"):
            problems.append(f"{node} is {state}")
    return problems


def queues(evidence: AuditEvidence) -> Assessment:
    """Check that every quorum queue is online on every node, and that every mirrored queue has all its mirrors."""
    problems: list[str] = []
    count = 0
    mirror_count = _mirror_count(first_cib(evidence))
    for response in evidence.responses_to(QUEUES):
        data = _parse_json(response)
        if isinstance(data, list):
            data = [queue for queue in data if not is_probe_queue(queue["name"])]
            problems += [message for queue in data for message in queue_problems(queue, evidence.nodes, mirror_count)]
            count = len(data)
        else:
            problems.append(f"rabbitmqctl on {response.node}: {response.error_summary}")
    return Assessment(f"{count} queues, no missing replicas", tuple(problems), evidence.errors_for(QUEUES))


def _mirror_count(cib: str) -> int | None:
    """Return the agent's parameter ``mirror_count`` if the text *cib* sets ``mirror=exactly``."""
    if not cib:
        return None
    values = {parameter.name: parameter.default or "" for parameter in RabbitMQ.parameters}
    for pair in configuration(cib).iterfind("resources//primitive[@type='rabbitmq']/instance_attributes/nvpair"):
        values[pair.get("name", "")] = pair.get("value", "")
    return int(values["mirror_count"]) if values["mirror"] == "exactly" else None


def queue_problems(queue: dict[str, Any], nodes: Sequence[str], mirror_count: int | None = None) -> list[str]:
    """Describe the problems of *queue*, a row of ``list_queues``, in which inapplicable fields are empty strings.

    mirror_count: The replicas of a mirrored queue, including its leader. By default, every node has one.
    """
    name = f"queue {queue['name']!r}"
    problems = []
    if str(queue.get("state")) in _DOWN:
        problems.append(f"{name} is {queue['state']}")
    if queue.get("type") == "quorum":
        online = _hosts(queue.get("online") or ())
        if online != set(nodes):
            problems.append(f"{name} has members online on {_list(online)} only")
    elif isinstance(queue.get("slave_pids"), list):
        mirrors = len(queue["slave_pids"])
        synchronised = len(queue.get("synchronised_slave_pids") or ())
        expected = min(len(nodes), mirror_count or len(nodes)) - 1
        if synchronised < expected:
            problems.append(f"{name} has {synchronised} synchronised mirrors of {mirrors}, not {expected}")
    return problems


def users(evidence: AuditEvidence) -> Assessment:
    """Check that the services' AMQP user exists. Without it, the brokers run but reject every login."""
    problems: list[str] = []
    for response in evidence.responses_to(USERS):
        data = _parse_json(response)
        if not isinstance(data, list):
            problems.append(f"rabbitmqctl on {response.node}: {response.error_summary}")
        elif AMQP_USER not in [user.get("user") for user in data]:
            problems.append(f"the AMQP user {AMQP_USER!r} is missing, so the services cannot log in")
    return Assessment(f"the AMQP user {AMQP_USER!r} exists", tuple(problems), evidence.errors_for(USERS))


def _parse_json(response: QueryResponse) -> Any:
    """Return the command's JSON output, or None if it failed or printed invalid JSON."""
    try:
        return json.loads(response.out) if response.rc == 0 else None
    except ValueError:
        return None


def _hosts(names: Sequence[str]) -> set[str]:
    return {name.partition("@")[2] or name for name in names}


def _list(names: set[str]) -> str:
    return ", ".join(sorted(names)) or "none"


AUDITS = (
    Audit("rabbitmq cluster", cluster, (STATUS,), "rabbitmq"),
    Audit("rabbitmq queues", queues, (QUEUES, CIB), "rabbitmq"),
    Audit("rabbitmq users", users, (USERS,), "rabbitmq"),
)
