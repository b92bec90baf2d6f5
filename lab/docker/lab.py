"""The :class:`Lab`: a cluster under test whose nodes are Docker containers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import docker

from quorate.admin.workstation.cluster_health import health_problems
from quorate.cib.topology.model import Topology
from quorate.lab.cluster.clients import RpcHost
from quorate.lab.cluster.power import RUNNING
from quorate.lab.cluster.secrets import CA_FILE, load_or_generate
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.docker import containers, rpc_hosts, state
from quorate.lab.docker.machines import DockerMachines
from quorate.lab.docker.remote import DockerRemote
from quorate.lab.layout import layout_of, read_topology, state_dir
from quorate.lab.paths import DEFAULT_RELEASE
from quorate.lab.profiles import profile_of
from quorate.lib.errors import Failed, Problem

if TYPE_CHECKING:
    from docker.models.containers import Container


class Lab(ClusterUnderTest):
    """A named lab, which need not be running. :mod:`quorate.lab.docker.bringup` creates and removes it.

    Its secrets are generated and saved on first use.
    """

    kind = "lab"

    def __init__(self, name: str, topology: Topology, client: docker.DockerClient) -> None:
        self.client = client
        self.layout = layout_of(name, topology)
        self._docker = DockerMachines(client, self.layout)
        folder = state_dir(name)
        super().__init__(
            topology,
            DockerRemote(client, self.layout),
            name,
            power=self._docker,
            machines=self._docker,
            load_secrets=partial(load_or_generate, folder),
            folder=folder,
            ca_file=str(folder / CA_FILE) if topology.tls.encrypts_services else "",
        )

    @property
    def profile(self) -> str:
        """The profile whose images the lab needs."""
        return profile_of(self.topology)

    @property
    def on_khepri(self) -> bool:
        """Whether the topology enables Khepri, so that the lab needs the image with the current RabbitMQ."""
        return "+khepri_db" in self.topology.config.options("rabbitmq-env").get("FEATURE_FLAGS", "").split(",")

    @property
    def has_systemd(self) -> bool:
        """Whether the nodes boot systemd. True for a lab that has not been created yet."""
        record = state.read(self.name)
        return record is None or record.systemd

    def address(self, node: str) -> str:
        """Return the IPv4 address of *node*, or of another server of the lab. Raises Problem for an unknown name."""
        return self.layout.address(node)

    def container(self, node: str) -> Container:
        """Return the container of *node*. Raises Failed if it does not exist."""
        return self._docker.container(node)

    def rpc_hosts(self, *, stock: bool = False) -> AbstractContextManager[Sequence[RpcHost]]:
        return rpc_hosts.running(self, self.client, self.layout, stock=stock)

    def _running(self) -> Iterator[str]:
        """Yield the nodes that are powered on and not paused. Asking Docker is faster than running a command."""
        return (node for node in self.nodes if self._docker.state(node).status == RUNNING)

    def health_problems(self) -> tuple[str, ...]:
        """Return the lab's health problems.

        Read the CIB only if the status shows no problem, because polling takes CPU time from a recovery.
        """
        try:
            status = self.health()
            listed = {instance.clone: 0 for instance in status.instances if instance.clone}
            return health_problems(status, self.nodes, listed) or health_problems(status, self.nodes, self.clones())
        except Failed as failure:
            return (str(failure),)

    def log_tail(self, node: str, lines: int = 4) -> list[str]:
        """Return the last Pacemaker warnings and errors of *node*, or its console output if it is powered off."""
        if node in self.running():
            return super().log_tail(node, lines)
        return [f"(power is off) {line}" for line in self._docker.console(node, lines=lines).splitlines()]


def open_lab(
    name: str,
    client: docker.DockerClient,
    topology: Path | None = None,
    subnet: str | None = None,
    profile: str = "default",
    *,
    release: int = DEFAULT_RELEASE,
) -> Lab:
    """Return a handle for lab *name*, using *topology* (with *subnet* and *profile*) or else the one saved by ``up``.

    Raises Problem if there is neither, for example because another checkout created the lab.
    """
    if topology is not None:
        return Lab(name, read_topology(topology, subnet, profile, release), client)
    saved = state.topology_file(name)
    if not saved.exists():
        if owner_state := containers.state_of(client, name):
            raise Problem(
                f"the lab {name!r} belongs to another checkout, which keeps its secrets in {owner_state}: "
                f"run this there, or set QUORATE_STATE={owner_state}"
            )
        known = ", ".join(containers.names(client))
        raise Problem(
            f"there is no lab {name!r} here{f' (existing labs: {known})' if known else ''}: run `quorate lab up`"
        )
    return Lab(name, read_topology(saved), client)
