"""Examine this node's members of database and broker clusters, while the sentinels investigate."""

from __future__ import annotations

import os
import time
from collections import deque
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, replace

from quorate.agents.common.clustered import Clustered
from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide.reports import NEVER, Member, Verdict
from quorate.lib.ocf.symptoms import Cause, Examination, Symptom
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.disk import DiskProbe, DiskProblem

TIMEOUT = 1.0
"""Seconds for the server's answers, and for one wait for the disk."""
LIFETIME = 3.0
"""Seconds for which the server's answer counts."""
MAX_GAP = 8.0
"""Seconds between two rounds after which the earlier samples are dropped. A starved node has long gaps."""
SLOW_WRITE = 0.5
"""Seconds from which a synchronous write of one byte is abnormal."""
STARVED_CORES = 0.05
"""A server is starved if it always has work to do, and gets less than this share of a core."""
LATE_SAMPLES = 0.5
"""Seconds by which one round of samples must be late to show that the sentinel itself is starved."""
SAMPLES_PER_ROUND = 4
SAMPLE_INTERVAL = 0.1


@dataclass(frozen=True)
class CpuSample:
    """The CPU time that some processes have *used* until the time *at*, and whether one wants more just then."""

    at: float
    used: float
    is_runnable: bool


def sample_cpu(pids: Collection[int]) -> CpuSample:
    """Read the processes' states from ``/proc``. See proc_pid_stat(5).

    The kernel's own count of the time spent waiting, in ``schedstat``, grows only when a thread finally runs.
    """
    ticks = 0
    is_runnable = False
    for pid in pids:
        with suppress(OSError, ValueError):
            user, system = _stat(f"/proc/{pid}")[11:13]
            ticks += int(user) + int(system)
            threads = (f"/proc/{pid}/task/{thread}" for thread in os.listdir(f"/proc/{pid}/task"))
            is_runnable = is_runnable or any(_stat(thread)[:1] == [b"R"] for thread in threads)
    return CpuSample(time.monotonic(), ticks / os.sysconf("SC_CLK_TCK"), is_runnable)


def _stat(directory: str) -> list[bytes]:
    """Return the fields after the command's name, or none if the thread has exited."""
    try:
        with open(f"{directory}/stat", "rb", buffering=0) as file:
            return file.read(1024).rpartition(b")")[2].split()
    except OSError:
        return []


def cpu_symptom(samples: list[CpuSample]) -> Symptom:
    """Return how starved a server is, from at least two *samples*. One that is busy and gets its CPU time is not."""
    wanted = sum(sample.is_runnable for sample in samples) / len(samples)
    # CPU time is counted in ticks, so a server that seems to have used none may have used almost one.
    used = max(samples[-1].used - samples[0].used, 1 / os.sysconf("SC_CLK_TCK"))
    cores = used / (samples[-1].at - samples[0].at)
    evidence = f"It wants a CPU {wanted:.0%} of the time, and gets {cores:.1%} of a core"
    # The power keeps a few unlucky samples of an idle server from looking like starvation.
    return Symptom(Cause.CPU, evidence, wanted**3 * STARVED_CORES / cores)


class Examiner:
    """Measures the server, the CPU time and the disk of the member that *agent* manages. Raises OcfError."""

    def __init__(self, agent: Clustered) -> None:
        self.agent = agent
        self._nodes = agent.replica_nodes()
        self._since = time.monotonic()
        self._tasks = Tasks(agent.log)
        self._answer = Examination(is_current=False)
        self._answered_at = NEVER
        self._symptoms: dict[Cause, tuple[float, Symptom]] = {}
        self._disk: DiskProbe | None = None
        self._pids: list[int] = []
        self._samples: deque[CpuSample] = deque(maxlen=5 * SAMPLES_PER_ROUND)
        self._delays: deque[float] = deque(maxlen=4)
        self._examined_at = NEVER

    def examine(self) -> None:
        """Begin one round of measurements in the background."""
        name = self.agent.context.instance
        self._examined_at = time.monotonic()
        self._tasks.start(f"ask {name} for its state", self._ask_server)
        self._tasks.start(f"measure the CPU time of {name}", self._measure_cpu)
        self._tasks.start(f"measure the disk of {name}", self._measure_disk)

    def member(self, now: float, verdict: Verdict, wait: float) -> Member:
        """Return what is known at the time *now*, given the *verdict* and the *wait* of the readiness checks."""
        examination = None
        if now - self._answered_at <= MAX_GAP:
            is_fresh = now - self._answered_at <= LIFETIME
            answer = self._answer if is_fresh else Examination(is_current=False, task=self._answer.task)
            symptoms = [*answer.symptoms]
            symptoms += [symptom for at, symptom in list(self._symptoms.values()) if now - at <= MAX_GAP]
            if verdict.is_broken:
                symptoms.insert(0, Symptom(Cause.BROKEN, verdict.reason))
            examination = replace(answer, symptoms=tuple(symptoms))
        return Member(
            nodes=self._nodes, since=self._since, wait=wait, leads_data=self.agent.leads_data, examination=examination
        )

    def starvation(self, now: float) -> float:
        """Return the severity of the sentinel's own lack of CPU time. One late round does not count."""
        if now - self._examined_at > MAX_GAP:
            return 0.0
        return sorted([0.0, 0.0, *self._delays])[-2] / LATE_SAMPLES

    def _ask_server(self) -> None:
        self.agent.deadline = Deadline(self.agent.host.clock, TIMEOUT)
        try:
            self._answer = self.agent.examine(self.agent.deadline)
        except (HealthCheckError, OcfError):
            # A donor that is too busy to answer is still a donor.
            is_recent = time.monotonic() - self._answered_at <= LIFETIME
            self._answer = Examination(is_current=False, task=self._answer.task if is_recent else "")
        self._answered_at = time.monotonic()

    def _measure_cpu(self) -> None:
        started = time.monotonic()
        used_before = time.thread_time()
        if not self._samples or started - self._samples[-1].at > MAX_GAP:
            self._samples.clear()
            self._delays.clear()
            self._pids = [process.pid for process in self.agent.processes.members(by_tag=False)]
        for _ in range(SAMPLES_PER_ROUND):
            time.sleep(SAMPLE_INTERVAL)
            self._samples.append(sample_cpu(self._pids))
        expected = SAMPLES_PER_ROUND * SAMPLE_INTERVAL + time.thread_time() - used_before
        self._delays.append(time.monotonic() - started - expected)
        self._record_symptom(cpu_symptom(list(self._samples)))

    def _measure_disk(self) -> None:
        path = self.agent.data_path()
        self._disk = self._disk or DiskProbe(path)
        # The readiness check names a disk that refuses writes.
        with suppress(DiskProblem):
            self._disk.check(TIMEOUT)
        seconds = self._disk.seconds()
        self._record_symptom(
            Symptom(Cause.DISK, f"A write to the disk of {path} has taken {seconds:.1f} s", seconds / SLOW_WRITE)
        )

    def _record_symptom(self, symptom: Symptom) -> None:
        self._symptoms[symptom.cause] = (time.monotonic(), symptom)
