"""Audits of the nodes: power, processes, firewall and disks. They work with any provider's agents."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from quorate.agents.registry import CLASSES
from quorate.lab.audits.evidence import Assessment, Audit, AuditEvidence, Query
from quorate.lab.cluster.power import RUNNING
from quorate.lab.services import SERVICES, Service
from quorate.lib.scripts import read_script

_SCRIPT = read_script(__name__, "describe_machine.py")
MIN_FREE_FRACTION = 0.05
"""A disk with less than this fraction free counts as full."""
_FOLDERS = (
    *("/", "/run", "/tmp", "/var/tmp", "/dev/shm", "/var/log", "/var/lib/pacemaker"),
    *(service.data for service in SERVICES if service.data),
)
_REQUEST = {
    "arguments": [service.argument for service in SERVICES if service.argument],
    "folders": _FOLDERS,
}
MACHINE = Query("machine", ("/usr/bin/python3", "-I", "-S", "-", json.dumps(_REQUEST)), stdin=_SCRIPT)
FIREWALL = Query("firewall", ("sh", "-c", "iptables-save && ip6tables-save"))


@dataclass(frozen=True)
class AuditedProcess:
    """A process from ``/proc``. *start* is in clock ticks since boot, and detects pid reuse.

    *arguments* holds each service's ``argument`` that occurs in the process's command line.
    """

    pid: int
    parent: int
    session: int
    start: int
    state: str
    threads: int
    comm: str
    user: str
    arguments: Sequence[str] = ()

    @property
    def exited(self) -> bool:
        """Whether the process has exited. A zombie that still has threads has not exited."""
        return self.state in "Xx" or (self.state == "Z" and self.threads <= 1)

    def __str__(self) -> str:
        return f"{self.comm} (pid {self.pid})"


@dataclass(frozen=True)
class HostState:
    """A node's processes, its pid file *records* as (pid, start time), and its *disks* as (size, free) in bytes."""

    processes: tuple[AuditedProcess, ...]
    records: Mapping[str, tuple[int, int]]
    disks: Mapping[str, tuple[int, int]]


def parse(text: str) -> HostState:
    """Parse the output of :data:`MACHINE`."""
    data: dict[str, Any] = json.loads(text)
    return HostState(
        tuple(AuditedProcess(*line) for line in data["processes"]),
        {name: (pid, start) for name, (pid, start) in data["records"].items()},
        {path: (size, free) for path, (size, free) in data["disks"].items()},
    )


# -- power -----------------------------------------------------------------------------------------------------------


def power(evidence: AuditEvidence) -> Assessment:
    """Check that every node is running and, in a lab, that it has its address and the fencing gateway responds."""
    problems = [f"{node} is {status}" for node, status in evidence.power.items() if status != RUNNING]
    gateway = "" if evidence.machine_problems is None else " and the fencing gateway responds"
    return Assessment(
        f"{len(evidence.power)} nodes are running{gateway}", (*problems, *(evidence.machine_problems or ()))
    )


# -- processes -------------------------------------------------------------------------------------------------------


def strays(service: Service, processes: Sequence[AuditedProcess], record: tuple[int, int] | None) -> list[str]:
    """Describe the processes of *service* that do not belong to its managed instance.

    The instance consists of the recorded process, its descendants and its session. Without a valid *record*, as with
    ocf:heartbeat agents, all processes must form a single tree.
    """
    by_pid = {process.pid: process for process in processes}
    candidates = [
        process
        for process in processes
        if process.comm in service.commands
        and (not service.user or process.user == service.user)
        and (not process.arguments or service.argument in process.arguments)
        and not process.exited
        and not _is_transient(process, by_pid)
    ]
    main_pid, main_start = record or (None, None)
    main = None if main_pid is None else by_pid.get(main_pid)
    if main and main.start == main_start and not main.exited:
        return [
            f"{process} of {service.name} is not part of the instance with pid {main.pid}"
            for process in candidates
            if process.session != main.pid and main not in (process, *_ancestors(process, by_pid))
        ]
    pids = {process.pid for process in candidates}
    roots = [
        process for process in candidates if not any(ancestor.pid in pids for ancestor in _ancestors(process, by_pid))
    ]
    if len(roots) > 1:
        return [f"{service.name} runs {len(roots)} times: {', '.join(map(str, roots))}"]
    return []


def _ancestors(process: AuditedProcess, by_pid: Mapping[int, AuditedProcess]) -> Iterator[AuditedProcess]:
    visited = {process.pid}
    ancestor = by_pid.get(process.parent)
    while ancestor is not None and ancestor.pid not in visited:
        visited.add(ancestor.pid)
        yield ancestor
        ancestor = by_pid.get(ancestor.parent)


