"""A lab's containers as the :class:`~quorate.lab.cluster.power.Power` and ``Machines`` of its cluster."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import AbstractContextManager, suppress
from typing import TYPE_CHECKING

import docker
import docker.errors

from quorate.lab.cluster.power import OFF, PAUSED, RUNNING, BootState
from quorate.lab.docker import containers, disks, engine, fence_gateway, other_work
from quorate.lab.docker import exec as docker_exec
from quorate.lab.docker.archive import regular_files
from quorate.lab.guard.container import Container as HostContainer
from quorate.lab.guard.disks import ThrottleDisk
from quorate.lab.guard.mechanism import Mechanism
from quorate.lab.guard.requester import guarded
from quorate.lab.layout import GATEWAY, Layout
from quorate.lab.power_devices import bmc_name
from quorate.lab.services import Service
from quorate.lib.errors import Failed
from quorate.lib.scripts import read_script

if TYPE_CHECKING:
    from docker.models.containers import Container

_EXIT_TIMEOUT = 10
"""Seconds to wait for a killed container to exit."""
_OUTLET = read_script(__name__, "outlet.sh")
_OUTLET_LIFETIME = 1800
"""Seconds after which fencing can power a node on again, if this program has died."""
_KILLED = 137
"""The exit code after SIGKILL."""


class DockerMachines:
    """Implements ``Power`` and ``Machines``, which document the methods, for the containers of *layout*."""

    def __init__(self, client: docker.DockerClient, layout: Layout) -> None:
        self._client = client
        self._layout = layout

    def container(self, name: str) -> Container:
        """Return the container of a node or another server. Raises Failed if it does not exist."""
        if container := self._find(name):
            return container
        raise Failed(f"node {name} of the lab {self._layout.name!r} does not exist: run `quorate lab up`")

    def _find(self, name: str) -> Container | None:
        if name != GATEWAY:
            self._layout.address(name)
        with engine.errors(f"cannot inspect node {name}"), suppress(docker.errors.NotFound):
            return self._client.containers.get(self._layout.container(name))
        return None

    def containers(self) -> dict[str, Container]:
        """Return the existing containers by the name of their node or server."""
        with engine.errors("cannot list the lab's containers"):
            existing = containers.of_lab(self._client, self._layout.name)
        return {
            container.labels.get(engine.NODE_LABEL) or container.labels.get(engine.ROLE_LABEL, ""): container
            for container in existing
        }

    # -- Power --------------------------------------------------------------------------------------------------------

    def state(self, node: str) -> BootState:
        """Return the state of *node*.

        A container's start time identifies its boot, and a missing container counts as off.
        """
        container = self._find(node)
        if container is None:
            return BootState(OFF, "")
        status = {"running": RUNNING, "paused": PAUSED}.get(container.status, OFF)
        return BootState(status, str(container.attrs["State"]["StartedAt"]))

    def off(self, node: str) -> None:
        """Cut the power.

        Take the link down first. Otherwise the kernel would close the connections of the killed processes.
        """
        if self.state(node).status == OFF:
            return
        container = self.container(node)
        api = self._client.api
        image = self.container(GATEWAY).attrs["Image"]
        with engine.errors(f"node {node} cannot be powered off"):
            description = fence_gateway.cable_cutter(self._layout.name, str(container.id), image)
            cutter = api.create_container_from_config(description)["Id"]  # type: ignore[no-untyped-call]
            try:
                api.start(cutter)
                if api.wait(cutter, timeout=_EXIT_TIMEOUT)["StatusCode"]:
                    raise Failed(f"cannot take down the link of node {node}")
                container.kill()
            except (Failed, docker.errors.APIError):
                # Fencing may have switched the node off already.
                if self.state(node).status != OFF:
                    raise
            finally:
                api.remove_container(cutter, force=True)

    def on(self, node: str) -> None:
        with engine.errors(f"node {node} cannot be powered on"):
            self.container(node).start()

    # -- Machines -----------------------------------------------------------------------------------------------------

    def version(self) -> str:
        with engine.errors("cannot read Docker's version"):
            return str(self._client.version().get("Version", ""))

    def other_cpu_ticks(self) -> int:
        return other_work.cpu_ticks([str(container.id) for container in self.containers().values()])

    def set_cpu_weight(self, node: str, weight: int) -> None:
        with engine.errors(f"cannot set the CPU weight of node {node}"):
            self.container(node).update(cpu_shares=weight)

    def problems(self) -> tuple[str, ...]:
        by_node = self.containers()
        problems = []
        for name in (*(node.name for node in self._layout.nodes), GATEWAY):
            container = by_node.get(name)
            expected = self._layout.hosts[name]
            if container is None:
                problems.append(f"{name} does not exist")
            elif container.status == "running":
                endpoint = container.attrs["NetworkSettings"]["Networks"].get(self._layout.network) or {}
                if (address := endpoint.get("IPAddress")) != expected:
                    problems.append(f"{name} has the address {address or '(none)'} in the lab, not {expected}")
                if name == GATEWAY and (problem := _gateway_problem(expected)):
                    problems.append(f"the fencing gateway {problem}")
            elif name == GATEWAY:
                problems.append(f"{name} is {container.status}")
        return tuple(problems)

    def pause(self, node: str) -> None:
        with engine.errors(f"node {node} cannot be paused"):
            self.container(node).pause()

    def resume(self, node: str) -> None:
        with engine.errors(f"node {node} cannot be resumed"):
            self.container(node).unpause()

    def shut_down(self, node: str, timeout: int) -> bool:
        with engine.errors(f"node {node} cannot be shut down"):
            self.container(node).stop(timeout=timeout)
        return bool(self.container(node).attrs["State"]["ExitCode"] != _KILLED)

    def cut_power(self, node: str) -> None:
        """Cut the power.

        Stop the disks before killing the node, or the kernel would have seconds to write back its cache.
        """
        own = disks.disks_of(self._layout.name, (node,))
        try:
            for disk in own:
                disk.drop_unsynced_writes()
        finally:
            self.off(node)
            # Docker releases the volumes before it reports the exit.
            with engine.errors(f"node {node} did not exit"):
                self.container(node).wait(timeout=_EXIT_TIMEOUT)
            for disk in own:
                disk.remount()

    def disk(self, node: str, service: Service) -> disks.Disk:
        return disks.Disk(self._layout.name, node, service)

    def missing_disk_reason(self, node: str, service: Service | None = None) -> str:
        container = self.container(node)
        wanted = (self.disk(node, service),) if service else disks.disks_of(self._layout.name, (node,))
        return next(filter(None, (disks.missing_reason(container, disk) for disk in wanted)), "")

    def hang_disk(self, node: str, service: Service, seconds: float) -> AbstractContextManager[None]:
        return self.disk(node, service).frozen(self._on_host(node), seconds)

    def slow_disk(self, node: str, service: Service, writes: int, seconds: float) -> AbstractContextManager[None]:
        return self.hold(node, ThrottleDisk(self.disk(node, service).device(), writes), seconds)

    def hold(self, node: str, mechanism: Mechanism, seconds: float) -> AbstractContextManager[None]:
        return guarded(self._on_host(node), mechanism, seconds)

    def missing_mechanism_reason(self, node: str, mechanism: Mechanism) -> str:
        return mechanism.unavailable_reason(self._on_host(node))

    def _on_host(self, node: str) -> HostContainer:
        """Return the container of *node* as the host sees it. Raises Failed if it is off."""
        container = self.container(node)
        if not (pid := int(container.attrs["State"]["Pid"])):
            raise Failed(f"node {node} is powered off")
        return HostContainer(pid, str(container.id))

    def keep_off(self, node: str, *, unplugged: bool = False) -> None:
        self._set_outlet(node, fence_gateway.UNPLUGGED if unplugged else fence_gateway.HELD)
        if unplugged:
            self.switch_bmc(node, on=False)

    def release(self, node: str) -> None:
        self._set_outlet(node, fence_gateway.NORMAL)
        self.switch_bmc(node, on=True)

    def switch_bmc(self, node: str, *, on: bool) -> None:
        """Start or stop the simulated BMC of *node*, if it has one. A stopped BMC answers nothing."""
        with engine.errors(f"cannot switch the BMC of node {node}"), suppress(docker.errors.NotFound):
            bmc = self._client.containers.get(self._layout.container(bmc_name(node)))
            if on:
                bmc.start()
            else:
                bmc.stop(timeout=0)

    def _set_outlet(self, node: str, state: str) -> None:
        if self.state(GATEWAY).status != RUNNING and state != fence_gateway.UNPLUGGED:
            return  # a stopped gateway powers no node on, and resets its outlets at its start
        arguments = [state, str(fence_gateway.OUTLETS), node, self._layout.address(node), str(_OUTLET_LIFETIME)]
        argv = ["sh", "-c", _OUTLET, "outlet", *arguments]
        result = docker_exec.run(self._client, self._layout.gateway_container, argv, timeout=30)
        if result.rc:
            raise Failed(f"cannot switch the outlet of node {node}: {result.last_line()}")

    def switch_fence_device(self, *, on: bool) -> None:
        with engine.errors(f"cannot {'start' if on else 'stop'} the fencing gateway"):
            if on:
                self.container(GATEWAY).start()
            else:
                self.container(GATEWAY).stop(timeout=1)
        if not on and self.state(GATEWAY).status == RUNNING:
            raise Failed("the fencing gateway is still running")

    def console(self, name: str, *, lines: int | None = None, since: float | None = None) -> str:
        with engine.errors(f"cannot read the console of {name}"):
            output = self.container(name).logs(
                timestamps=True, tail=lines or "all", since=int(since) if since else None
            )
        return output.decode("utf-8", "replace")

    def files(self, node: str, path: str) -> Iterator[tuple[str, bytes]]:
        with engine.errors(f"node {node}: Docker could not read {path}"), suppress(docker.errors.NotFound):
            stream, _ = self.container(node).get_archive(path)
            for name, content in regular_files(stream):
                yield f"{path.rpartition('/')[0]}/{name}", content


def _gateway_problem(address: str, timeout: float = 2.0) -> str:
    """Return an empty string if the gateway sends its nonce, or else a description of the failure."""
    try:
        with socket.create_connection((address, fence_gateway.PORT), timeout) as sock:
            return "" if sock.recv(64) else "closes the connection"
    except OSError as error:
        return f"does not answer ({error})"
