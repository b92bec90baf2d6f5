"""A cluster with everything else that faults, workloads and audits need. It does not depend on Docker."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

from quorate.admin.cluster import Cluster
from quorate.cib.topology.model import Topology
from quorate.lab.cluster import lock
from quorate.lab.cluster.power import Machines, Power
from quorate.lab.cluster.secrets import Secrets
from quorate.lib.cluster.remote import Remote
from quorate.lib.errors import Unavailable

NEEDS_MACHINES = "this needs the Docker lab, which controls the machines from outside"


class ClusterUnderTest(Cluster):
    """A :class:`Cluster` that can be broken and loaded with clients.

    Attributes:
        power: The nodes' power switches.
        folder: A private directory on this host, for locks and generated files.
        ca_file: The file on this host that verifies the services' certificates, or "" without ``tls: all``.
        machines: The host of the nodes, or None on a real cluster.
    """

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
        """The clients' passwords, and the values to redact. They are not cached, because a new lab has new ones."""
        return self._load_secrets()

    @property
    def has_systemd(self) -> bool:
        """Whether the nodes boot systemd."""
        return True

    def require_machines(self) -> Machines:
        """Return :attr:`machines`. Raises Unavailable on a real cluster."""
        if self.machines is None:
            raise Unavailable(NEEDS_MACHINES)
        return self.machines

    def exclusive_lock(self) -> AbstractContextManager[None]:
        """Lock the cluster for fault injection or a benchmark. Raises Failed if it is already locked."""
        return lock.exclusive_lock(self.folder, str(self))
