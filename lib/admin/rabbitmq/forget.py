"""Removing a member from a RabbitMQ cluster for good: whether it may be done, decided purely, and doing it.

What a member that is gone alone holds cannot be had back: so nothing is forgotten while anybody may still run it, and
nothing that would leave a queue without a copy or without a majority.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from quorate.lib.admin.rabbitmq import pacemaker, shell
from quorate.lib.admin.rabbitmq.collect import Row, members, text
from quorate.lib.admin.rabbitmq.ctl import Ctl, Run
from quorate.lib.admin.rabbitmq.pacemaker import Seen
from quorate.lib.admin.rabbitmq.state import Members
from quorate.lib.errors import Failed, Problem

COLUMNS = ("name", "type", "durable", "state", "pid", "members", "online")
_DOWN = ("down", "stopped", "crashed", "terminated")


@dataclass(frozen=True)
class Copies:
    """Where a queue is, as Erlang names. A classic queue has one place, and is *down* when that place is."""

    vhost: str
    name: str
    kind: str
    members: tuple[str, ...]
    online: tuple[str, ...]
    durable: bool = True
    down: bool = False

    @property
    def words(self) -> str:
        return f"{self.kind} queue {self.name!r} in {self.vhost}" if self.kind != "stream" else f"stream {self.name!r}"


@dataclass(frozen=True)
class Decision:
    """Whether *member* may be forgotten: *refusal* says why not, or nothing. *shrinks*: queues that lose a member.

    *rejoins*: Quorate's agent runs the brokers and a majority of them remains, so the agent detects the removal and
    lets the node join as a new member when it returns.
    """

    member: str
    refusal: str
    shrinks: tuple[str, ...] = ()
    rejoins: bool = False

    @property
    def command(self) -> str:
        return shell.ctl("forget_cluster_node", self.member)


def find_member(told: Members, node: str) -> str:
    """The member *node* means: an Erlang name, or the name of its host. Raises :class:`Problem`."""
    found = [name for name in told.nodes if node in (name, _host(name), _host(name).partition(".")[0])]
    if len(found) != 1:
        known = ", ".join(told.nodes) or "none"
        raise Problem(f"{node} {'names several members' if found else 'is no member'} of the cluster ({known})")
    return found[0]


def decide(told: Members, seen: Seen, queues: Sequence[Copies], member: str) -> Decision:
    """Whether *member* may be forgotten now, by RabbitMQ's word (*told*, *queues*) and by Pacemaker's (*seen*)."""
    refusal = _alive(told, seen, member) or _few(told, seen, member)
    for queue in () if refusal else queues:
        refusal = refusal or _needs(queue, member)
    shrinks = tuple(queue.words for queue in queues if member in queue.members)
    rejoins = bool(seen.ours) and 2 * (len(told.nodes) - 1) > len(seen.nodes)
    return Decision(member, refusal, shrinks, rejoins)


def _alive(told: Members, seen: Seen, member: str) -> str:
    """What speaks for its running still."""
    node = _node(seen, member)
    if member in told.running:
        return f"{member} runs: stop it first"
    if not seen.dc:
        return "Pacemaker has nobody who decides just now, and cannot tell whether the node is down"
    if node in seen.unclean:
        return f"Pacemaker has lost node {node} and not fenced it: its broker may still run"
    for resource, where, role in seen.resources:
        if node and where == node:
            return f"Pacemaker has the resource {resource} as {role} on node {node}: stop or ban it there first"
    return ""


def _few(told: Members, seen: Seen, member: str) -> str:
    """What the cluster lacks to decide such a thing."""
    others = [name for name in told.nodes if name != member]
    running = [name for name in others if name in told.running]
    if not seen.quorate:
        return "Pacemaker's partition has no quorum: the others may be the ones that run"
    if told.partitions:
        return f"the brokers are partitioned ({told.partitions[0]}): heal that first"
    if not others:
        return f"{member} is the only member: there would be no cluster left"
    if 2 * len(running) <= len(others):
        return f"only {len(running)} of the {len(others)} other members run, and no majority of them"
    return ""


def _needs(queue: Copies, member: str) -> str:
    """Why *queue* needs *member*; empty if it does not."""
    if member not in queue.members:
        return ""
    rest = [name for name in queue.members if name != member]
    online = [name for name in queue.online if name in rest]
    if queue.kind == "classic":
        alone = queue.durable and queue.down
        return f"the {queue.words} is on {member} alone: its messages would be lost" if alone else ""
    if not rest:
        return f"the {queue.words} has its only copy on {member}: its messages would be lost"
    # The change itself has to be agreed on by a majority of the members as they are now.
    if 2 * len(online) <= len(queue.members):
        return (
            f"the {queue.words} has only {len(online)} of its {len(queue.members)} members online beside {member}, "
            "and no majority without it"
        )
    return ""


def copies(vhost: str, row: Row) -> Copies:
    """One row of ``list_queues`` with :data:`COLUMNS`."""
    kind = text(row, "type").removeprefix("rabbit_").removesuffix("_queue") or "classic"
    if kind == "classic":
        place = _place(text(row, "pid"))
        down = text(row, "state") in _DOWN
        here = (place,) if place else ()
        durable = row.get("durable") in (True, "true")
        return Copies(vhost, text(row, "name"), kind, here, () if down else here, durable, down)
    lists = [row.get(key) for key in ("members", "online")]
    found = [tuple(str(name) for name in one) if isinstance(one, list) else () for one in lists]
    return Copies(vhost, text(row, "name"), kind, found[0], found[1])


def gather(ctl: Ctl) -> tuple[Members, tuple[Copies, ...]]:
    """What RabbitMQ says. Raises what :class:`Ctl` raises."""
    told = members(ctl.facts("cluster_status"), {})
    vhosts = [text(row, "name") for row in ctl.rows("list_vhosts", "name")]
    rows = [(vhost, row) for vhost in vhosts for row in ctl.rows("list_queues", "--vhost", vhost, *COLUMNS)]
    return told, tuple(copies(vhost, row) for vhost, row in rows)


def look(run: Run, node: str) -> Decision:
    """Whether *node* may be forgotten, as things are now."""
    told, queues = gather(Ctl(run))
    return decide(told, pacemaker.ask(run), queues, find_member(told, node))


def carry_out(run: Run, decision: Decision) -> None:
    """Forget the member, and see that it is gone. Raises :class:`Failed` when refused, or when it is not gone."""
    if decision.refusal:
        raise Failed(f"{decision.member} is not forgotten: {decision.refusal}")
    ctl = Ctl(run)
    ctl.text("forget_cluster_node", decision.member)
    told, queues = gather(ctl)
    if decision.member in told.nodes:
        raise Failed(f"{decision.member} is still a member although rabbitmqctl forget_cluster_node said nothing")
    left = [queue.words for queue in queues if queue.kind != "classic" and decision.member in queue.members]
    if left:
        raise Failed(
            f"{decision.member} is forgotten, but the {left[0]} still has it as a member: "
            f"run rabbitmq-queues shrink {decision.member}"
        )


def _node(seen: Seen, member: str) -> str:
    return next((name for name in seen.nodes if _same(name, member)), "")


def _place(pid: str) -> str:
    """The node in an Erlang pid as RabbitMQ prints it, ``<rabbit@n1.1700000000.453.0>``."""
    return pid.strip("<>").rsplit(".", 3)[0] if "@" in pid else ""


def _host(member: str) -> str:
    return member.partition("@")[2]


def _same(node: str, member: str) -> bool:
    """Whether Pacemaker's *node* is where *member* is: one of the names may be the longer, with a domain."""
    host = _host(member)
    return node == host or node.partition(".")[0] == host.partition(".")[0]