def _is_transient(process: AuditedProcess, by_pid: Mapping[int, AuditedProcess]) -> bool:
    """Return whether *process* belongs to an agent action or a lab command, and will exit by itself.

    This matters for rabbitmqctl, which runs as ``beam.smp`` like the broker.
    """
    chain = list(_ancestors(process, by_pid))
    if any(ancestor.comm == "pacemaker-execd" for ancestor in chain):
        return True
    top = chain[-1] if chain else process
    return top.pid != 1 and top.parent == 0 and top.comm == "timeout"


def _without_declared(host: HostState) -> list[AuditedProcess]:
    """Omit the processes of declared services, which may share an account and a program with a built-in service."""
    built_in = {record for name, record in host.records.items() if name in CLASSES}
    declared = set(host.records.values()) - built_in
    by_pid = {process.pid: process for process in host.processes}
    return [
        process
        for process in host.processes
        if declared.isdisjoint((other.pid, other.start) for other in (process, *_ancestors(process, by_pid)))
    ]


def orphans(evidence: AuditEvidence) -> Assessment:
    """Check that no node has stray service processes or a second instance of a service."""
    problems = []
    for node, host in _host_states(evidence):
        processes = _without_declared(host)
        for service in (known for known in SERVICES if known.name in evidence.services):
            problems += [f"{node}: {message}" for message in strays(service, processes, host.records.get(service.name))]
    return Assessment("no stray service processes", tuple(problems), _query_errors(evidence))


def stopped(evidence: AuditEvidence) -> Assessment:
    """Check that no process is stopped by SIGSTOP."""
    problems = [
        f"{node}: {process} is stopped by a signal"
        for node, host in _host_states(evidence)
        for process in host.processes
        if process.state in "Tt"
    ]
    return Assessment("no stopped processes", tuple(problems), _query_errors(evidence))


# -- packet filter and disks -----------------------------------------------------------------------------------------


def firewall(evidence: AuditEvidence) -> Assessment:
    """Check that no firewall rules remain."""
    problems = []
    for response in evidence.responses_to(FIREWALL):
        if response.rc:
            problems.append(f"iptables-save failed on {response.node}: {response.error_summary}")
        problems += [f"{response.node}: {rule}" for rule in rules(response.out)]
    return Assessment("no rule on any node", tuple(problems), evidence.errors_for(FIREWALL))


def rules(saved: str) -> list[str]:
    """Describe the rules, chains and policies in ``iptables-save`` output, except defaults and Docker's DNS rules."""
    leftovers = []
    table = ""
    for line in saved.splitlines():
        fields = line.split()
        if line.startswith("*"):
            table = line[1:]
        elif not fields or "DOCKER_OUTPUT" in fields or "DOCKER_POSTROUTING" in fields:
            continue
        elif line.startswith("-A"):
            leftovers.append(f"leftover rule {line}")
        elif line.startswith(":"):
            chain, policy, *_ = line.removeprefix(":").split()
            if chain in ("DOCKER_OUTPUT", "DOCKER_POSTROUTING"):
                continue
            if policy == "-":
                leftovers.append(f"leftover chain {chain} in table {table}")
            elif policy != "ACCEPT":
                leftovers.append(f"the policy of {chain} is {policy}")
    return leftovers


def disks(evidence: AuditEvidence) -> Assessment:
    """Check that no disk is full."""
    problems = [
        f"{node}: the disk of {path} is full: {free >> 20} of {size >> 20} MiB are free"
        for node, host in _host_states(evidence)
        for path, (size, free) in host.disks.items()
        if size and free < MIN_FREE_FRACTION * size
    ]
    return Assessment("no disk is full", tuple(problems), _query_errors(evidence))


def _host_states(evidence: AuditEvidence) -> Iterator[tuple[str, HostState]]:
    for response in evidence.responses_to(MACHINE):
        if response.rc == 0:
            yield response.node, parse(response.out)


def _query_errors(evidence: AuditEvidence) -> tuple[str, ...]:
    failed = tuple(
        f"{response.node}: {response.error_summary}" for response in evidence.responses_to(MACHINE) if response.rc
    )
    return (*evidence.errors_for(MACHINE), *failed)


AUDITS = (
    Audit("power", power),
    Audit("processes", orphans, (MACHINE,)),
    Audit("stopped processes", stopped, (MACHINE,)),
    Audit("firewall", firewall, (FIREWALL,)),
    Audit("disks", disks, (MACHINE,)),
)
