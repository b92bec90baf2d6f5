"""Audits of RabbitMQ: one cluster in every node's eyes, every queue with all its members, a user that can log in."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from quorate.lab.audits.evidence import Answer, Audit, Evidence, Opinion, Question
from quorate.lab.cluster.config import AMQP_USER

STATUS = Question("rabbitmq status", ("rabbitmqctl", "cluster_status", "--formatter", "json"), timeout=20)
_COLUMNS = "name type members online state"
# Releases without mirrored queues refuse the columns about mirrors, and say so with exit code 64 (usage).
_LIST = f"""
list='rabbitmqctl list_queues --quiet --timeout 15 --formatter json {_COLUMNS}'
$list slave_pids synchronised_slave_pids; rc=$?
[ $rc = 64 ] || exit $rc
exec $list
"""
QUEUES = Question("rabbitmq queues", ("sh", "-c", _LIST), timeout=20, once=True)
USERS = Question("rabbitmq users", ("rabbitmqctl", "list_users", "--formatter", "json"), timeout=20, once=True)
_DOWN = ("down", "crashed", "stopped", "minority", "terminated")


def cluster(evidence: Evidence) -> Opinion:
    """Every node's view: all nodes are members and run, no partition, no alarm."""
    wrong: list[str] = []
    told = evidence.told(STATUS)
    for answer in told:
        said = _object(answer)
        if isinstance(said, dict):
            wrong += [f"{answer.node} sees: {phrase}" for phrase in divided(said, evidence.nodes)]
        else:
            wrong.append(f"rabbitmqctl on {answer.node}: {answer.complaint}")
    fine = f"{len(told)} nodes see each other, no partition, no alarm"
    return Opinion(fine, tuple(wrong), evidence.silent(STATUS))


def divided(status: dict[str, Any], nodes: Sequence[str]) -> list[str]:
    """What one node's cluster status says against a whole cluster of *nodes*."""
    found = []
    members = _hosts([*status.get("disk_nodes", ()), *status.get("ram_nodes", ())])
    running = _hosts(status.get("running_nodes", ()))
    if members != set(nodes):
        found.append(f"the members are {_list(members)}")
    if running != set(nodes):
        found.append(f"running are only {_list(running)}" if running < set(nodes) else f"running are {_list(running)}")
    if status.get("partitions"):
        found.append(f"partitions: {json.dumps(status['partitions'])}")
    if status.get("alarms"):
        found.append(f"alarms: {json.dumps(status['alarms'])}")
    for node, state in status.get("maintenance_status", {}).items():
        if state not in ("not under maintenance", "unknown"):
            found.append(f"{node} is {state}")
    return found


def queues(evidence: Evidence) -> Opinion:
    """Quorum queues with a member online on every node; mirrored ones with a synchronised copy on every other one."""
    wrong: list[str] = []
    count = 0
    for answer in evidence.told(QUEUES):
        said = _object(answer)
        if isinstance(said, list):
            wrong += [phrase for queue in said for phrase in incomplete(queue, evidence.nodes)]
            count = len(said)
        else:
            wrong.append(f"rabbitmqctl on {answer.node}: {answer.complaint}")
    return Opinion(f"{count} queues with all their members", tuple(wrong), evidence.silent(QUEUES))


def incomplete(queue: dict[str, Any], nodes: Sequence[str]) -> list[str]:
    """What *queue*, a row of list_queues, lacks. A field that does not apply to a queue is an empty string there."""
    name, found = f"queue {queue['name']!r}", []
    if str(queue.get("state")) in _DOWN:
        found.append(f"{name} is {queue['state']}")
    if queue.get("type") == "quorum":
        online = _hosts(queue.get("online") or ())
        if online != set(nodes):
            found.append(f"{name} has members online on {_list(online)} only")
    elif isinstance(queue.get("slave_pids"), list):
        mirrors, synchronised = len(queue["slave_pids"]), len(queue.get("synchronised_slave_pids") or ())
        if synchronised < len(nodes) - 1:
            found.append(f"{name} has {synchronised} synchronised mirrors of {mirrors}, not {len(nodes) - 1}")
    return found


def users(evidence: Evidence) -> Opinion:
    """The services' user is there: without it the brokers run, and let nobody in."""
    wrong: list[str] = []
    for answer in evidence.told(USERS):
        said = _object(answer)
        if not isinstance(said, list):
            wrong.append(f"rabbitmqctl on {answer.node}: {answer.complaint}")
        elif AMQP_USER not in [each.get("user") for each in said]:
            wrong.append(f"the services' user {AMQP_USER!r} is gone: nobody can log in")
    return Opinion(f"the services' user {AMQP_USER!r} is known", tuple(wrong), evidence.silent(USERS))


def _object(answer: Answer) -> Any:
    """What the command printed as JSON; None when it failed, or printed something else."""
    try:
        return json.loads(answer.out) if answer.rc == 0 else None
    except ValueError:
        return None


def _hosts(names: Sequence[str]) -> set[str]:
    return {name.partition("@")[2] or name for name in names}


def _list(names: set[str]) -> str:
    return ", ".join(sorted(names)) or "none"


AUDITS = (
    Audit("rabbitmq cluster", cluster, (STATUS,), "rabbitmq"),
    Audit("rabbitmq queues", queues, (QUEUES,), "rabbitmq"),
    Audit("rabbitmq users", users, (USERS,), "rabbitmq"),
)
