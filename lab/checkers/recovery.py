"""Check that the fault was injected and that the cluster recovered without manual intervention."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict, too_slow
from quorate.lab.history import EVENT, FAULT, GAVE_UP, HARNESS_ERROR, HEALED, INJECTED, RECOVERED, History, Mark

DETECTED = frozenset({"failed", "fencing", "membership-lost", "quorum"})
"""Event kinds that show that the cluster has detected a fault."""
RESTORED = frozenset({"started", "promoted"})
PROMOTABLE = frozenset({"promote", "promoted", "demote"})
"""Event kinds that identify a promotable resource, which only counts as recovered once it is promoted."""
_OPERATION = re.compile(r"\w+ of (\w[\w-]*)")
"""Extracts the resource from the text of a starting or failed operation, such as ``start of galera``.

The text of a completed operation is only the resource name. Both may end in an instance number.
"""


@dataclass(frozen=True)
class Recovery:
    """Valid if every instance was active again in time; unknown if the fault was not confirmed.

    The metrics are seconds from the start of the injection until detection, until the first instance recovered, and
    until all had. The first instance is the next start (or promotion) of the failed resource on an affected node, as
    far as resource and nodes are known. With a *limit*, all instances must have recovered that many seconds after the
    healing.
    """

    name: str = "recovery"
    limit: float | None = None

    def check(self, history: History) -> Verdict:
        gave_up = history.mark(GAVE_UP)
        # Report the recovery timeout instead of the errors that the timeout has caused.
        error = "; ".join(
            str(mark.detail.get("message")) for mark in ([gave_up] if gave_up else history.all(HARNESS_ERROR))
        )
        fault = history.mark(FAULT)
        injected = history.mark(INJECTED)
        if fault is None or injected is None:
            return Verdict(self.name, UNKNOWN, f"the fault was not injected: {error or 'no reason is recorded'}")
        healed = history.mark(HEALED)
        recovered = history.mark(RECOVERED)
        metrics = {"injection (s)": round(injected.t - fault.t, 3)}
        phrases = []
        events = [mark for mark in history.all(EVENT) if mark.t >= fault.t]
        detected = _first(events, DETECTED)
        if detected is not None:
            metrics["fault to detected (s)"] = round(detected.t - fault.t, 3)
            phrases.append(f"detected after {detected.t - fault.t:.1f} s")
            after = [mark for mark in events if mark.t >= detected.t]
            match = _OPERATION.match(str(detected.detail.get("text", "")))
            resource = match[1] if match else ""
            promotable = resource and _first(events, PROMOTABLE, (), resource)
            kinds = frozenset({"promoted"}) if promotable else RESTORED
            restarted = _first(after, kinds, injected.detail.get("nodes") or (), resource)
            if restarted is not None:
                metrics["fault to first instance (s)"] = round(restarted.t - fault.t, 3)
                phrases.append(f"first instance recovered after {restarted.t - fault.t:.1f} s")
        if recovered is None and gave_up:
            return Verdict(self.name, *too_slow(history, error), metrics)
        if recovered is None:
            return Verdict(self.name, UNKNOWN, error or "the run ended before the cluster recovered", metrics)
        metrics["fault to recovered (s)"] = round(recovered.t - fault.t, 3)
        if healed:
            metrics["healed to recovered (s)"] = round(recovered.t - healed.t, 3)
        phrases.append(f"fully recovered {recovered.t - fault.t:.1f} s after the fault")
        if self.limit is not None and (seconds := recovered.t - (healed or injected).t) > self.limit:
            message = f"the recovery took {seconds:.1f} s after the fault had ended, which is above {self.limit:g} s"
            return Verdict(self.name, *too_slow(history, message), metrics)
        return Verdict(self.name, VALID, ", ".join(phrases), metrics)


@dataclass(frozen=True)
class FencingChecker:
    """Valid if the cluster fenced every affected node; unknown without a confirmed fault or without cluster events."""

    name: str = "fencing"

    def check(self, history: History) -> Verdict:
        injected = history.mark(INJECTED)
        events = history.all(EVENT)
        if injected is None or not events:
            return Verdict(self.name, UNKNOWN, "no fault or no cluster events were recorded")
        nodes = injected.detail["nodes"]
        if unfenced := [node for node in nodes if not _first(events, {"fenced"}, {node})]:
            return Verdict(self.name, INVALID, f"the cluster did not fence {', '.join(unfenced)}")
        return Verdict(self.name, VALID, f"the cluster fenced {', '.join(nodes)}")


def _first(
    events: Sequence[Mark], kinds: Collection[str], nodes: Collection[str] = (), resource: str = ""
) -> Mark | None:
    """Return the first event of one of *kinds*, optionally restricted to *nodes* and *resource*."""
    for event in events:
        detail = event.detail
        if detail.get("kind") not in kinds or (nodes and detail.get("node") not in nodes):
            continue
        text = str(detail.get("text", ""))
        match = _OPERATION.match(text)
        if not resource or (match[1] if match else text.partition(":")[0]) == resource:
            return event
    return None
