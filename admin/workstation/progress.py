"""Progress reporting for long operations.

Library modules never print. They report to a :class:`Progress`, which is silent by default.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from rich.console import Console
from rich.markup import escape
from rich.progress import Progress as Bar
from rich.progress import SpinnerColumn, TextColumn, TimeElapsedColumn

from quorate.lib.untrusted import printable

QUIET_TIME = 10.0
"""Seconds after which a step says what it waits for, without a terminal. It is also the least time between lines."""
REPETITIONS = 6
"""The number of QUIET_TIMEs after which an unchanged line is repeated."""


class Progress:
    """The progress interface. This base class discards everything."""

    @contextmanager
    def step(self, title: str) -> Iterator[None]:
        """Report the block as a timed step called *title*."""
        yield

    def detail(self, text: str) -> None:
        """Show a short status for the current step, replacing the previous one."""

    def note(self, text: str) -> None:
        """Print a permanent line."""


class ConsoleProgress(Progress):
    """Prints a line for each finished step, and shows a spinner with the elapsed time on a terminal.

    Without a terminal, a long step prints what it waits for.

    With *step_log*, those lines are appended to that file, and only the failed steps are printed.
    """

    def __init__(self, console: Console, step_log: Path | None = None) -> None:
        self._step_log = step_log
        self._console = console
        self._update: Callable[[str], None] = _ignore_detail
        self._detail = ""

    @contextmanager
    def step(self, title: str) -> Iterator[None]:
        started = time.monotonic()
        outcome = "failed"
        columns = (SpinnerColumn(), TextColumn("{task.description}"), TimeElapsedColumn())
        live = self._console.is_terminal
        bar = Bar(*columns, console=self._console, transient=True, disable=not live)
        task = bar.add_task(_escape(title))
        outer = self._update

        def update(text: str) -> None:
            bar.update(task, description=f"{_escape(title)} [dim]{_escape(text)}[/dim]")

        self._update = update
        self._detail = ""
        finished = threading.Event()
        reporter = threading.Thread(target=self._report_waits, args=(title, update, finished), daemon=True)
        if live:
            bar.start()
        elif not self._step_log:
            reporter.start()
        try:
            yield
            outcome = "done"
        finally:
            if live:
                bar.stop()
            finished.set()
            if reporter.is_alive():
                reporter.join()
            self._update = outer
            self._detail = ""
            self._report(outcome, title, time.monotonic() - started)

    def _report_waits(self, title: str, update: Callable[[str], None], finished: threading.Event) -> None:
        """Print what the step waits for until it has *finished*.

        Nothing is printed while a nested step is running, which replaces the step's *update* function.
        """
        started = time.monotonic()
        shown = None
        skipped = 0
        while not finished.wait(QUIET_TIME):
            detail = self._detail
            skipped += 1
            if self._update is not update or (detail == shown and skipped < REPETITIONS):
                continue
            shown = detail
            skipped = 0
            text = printable(f"{title}: {detail}" if detail else title)
            # Ignore a closed pipe here: the step itself notices it when it prints its result.
            with suppress(OSError):
                self._console.file.write(f"  ...     {text}  {time.monotonic() - started:.0f} s\n")
                self._console.file.flush()

    def _report(self, outcome: str, title: str, seconds: float) -> None:
        if self._step_log:
            # Ignore an error from the log file, such as a full disk, so that the error does not hide the step's result.
            with suppress(OSError), self._step_log.open("a", encoding="utf-8") as log:
                log.write(f"{time.strftime('%H:%M:%S')}  {outcome:6}  {printable(title)}  {seconds:.1f} s\n")
        if outcome == "failed" or not self._step_log:
            label = "[red]failed[/red]" if outcome == "failed" else "[green]done[/green]  "
            self._console.print(f"  {label}  {_escape(title)}  [dim]{seconds:.1f} s[/dim]", soft_wrap=True)

    def detail(self, text: str) -> None:
        self._detail = text
        self._update(text)

    def note(self, text: str) -> None:
        self._console.print(f"  [dim]{_escape(text)}[/dim]", soft_wrap=True)


def _ignore_detail(text: str) -> None:
    """Discard details reported outside a step."""


def _escape(text: str) -> str:
    """Escape control characters and rich's markup in *text*, which may come from a node."""
    return escape(printable(text))
