"""What the sentinel needs from a database or a broker: to probe a peer, to confirm the data, to cut off and to readmit.

Galera, NDB and RabbitMQ each have a module ``engine`` with a subclass of :class:`Engine`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass
from enum import StrEnum

from quorate.lib.system.deadline import Deadline


class Request(StrEnum):
    """The kinds of request whose duration a sentinel measures. Each value is used as the subject of a message."""

    PLAIN = "plain requests"
    """Plain requests need only the network and the CPU of the node that answers."""
    CAUSAL_READ = "causal reads"
    LED_QUEUE = "requests to a queue that it leads"
    """Requests to a queue that the peer leads.

    The sentinel sends them through its own node's broker, so they show whether the clients of that broker wait.
    """
    ALARM = "publishers, which its alarm blocks,"
    REPLICATION = "packets on its replication links"
    HEARTBEAT = "heartbeats"
    OWN_CHECK = "its own readiness checks"
    CPU_TIME = "its turns on a CPU"


Send = Callable[[Deadline], object]
Probe = Callable[[Deadline], AbstractContextManager[Send]]
"""Opens a connection, and yields the function that sends one request over it.

Both raise HealthCheckError if the target fails, and OcfError or ``mysql.LoginRefused`` if nothing could be measured.
"""


@dataclass(frozen=True)
class Peer:
    """The member on another *node*. *test_queue* is the queue of its readiness check, if it has reported one."""

    node: str
    address: str
    test_queue: str = ""


@dataclass(frozen=True, kw_only=True)
class Confirmation:
    """The state of a member at one moment.

    Attributes:
        is_current: The member is in the cluster that has all acknowledged data, and has all of that data itself.
        identity: The name by which the other members know its process, if they need one.
        task: Why the member may lag although it is healthy, such as "runs a schema change", or "".
        clients_wait: The member's real clients are blocked, although the readiness check may pass.
        detail: What the member reports about its own delay, for the operator, or "".
    """

    is_current: bool
    identity: str = ""
    task: str = ""
    clients_wait: bool = False
    detail: str = ""


@dataclass(kw_only=True, eq=False)
class Engine:
    """The sentinel's access to the local member of one cluster. The probes run in threads of their own.

    Attributes:
        nodes: The configured members. Any majority of them can continue with all data. Empty if the cluster cannot lose
            a member.
        replication_ports: The TCP ports on which the members connect to each other.
        client_ports: The TCP ports of its clients.
        serves_hypervisors: Some of those clients come through proxies that no sentinel steers.
        client_service: The service through which the clients use this one, if they do not connect to it themselves.
        longest_catch_up: The most seconds for which the member may still be late after a long task, if that is more
            than a moment.
        has_shared_tasks: A task can delay all members alike, and end on one member later than on the others.
    """

    nodes: tuple[str, ...]
    replication_ports: tuple[int, ...] = ()
    client_ports: tuple[int, ...] = ()
    serves_hypervisors: bool = False
    client_service: str = ""
    longest_catch_up: float = 0.0
    has_shared_tasks: bool = False

    def probes(self, peer: Peer) -> Mapping[Request, Probe]:
        """Return the probes of *peer*. This does no I/O."""
        return {}

    def probes_as_client(self) -> bool:
        """Return whether the plain requests go to a client port, which stays open to a node whose member is banned."""
        return True

    def own_probes(self) -> Mapping[Request, Probe]:
        """Return the probes of the local member, if the peers cannot send it a request. This does no I/O."""
        return {}

    def test_queue(self) -> str:
        """Return :attr:`Peer.test_queue` for the local member."""
        return ""

    def clients(self) -> int:
        """Return the number of the local member's client connections, if moving them is costly. This does no I/O."""
        return 0

    def confirm(self, deadline: Deadline) -> Confirmation:
        """Ask the local server for its state, without changing anything. Raises HealthCheckError or OcfError."""
        raise NotImplementedError

    def cut_off(self, node: str, remaining: Collection[str]) -> None:
        """Remove the member on *node* without waiting for a timeout. Its connections are closed. Raises OSError.

        *remaining* has the identities of all other members.
        """

    def readmit(self) -> None:
        """Undo the changes of :meth:`cut_off` that would keep the member from rejoining."""
