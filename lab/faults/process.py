"""Faults that send a signal to all processes of a service."""

from __future__ import annotations

import json
import random
import shlex
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from dataclasses import asdict, dataclass, replace
from enum import StrEnum
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorate.lab.faults import helpers
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.faults.selection import ONE_RANDOM_NODE, NodeSelection
from quorate.lab.healing import healed_by
from quorate.lab.services import Owner, Service, service
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest


class SignalName(StrEnum):
    """The signals that faults send, named as for kill(1)."""

    KILL = "KILL"
    TERM = "TERM"
    STOP = "STOP"


_SIGNAL_NUMBERS = {SignalName.KILL: 9, SignalName.TERM: 15, SignalName.STOP: 19}
_EXIT_TIMEOUT = 30.0
"""Seconds to wait for a process to exit after SIGTERM or SIGKILL."""
_SIGSTOP_TIMEOUT = 5.0

_PROGRAM = Path(__file__).with_name("process_program.py").read_text()


@dataclass(frozen=True)
class SignalResult:
    """The signalled *processes*, as (pid, start time in clock ticks), and two Unix times from the node's clock.

    *sent* is when all initial processes had been signalled, and *confirmed* is when all had exited or stopped. Measure
    reaction times from *sent*, because recovery may begin before *confirmed*.
    """

    processes: tuple[tuple[int, int], ...]
    sent: float
    confirmed: float


@dataclass(frozen=True)
class Processes:
    """Selects the processes of *user* (any user if empty) by command name (at most 15 characters) and *argument*.

    With an *owner*, only the owner's processes are selected, and *commands* may be empty to allow any name.
    """

    user: str
    commands: tuple[str, ...]
    argument: str = ""
    owner: Owner | None = None

    @classmethod
    def of(cls, target: Service, owner: Owner | None = None) -> Processes:
        """Select the processes of the service *target*."""
        return cls(target.user, target.commands, target.argument, owner or target.owner)

    def send_signal(
        self, cluster: ClusterUnderTest, node: str, signal: SignalName, *, respawn_window: float = 0.3
    ) -> SignalResult:
        """Send *signal* to the matching processes on *node* and wait until they have exited or stopped.

        Processes that appear within *respawn_window* seconds are signalled too, except with SIGTERM, which allows a
        graceful shutdown. Raises :class:`NotInjected` if no process matches or the signal has no effect in time.
        """
        timeout = _SIGSTOP_TIMEOUT if signal == SignalName.STOP else _EXIT_TIMEOUT
        result = json.loads(
            self._run(
                cluster,
                node,
                "send",
                timeout + 10,
                signal=_SIGNAL_NUMBERS[signal],
                wait=timeout,
                respawn_window=0 if signal == SignalName.TERM else respawn_window,
            )
        )
        if not result["hit"]:
            wanted = " or ".join(self.commands) or "of the resource"
            raise NotInjected(f"node {node}: SIG{signal}: there is no process {wanted}")
        if not result["done"]:
            raise NotInjected(f"node {node}: {result['left']} processes still running after SIG{signal}")
        return SignalResult(tuple((pid, start) for pid, start in result["hit"]), result["sent"], result["confirmed"])

    def find(self, cluster: ClusterUnderTest, node: str) -> list[list[int]]:
        """Return [pid, start time in clock ticks] for each matching process on *node*."""
        output = self._run(cluster, node, "find", 10)
        return list(json.loads(output))

    def resume(self, cluster: ClusterUnderTest, node: str) -> None:
        """Send SIGCONT to the stopped processes on *node*. Raises Failed if any stays stopped."""
        self._run(cluster, node, "resume", 10)

    @property
    def resume_script(self) -> str:
        """A shell script that does what :meth:`resume` does."""
        return shlex.join(["/usr/bin/python3", "-I", "-S", "-c", _PROGRAM, self._request("resume")])

    def _request(self, action: str, **options: Any) -> str:
        return json.dumps({"action": action, **asdict(self), **options})

    def _run(self, cluster: ClusterUnderTest, node: str, action: str, timeout: float, **options: Any) -> str:
        request = self._request(action, **options)
        return cluster.exec(node, ["/usr/bin/python3", "-I", "-S", "-", request], stdin=_PROGRAM, timeout=timeout).out


@dataclass(frozen=True)
class Signal:
    """Send *signal* to all processes of *service* on the selected nodes. SIGSTOP is healed with SIGCONT."""

    signal: SignalName
    service: str
    which: NodeSelection = ONE_RANDOM_NODE
    needs_machines = False

    @property
    def name(self) -> str:
        verb = "hang" if self.signal == SignalName.STOP else self.signal.lower()
        return f"{verb}-{self.service}{self.which.suffix}"

    @property
    def description(self) -> str:
        return f"SIG{self.signal} to every process of {self.service} on {self.which.description}"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        if reason := helpers.missing_service_reason(cluster, self.service):
            return reason
        return self.which.unavailable_reason(cluster)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        target = service(self.service, cluster.topology)
        processes = Processes.of(cluster.as_installed(target), cluster.process_owner(self.service))
        nodes = self.which.choose(cluster, rng)
        if target.active_passive:
            nodes = tuple(node for node in cluster.nodes if processes.find(cluster, node)) or nodes
        if processes.owner and self.signal == SignalName.STOP:
            # The workers must also be resumed if an agent has meanwhile killed their parent or removed its pid file.
            known = tuple((pid, start) for node in nodes for pid, start in processes.find(cluster, node))
            processes = replace(processes, owner=replace(processes.owner, known=known))
        healing = [
            partial(helpers.retry_while_powered, cluster, node, partial(processes.resume, cluster, node))
            for node in nodes
            if self.signal == SignalName.STOP
        ]
        timer = cluster.undo_timer(nodes, processes.resume_script) if healing else nullcontext()
        with timer, healed_by(*healing):
            with ThreadPoolExecutor(len(nodes)) as pool:
                outcomes = list(pool.map(lambda node: processes.send_signal(cluster, node, self.signal), nodes))
            results = dict(zip(nodes, outcomes, strict=True))
            counts = "; ".join(f"{node}: {len(result.processes)} processes" for node, result in results.items())
            state = "stopped" if self.signal == SignalName.STOP else "exited"
            facts = {"pids": {node: [pid for pid, _ in result.processes] for node, result in results.items()}}
            yield Injected(
                nodes,
                f"SIG{self.signal} to {self.service}, all {state}: {counts}",
                {**facts, **timestamp_facts(results)},
                outstanding=partial(_missing_daemons, cluster, target, nodes),
            )


def _missing_daemons(cluster: ClusterUnderTest, target: Service, nodes: Sequence[str]) -> list[str]:
    """Describe the nodes on which *target* has not been restarted. Skip a service whose port can be checked instead."""
    if target.port:
        return []
    hosts = cluster.nodes if target.active_passive else nodes
    processes = Processes.of(target, cluster.process_owner(target.name))
    try:
        missing = [node for node in hosts if not processes.find(cluster, node)]
    except Failed as failure:
        return [str(failure)]
    has_moved = target.active_passive and len(missing) < len(hosts)
    return [] if has_moved else [f"{target.name} does not run on {node}" for node in missing]


def timestamp_facts(results: Mapping[str, SignalResult]) -> dict[str, dict[str, float]]:
    """Convert results by node into the ``sent`` and ``confirmed`` entries of :attr:`Injected.facts`."""
    return {
        "sent": {node: result.sent for node, result in results.items()},
        "confirmed": {node: result.confirmed for node, result in results.items()},
    }
