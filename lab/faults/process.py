"""Faults that send a signal to all processes of a service."""

from __future__ import annotations

import json
import random
import shlex
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from quorate.lab.faults import helpers
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.healing import healed_by
from quorate.lab.services import Service, service
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

SIGNALS = {"KILL": 9, "TERM": 15, "STOP": 19}
_EXIT_TIMEOUT = 30.0
"""Seconds to wait for a process to exit after SIGTERM or SIGKILL."""
_SIGSTOP_TIMEOUT = 5.0

# Runs on the node. Processes are matched by user and command name, so this works with any provider's agents. A process
# is the tuple (pid, start time, state, command name, uid).
_SCRIPT = """
import json, os, pwd, sys, time
request = json.loads(sys.argv[1])
uid = pwd.getpwnam(request["user"]).pw_uid if request["user"] else None

def read_process(pid):
    try:
        with open(f"/proc/{pid}/stat") as file:
            head, _, tail = file.read().rpartition(")")
        owner = os.stat(f"/proc/{pid}").st_uid
    except OSError:
        return None
    fields = tail.split()
    # A zombie that still has threads is exiting and still holds its sockets.
    gone = fields[0] in "Xx" or (fields[0] == "Z" and int(fields[17]) <= 1)
    return None if gone else (int(pid), int(fields[19]), fields[0], head.partition(" (")[2], owner)

def has_argument(pid):
    try:
        with open(f"/proc/{pid}/cmdline", "rb") as file:
            return request["argument"].encode() in file.read()
    except OSError:
        return False

def find():
    processes = [read_process(pid) for pid in os.listdir("/proc") if pid.isdigit()]
    named = [p for p in processes if p and p[3] in request["commands"] and (uid is None or p[4] == uid)]
    return [p for p in named if not request["argument"] or has_argument(p[0])]

def reread(process):
    now = read_process(process[0])
    return now if now and now[1] == process[1] else None

def send(process, signal):
    try:
        os.kill(process[0], signal)
    except ProcessLookupError:
        pass
"""
_SEND = (
    _SCRIPT
    + """
started, hit, signal, sent = time.monotonic(), {}, request["signal"], 0.0
# A master process that briefly outlives its worker respawns it, so signal new processes for a short time. Any that
# appear later belong to the recovery.
respawn_deadline = started + request["respawn_window"]
while True:
    fresh = [p for p in find() if (p[0], p[1]) not in hit] if not hit or time.monotonic() < respawn_deadline else []
    for process in fresh:
        hit[(process[0], process[1])] = process
        send(process, signal)
    sent = sent or time.time()
    left = [now for now in map(reread, hit.values()) if now]
    confirmed = time.time()
    done = not fresh and (all(now[2] in "Tt" for now in left) if signal == 19 else not left)
    if done or time.monotonic() > started + request["wait"]:
        break
    time.sleep(0.002 if signal == 9 else 0.02)
print(json.dumps({"hit": list(hit), "left": len(left), "done": done, "sent": sent, "confirmed": confirmed}))
"""
)
_CONTINUE = (
    _SCRIPT
    + """
for process in find():
    if process[2] in "Tt":
        send(process, 18)
time.sleep(0.05)
left = [p[0] for p in find() if p[2] in "Tt"]
sys.exit(f"still stopped: {left}" if left else 0)
"""
)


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
    """Selects the processes of *user* (any user if empty) by command name (at most 15 characters) and *argument*."""

    user: str
    commands: tuple[str, ...]
    argument: str = ""

    @classmethod
    def of(cls, target: Service) -> Processes:
        """Select the processes of the service *target*."""
        return cls(target.user, target.commands, target.argument)

    def send_signal(
        self, cluster: ClusterUnderTest, node: str, signal: str, *, respawn_window: float = 0.3
    ) -> SignalResult:
        """Send *signal* to the matching processes on *node* and wait until they have exited or stopped.

        Processes that appear within *respawn_window* seconds are signalled too, except with SIGTERM, which allows a
        graceful shutdown. Raises :class:`NotInjected` if no process matches or the signal has no effect in time.
        """
        timeout = _SIGSTOP_TIMEOUT if signal == "STOP" else _EXIT_TIMEOUT
        result = json.loads(
            self._run(
                cluster,
                node,
                _SEND,
                timeout + 10,
                signal=SIGNALS[signal],
                wait=timeout,
                respawn_window=0 if signal == "TERM" else respawn_window,
            )
        )
        if not result["hit"]:
            raise NotInjected(f"node {node}: SIG{signal}: there is no process {' or '.join(self.commands)}")
        if not result["done"]:
            raise NotInjected(f"node {node}: {result['left']} processes still running after SIG{signal}")
        return SignalResult(tuple((pid, start) for pid, start in result["hit"]), result["sent"], result["confirmed"])

    def find(self, cluster: ClusterUnderTest, node: str) -> list[list[int]]:
        """Return [pid, start time in clock ticks] for each matching process on *node*."""
        output = self._run(cluster, node, _SCRIPT + "print(json.dumps([p[:2] for p in find()]))", 10)
        return list(json.loads(output))

    def resume(self, cluster: ClusterUnderTest, node: str) -> None:
        """Send SIGCONT to the stopped processes on *node*. Raises Failed if any stays stopped."""
        self._run(cluster, node, _CONTINUE, 10)

    @property
    def resume_script(self) -> str:
        """A shell script that does what :meth:`resume` does."""
        return shlex.join(["/usr/bin/python3", "-I", "-S", "-c", _CONTINUE, self._request()])

    def _request(self, **options: Any) -> str:
        return json.dumps({"user": self.user, "commands": self.commands, "argument": self.argument, **options})

    def _run(self, cluster: ClusterUnderTest, node: str, script: str, timeout: float, **options: Any) -> str:
        request = self._request(**options)
        return cluster.exec(node, ["/usr/bin/python3", "-I", "-S", "-", request], stdin=script, timeout=timeout).out


