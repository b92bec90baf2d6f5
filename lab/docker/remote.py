"""The :class:`~quorate.lib.cluster.remote.Remote` of a lab, which runs commands with ``docker exec``."""

from __future__ import annotations

from collections.abc import Sequence

import docker

from quorate.lab.docker import exec as docker_exec
from quorate.lab.layout import Layout
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.system.host import Result


class DockerRemote:
    """Reaches the nodes of *layout*, and its other servers such as the hypervisor, through their containers."""

    def __init__(self, client: docker.DockerClient, layout: Layout) -> None:
        self._client = client
        self.nodes: tuple[str, ...] = tuple(node.name for node in layout.nodes)
        self._containers = {name: layout.container(name) for name in (*self.nodes, *layout.servers)}

    def run(
        self, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
    ) -> Result:
        """See ``Remote.run``. A node that is powered off or paused is unreachable."""
        if node not in self._containers:
            raise Unreachable(f"the lab has no node {node}; its nodes are {', '.join(self.nodes)}")
        return docker_exec.run(self._client, self._containers[node], argv, timeout=timeout, stdin=stdin, user=user)
