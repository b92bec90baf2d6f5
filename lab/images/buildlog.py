"""A build log file that keeps its last lines in memory for progress and error messages."""

from __future__ import annotations

import re
from collections import deque
from pathlib import Path
from types import TracebackType

_PROGRESS_LINE = re.compile(r"^(Step \d+/\d+|Get:\d+|Unpacking|Setting up|Processing triggers|I: \w+)")


class BuildLog:
    """A context manager that writes to *path* and keeps the last *lines* lines."""

    def __init__(self, path: Path, lines: int = 15) -> None:
        self.path = path
        self._last: deque[str] = deque(maxlen=lines)
        self._partial = ""
        self._progress = ""
        self._file = path.open("w", encoding="utf-8")

    def __enter__(self) -> BuildLog:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._file.close()

    def write(self, text: str) -> None:
        """Append *text*, which may end in the middle of a line."""
        self._file.write(text)
        *complete, self._partial = (self._partial + text).split("\n")
        for line in complete:
            if line.strip():
                self._last.append(line.rstrip())
            if _PROGRESS_LINE.match(line):
                self._progress = line.strip()[:70]

    @property
    def last(self) -> str:
        """The last complete line."""
        return self._last[-1] if self._last else ""

    def progress_line(self) -> str:
        """Return the most recent line that indicates build progress."""
        return self._progress

    def tail(self) -> str:
        """Return the last lines, indented, followed by the path of the log."""
        self._file.flush()
        return "\n".join(f"    {line}" for line in self._last) + f"\n  (full log: {self.path})"
