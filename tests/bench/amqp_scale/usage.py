"""Sample the CPU time of the brokers, the hypervisors' proxies and the clients.

The samples come from this machine's /proc, which shows the containers' processes too. That costs the nodes nothing, and
also works while a node hangs.
"""

from __future__ import annotations

import bisect
import os
import time
from collections import Counter
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab
from tests.bench.amqp_scale.brokers import VHOST

PROXIES = "proxies"
CLIENTS = "clients"
MACHINE = "machine"
"""The consumer that stands for all CPU time of the machine. A broker has the name of its node."""
_PROC = Path("/proc")
_TICKS = os.sysconf("SC_CLK_TCK")
_PAGE = os.sysconf("SC_PAGE_SIZE")


class Meter:
    """The CPU seconds of each consumer over time.

    Attributes:
        peak_memory: The most resident memory of any broker, in bytes.
        brokers: For each node, the process id of its latest broker.
    """

    def __init__(self, nodes: Mapping[str, str], own_containers: Collection[str]) -> None:
        """*nodes* has the node of each container id. The clients and proxies run here or in *own_containers*."""
        self.peak_memory = 0
        self.brokers = dict.fromkeys(nodes.values(), 0)
        self._nodes = nodes
        self._own_containers = own_containers
        self._consumers: dict[tuple[int, str], str] = {}
        self._seconds: dict[tuple[int, str], float] = {}
        self._samples: list[tuple[float, Counter[str]]] = []

    @classmethod
    def of(cls, lab: Lab) -> Meter:
        """Return the meter for *lab*. The containers of the clients and the proxies must be running."""
        labels = [f"{engine.LAB_LABEL}={lab.name}", f"{engine.ROLE_LABEL}={VHOST}"]
        own = [container.id for container in lab.client.containers.list(filters={"label": labels})]
        return cls({lab.container(node).id: node for node in lab.nodes}, own)

    def sample(self) -> None:
        for name in filter(str.isdigit, os.listdir(_PROC)):
            with suppress(FileNotFoundError, ProcessLookupError):
                self._read(int(name))
        totals: Counter[str] = Counter()
        for process, seconds in self._seconds.items():
            totals[self._consumers[process]] += seconds  # type: ignore[assignment]
        user, nice, system, _, _, hard, soft = map(int, (_PROC / "stat").read_text().split()[1:8])
        totals[MACHINE] = (user + nice + system + hard + soft) / _TICKS  # type: ignore[assignment]
        self._samples.append((time.monotonic(), totals))

    def between(self, since: float, until: float) -> tuple[float, dict[str, float]]:
        """Return the length of the shortest sampled period that covers this one, and each consumer's CPU seconds."""
        times = [at for at, _ in self._samples]
        first = max(0, bisect.bisect_right(times, since) - 1)
        last = min(len(times) - 1, bisect.bisect_left(times, until))
        return times[last] - times[first], dict(self._samples[last][1] - self._samples[first][1])

    def _read(self, pid: int) -> None:
        head, _, tail = (_PROC / str(pid) / "stat").read_text().rpartition(")")
        command, fields = head.partition("(")[2], tail.split()
        if command not in ("beam.smp", "haproxy", "python3") and pid != os.getpid():
            return
        process = (pid, fields[19])  # The start time tells a reused id apart.
        if process not in self._consumers:
            self._consumers[process] = self._consumer(pid, command)
        if consumer := self._consumers[process]:
            self._seconds[process] = (int(fields[11]) + int(fields[12])) / _TICKS
            if consumer in self.brokers:
                self.brokers[consumer] = pid
                self.peak_memory = max(self.peak_memory, int(fields[21]) * _PAGE)

    def _consumer(self, pid: int, command: str) -> str:
        if pid == os.getpid():
            return CLIENTS
        groups = (_PROC / str(pid) / "cgroup").read_text()
        if any(container in groups for container in self._own_containers):
            return PROXIES if command == "haproxy" else CLIENTS
        # rabbitmqctl is beam.smp too, but does not boot RabbitMQ.
        if command == "beam.smp" and b"\0rabbit\0boot\0" in (_PROC / str(pid) / "cmdline").read_bytes():
            return next((node for container, node in self._nodes.items() if container in groups), "")
        return ""
