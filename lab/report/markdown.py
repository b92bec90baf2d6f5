"""Render a report as a GitHub-flavoured Markdown table."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from quorate.lab.report.formatting import NONE, duration
from quorate.lab.report.model import Entry, Header, Report

MARKDOWN = "report.md"
_COLUMNS = (
    ("scenario", "---"),
    ("verdict", "---"),
    ("failover time", "--:"),
    ("limit", "--:"),
    ("return time", "--:"),
    ("bad / requests", "--:"),
    ("all recovered (s)", "--:"),
    ("lost / duplicated", "--:"),
    ("rebooted", "--:"),
)
_SPECIAL = re.compile(r"([\\`*_{}\[\]<>|~#&])")


def markdown(report: Report) -> str:
    """Return a paragraph about the environment and a table with one row per scenario, newline-terminated."""
    return "\n".join([_header(report.header), "", *_table(report.entries), *_rebuild_note(report.entries)]) + "\n"


def _header(header: Header) -> str:
    seed = NONE if header.seed is None else str(header.seed)
    fields = {
        "date": header.display_date,
        "code": header.code_version,
        "topology": header.topology,
        "seed": seed,
        **header.machine.describe(),
        **header.versions,
    }
    return (
        "; ".join(f"{term} {_escape(value)}" for term, value in fields.items())
        + f". {_escape(header.peer_note)}".rstrip()
    )


def _table(entries: Iterable[Entry]) -> Iterator[str]:
    yield _line(heading for heading, _ in _COLUMNS)
    yield _line(rule for _, rule in _COLUMNS)
    for entry in entries:
        yield _line(_cells(entry))


def _cells(entry: Entry) -> Iterator[str]:
    yield _escape(entry.name)
    if entry.known_failure:
        yield "**known failure**"
    else:
        yield entry.value if entry.expected else f"**{entry.value}** ({entry.expect} was expected)"
    worst = entry.slowest_failover
    yield duration(entry.failover_time) + (f" ({_escape(worst.workload)})" if worst and worst.failover_time else "")
    yield NONE if entry.limit is None else f"{entry.limit:g} s"
    yield duration(entry.return_time)
    requests = sum(stats.judged for stats in entry.judged)
    yield f"{sum(stats.bad for stats in entry.judged):,} / {requests:,}" if requests else NONE
    yield NONE if entry.all_recovered_s is None else f"{entry.all_recovered_s:.1f}"
    yield f"{_count(entry.lost)} / {_count(entry.duplicated)}"
    yield _count(entry.reboots)


def _count(value: int | None) -> str:
    return NONE if value is None else f"{value:,}"


def _rebuild_note(entries: Iterable[Entry]) -> Iterator[str]:
    names = [_escape(entry.name) for entry in entries if entry.lab_rebuilt_reason]
    if names:
        yield ""
        yield f"The lab was rebuilt before {', '.join(names)}."


def _line(cells: Iterable[str]) -> str:
    return f"| {' | '.join(cells)} |"


def _escape(value: str) -> str:
    """Put *value* on one line and escape Markdown and HTML syntax."""
    plain = "".join(char if char.isprintable() else " " for char in value)
    return _SPECIAL.sub(r"\\\1", " ".join(plain.split()))
