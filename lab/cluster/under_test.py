"""A cluster, together with the services that faults, workloads and audits need. It does not depend on Docker."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from pathlib import Path

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.nodeconfig.rabbitmq import AMQP_USER
from quorate.cib.topology.model import NdbCommits, Topology
from quorate.lab.cluster import lock
from quorate.lab.cluster.clients import DEMO_PROJECT, DEMO_USER, ApiRole, Endpoint, KeystoneLogin, RpcHost
from quorate.lab.cluster.power import Machines, Power
from quorate.lab.cluster.secrets import Secrets
from quorate.lab.networks import client_addresses
from quorate.lab.services import Owner, Service, service
from quorate.lib.cluster.remote import Remote
from quorate.lib.errors import Failed, Unavailable

NEEDS_MACHINES = "this needs the Docker lab, which controls the machines from outside"
_SHOW_SERVERS = ["sh", "-c", "echo show stat | socat - /run/haproxy/admin.sock | cut -d, -f1,2,19"]


class ClusterUnderTest(Cluster):
    """A :class:`Cluster` that can be broken and loaded with clients.

    The defaults are those of a lab. :mod:`quorate.lab.drill.cluster` replaces the defaults with the values that it
    finds on a real cluster.

    Attributes:
        power: The nodes' power switches.
        folder: A private directory on this host, for locks and generated files.
        ca_file: The file on this host that verifies the services' certificates, or "" without TLS.
        machines: The host of the nodes, or None on a real cluster.
    """

    disposable = True
    """Whether the cluster exists only for tests, which may then change all data, accounts and firewall rules."""
    prefix = ""
    """The beginning of the name of every database, queue and other object that a workload creates."""

    def __init__(
        self,
        topology: Topology,
        remote: Remote,
        name: str = "",
        *,
        power: Power,
        load_secrets: Callable[[], Secrets],
        folder: Path,
        ca_file: str = "",
        machines: Machines | None = None,
    ) -> None:
        super().__init__(topology, remote, name)
        self.power = power
        self.folder = folder
        self.ca_file = ca_file
        self.machines = machines
        self._load_secrets = load_secrets

    @property
    def secrets(self) -> Secrets:
        """The clients' passwords, and the values to redact.

        The secrets are not cached, because a new lab has new secrets.
        """
        return self._load_secrets()

    @property
    def ndb_commits(self) -> NdbCommits:
        """The kind of commit that the services use if the database is NDB."""
        return self.topology.config.ndb_commits

    @property
    def has_systemd(self) -> bool:
        """Whether the nodes boot systemd."""
        return True

    @property
    def by_corosync_id(self) -> Sequence[str]:
        """The names of the nodes with the Corosync ids 1, 2 and so on."""
        return self.nodes

    @property
    def client_address(self) -> str:
        """The floating address that users of the APIs connect to, or the first of several.

        Empty if the cluster has no floating address.
        """
        return next(iter(client_addresses(self.topology).values()), "")

    def writer(self) -> str:
        """Return the node whose database server the proxies use. By default, the proxies use the first node."""
        for node in self.nodes:
            with suppress(Failed):
                weights = self.exec(node, _SHOW_SERVERS, timeout=10, check=False).out
                for name in re.findall(r"-writer,(.+),1$", weights, re.MULTILINE):
                    if name in self.nodes:
                        return str(name)
        return self.nodes[0]

    def masked(self, text: str) -> str:
        """Return *text* without the secrets that other agents put into a CIB or an exit reason.

        A lab has no such secrets.
        """
        return text

    def require_machines(self) -> Machines:
        """Return :attr:`machines`. Raises Unavailable on a real cluster."""
        if self.machines is None:
            raise Unavailable(NEEDS_MACHINES)
        return self.machines

    def exclusive_lock(self) -> AbstractContextManager[None]:
        """Lock the cluster for fault injection or a benchmark. Raises Failed if it is already locked."""
        return lock.exclusive_lock(self.folder, str(self))

    def clone_of(self, name: str) -> str:
        """Return the id that the clone of the service *name* has, if the cluster runs it."""
        return service(name, self.topology).clone

    def connection_problems(self, services: Sequence[Service]) -> tuple[str, ...]:
        """Describe the instances of *services* that a client could not connect to."""
        return tuple(
            f"{other.name} on {node} {problem}"
            for other in services
            for node in self.nodes
            if (problem := self._connection_problem(other, node))
        )

    def _connection_problem(self, service: Service, node: str) -> str:
        if not service.is_filtered:
            return service.connection_problem(self.address(node), ca_file=self.ca_file)
        try:
            listeners = self.exec(node, ["ss", "-Hltn", f"sport = :{service.port}"], timeout=10).out
        except Failed as failure:
            return f"cannot be checked ({failure})"
        return "" if listeners else f"does not listen on port {service.port}"

    def endpoints(self, name: str) -> Sequence[Endpoint]:
        """Return where workloads reach the service *name*. For a database, there is one for each node's server."""
        return [Endpoint.of(self, node) for node in self.nodes]

    def client_path(self, name: str) -> Sequence[Endpoint]:
        """Return the endpoints for requests to *name* that may go to any node.

        The result is empty if the topology determines these endpoints, as it does in a lab.
        """
        return ()

    def api_login(self, role: ApiRole = ApiRole.USER) -> KeystoneLogin:
        """Return the Keystone login for *role*."""
        if role == ApiRole.ADMIN:
            return KeystoneLogin.named("admin", self.secrets.admin_password, "admin")
        if role == ApiRole.SERVICE:
            return KeystoneLogin.named("nova", self.secrets.service_password("nova"), "service")
        return KeystoneLogin.named(DEMO_USER, self.secrets.demo_password, DEMO_PROJECT)

    def amqp_login(self) -> tuple[str, str]:
        """Return the workloads' user in the broker, and its password."""
        return AMQP_USER, self.secrets.amqp_password

    def rpc_hosts(self, *, stock: bool = False) -> AbstractContextManager[Sequence[RpcHost]]:
        """Provide the machines for the RPC workload. With *stock*, they have oslo.messaging's default settings."""
        raise Unavailable(f"{self} has no machine for RPC clients")

    def process_owner(self, name: str) -> Owner | None:
        """Return the criteria that distinguish the processes of *name* from other processes with the same command name.

        *name* is a service, ``corosync`` or ``pacemaker``. A lab needs no criteria, because its nodes run no other
        programs.
        """
        return None

    def as_installed(self, target: Service) -> Service:
        """Return *target* with the command names and the account that it has on this cluster.

        A lab has Debian's defaults.
        """
        return target

    def undo_timer(self, nodes: Sequence[str], script: str) -> AbstractContextManager[object]:
        """Make *nodes* run the idempotent shell *script* if this program dies or cannot reach them during the block.

        A lab needs no timer, because a lab is recreated if it does not recover.
        """
        return nullcontext()

    def clock(self, node: str) -> tuple[float, float]:
        """Return the seconds by which the clock of *node* is ahead of ours, and by which its zone is ahead of UTC."""
        return 0.0, 0.0
