"""An immutable snapshot of a RabbitMQ cluster."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorate.lib.version import version_tuple

Definition = Mapping[str, object]
"""The keys of a policy or the arguments of a queue, as RabbitMQ names them: ``ha-mode``, ``x-expires``."""


@dataclass(frozen=True)
class Queue:
    """A queue. *kind* is ``classic``, ``quorum`` or ``stream``. *policy* names the policy in effect."""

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
    """An exchange other than the built-in ones. *kind* is its type, such as ``topic`` or ``fanout``."""

    vhost: str
    name: str
    kind: str = "topic"
    durable: bool = False


@dataclass(frozen=True)
class Binding:
    """A binding from exchange *source* to a queue, with its routing *key*. Default bindings are omitted."""

    vhost: str
    source: str
    queue: str
    key: str = ""


@dataclass(frozen=True)
class Policy:
    """A policy. An *operator* policy is merged over the regular one."""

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
    """A user's permissions in a vhost, as regular expressions over resource names."""

    vhost: str
    user: str
    configure: str = ".*"
    write: str = ".*"
    read: str = ".*"


@dataclass(frozen=True)
class TopicPermission:
    """A user's permissions on a topic exchange, as regular expressions over routing keys."""

    vhost: str
    user: str
    exchange: str
    write: str
    read: str


@dataclass(frozen=True)
class Parameter:
    """A runtime parameter of a vhost, such as a shovel or a federation upstream."""

    vhost: str
    component: str
    name: str


@dataclass(frozen=True)
class Channel:
    """A channel with a global prefetch limit, which all its consumers share."""

    vhost: str
    user: str
    name: str
    prefetch: int


@dataclass(frozen=True)
class Members:
    """Cluster membership by Erlang node name (``rabbit@n1``). *partitions* and *alarms* are readable messages."""

    nodes: tuple[str, ...]
    running: tuple[str, ...]
    versions: Mapping[str, str] = field(default_factory=dict)
    partitions: tuple[str, ...] = ()
    alarms: tuple[str, ...] = ()
    flags: Mapping[str, str] = field(default_factory=dict)

    @property
    def version(self) -> tuple[int, ...]:
        """The oldest running version, or an empty tuple if none is known."""
        return min((version_tuple(text) for text in self.versions.values() if version_tuple(text)), default=())


@dataclass(frozen=True)
class Broker:
    """The input of a migration plan. *clients* counts the connections per (vhost, user)."""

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

    def settings_of(self, queue: Queue) -> dict[str, object]:
        """Return the effective settings of *queue* under their policy key names. Arguments override policies."""
        merged: dict[str, object] = {}
        for policy in self.policies:
            name = queue.operator_policy if policy.operator else queue.policy
            if name and (policy.vhost, policy.name) == (queue.vhost, name):
                merged |= dict(policy.definition)
        return merged | {key.removeprefix("x-"): value for key, value in queue.arguments.items()}

    def mirrored(self, queue: Queue) -> bool:
        """Return whether a policy mirrors *queue*. Exclusive queues are never mirrored."""
        return queue.kind == "classic" and not queue.exclusive and "ha-mode" in self.settings_of(queue)
