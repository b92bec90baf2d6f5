"""Summary statistics and result tables shared by the benchmarks."""

from __future__ import annotations

import statistics
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from quorate.lab import markdown

MIB = 1 << 20


@dataclass(frozen=True)
class Stats:
    """Summary statistics of a sample, in the sample's unit."""

    min: float
    median: float
    p99: float
    max: float

    @classmethod
    def of(cls, values: Iterable[float]) -> Stats:
        """Summarize *values*. Every statistic of an empty sample is 0."""
        ordered = sorted(values) or [0.0]
        return cls(ordered[0], statistics.median(ordered), ordered[int(0.99 * len(ordered))], ordered[-1])


@dataclass(frozen=True)
class Table:
    """Formatted results. Each row has one cell per heading."""

    title: str
    headings: Sequence[str]
    rows: Sequence[Sequence[str]]


def as_markdown(tables: Iterable[Table], problems: Iterable[str] = (), unknown: Iterable[str] = ()) -> str:
    """Render a benchmark's tables, followed by the reasons why it failed or has an unknown result, if any."""
    sections = [f"{table.title}\n\n{markdown.table(table.headings, table.rows)}" for table in tables]
    sections += [f"Failed: {problem}\n" for problem in problems]
    sections += [f"Unknown: {reason}\n" for reason in unknown]
    return "\n".join(sections)
