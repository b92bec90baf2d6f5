"""A :class:`Cluster` is a topology and a way to reach its nodes. It runs commands and controls Pacemaker."""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from lxml import etree

from quorate.admin.workstation.cluster_health import (
    clones_of,
    health_problems,
    membership_problems,
)
from quorate.cib.canonical.normalize import configuration
from quorate.cib.plan.apply import SETTLE_POLL_INTERVAL
from quorate.cib.plan.history_workarounds import DELETE_PROBE_RECORDS, probe_records_recur
from quorate.cib.plan.pending_operations import only_stale_operations_pending
from quorate.cib.plan.predict import current_time
from quorate.cib.scheduler.runner import parse
from quorate.cib.topology.model import Topology
from quorate.lib.cluster import crm_mon
from quorate.lib.cluster.crm_mon import ClusterStatus
from quorate.lib.cluster.remote import Remote, Unreachable
from quorate.lib.errors import Failed, Problem
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from quorate.lib.untrusted import printable

_POLL_INTERVAL = 0.5
"""The minimum time between status checks, in seconds."""
_LONG_POLL_INTERVAL = 10.0
"""The maximum time between status checks, in seconds."""
_CLEANUP_TIMEOUT = 150
"""Seconds for which a cleanup may wait for running operations."""
_REPROBE_TIMEOUT = 30.0
"""Seconds to wait for the probes that follow a cleanup."""
_REACHABLE_TIMEOUT = 10.0
"""Seconds within which a running node must execute ``true``."""

# The file is written in private first. install(1) then replaces the destination without following a link there.
_PUT = """set -e; file=$(mktemp); trap 'rm -f "$file"' EXIT
cat >"$file"; install -DT -o "$2" -g "$3" -m "$4" "$file" "$1"
"""


@dataclass(frozen=True)
class File:
    """A file to write on a node. *owner* and *group* must be the names of accounts there."""

    path: str
    content: bytes
    owner: str = "root"
    group: str = "root"
    mode: int = 0o644


def pause_after_query(seconds: float) -> float:
    """Return the seconds to wait after a status query that took *seconds*.

    A slow answer means that the nodes are busy, so the pause after it is longer.
    """
    return min(max(_POLL_INTERVAL, 4 * seconds), _LONG_POLL_INTERVAL)


