"""Summarize a scenario in sentences, for the HTML report and the terminal."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.lab.checkers.base import VALID
from quorate.lab.report.formatting import count, listed, seconds
from quorate.lab.report.model import Entry, WorkloadStats


def headline(entries: Sequence[Entry]) -> str:
    """Summarize the verdicts of one or more scenarios in one line."""
    if not entries:
        return "No scenario has run."
    if len(entries) == 1:
        (entry,) = entries
        return f"{entry.name} is {entry.value}, {'as expected' if entry.expected else f'{entry.expect} was expected'}."
    values = [entry.value for entry in entries]
    text = listed([f"{values.count(value)} {value}" for value in ("valid", "invalid", "unknown") if value in values])
    unexpected = sum(not entry.expected for entry in entries)
    expected = "all as expected" if not unexpected else f"{unexpected} not as expected"
    return f"{count(len(entries), 'scenario')}: {text}; {expected}."


def describe_fault(entry: Entry) -> str:
    """Describe the fault and how its injection was confirmed."""
    description = _sentence(entry.description)
    return (
        f"{description} {_sentence(entry.injected)}"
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
    return _sentence(", ".join(steps)) if steps else "The run ended before the fault."


def describe_clients(entry: Entry) -> list[tuple[str, str]]:
    """Return ``(workloads, description)`` pairs, starting with the workload that had the longest gap."""
    affected = sorted(
        (stats for stats in entry.workloads if stats.errors), key=lambda stats: (-stats.gap, stats.workload)
    )
    unaffected = [stats for stats in entry.workloads if not stats.errors]
    lines = [(stats.workload, _describe_errors(stats)) for stats in affected]
    if unaffected:
        longest = max(unaffected, key=lambda stats: stats.gap)
        where = f" ({longest.workload})" if len(unaffected) > 1 else ""
        message = f"no request failed, the longest time without a success was {seconds(longest.gap)}{where}"
        lines.append((listed([stats.workload for stats in unaffected]) if affected else "all", message))
    if failed_before_fault := sum(stats.failed_before_fault for stats in entry.workloads):
        lines.append(("before the fault", f"{count(failed_before_fault, 'request')} failed"))
    return lines or [("none", "there were no clients")]


def describe_checks(entry: Entry) -> str:
    """Return the messages of all checkers that are not valid, or else the counts of lost and duplicated items."""
    errors = [verdict for verdict in entry.verdicts if verdict.value != VALID]
    if errors:
        return " ".join(
            f"{verdict.checker} is {verdict.value}: {_sentence(verdict.message, capital=False)}" for verdict in errors
        )
    if entry.lost is None and entry.duplicated is None:
        return "All checks passed."
    return f"{count(entry.lost or 0, 'item')} lost, {entry.duplicated or 0} duplicated; all checks passed."


def _describe_errors(stats: WorkloadStats) -> str:
    outcomes = [
        f"{number:,} {label}"
        for number, label in ((stats.failed, "failed"), (stats.unknown, "indeterminate"))
        if number
    ]
    return (
        f"{listed(outcomes)} of {stats.requests:,} requests, {seconds(stats.downtime)} from first to last error, "
        f"{seconds(stats.gap)} without a success"
    )


def _sentence(text: str, *, capital: bool = True) -> str:
    text = text.strip()
    if capital:
        text = text[:1].upper() + text[1:]
    return text if text.endswith((".", "!", "?")) else f"{text}."
