"""Summarize a scenario in sentences, for the HTML report and the terminal."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.lab.checkers.base import VALID
from quorate.lab.report.formatting import count, duration, listed, seconds
from quorate.lab.report.model import Entry, WorkloadStats

KNOWN_FAILURE = "known failure"


def verdict_of(entry: Entry) -> str:
    """Return the verdict as it is shown: valid, invalid, unknown or known failure."""
    return KNOWN_FAILURE if entry.known_failure else entry.value


def headline(entries: Sequence[Entry]) -> str:
    """Summarize the verdicts of one or more scenarios in one line."""
    if not entries:
        return "No scenario has run."
    if len(entries) == 1:
        (entry,) = entries
        if entry.known_failure:
            return f"{entry.name} is a {KNOWN_FAILURE}."
        return f"{entry.name} is {entry.value}, {'as expected' if entry.expected else f'{entry.expect} was expected'}."
    values = [verdict_of(entry) for entry in entries]
    parts = [f"{values.count(value)} {value}" for value in ("valid", "invalid", "unknown") if value in values]
    if KNOWN_FAILURE in values:
        parts.append(count(values.count(KNOWN_FAILURE), KNOWN_FAILURE))
    unexpected = sum(not entry.expected for entry in entries)
    expected = "all as expected" if not unexpected else f"{unexpected} did not pass"
    return f"{count(len(entries), 'scenario')}: {listed(parts)}; {expected}."


def describe_fault(entry: Entry) -> str:
    """Describe the fault and how its injection was confirmed."""
    description = sentence(entry.description)
    return (
        f"{description} {sentence(entry.injected, capital=not entry.injected.startswith(entry.nodes))}"
        if entry.injected
        else f"{description} The injection was not confirmed."
    )


def describe_recovery(entry: Entry) -> str:
    """Describe the detection and recovery times."""
    steps = [
        f"{label} after {seconds(value)}"
        for label, value in (
            ("detected", entry.detected_s),
            ("first instance recovered", entry.first_recovered_s),
            ("fully recovered", entry.all_recovered_s),
        )
        if value is not None
    ]
    if entry.all_recovered_s is None and "fault" in entry.marks:
        steps.append("no full recovery was observed")
    return sentence(", ".join(steps)) if steps else "The run ended before the fault."


def describe_clients(entry: Entry) -> list[tuple[str, str]]:
    """Return ``(workloads, description)`` pairs, starting with the workload that had the longest failover time."""
    affected = sorted(
        (stats for stats in entry.workloads if stats.bad), key=lambda stats: (-stats.failover_time, stats.workload)
    )
    lines = [(stats.workload, _describe_bad_requests(stats)) for stats in affected]
    if unaffected := [stats.workload for stats in entry.workloads if stats.judged and not stats.bad]:
        lines.append((listed(unaffected) if affected else "all", "no request was bad"))
    for stats in entry.workloads:
        if outage := stats.outage:
            errors = f"{count(stats.errors, 'error')} within {seconds(outage.downtime)}" if stats.errors else "no error"
            lines.append((stats.workload, f"{errors}; the longest time without a success was {seconds(outage.gap)}"))
    if failed_before_fault := sum(stats.failed_before_fault for stats in entry.workloads):
        lines.append(("before the fault", f"{count(failed_before_fault, 'request')} failed"))
    return lines or [("none", "there were no clients")]


def describe_checks(entry: Entry) -> str:
    """Return the messages of all checkers that are not valid, or else the counts of lost and duplicated items."""
    errors = [verdict for verdict in entry.verdicts if verdict.value != VALID]
    if errors:
        return " ".join(
            f"{verdict.checker} is {verdict.value}: {sentence(verdict.message, capital=False)}" for verdict in errors
        )
    if entry.lost is None and entry.duplicated is None:
        return "All checks passed."
    return f"{count(entry.lost or 0, 'item')} lost, {entry.duplicated or 0} duplicated; all checks passed."


def _describe_bad_requests(stats: WorkloadStats) -> str:
    failover = "no failover" if stats.failover_s is None else f"failover time {duration(stats.failover_s)}"
    stray = f", {stats.stray:,} of them stray" if stats.stray else ""
    return (
        f"{failover}, return time {duration(stats.return_time)}; "
        f"{stats.bad:,} of {count(stats.judged, 'request')} were bad{stray}"
    )


def sentence(text: str, *, capital: bool = True) -> str:
    text = text.strip()
    if capital:
        text = text[:1].upper() + text[1:]
    return text if text.endswith((".", "!", "?")) else f"{text}."