class Cluster:
    """The nodes of *topology*, reached through *remote*. They need not be running.

    *name* is used in messages, and defaults to the topology's name.
    """

    kind = "cluster"
    """The noun with which messages refer to the cluster."""

    def __init__(self, topology: Topology, remote: Remote, name: str = "") -> None:
        self.topology = topology
        self.remote = remote
        self.name = name or topology.name
        self._unreachable: set[str] = set()

    def __str__(self) -> str:
        return f"the {self.kind} {self.name!r}"

    # -- nodes --------------------------------------------------------------------------------------------------------

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of the nodes, in the topology's order."""
        return tuple(node.name for node in self.topology.nodes)

    @property
    def on_ndb(self) -> bool:
        """Whether the database is MySQL Cluster."""
        return any(service.name == "ndb-sql" for service in self.topology.services)

    def address(self, node: str) -> str:
        """Return the IP address of *node*. Raises Problem for an unknown node."""
        for known in self.topology.nodes:
            if known.name == node:
                return known.address
        raise Problem(f"{self} has no node {node!r} (it has {', '.join(self.nodes)})")

    def running(self) -> tuple[str, ...]:
        """Return the nodes that are reachable, in the topology's order."""
        running_nodes = set(self._running())
        return tuple(node for node in self.nodes if node in running_nodes)

    def any_node(self) -> str:
        """Return a running node, or the first node if none is running."""
        return next(self._running(), self.nodes[0])

    def _running(self) -> Iterator[str]:
        """Yield the reachable nodes, testing each only when it is needed.

        Nodes that failed the previous test come last, so that a dead node does not delay every command by a timeout.
        """
        for node in sorted(self.nodes, key=self._unreachable.__contains__):
            try:
                self.remote.run(node, ["true"], timeout=_REACHABLE_TIMEOUT)
            except Unreachable:
                self._unreachable.add(node)
            else:
                self._unreachable.discard(node)
                yield node

    # -- commands -----------------------------------------------------------------------------------------------------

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
        """Run *argv* on *node* as *user*. The values in *env* appear on no command line, so they may be secret.

        Raises:
            Problem: There is no such node.
            Unreachable: The node cannot be reached, or *timeout* seconds have passed (TimedOut).
            Failed: With *check*, the exit code is not 0. The message has the end of the command's output.
        """
        self.address(node)
        command = list(argv)
        data = stdin.encode() if isinstance(stdin, str) else stdin
        if env:
            # The shell reads exactly this statement, and leaves the rest of its input to the command.
            export = shlex.join(["export", *(f"{name}={value}" for name, value in env.items())]).encode()
            command = ["sh", "-c", f'eval "$(head -c {len(export)})" && exec "$@"', "sh", *argv]
            data = export + (data or b"")
        result = self.remote.run(node, command, timeout=timeout, stdin=data, user=user)
        if check and result.rc:
            output = (result.err.strip() or result.out.strip())[-600:]
            raise Failed(
                f"node {node}: `{' '.join(argv)[:160]}` exited with code {result.rc}: {output or '(no output)'}"
            )
        return result

    def put(self, node: str, files: Iterable[File]) -> None:
        """Write *files* on *node*, creating missing directories. Raises like :meth:`exec`."""
        for file in files:
            arguments = [file.path, file.owner, file.group, f"{file.mode:o}"]
            self.exec(node, ["sh", "-c", _PUT, "sh", *arguments], stdin=file.content)

    # -- Pacemaker ----------------------------------------------------------------------------------------------------

    def health(self, timeout: float = 10.0) -> ClusterStatus:
        """Return the cluster status from the first node with quorum and a DC, or else from any node.

        Raises Failed if no node responds. *timeout* is in seconds per node.
        """
        fallback: ClusterStatus | None = None
        error = "no node is running"
        for node in self._running():
            try:
                result = self.exec(node, crm_mon.COMMAND, timeout=timeout, check=False)
                health = crm_mon.parse(result.out) if result.rc == 0 else None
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
            raise Failed(f"cannot read the cluster status of {self}: {error}")
        return fallback

    def clones(self) -> dict[str, int]:
        """Map each clone id in the live CIB to its promoted-max (0 if not promotable)."""
        return clones_of(
            self.exec(self.any_node(), ["cibadmin", "--query", "--scope", "resources"], timeout=20).out.encode()
        )

    def health_problems(self) -> tuple[str, ...]:
        """Return one message per problem that Pacemaker currently reports."""
        try:
            return health_problems(self.health(), self.nodes, self.clones())
        except Failed as failure:
            return (str(failure),)

    def wait_healthy(self, timeout: float = 120.0) -> float:
        """Wait until all nodes are online and run every clone, and return the elapsed seconds.

        Raises Failed after *timeout* seconds, with the remaining problems and :meth:`diagnostics`.
        """
        return self.wait_for(self.health_problems, timeout)

    def wait_online(self, timeout: float = 60.0) -> float:
        """Wait for full membership, quorum and a DC, ignoring resources. Return the elapsed seconds."""

        def problems() -> tuple[str, ...]:
            try:
                return membership_problems(self.health(), self.nodes)
            except Failed as failure:
                return (str(failure),)

        return self.wait_for(problems, timeout)

    def wait_for(self, check: Callable[[], Sequence[str]], timeout: float) -> float:
        """Poll *check* until it returns no problems. Returns and raises like :meth:`wait_healthy`."""
        started = time.monotonic()
        deadline = Deadline(time, timeout)
        extra_pause = 0.0
        for _ in deadline.polls(_POLL_INTERVAL):
            if extra_pause:
                time.sleep(deadline.at_most(extra_pause))
            asked = time.monotonic()
            if not (problems := check()):
                return time.monotonic() - started
            extra_pause = pause_after_query(time.monotonic() - asked) - _POLL_INTERVAL
        raise Failed(f"{self} is not healthy after {timeout:.0f} s: {'; '.join(problems)}{self.diagnostics()}")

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
        """Return the last Pacemaker warnings and errors of *node*. Raises Unreachable."""
        pattern = r"(error|warning|crit|notice: Result of .*:.*(error|fail|not))"
        command = f"grep -aE '{pattern}' /var/log/pacemaker/pacemaker.log | tail -n {lines}"
        output = self.exec(node, ["sh", "-c", command], timeout=10, check=False).out
        return [printable(line) for line in output.splitlines()]

    def reset_cib(self, xml: str) -> None:
        """Replace the whole configuration with *xml*, which also ends standby and removes other resources."""
        self.exec(
            self.any_node(),
            ["cibadmin", "--replace", "--scope", "configuration", "--xml-pipe"],
            stdin=etree.tostring(configuration(xml)),
        )

    def cib(self) -> str:
        """Return the live CIB, including its status section."""
        return self.exec(self.any_node(), ["cibadmin", "--query"], timeout=20).out

    def cleanup(self) -> None:
        """Run ``quorate-recover --cleanup``, so that Pacemaker retries failed resources immediately.

        Afterwards waits for the new probes, because the status is misleading until they finish, but not for slow
        starts. Finally deletes the probe records that would turn a reload after a parameter change into a restart.
        """
        argv = ["quorate-recover", "--cleanup", f"--timeout={_CLEANUP_TIMEOUT}"]
        self.exec(self.any_node(), argv, timeout=_CLEANUP_TIMEOUT + 60)
        with suppress(Failed):
            self.settle(_REPROBE_TIMEOUT)
        if not probe_records_recur(parse(self.cib())):
            self.exec(self.any_node(), DELETE_PROBE_RECORDS, timeout=20, check=False)

    def settle(self, timeout: float = 60.0) -> None:
        """Wait until Pacemaker has no pending actions, including probes. Raises Failed after *timeout* seconds."""
        deadline = Deadline(time, timeout)
        for _ in deadline.polls(_POLL_INTERVAL):
            seconds = max(1, min(SETTLE_POLL_INTERVAL, round(deadline.remaining())))
            argv = ["crm_resource", "--wait", f"--timeout={seconds}"]
            node = self.any_node()
            result = self.exec(node, argv, timeout=timeout + 10, check=False)
            if result.rc == 0:
                return
            with suppress(Problem):
                if only_stale_operations_pending(self.cib(), current_time()):
                    return
        raise Failed(f"{self} still has pending actions after {timeout:.0f} s: {result.summary()}")
