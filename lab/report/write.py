"""Write the report directory of a chaos run."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from types import TracebackType

from quorate.lab.chaos.runner import Outcome
from quorate.lab.checkers.availability import Availability
from quorate.lab.checkers.failover import fault_period
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.history import INJECTED, History, read_history
from quorate.lab.report import header, junit, metrics, model
from quorate.lab.report.html import render_report
from quorate.lab.report.model import Entry, Header, Report, Weakness
from quorate.lib.errors import Problem

PAGE = "index.html"
HISTORY = "history.jsonl"


class ReportWriter:
    """Context manager that updates ``report.json`` after each scenario and writes the HTML page on exit.

    The page is also written after an exception. If the process is killed, :func:`rebuild` can create it later. Without
    *known_header*, the cluster is queried after the first scenario. *planned* names the scenarios that are to run.
    ``report`` is None until a scenario has run.
    """

    def __init__(
        self,
        folder: Path,
        cluster: ClusterUnderTest,
        known_header: Header | None = None,
        *,
        planned: Sequence[str] = (),
        skipped: Mapping[str, str] | None = None,
        weaknesses: Sequence[Weakness] = (),
    ) -> None:
        self.report: Report | None = None
        self._planned = planned
        self._skipped = skipped or {}
        self._weaknesses = tuple(weaknesses)
        self._folder = folder
        self._cluster = cluster
        self._header = known_header
        self._entries: list[Entry] = []

    @property
    def entries(self) -> tuple[Entry, ...]:
        return tuple(self._entries)

    def drop(self, names: Collection[str]) -> None:
        """Remove the scenarios *names* from the planned scenarios. The next :meth:`add` writes that change."""
        self._planned = [name for name in self._planned if name not in names]

    def add(self, outcome: Outcome) -> Report:
        """Add *outcome*, rewrite ``report.json`` and return the report. Raises :class:`Failed`."""
        self._entries.append(build_entry(outcome, self._folder))
        if self._header is None or not self._header.versions:
            self._header = header.header(self._cluster, [outcome])
        self._header = replace(self._header, seed=header.seed(self._entries))
        done = {entry.name for entry in self._entries}
        unfinished = tuple(name for name in self._planned if name not in done)
        self.report = Report(
            header=self._header,
            entries=self.entries,
            weaknesses=self._weaknesses,
            skipped=self._skipped,
            unfinished=unfinished,
        )
        model.write_report(self._folder, self.report)
        return self.report

    def close(self) -> None:
        """Write the HTML page, unless no scenario ran. Raises :class:`Problem`."""
        if self._entries:
            rebuild(self._folder)

    def __enter__(self) -> ReportWriter:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            self.close()
        except Problem as problem:
            if error is None:
                raise
            # Do not mask the exception that ended the run.
            error.add_note(f"The HTML report could not be written either: {problem}")


def rebuild(folder: Path) -> Report:
    """Write the HTML page and the JUnit file from ``report.json`` and the histories. Raises :class:`Problem`."""
    report = model.read_report(folder)

    def history_of(entry: Entry) -> History | None:
        path = folder / entry.folder / HISTORY
        return read_history(path) if path.exists() else None

    model.save(folder / junit.FILE, junit.junit(report))
    model.save(folder / PAGE, render_report(report, history_of))
    return report


def build_entry(outcome: Outcome, folder: Path) -> Entry:
    """Convert *outcome* to an entry of the report in *folder*."""
    scenario = outcome.scenario
    history = outcome.history
    injected = history.mark(INJECTED)
    detail = injected.detail if injected else {}
    detected_s, first_recovered_s, all_recovered_s = metrics.recovery(history)
    period = fault_period(history)
    checked = {verdict.checker for verdict in outcome.verdicts}
    judged = [name for name in history.workloads if not scenario.peer or Availability(name).name in checked]
    return Entry(
        name=scenario.name,
        description=scenario.description,
        folder=_relative_path(outcome.folder, folder),
        began=_utc(history.header.get("wall", 0.0)),
        seed=outcome.seed,
        fault=scenario.fault.name,
        injected=str(detail.get("message", "")),
        nodes=tuple(str(node) for node in detail.get("nodes", ())),
        value=outcome.value,
        expect=scenario.expect,
        error=outcome.error,
        marks=metrics.marks(history),
        detected_s=detected_s,
        first_recovered_s=first_recovered_s,
        all_recovered_s=all_recovered_s,
        verdicts=outcome.verdicts,
        workloads=tuple(metrics.workload_stats(history, name, outcome.verdicts) for name in judged),
        events=metrics.cluster_events(history),
        lab_rebuilt_reason=outcome.lab_rebuilt_reason,
        fault_at=period.start if period else None,
        limit=scenario.max_failover,
        deadline=scenario.deadline,
        per_node=tuple(sorted(scenario.per_node)),
        everywhere=scenario.everywhere,
        known_failure=outcome.known_failure,
        rebooted=history.rebooted,
    )


def _relative_path(path: Path, folder: Path) -> str:
    try:
        return path.resolve().relative_to(folder.resolve()).as_posix()
    except ValueError:
        raise Problem(f"{path}: a scenario's directory must be inside the report directory {folder}") from None


def _utc(wall: float) -> str:
    return datetime.fromtimestamp(wall, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
