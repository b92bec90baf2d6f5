"""Check that every server that Nova accepted became active once, and that deleted servers left nothing behind."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from quorate.lab.checkers.base import Verdict
from quorate.lab.checkers.violations import Violations, conclude, low_traffic_reason
from quorate.lab.history import FAIL, FAULT, HEALING, INJECTED, OK, History, Op

# The operations in the history.
CREATE = "create"
DELETE = "delete"
LIST = "list"
ALLOCATIONS = "allocations"

# A server's status in Nova.
ACTIVE = "ACTIVE"
BUILD = "BUILD"
DELETED = "DELETED"
ERROR = "ERROR"
_KINDS = {
    "missing": "accepted servers are missing",
    "duplicated": "servers were created twice",
    "error": "servers are in ERROR",
    "stuck": "servers are stuck in BUILD",
    "undeleted": "deleted servers still exist",
    "leaked": "placement allocations have no server",
    "late": "fault ended before any new server had booted",
}
FAILOVER = 10.0
"""Seconds after the fault from which new servers must boot."""
_BOOT = 30.0
"""Seconds that are enough to request a server and to see it active."""


class NovaServer(NamedTuple):
    """A server as the API lists it. *task* is its ``task_state``, or empty."""

    id: str
    name: str
    status: str
    task: str

    @property
    def is_busy(self) -> bool:
        """Whether Nova is still working on the server.

        Just before a server disappears, the server is DELETED and has no task.
        """
        return self.status in (BUILD, DELETED) or bool(self.task)


@dataclass(frozen=True)
class ServerChecker:
    """Checks ``create`` NAME (returns an id), ``delete`` ID, ``list`` (servers) and ``allocations`` (consumer ids).

    oslo.messaging acknowledges a message before it is processed, so a request dies with the process that holds it,
    whatever the configuration. Unless *strict* is set, a problem is therefore only counted, as ``in flight``, if the
    server's build or deletion was under way when the fault was injected. Any other problem is a violation: it shows a
    failover that did not work. A duplicate server is always a violation.

    The metric ``boots again after`` is the time in seconds from the fault until a server that was requested after the
    fault was seen active.
    """

    workload: str
    strict: bool = False

    @property
    def name(self) -> str:
        return self.workload

    def check(self, history: History) -> Verdict:
        ops = history.of(self.workload)
        lists = [op for op in ops if op.f == LIST and op.outcome == OK]
        final = {op.f: op for op in ops if op.final and op.outcome == OK}
        violations = Violations(_KINDS)
        if LIST not in final or ALLOCATIONS not in final:
            return conclude(self.name, violations, ["the final reads did not succeed"], "", {})
        fault = history.mark(FAULT)
        injected = history.mark(INJECTED)
        began, confirmed = (fault.t, (injected or fault).t) if fault else (math.inf, math.inf)
        servers = _Servers(ops, lists)
        in_flight = 0
        for kind, identifier, request, finished in servers.problems(final[LIST], final[ALLOCATIONS]):
            if not self.strict and request and request.began <= confirmed and finished >= began:
                in_flight += 1
            else:
                violations.add(kind, identifier, *filter(None, [request]))
        for name, count in Counter(server.name for server in servers.seen.values()).items():
            if count > 1:
                violations.add("duplicated", f"{count} servers are named {name}")
        if (healing := history.mark(HEALING)) and healing.t - confirmed > FAILOVER + _BOOT:
            booted = [identifier for identifier, at in servers.active_at.items() if at < healing.t]
            if not any(servers.requested(identifier) >= began + FAILOVER for identifier in booted):
                violations.add("late", f"the fault lasted {healing.t - began:.0f} s")
        # A planned operation is confirmed only when it has finished. Servers must also boot during the operation, so
        # count from the operation's start.
        since = began if self.strict else confirmed
        later = [at for identifier, at in servers.active_at.items() if servers.requested(identifier) > since]
        metrics = {
            "accepted": len(servers.accepted),
            "booted": len(servers.active_at),
            "in flight": in_flight,
            **({"boots again after": round(min(later) - began, 1)} if later else {}),
        }
        inconclusive = (low_traffic_reason(history, self.workload), "" if later else "no server booted after the fault")
        message = f"{len(servers.active_at)} servers booted; {in_flight} requests died with the fault"
        return conclude(self.name, violations, inconclusive, message, metrics)


class _Problem(NamedTuple):
    """A server's problem, the *request* that failed, and the time at which the end of that request was seen."""

    kind: str
    server_id: str
    request: Op | None
    finished: float


class _Servers:
    """What a history shows about each server, by id. Times are those of the first list that showed the change."""

    def __init__(self, ops: Sequence[Op], lists: Sequence[Op]) -> None:
        self._creates = {op.value: op for op in ops if op.f == CREATE}
        self._deletes = {op.value: op for op in ops if op.f == DELETE and op.outcome != FAIL}
        self.accepted = {op.result: op for op in self._creates.values() if op.outcome == OK}
        self.seen: dict[str, NovaServer] = {}
        self.active_at: dict[str, float] = {}
        self._failed_at: dict[str, float] = {}
        self._gone_at: dict[str, float] = {}
        for op in sorted(lists, key=lambda op: op.ended):
            listed = {server.id: server for server in map(NovaServer._make, op.result)}
            for identifier in self.seen.keys() & self._deletes.keys() - listed.keys():
                self._gone_at.setdefault(identifier, op.ended)
            self.seen |= listed
            for server in listed.values():
                if server.status in (ACTIVE, ERROR):
                    (self.active_at if server.status == ACTIVE else self._failed_at).setdefault(server.id, op.ended)

    def requested(self, identifier: str) -> float:
        """Return when the creation of a listed server began."""
        create = self._creates.get(self.seen[identifier].name)
        return create.began if create else -math.inf

    def problems(self, listed: Op, allocations: Op) -> Iterator[_Problem]:
        """Yield the problems that the final reads *listed* and *allocations* show."""
        present = {server.id: server for server in map(NovaServer._make, listed.result)}
        for identifier in self.accepted.keys() - present.keys() - self._deletes.keys():
            yield _Problem("missing", identifier, self.accepted[identifier], self.active_at.get(identifier, math.inf))
        for identifier, server in present.items():
            if delete := self._deletes.get(identifier):
                if delete.outcome == OK or server.task:
                    yield _Problem("undeleted", identifier, delete, math.inf)
            elif server.status != ACTIVE:
                finished = min(self._failed_at.get(identifier, math.inf), self.active_at.get(identifier, math.inf))
                yield _Problem(
                    "error" if server.status == ERROR else "stuck",
                    identifier,
                    self._creates.get(server.name),
                    finished,
                )
        for identifier in set(allocations.result) - present.keys():
            request = self._deletes.get(identifier) or self.accepted.get(identifier)
            yield _Problem("leaked", identifier, request, self._gone_at.get(identifier, math.inf))
