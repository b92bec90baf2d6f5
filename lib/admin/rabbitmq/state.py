"""What a RabbitMQ cluster holds, as values: the input of every decision about it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorate.lib.version import version_tuple

Definition = Mapping[str, object]
"""The keys of a policy or the arguments of a queue, as RabbitMQ names them: ``ha-mode``, ``x-expires``."""


@dataclass(frozen=True)
class Queue:
    """One queue. *kind* is RabbitMQ's type: ``classic``, ``quorum`` or ``stream``; *policy* the one that applies."""

    vhost: str
    name: str
    kind: str = "classic"
    durable: bool = False
    auto_delete: bool = False
    exclusive: bool = False
    arguments: Definition = field(default_factory=dict)
    policy: str = ""
    operator_policy: str = ""
    messages: int = 0
    consumers: int = 0


@dataclass(frozen=True)
class Exchange:
    """One exchange, the broker's own (``amq.*`` and the default one) left out. *kind*: ``topic``, ``fanout`` …"""

    vhost: str
    name: str
    kind: str = "topic"
    durable: bool = False


@dataclass(frozen=True)
class Binding:
    """From an exchange to a queue, with its routing *key*. Those of the default exchange are left out."""

    vhost: str
    source: str
    queue: str
    key: str = ""


@dataclass(frozen=True)
class Policy:
    """One policy; an *operator* policy is the administrator's own, merged over the ordinary one."""

    vhost: str
    name: str
    pattern: str
    apply_to: str = "all"
    definition: Definition = field(default_factory=dict)
    priority: int = 0
    operator: bool = False

    @property
    def mirrors(self) -> bool:
        """Whether it mirrors classic queues."""
        return "ha-mode" in self.definition


@dataclass(frozen=True)
class Permission:
    """What *user* may do in *vhost*: three regular expressions over names."""

    vhost: str
    user: str
    configure: str = ".*"
    write: str = ".*"
    read: str = ".*"


@dataclass(frozen=True)
class TopicPermission:
    """What *user* may write to and read from the topic *exchange* of *vhost*: expressions over routing keys."""

    vhost: str
    user: str
    exchange: str
    write: str
    read: str


@dataclass(frozen=True)
class Parameter:
    """A runtime parameter of a vhost: a shovel or a federation's upstream."""

    vhost: str
    component: str
    name: str


@dataclass(frozen=True)
class Channel:
    """A channel whose prefetch limit is *global* to all its consumers, by the *name* that the broker gives it."""

    vhost: str
    user: str
    name: str
    prefetch: int


@dataclass(frozen=True)
class Members:
    """The cluster itself. Nodes are Erlang names (``rabbit@n1``); *versions* and *flags* by name; *alarms* in words."""

    nodes: tuple[str, ...]
    running: tuple[str, ...]
    versions: Mapping[str, str] = field(default_factory=dict)
    partitions: tuple[str, ...] = ()
    alarms: tuple[str, ...] = ()
    flags: Mapping[str, str] = field(default_factory=dict)

    @property
    def version(self) -> tuple[int, ...]:
        """The oldest version that runs, as numbers; empty if none was told."""
        return min((version_tuple(text) for text in self.versions.values() if version_tuple(text)), default=())


@dataclass(frozen=True)
class Broker:
    """Everything that the plan of a migration depends on. *clients* counts the connections of each (vhost, user)."""

    members: Members
    vhosts: tuple[str, ...] = ()
    users: tuple[str, ...] = ()
    queues: tuple[Queue, ...] = ()
    exchanges: tuple[Exchange, ...] = ()
    bindings: tuple[Binding, ...] = ()
    policies: tuple[Policy, ...] = ()
    permissions: tuple[Permission, ...] = ()
    topic_permissions: tuple[TopicPermission, ...] = ()
    parameters: tuple[Parameter, ...] = ()
    channels: tuple[Channel, ...] = ()
    clients: Mapping[tuple[str, str], int] = field(default_factory=dict)

    def policy_of(self, queue: Queue) -> Policy | None:
        """The ordinary policy that applies to *queue*."""
        for policy in self.policies:
            if not policy.operator and (policy.vhost, policy.name) == (queue.vhost, queue.policy):
                return policy
        return None

    def limits_of(self, queue: Queue) -> dict[str, object]:
        """What *queue* was asked to be, under the policies' names: its arguments first, then its policies."""
        merged: dict[str, object] = {}
        for policy in self.policies:
            name = queue.operator_policy if policy.operator else queue.policy
            if name and (policy.vhost, policy.name) == (queue.vhost, name):
                merged |= dict(policy.definition)
        return merged | {key.removeprefix("x-"): value for key, value in queue.arguments.items()}

    def mirrored(self, queue: Queue) -> bool:
        """Whether *queue* is a classic queue that a policy mirrors. (An exclusive one never is.)"""
        return queue.kind == "classic" and not queue.exclusive and "ha-mode" in self.limits_of(queue)
