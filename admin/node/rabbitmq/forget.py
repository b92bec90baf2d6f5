"""Permanently remove a member from a RabbitMQ cluster.

Data that only the removed member holds cannot be recovered. Removal is therefore refused if the member may still be
running, or if a queue would lose its last replica or its majority.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from dataclasses import dataclass

from quorate.admin.node.rabbitmq import pacemaker
from quorate.admin.node.rabbitmq.ctl import Ctl, Row, strings, text
from quorate.admin.node.rabbitmq.pacemaker import PacemakerStatus
from quorate.agents.rabbitmq.server.cluster_status import is_probe_queue
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.errors import Failed, Problem
from quorate.lib.untrusted import is_plain_name

COLUMNS = ("name", "type", "durable", "state", "pid", "members", "online")
_DOWN = ("down", "stopped", "crashed", "terminated")


@dataclass(frozen=True)
class Members:
    """Cluster membership by Erlang node name (``rabbit@n1``). *partitions* are readable messages."""

    nodes: tuple[str, ...]
    running: tuple[str, ...]
    partitions: tuple[str, ...] = ()


@dataclass(frozen=True)
class QueueReplicas:
    """The brokers that host a queue, by Erlang name. For a classic queue, only its leader is listed."""

    vhost: str
    name: str
    kind: str
    members: tuple[str, ...]
    online: tuple[str, ...]
    durable: bool = True
    down: bool = False

    @property
    def label(self) -> str:
        return f"{self.kind} queue {self.name!r} in {self.vhost}" if self.kind != "stream" else f"stream {self.name!r}"


@dataclass(frozen=True)
class Decision:
    """Whether *member* may be removed. *refusal* is empty if it may. *affected_queues* have a replica on it.

    *rejoins*: Quorate's agent runs the brokers and a majority of them remains, so the agent detects the removal and
    lets the node join as a new member when it returns.
    """

    member: str
    refusal: str
    affected_queues: tuple[str, ...] = ()
    rejoins: bool = False

    @property
    def command(self) -> str:
        return shlex.join(["rabbitmqctl", "forget_cluster_node", self.member])


def find_member(cluster: Members, node: str) -> str:
    """Return the Erlang name of the member given as *node*, an Erlang name or a host name. Raises Problem."""
    matches = [name for name in cluster.nodes if node in (name, _host(name), _host(name).partition(".")[0])]
    if len(matches) != 1:
        known = ", ".join(cluster.nodes) or "none"
        raise Problem(f"{node} {'matches several members' if matches else 'is not a member'} of the cluster ({known})")
    return matches[0]


def decide(cluster: Members, status: PacemakerStatus, queues: Sequence[QueueReplicas], member: str) -> Decision:
    """Decide whether *member* may be removed now. Each ``_check_*`` rule returns a refusal or an empty string."""
    refusal = _check_member_down(cluster, status, member) or _check_majority(cluster, status, member)
    for queue in queues:
        refusal = refusal or _check_queue(queue, member)
    affected_queues = tuple(queue.label for queue in queues if member in queue.members)
    rejoins = bool(status.quorate_resources) and 2 * (len(cluster.nodes) - 1) > len(status.nodes)
    return Decision(member, refusal, affected_queues, rejoins)


def _check_member_down(cluster: Members, status: PacemakerStatus, member: str) -> str:
    node = _pacemaker_node(status, member)
    if member in cluster.running:
        return f"{member} is still running: stop it first"
    if not status.has_dc:
        return "Pacemaker has no DC and cannot confirm that the node is down: retry after the election"
    if node in status.unclean:
        return f"node {node} is UNCLEAN, so its broker may still be running: fence it first"
    for instance in status.resources:
        if node and instance.node == node:
            return f"resource {instance.resource} is {instance.role} on node {node}: stop or ban it there first"
    return ""


def _check_majority(cluster: Members, status: PacemakerStatus, member: str) -> str:
    others = [name for name in cluster.nodes if name != member]
    running = [name for name in others if name in cluster.running]
    if not status.quorate:
        return "this Pacemaker partition has no quorum, so the member may be running in another partition"
    if cluster.partitions:
        return f"the brokers are partitioned ({cluster.partitions[0]}): heal that first"
    if not others:
        return f"{member} is the only member: there would be no cluster left"
    if 2 * len(running) <= len(others):
        return f"only {len(running)} of the {len(others)} other members are running: start a majority first"
    return ""


def _check_queue(queue: QueueReplicas, member: str) -> str:
    if member not in queue.members:
        return ""
    others = [name for name in queue.members if name != member]
    online = [name for name in queue.online if name in others]
    if queue.kind == "classic":
        would_be_lost = queue.durable and queue.down
        return f"the {queue.label} exists only on {member}: its messages would be lost" if would_be_lost else ""
    if not others:
        return f"the {queue.label} has its only replica on {member}: its messages would be lost"
    # A membership change must be committed by a majority of the current members.
    if 2 * len(online) <= len(queue.members):
        return (
            f"the {queue.label} has only {len(online)} of its {len(queue.members)} members online without {member}, "
            "which is not a majority"
        )
    return ""


def parse_replicas(vhost: str, row: Row) -> QueueReplicas:
    """Parse a ``list_queues`` row with :data:`COLUMNS`."""
    kind = text(row, "type").removeprefix("rabbit_").removesuffix("_queue") or "classic"
    if kind == "classic":
        node = _node_of_pid(text(row, "pid"))
        down = text(row, "state") in _DOWN
        nodes = (node,) if node else ()
        durable = row.get("durable") in (True, "true")
        return QueueReplicas(
            vhost, text(row, "name"), kind=kind, members=nodes, online=() if down else nodes, durable=durable, down=down
        )
    return QueueReplicas(
        vhost, text(row, "name"), kind=kind, members=strings(row, "members"), online=strings(row, "online")
    )


def parse_members(status: Row) -> Members:
    """Parse the output of ``cluster_status``. Raises Failed for a name that is not safe in a command."""
    for name in (*strings(status, "disk_nodes"), *strings(status, "ram_nodes"), *strings(status, "running_nodes")):
        if not is_plain_name(name):
            raise Failed(f"rabbitmqctl cluster_status: {name[:80]!r} is not the name of an Erlang node")
    partitions = status.get("partitions")
    unreachable = partitions if isinstance(partitions, dict) else {}
    return Members(
        nodes=tuple(sorted({*strings(status, "disk_nodes"), *strings(status, "ram_nodes")})),
        running=tuple(sorted(strings(status, "running_nodes"))),
        partitions=tuple(
            f"{node} cannot reach {', '.join(strings(unreachable, node))}" for node in sorted(unreachable)
        ),
    )


def read_cluster(ctl: Ctl) -> tuple[Members, tuple[QueueReplicas, ...]]:
    """Return the members, and the queues of all virtual hosts. Raises Failed."""
    cluster = parse_members(ctl.mapping("cluster_status"))
    vhosts = [text(row, "name") for row in ctl.rows("list_vhosts", "name")]
    queues = []
    for vhost in vhosts:
        rows = ctl.rows("list_queues", "--vhost", vhost, *COLUMNS)
        queues += [parse_replicas(vhost, row) for row in rows if not is_probe_queue(row.get("name"))]
    return cluster, tuple(queues)


def check_removal(gateway: Gateway, node: str) -> Decision:
    """Query RabbitMQ and Pacemaker, and decide whether *node* may be removed. Changes nothing."""
    cluster, queues = read_cluster(Ctl(gateway))
    return decide(cluster, pacemaker.read_status(gateway), queues, find_member(cluster, node))


def remove_member(gateway: Gateway, decision: Decision) -> None:
    """Run ``forget_cluster_node``, verify the result, and give quorum queues their third replica back.

    Raises Failed if removal was refused or is incomplete.
    """
    if decision.refusal:
        raise Failed(f"cannot remove {decision.member}: {decision.refusal}")
    ctl = Ctl(gateway)
    ctl.text("forget_cluster_node", decision.member)
    cluster, queues = read_cluster(ctl)
    if decision.member in cluster.nodes:
        raise Failed(f"{decision.member} is still a member although rabbitmqctl forget_cluster_node succeeded")
    not_shrunk = [queue.label for queue in queues if queue.kind != "classic" and decision.member in queue.members]
    if not_shrunk:
        raise Failed(
            f"{decision.member} was removed, but the {not_shrunk[0]} still has it as a member: "
            f"run rabbitmq-queues shrink {decision.member}"
        )
    _restore_replicas(ctl, cluster.running, [queue for queue in queues if queue.label in decision.affected_queues])


def _restore_replicas(ctl: Ctl, running: Sequence[str], affected: Sequence[QueueReplicas]) -> None:
    """Add a third replica to the *affected* quorum queues that have two, and so would not survive another loss.

    With five brokers, RabbitMQ puts a new queue on only three. ``grow NODE even`` adds a replica to every queue with an
    even number of replicas, so one command per broker is enough. See
    https://www.rabbitmq.com/docs/quorum-queues#replica-management.
    """
    short = [queue for queue in affected if queue.kind == "quorum" and len(queue.members) == 2]
    grown: list[str] = []
    for broker in running:
        if any(broker not in queue.members for queue in short):
            ctl.text("grow", broker, "even", tool="rabbitmq-queues")
            short = [queue for queue in short if broker in queue.members]
            grown.append(broker)
    if not grown:
        return
    # The command succeeds even if it fails for some queues.
    labels = {queue.label for queue in affected}
    _, queues = read_cluster(ctl)
    for queue in queues:
        spare = next((broker for broker in running if broker not in queue.members), "")
        if spare and queue.label in labels and queue.kind == "quorum" and len(queue.members) == 2:
            raise Failed(f"the {queue.label} has only two replicas left: run rabbitmq-queues grow {spare} even")


def _pacemaker_node(status: PacemakerStatus, member: str) -> str:
    return next((name for name in status.nodes if _is_host_of(name, member)), "")


def _node_of_pid(pid: str) -> str:
    """Extract the node from an Erlang pid such as ``<rabbit@n1.1700000000.453.0>``."""
    return pid.strip("<>").rsplit(".", 3)[0] if "@" in pid else ""


def _host(member: str) -> str:
    return member.partition("@")[2]


def _is_host_of(node: str, member: str) -> bool:
    """Return whether *member* runs on Pacemaker node *node*. Either name may include a domain."""
    host = _host(member)
    return node == host or node.partition(".")[0] == host.partition(".")[0]