@dataclass(frozen=True)
class Signal:
    """Send *signal* to all processes of *service* on the selected nodes. SIGSTOP is healed with SIGCONT."""

    signal: str
    service: str
    which: helpers.NodeSelection = 1
    needs_machines = False

    @property
    def name(self) -> str:
        verb = "hang" if self.signal == "STOP" else self.signal.lower()
        return f"{verb}-{self.service}{helpers.suffix(self.which)}"

    @property
    def description(self) -> str:
        return f"SIG{self.signal} to every process of {self.service} on {helpers.describe_nodes(self.which)}"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        if reason := helpers.missing_service_reason(cluster, self.service):
            return reason
        return helpers.node_count_problem(cluster, self.which)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        target = service(self.service)
        processes = Processes.of(target)
        nodes = helpers.choose(cluster, rng, self.which)
        if target.active_passive:
            nodes = tuple(node for node in cluster.nodes if processes.find(cluster, node)) or nodes
        healing = [
            partial(helpers.retry_while_powered, cluster, node, partial(processes.resume, cluster, node))
            for node in nodes
            if self.signal == "STOP"
        ]
        timer = cluster.undo_timer(nodes, processes.resume_script) if healing else nullcontext()
        with timer, healed_by(*healing):
            with ThreadPoolExecutor(len(nodes)) as pool:
                outcomes = list(pool.map(lambda node: processes.send_signal(cluster, node, self.signal), nodes))
            results = dict(zip(nodes, outcomes, strict=True))
            counts = "; ".join(f"{node}: {len(result.processes)} processes" for node, result in results.items())
            state = "stopped" if self.signal == "STOP" else "exited"
            facts = {"pids": {node: [pid for pid, _ in result.processes] for node, result in results.items()}}
            yield Injected(
                nodes,
                f"SIG{self.signal} to {self.service}, all {state}: {counts}",
                {**facts, **timestamp_facts(results)},
                outstanding=partial(_missing_daemons, cluster, target, nodes),
            )


def _missing_daemons(cluster: ClusterUnderTest, target: Service, nodes: Sequence[str]) -> list[str]:
    """Describe where *target* has not been started again, unless a connection to its port can show that."""
    if target.port:
        return []
    hosts = cluster.nodes if target.active_passive else nodes
    try:
        missing = [node for node in hosts if not Processes.of(target).find(cluster, node)]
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
