"""Check that the cluster has not needlessly rebooted a node or removed a member."""

from __future__ import annotations

import re
from dataclasses import dataclass

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict
from quorate.lab.checkers.failover import GOAL, SLOW
from quorate.lab.history import EVENT, FAULT, INJECTED, OK, OUT_OF_RING, RESTARTS, History, Mark

_CLIENTS_OF = {"galera": ("sql",), "ndb-data": ("sql",), "ndb-sql": ("sql",), "rabbitmq": ("rpc", "queue")}
"""The services that have members, and the name prefixes of their workloads."""
_REMOVAL = re.compile(rf"\w+ of ({'|'.join(_CLIENTS_OF)})(?![\w-])")
_LOG_DELAY = 2.0
"""Seconds by which Pacemaker may log a removal late. The removal itself may have delayed requests in that time."""


@dataclass(frozen=True)
class NoNeedlessReboot:
    """Invalid if a node was fenced or rebooted, unless the fault had taken that node out of Corosync's ring."""

    name: str = "reboots"

    def check(self, history: History) -> Verdict:
        injected = history.mark(INJECTED)
        if injected is None or history.rebooted is None:
            return Verdict(self.name, UNKNOWN, "the run ended before the nodes were compared")
        lost = injected.detail["facts"].get(OUT_OF_RING, ())
        fenced = [event.detail["node"] for event in history.all(EVENT) if event.detail["kind"] == "fenced"]
        if needless := sorted({*history.rebooted, *fenced} - {*lost}):
            return Verdict(self.name, INVALID, f"{', '.join(needless)} did not need to be rebooted")
        return Verdict(self.name, VALID, "no node was rebooted without need")


@dataclass(frozen=True)
class NoNeedlessRemoval:
    """Invalid if a member of the database or the broker stopped or failed while none of its clients was waiting.

    A client waits if a request fails or is slow. The members that the event itself restarts are left out.
    """

    name: str = "members"

    def check(self, history: History) -> Verdict:
        fault = history.mark(FAULT)
        injected = history.mark(INJECTED)
        if fault is None or injected is None:
            return Verdict(self.name, UNKNOWN, "there was no event")
        restarted = {(node, service) for node, service in injected.detail["facts"].get(RESTARTS, ())}
        removals: dict[tuple[str, str], Mark] = {}
        for event in history.all(EVENT):
            match = _REMOVAL.match(event.detail["text"])
            if match and event.detail["kind"] in ("stop", "failed") and event.t >= fault.t:
                removals.setdefault((event.detail["node"], match[1]), event)
        needless = [
            f"{service} on {node} was removed after {event.t - fault.t:.0f} s, while no client was waiting for it"
            for (node, service), event in removals.items()
            if (node, service) not in restarted and not _client_waited(history, service, event.t)
        ]
        if needless:
            return Verdict(self.name, INVALID, "; ".join(needless))
        return Verdict(self.name, VALID, "no member was removed without need", {"removed": len(removals)})


def _client_waited(history: History, service: str, removed_at: float) -> bool:
    return any(
        op.outcome != OK or op.seconds > SLOW
        for op in history.ops
        if op.workload.startswith(_CLIENTS_OF[service])
        and op.began < removed_at - _LOG_DELAY
        and op.ended > removed_at - GOAL
    )
