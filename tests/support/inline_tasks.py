"""Runs the sentinel's background tasks in the test's thread."""

from __future__ import annotations

from collections.abc import Callable, Hashable

from quorate.agents.sentinel.background import Tasks


class InlineTasks(Tasks):
    """A task has ended when :meth:`start` returns."""

    def start(
        self, key: Hashable, function: Callable[[], object], *, interval: float = 0.0, then_wake: bool = False
    ) -> bool:
        self._run(key, function)
        return True
