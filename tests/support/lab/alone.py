"""One machine without a cluster: a container of a lab's image in which nothing runs."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from docker import DockerClient
from docker.models.containers import Container

from quorate.lab.images import layers
from tests.support.lab.by_hand import tester

NODE = "one"
PEERS = f"{NODE}=127.0.0.1"


class Alone:
    """*container* is the machine. Its agents' services have no peers."""

    def __init__(self, container: Container) -> None:
        self._container = container

    def run(self, *argv: str) -> str:
        """What *argv* writes. Raises :class:`AssertionError` with it when it fails."""
        done = self._container.exec_run(list(argv))
        out = str(done.output.decode(errors="replace"))
        assert done.exit_code == 0, out
        return out

    def agent(self, name: str, action: str) -> None:
        """Call an agent by hand."""
        environment = ("OCF_ROOT=/usr/lib/ocf", f"OCF_RESOURCE_INSTANCE={name}", f"OCF_RESKEY_peers={PEERS}")
        self.run("env", *environment, f"/usr/lib/ocf/resource.d/quorate/{name}", action)

    def test(self, name: str, parameters: Mapping[str, str] | None = None) -> None:
        """Have the known tester of agents start and stop the service several times."""
        out = self.run(*tester(name, {"peers": PEERS, **(parameters or {})}))
        assert "passed all tests" in out


@contextmanager
def alone(client: DockerClient, image: str) -> Iterator[Alone]:
    """A machine like the nodes made of *image*, without a network; gone afterwards."""
    container = client.containers.run(
        image,
        ["sleep", "infinity"],
        entrypoint=[],
        detach=True,
        init=True,
        hostname=NODE,
        network_mode="none",
        labels={layers.IMAGE_LABEL: "alone"},
    )
    try:
        machine = Alone(container)
        machine.run("sh", "-c", f"echo 127.0.0.1 {NODE} >>/etc/hosts")
        yield machine
    finally:
        container.remove(force=True)
