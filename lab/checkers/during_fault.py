"""Check what happens while a fault is still present: clients recover, and ``quorate status`` names the cause."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict, quote
from quorate.lab.history import FAULT, HEALING, INJECTED, OK, STATUS, History, Op

QUIET = 5.0
"""Seconds before the healing in which the clients must have been undisturbed."""
STALL = 2.0
"""Seconds above which a request that succeeds counts as disturbed, unless the service was that slow before."""


@dataclass(frozen=True)
class ClientsRecover:
    """Valid if the clients of every workload work again on the unaffected nodes, :data:`QUIET` seconds before healing.

    With *everywhere*, the requests that reach an affected node count too. A request is disturbed if it fails or stalls.
    The metric of each workload is the time from the start of the injection to the end of its last disturbed request. A
    stall that succeeds counts for that time, but breaks the quiet only if it lasts longer than :data:`QUIET`.
    """

    everywhere: bool = False
    name: str = "clients during the fault"

    def check(self, history: History) -> Verdict:
        fault, injected, healing = (history.mark(name) for name in (FAULT, INJECTED, HEALING))
        if fault is None or injected is None or healing is None:
            return Verdict(self.name, UNKNOWN, "the fault was not held until its planned end")
        ignored = () if self.everywhere else injected.detail["nodes"]
        who = f"clients that do not use {', '.join(ignored)}" if ignored else "all clients"
        seconds: dict[str, float] = {}
        unrecovered: dict[str, list[Op]] = {}
        for workload in history.workloads:
            ops = [op for op in history.of(workload) if not op.final and op.node not in ignored]
            disturbed = _disturbed(ops, fault.t, healing.t)
            seconds[workload] = max((op.ended for op in disturbed), default=fault.t) - fault.t
            late = [op for op in disturbed if op.ended > healing.t - QUIET and (op.outcome != OK or op.seconds > QUIET)]
            if late or not any(op.outcome == OK and healing.t - QUIET < op.ended < healing.t for op in ops):
                unrecovered[workload] = late
        metrics = {f"{name} recovered (s)": round(t, 3) for name, t in seconds.items() if name not in unrecovered}
        if unrecovered:
            message = f"{', '.join(unrecovered)}: {who} had not recovered after {healing.t - QUIET - fault.t:.0f} s"
            return Verdict(
                self.name, INVALID, message, metrics, quote([op for ops in unrecovered.values() for op in ops])
            )
        times = ", ".join(f"{name} after {t:.1f} s" if t else f"{name} undisturbed" for name, t in seconds.items())
        return Verdict(self.name, VALID, f"{who} recovered: {times}", metrics)


def _disturbed(ops: Sequence[Op], fault: float, healing: float) -> list[Op]:
    """Return the requests that failed or stalled during the fault, without those that the healing may have hit."""
    usual = max((op.seconds for op in ops if op.outcome == OK and fault - QUIET < op.ended < fault), default=0.0)
    return [
        op
        for op in ops
        if op.ended > fault
        and (op.ended < healing or op.began < healing - QUIET)
        and (op.outcome != OK or op.seconds > max(STALL, 2 * usual))
    ]


@dataclass(frozen=True)
class NamesCause:
    """Valid if, for each of the regular expressions *causes*, a sample of the status has a problem that matches.

    A problem has the form ``VERDICT: RESOURCE on NODE: CAUSE``. Case is ignored.
    """

    causes: tuple[str, ...]
    name: str = "cause in the status"

    def check(self, history: History) -> Verdict:
        fault, samples = history.mark(FAULT), history.all(STATUS)
        if fault is None or not samples:
            return Verdict(self.name, UNKNOWN, "the status was not sampled")
        shown = [(mark.t, problem) for mark in samples for problem in mark.detail["problems"]]
        first_matches = []
        for cause in self.causes:
            matches = [(t, problem) for t, problem in shown if re.search(cause, problem, re.IGNORECASE)]
            if not matches:
                distinct = tuple(dict.fromkeys(problem for _, problem in shown))
                return Verdict(self.name, INVALID, f"none of {len(samples)} samples matches {cause!r}", {}, distinct)
            first_matches.append(matches[0])
        seconds = max(t for t, _ in first_matches) - fault.t
        message = f"after {seconds:.0f} s: {'; '.join(problem for _, problem in first_matches)}"
        return Verdict(self.name, VALID, message, {"fault to cause named (s)": round(seconds, 3)})


@dataclass(frozen=True)
class GivesVerdict:
    """Valid if no sample of the status is UNKNOWN."""

    name: str = "verdict of the status"

    def check(self, history: History) -> Verdict:
        samples = history.all(STATUS)
        if not samples:
            return Verdict(self.name, UNKNOWN, "the status was not sampled")
        if unknown := tuple(mark.detail["summary"] for mark in samples if mark.detail["verdict"] == "UNKNOWN"):
            return Verdict(self.name, INVALID, f"{len(unknown)} of {len(samples)} samples have no verdict", {}, unknown)
        return Verdict(self.name, VALID, f"all {len(samples)} samples have a verdict")
