"""Show the sentinel's status as a text table."""

from __future__ import annotations

import time
from typing import Any

from quorate.lib.table import aligned
from quorate.lib.untrusted import printable


def table(status: dict[str, Any]) -> str:
    """Render the daemon's reply to the request ``status`` as a text table."""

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
