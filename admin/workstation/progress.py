"""Progress reporting for long operations.

Library modules never print. They report to a :class:`Progress`, which is silent by default.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from quorate.lib.untrusted import printable

if TYPE_CHECKING:
    from rich.console import Console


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
    """Prints a line for each finished step, and shows a spinner with the elapsed time on a terminal."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._update: Callable[[str], None] = _ignore_detail

    @contextmanager
    def step(self, title: str) -> Iterator[None]:
        from rich.progress import Progress as Bar
        from rich.progress import SpinnerColumn, TextColumn, TimeElapsedColumn

        started = time.monotonic()
        outcome = "[red]failed[/red]"
        columns = (SpinnerColumn(), TextColumn("{task.description}"), TimeElapsedColumn())
        live = self._console.is_terminal
        bar = Bar(*columns, console=self._console, transient=True, disable=not live)
        task = bar.add_task(_escape(title))
        outer = self._update
        self._update = lambda text: bar.update(task, description=f"{_escape(title)} [dim]{_escape(text)}[/dim]")
        if live:
            bar.start()
        try:
            yield
            outcome = "[green]done[/green]  "
        finally:
            if live:
                bar.stop()
            self._update = outer
            seconds = time.monotonic() - started
            self._console.print(f"  {outcome}  {_escape(title)}  [dim]{seconds:.1f} s[/dim]", soft_wrap=True)

    def detail(self, text: str) -> None:
        self._update(text)

    def note(self, text: str) -> None:
        self._console.print(f"  [dim]{_escape(text)}[/dim]", soft_wrap=True)


def _ignore_detail(text: str) -> None:
    """Discard details reported outside a step."""


def _escape(text: str) -> str:
    """The text may come from a node, and must control neither the terminal nor rich."""
    from rich.markup import escape

    return escape(printable(text))
