"""Render the sentinel's status as JSON data or as a text table."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from quorate.agents.sentinel.decide.state_machine import Incident, StateMachine
from quorate.lib.table import aligned
from quorate.lib.untrusted import printable

VERSION = 1
# Number of recent reports in the status.
MAX_REPORTS = 20


@dataclass
class ReportEntry:
    """An incident and its latest outcome. *at* is Unix time."""

    at: float
    incident: Incident
    outcome: str = "pending"


def document(
    machine: StateMachine,
    agents: dict[str, str],
    entries: Sequence[ReportEntry],
    *,
    now: float,
    pid: int,
    node: str,
    since: float,
    readiness: dict[str, Any],
) -> dict[str, Any]:
    """Return the data for ``status --json``.

    *agents* maps each instance to its agent, or to "" if it is watched through a pid file. *now* is monotonic time, and
    *since* is the Unix time at which the sentinel started. In the result, ``last_check`` is an age in seconds.
    *readiness* comes from :meth:`quorate.agents.sentinel.instances.Instances.document`.
    """
    watched = []
    for instance, tracked in sorted(machine.instances.items()):
        watched.append(
            {
                "instance": instance,
                "agent": agents.get(instance, ""),
                "pid": tracked.key.pid,
                "state": machine.state(instance, now),
                "failed_checks": tracked.failed_checks,
                "detail": tracked.detail,
                "last_check": None if tracked.checked_at is None else round(max(0.0, now - tracked.checked_at), 3),
                "reports": machine.counts.get(instance, 0),
            }
        )
    return {
        "version": VERSION,
        "pid": pid,
        "node": node,
        "since": round(since, 3),
        "stalls": machine.stall_count,
        "watched": watched,
        "reports": [
            {
                "at": round(entry.at, 3),
                "instance": entry.incident.key.instance,
                "reason": entry.incident.reason,
                "outcome": entry.outcome,
            }
            for entry in list(entries)[-MAX_REPORTS:]
        ],
        "reported": sum(machine.counts.values()),
        "readiness": readiness,
    }


def table(status: dict[str, Any]) -> str:
    """Render the result of :func:`document` as a text table."""

    def format_time(seconds: float) -> str:
        return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(seconds))

    lines = [
        f"sentinel on {status['node'] or '(unknown node)'}: pid {status['pid']}, since "
        f"{format_time(status['since'])}, {status['reported']} failures reported, {status['stalls']} stalls"
    ]
    rows = [("INSTANCE", "AGENT", "PID", "STATE", "FAILED CHECKS", "LAST CHECK", "REPORTS", "DETAIL")]
    for watched in status["watched"]:
        ago = "-" if watched["last_check"] is None else f"{watched['last_check']:.1f} s ago"
        agent = watched["agent"] or "-"
        failed_checks = str(watched["failed_checks"])
        row = (
            watched["instance"],
            agent,
            str(watched["pid"]),
            watched["state"],
            failed_checks,
            ago,
            str(watched["reports"]),
            watched["detail"],
        )
        rows.append(row)
    lines += aligned(rows) if len(rows) > 1 else ["no resources are being watched"]
    verdicts = sorted(
        (name, node, report["state"], "withdrawn" if report["withdrawn"] else "in service", report["reason"])
        for node, reports in status["readiness"].items()
        for name, report in reports.items()
    )
    if verdicts:
        lines += ["", *aligned([("INSTANCE", "NODE", "READINESS", "TRAFFIC", "REASON"), *verdicts])]
    majority = status.get("majority", {})
    for finding in majority.get("findings", ()):
        limit = f". Only reported, because {finding['obstacle']}" if finding["obstacle"] else ""
        lines.append(f"due: {_describe_step(finding)}{limit}")
    for decision in majority.get("decisions", ()):
        outcome = decision["undo"] if decision["is_open"] else "It is back"
        lines.append(f"decided {format_time(decision['at'])}: {_describe_step(decision)}. {outcome}")
    if status["reports"]:
        lines.append("reports:")
        lines += [
            f"  {format_time(failure['at'])}  {failure['instance']}: {failure['reason']} ({failure['outcome']})"
            for failure in status["reports"]
        ]
    # Remove control characters, because the reasons come from other nodes, and quote what a service has answered.
    return "\n".join(map(printable, lines)) + "\n"


def _describe_step(finding: dict[str, Any]) -> str:
    what = f"{finding['service']} on {finding['node']}" if finding["service"] else finding["node"]
    return f"{finding['step']} {what}, by {' and '.join(finding['witnesses'])}: {finding['evidence']}"
