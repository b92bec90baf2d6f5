"""Find problems of the other nodes' instances in the node attributes and the operation history.

These sources show only problems. An instance without a symptom is not proven to work.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from xml.etree.ElementTree import Element

from quorate.agents.common.recovery import Condition, read_reports
from quorate.agents.common.state import StateStore, parse_integer
from quorate.agents.galera.monitor import TRANSFER_IN_PROGRESS
from quorate.agents.rabbitmq.monitor import RESTORING_REPLICAS
from quorate.lib.ocf.agent import Agent
from quorate.lib.rc import WARNINGS
from quorate.lib.redact import redact

_RUNNING = "run"
_JOINING = ("join", "sync", "transfer")
_JOINING_REASONS = (TRANSFER_IN_PROGRESS, RESTORING_REPLICAS)
"""The exit reasons of a monitor whose instance is still copying data from its peers."""
_DEGRADED = "Its last monitor was degraded: "
_PENDING = "-1"
"""The ``op-status`` of an operation that has no result yet."""
_LONGEST_INTERVAL = 60_000
"""Milliseconds. Monitors with a longer interval are ignored, because their results may be minutes old."""


@dataclass(frozen=True)
class Symptom:
    """A known *problem* of *resource* on *node*. *joining* and *diverged* are as in ``Check``.

    *degraded* marks the result of a monitor. Clients may be unaffected: the monitor may only have lacked CPU time.
    Without a *node*, the problem is that the resource has nowhere else to run.
    """

    resource: str = ""
    node: str = ""
    problem: str = ""
    joining: bool = False
    diverged: bool = False
    degraded: bool = False

    def repeats(self, reason: str) -> bool:
        """Return whether this is a degraded monitor with the exit *reason*. Either text may have been truncated."""
        own = self.problem.removeprefix(_DEGRADED)
        return self.degraded and bool(own and reason) and (reason.startswith(own) or own.startswith(reason))


def published_symptoms(agent: Agent) -> Iterator[Symptom]:
    """Yield the problems that the instances of a clustered *agent* have published, worst first. Raises OcfError."""
    resource = agent.context.instance
    states = StateStore(agent.context).published()
    phases = {node: state.partition(":")[0] for node, state in states.items()}
    for node, report in read_reports(agent.host, resource).items():
        if report.data.condition is Condition.DIVERGED and phases.get(node) != _RUNNING:
            yield Symptom(resource, node, "Its agent reports that its data has diverged", diverged=True)
    for node, phase in phases.items():
        if phase != _RUNNING:
            yield Symptom(resource, node, f"Its agent reports the state '{phase}'", joining=phase in _JOINING)


def degraded_monitors(cib: Element) -> Iterator[Symptom]:
    """Yield each instance with a frequent monitor whose latest result is OCF_DEGRADED.

    crm_mon cannot tell that, because it keeps listing a result after the problem has ended. In the CIB, the monitor's
    own entry is then newer than the entry ``*_last_failure_0``.
    """
    for state in cib.iterfind("status/node_state"):
        for history in state.iter("lrm_resource"):
            for entry in history:
                if _is_degraded(entry) and not any(_supersedes(other, entry) for other in history):
                    reason = entry.get("exit-reason", "no reason given")
                    problem = _DEGRADED + redact(reason)
                    resource = history.get("id", "").partition(":")[0]
                    node = state.get("uname", "")
                    yield Symptom(resource, node, problem, joining=reason in _JOINING_REASONS, degraded=True)


def _number(entry: Element, name: str) -> int:
    return parse_integer(entry.get(name, "")) or 0


def _is_degraded(entry: Element) -> bool:
    # Probes are ignored: a probe never repeats, so its degraded result would stay for ever.
    return _number(entry, "rc-code") in WARNINGS and 0 < _number(entry, "interval") <= _LONGEST_INTERVAL


def _supersedes(other: Element, entry: Element) -> bool:
    """Whether *other* is a later result of the same monitor, or a later start or stop."""
    if other.get("op-status") == _PENDING or _is_degraded(other):
        return False
    related = other.get("operation") in ("start", "stop") or other.get("interval") == entry.get("interval")
    return related and _order(other) > _order(entry)


def _order(entry: Element) -> tuple[int, int]:
    return _number(entry, "last-rc-change"), _number(entry, "call-id")
