"""The :class:`Lab` handle: run commands on nodes, switch their power, and query or configure the cluster."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

import docker
import docker.errors
from lxml import etree

from quorate.admin.cluster_health import Health, clones_of, parse_crm_mon, pending_operations
from quorate.cib.canonical.normalize import configuration
from quorate.cib.plan.apply import SETTLE_POLL_INTERVAL
from quorate.cib.plan.crmsh_update import render_update
from quorate.cib.plan.history_workarounds import DELETE_PROBE_RECORDS, probe_records_recur
from quorate.cib.plan.pending_operations import only_stale_operations_pending
from quorate.cib.plan.predict import current_time
from quorate.cib.plan.update import update
from quorate.cib.scheduler.runner import parse
from quorate.cib.topology.model import Topology
from quorate.lab.cluster.secrets import CA_FILE, Secrets, load_or_generate
from quorate.lab.docker import archive, containers, engine, state
from quorate.lab.docker import exec as remote
from quorate.lab.docker.archive import File
from quorate.lab.docker.remote import DockerRemote
from quorate.lab.layout import Layout, layout_of, read_topology, state_dir
from quorate.lab.profiles import profile_of
from quorate.lib.cluster import crm_mon
from quorate.lib.errors import Failed, Problem
from quorate.lib.system.host import Result

if TYPE_CHECKING:
    from docker.models.containers import Container

_POLL_INTERVAL = 0.5
"""Seconds between status checks."""
_PENDING_OPERATIONS_TIMEOUT = 40.0
"""Seconds to wait for pending operations. A depth-10 monitor times out after 35."""
_REPROBE_TIMEOUT = 30.0
"""Seconds to wait for the probes that follow a cleanup."""


class Lab:
    """A named lab, which need not be running. :mod:`quorate.lab.docker.bringup` creates and removes it."""

    def __init__(self, name: str, topology: Topology, client: docker.DockerClient) -> None:
        self.name = name
        self.topology = topology
        self.client = client
        self.layout: Layout = layout_of(name, topology)
        self.folder: Path = state_dir(name)
        self.remote = DockerRemote(client, {node: self.layout.container(node) for node in self.nodes})

    # -- nodes --------------------------------------------------------------------------------------------------------

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of the nodes, in the topology's order."""
        return tuple(node.name for node in self.topology.nodes)

    @property
    def on_ndb(self) -> bool:
        """Whether the lab's database is MySQL Cluster."""
        return any(service.name == "ndb-sql" for service in self.topology.services)

    @property
    def profile(self) -> str:
        """The profile whose images the lab needs."""
        return profile_of(self.topology)

    @property
    def has_systemd(self) -> bool:
        """Whether the nodes boot systemd. True for a lab that has not been created yet."""
        record = state.read(self.name)
        return record is None or record.systemd

    @property
    def secrets(self) -> Secrets:
        """The lab's secrets, generated and saved on first use."""
        return load_or_generate(self.folder)

    @property
    def ca_file(self) -> str:
        """The file on this host that verifies the services' certificates, or "" without ``tls: all``."""
        return str(self.folder / CA_FILE) if self.topology.tls == "all" else ""

    def address(self, node: str) -> str:
        """Return the IPv4 address of *node*. Raises Problem for an unknown node."""
        return self.layout.address(node)

    def container(self, node: str) -> Container:
        """Return the container of *node*. Raises Failed if it does not exist."""
        self.address(node)
        try:
            return self.client.containers.get(self.layout.container(node))
        except docker.errors.NotFound:
            raise Failed(f"node {node} of the lab {self.name!r} does not exist: run `quorate lab up`") from None

    def running(self) -> tuple[str, ...]:
        """Return the nodes that are powered on and not paused."""
        found = containers.of_lab(self.client, self.name, "node")
        up = {container.labels.get(engine.NODE_LABEL) for container in found if container.status == "running"}
        return tuple(node for node in self.nodes if node in up)

    # -- commands ----------------------------------------------------------------------------------------

    def exec(
        self,
        node: str,
        argv: Sequence[str],
        *,
        timeout: float = 60.0,
        check: bool = True,
        stdin: str | bytes | None = None,
        env: Mapping[str, str] | None = None,
        user: str = "root",
    ) -> Result:
        """Run *argv* on *node*.

        Raises TimedOut after *timeout* seconds, even if the node is paused. With *check*, a non-zero exit code
        raises Failed with the end of the command's output.
        """
        self.address(node)
        data = stdin.encode() if isinstance(stdin, str) else stdin
        result = remote.run(
            self.client, self.layout.container(node), argv, timeout=timeout, stdin=data, env=env, user=user
        )
        if check and result.rc:
            output = (result.err.strip() or result.out.strip())[-600:]
            raise Failed(
                f"node {node}: `{' '.join(argv)[:160]}` exited with code {result.rc}: {output or '(no output)'}"
            )
        return result

    def put(self, node: str, files: Iterable[File]) -> None:
        """Write *files* on *node*, even if it is powered off."""
        container = self.container(node)
        archive.put_files(container, files, archive.read_accounts(container))

    # -- power -------------------------------------------------------------------------------------------

    def power_off(self, node: str) -> None:
        """Kill the container of *node*, simulating a power loss. Synchronous and idempotent."""
        container = self.container(node)
        try:
            container.kill()
        except docker.errors.APIError as error:
            if error.status_code != 409:
                raise Failed(f"node {node} cannot be powered off: {error.explanation}") from error

    def power_on(self, node: str) -> None:
        """Start the container of *node* without waiting for it to boot. Idempotent."""
        try:
            self.container(node).start()
        except docker.errors.APIError as error:
            raise Failed(f"node {node} cannot be powered on: {error.explanation}") from error

    # -- the cluster -------------------------------------------------------------------------------------

    def health(self, timeout: float = 10.0) -> Health:
        """Return the cluster status from the first node with quorum and a DC, or else from any node.

        Raises Failed if no node responds. *timeout* is in seconds per node.
        """
        fallback: Health | None = None
        error = "no node is running"
        for node in self.running():
            try:
                result = self.exec(node, crm_mon.COMMAND, timeout=timeout, check=False)
                health = parse_crm_mon(result.out) if result.rc == 0 else None
            except Failed as failure:
                error = str(failure)
                continue
            if health is None:
                error = f"node {node}: {(result.err or result.out).strip()[-200:]}"
            elif health.quorate and health.dc:
                return health
            else:
                fallback = fallback or health
        if fallback is None:
            raise Failed(f"cannot read the cluster status of lab {self.name!r}: {error}")
        return fallback

    def clones(self) -> dict[str, int]:
        """Map each clone id in the live CIB to its promoted-max (0 if not promotable)."""
        return clones_of(self._cib_section(self._any_node(), "resources"))

    def health_problems(self) -> tuple[str, ...]:
        """Return one message per problem that Pacemaker currently reports."""
        try:
            return self.health().health_problems(self.nodes, self.clones())
        except Failed as failure:
            return (str(failure),)

    def wait_healthy(self, timeout: float = 120.0) -> float:
        """Wait until all nodes are online and run every clone, and return the elapsed seconds.

        Raises Failed after *timeout* seconds, with the remaining problems and :meth:`diagnostics`.
        """
        return self._wait(timeout, self.health_problems)

    def wait_online(self, timeout: float = 60.0) -> float:
        """Wait for full membership, quorum and a DC, ignoring resources. Return the elapsed seconds."""

        def problems() -> tuple[str, ...]:
            try:
                health = self.health()
            except Failed as failure:
                return (str(failure),)
            return Health(health.dc, health.quorate, health.nodes, (), ()).health_problems(self.nodes, {})

        return self._wait(timeout, problems)

    def _wait(self, timeout: float, check: Callable[[], tuple[str, ...]]) -> float:
        started = time.monotonic()
        while problems := check():
            if time.monotonic() - started > timeout:
                raise Failed(
                    f"the lab {self.name!r} is not healthy after {timeout:.0f} s: {'; '.join(problems)}"
                    f"{self.diagnostics()}"
                )
            time.sleep(_POLL_INTERVAL)
        return time.monotonic() - started

    def diagnostics(self) -> str:
        """Return failed actions and recent log lines, formatted for appending to an error message."""
        lines: list[str] = []
        try:
            lines += [f"  failed: {failure}" for failure in self.health().failures]
        except Failed:
            pass
        for node in self.nodes:
            try:
                lines += [f"  {node}: {line}" for line in self.log_tail(node)]
            except Failed as failure:
                lines.append(f"  {failure}")
        return "".join(f"\n{line}" for line in lines)

    def log_tail(self, node: str, lines: int = 4) -> list[str]:
        """Return the last Pacemaker warnings and errors of *node*, or its console output if it is powered off."""
        if node not in self.running():
            text = self.container(node).logs(tail=lines).decode("utf-8", "replace")
            return [f"(power is off) {line}" for line in text.splitlines()]
        pattern = r"(error|warning|crit|notice: Result of .*:.*(error|fail|not))"
        command = f"grep -aE '{pattern}' /var/log/pacemaker/pacemaker.log | tail -n {lines}"
        return self.exec(node, ["sh", "-c", command], timeout=10, check=False).out.splitlines()

    def load_cib(self, xml: str) -> None:
        """Load what the CIB *xml* states and keep everything else, as the README's command does.

        The input for crmsh is generated on the host, because the nodes do not have the ``quorate`` command.
        """
        current = parse(self.cib())
        text = render_update(current, update(current, parse(xml), self.topology.implied).cib)
        if text:
            self.exec(self._any_node(), ["crm", "configure", "load", "update", "-"], stdin=text, timeout=120)

    def reset_cib(self, xml: str) -> None:
        """Replace the whole configuration with *xml*, which also ends standby and removes other resources."""
        self.exec(
            self._any_node(),
            ["cibadmin", "--replace", "--scope", "configuration", "--xml-pipe"],
            stdin=etree.tostring(configuration(xml)),
        )

    def cib(self) -> str:
        """Return the live CIB, including its status section."""
        return self.exec(self._any_node(), ["cibadmin", "--query"], timeout=20).out

    def cleanup(self) -> None:
        """Run `crm_resource --cleanup`, so that Pacemaker retries failed resources immediately.

        Waits for pending operations first. Pacemaker would cancel a monitor's first run but still wait for its result,
        blocking recovery for the monitor's timeout plus ``cluster-delay``.

        Afterwards waits for the new probes, because the status is misleading until they finish, but not for slow
        starts. Finally deletes the probe records that would turn a reload after a parameter change into a restart.
        """
        deadline = time.monotonic() + _PENDING_OPERATIONS_TIMEOUT
        while pending_operations(self.cib(), first=True) and time.monotonic() < deadline:
            time.sleep(_POLL_INTERVAL)
        self.exec(self._any_node(), ["crm_resource", "--cleanup"], timeout=60)
        with suppress(Failed):
            self.settle(_REPROBE_TIMEOUT)
        if not probe_records_recur(parse(self.cib())):
            self.exec(self._any_node(), DELETE_PROBE_RECORDS, timeout=20, check=False)

    def settle(self, timeout: float = 60.0) -> None:
        """Wait until Pacemaker has no pending actions, including probes. Raises Failed after *timeout* seconds."""
        deadline = time.monotonic() + timeout
        while True:
            seconds = max(1, min(SETTLE_POLL_INTERVAL, round(deadline - time.monotonic())))
            argv = ["crm_resource", "--wait", f"--timeout={seconds}"]
            node = self._any_node()
            result = self.exec(node, argv, timeout=timeout + 10, check=False)
            if result.rc == 0:
                return
            with suppress(Problem):
                if only_stale_operations_pending(self.cib(), current_time()):
                    return
            if time.monotonic() > deadline:
                output = (result.err.strip() or result.out.strip())[-600:]
                raise Failed(f"the lab {self.name!r} still has pending actions after {timeout:.0f} s: {output}")
            time.sleep(_POLL_INTERVAL)

    def _any_node(self) -> str:
        return next(iter(self.running()), self.nodes[0])

    def _cib_section(self, node: str, name: str) -> bytes:
        return self.exec(node, ["cibadmin", "--query", "--scope", name], timeout=20).out.encode()


def open_lab(
    name: str,
    client: docker.DockerClient,
    topology: Path | None = None,
    subnet: str | None = None,
    profile: str = "default",
) -> Lab:
    """Return a handle for lab *name*, using *topology* (with *subnet* and *profile*) or else the one saved by ``up``.

    Raises Problem if there is neither, for example because another checkout created the lab.
    """
    if topology is not None:
        return Lab(name, read_topology(topology, subnet, profile), client)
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
