"""Build the reports from which the sentinels judge each other."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import Any

from quorate.agents.sentinel.decide.evidence import CONTRAST, SLOW_ANSWER, SLOW_WORK
from quorate.agents.sentinel.decide.reports import (
    READY,
    WHOLE_NODE,
    Finding,
    Member,
    NodeReport,
    Path,
    Probe,
    Reach,
    Report,
    Situation,
    Step,
    Target,
    Verdict,
)
from quorate.lib.ocf.symptoms import Cause, Examination, Symptom

SERVICE = "galera"
LONG_AGO = -1000.0
QUICK = Probe(Reach.CONNECTED, SLOW_ANSWER / CONTRAST / 2)
SLOW = Probe(Reach.CONNECTED, SLOW_ANSWER)
UNREACHABLE = Probe(Reach.UNREACHABLE)


def vote(node: str, step: Step = Step.STOP, cause: Cause = Cause.DISK) -> Finding:
    """Return a vote to stop SERVICE on *node*, or to cut off or evict *node*."""
    service = SERVICE if step == Step.STOP else WHOLE_NODE
    return Finding(node=node, service=service, step=step, cause=cause, evidence="It is sick", witnesses=())


class Reports:
    """The reports of the nodes n1, n2 and so on during an investigation. Each begins with a healthy SERVICE."""

    def __init__(self, size: int = 3, *, can_be_cut_off: bool = True) -> None:
        self.can_be_cut_off = can_be_cut_off
        self.nodes = tuple(f"n{number}" for number in range(1, size + 1))
        self.current = {node: NodeReport(instances={}, hears=frozenset(self.nodes) - {node}) for node in self.nodes}
        self.silent: dict[str, NodeReport] = {}
        self.can_fence = True
        self.add_cluster(SERVICE, self.nodes)
        for node in self.nodes:
            self.probe(Target(node, SERVICE), QUICK)
            self.probe(Target(node, SERVICE, Path.CLUSTER), Probe(Reach.CONNECTED))

    def situation(self, now: float = 0.0, node: str = "n1") -> Situation:
        return Situation(
            now=now, node=node, nodes=self.nodes, reports=self.current, silent=self.silent, can_fence=self.can_fence
        )

    def add_cluster(self, service: str, nodes: tuple[str, ...]) -> None:
        member = Member(
            nodes=nodes, since=LONG_AGO, examination=Examination(is_current=True), can_be_cut_off=self.can_be_cut_off
        )
        instance = Report(service, Verdict(READY), is_steady=True, member=member)
        for node in nodes:
            self.change(node, instances={**self.current[node].instances, service: instance})

    def change(self, node: str, **fields: Any) -> None:
        self.current[node] = replace(self.current[node], **fields)

    def change_instance(self, node: str, **fields: Any) -> None:
        instances = self.current[node].instances
        self.change(node, instances={**instances, SERVICE: replace(instances[SERVICE], **fields)})

    def change_member(self, node: str, **fields: Any) -> None:
        self.change_instance(node, member=replace(self.current[node].members()[SERVICE], **fields))

    def set_symptom(self, node: str, cause: Cause, severity: float = 1.0, task: str = "") -> None:
        symptom = Symptom(cause, f"Evidence of {cause}", severity)
        self.change_member(node, examination=Examination(is_current=True, symptoms=(symptom,), task=task))

    def probe(self, target: Target, result: Probe, by: Collection[str] = ()) -> None:
        """Set what the nodes *by* find for *target*. By default those are all other nodes."""
        for node in by or self.current:
            if node != target.node:
                self.change(node, probes={**self.current[node].probes, target: result})

    def repeat_segments(self, sender: str, receiver: str, share: float) -> None:
        target = Target(receiver, SERVICE, Path.CLUSTER)
        self.change(sender, retransmissions={**self.current[sender].retransmissions, target: share})

    def hold_up(self) -> None:
        """Let the clients of all members wait."""
        for node in self.current:
            self.change_member(node, wait=SLOW_WORK)

    def silence(self, node: str) -> None:
        self.silent[node] = self.current.pop(node)
        for other, report in self.current.items():
            self.change(other, hears=report.hears - {node})
