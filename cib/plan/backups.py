"""Copies of former CIBs, so that a change can be taken back. For their owner's eyes only."""

from __future__ import annotations

import os
from datetime import UTC, datetime
from pathlib import Path

from quorate.lib.errors import Problem


def folder() -> Path:
    """Where copies are kept: ``~/.local/state/quorate/cib``, or under ``XDG_STATE_HOME``."""
    state = os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state"
    return Path(state, "quorate", "cib")


def keep(cib: str, where: Path) -> Path:
    """Write *cib* to a new file in *where*, named after the time (UTC), mode 0600. Raises Problem."""
    stamp = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ")
    try:
        where.mkdir(mode=0o700, parents=True, exist_ok=True)
        for number in range(1000):
            path = where / (f"{stamp}-{number}.xml" if number else f"{stamp}.xml")
            try:
                descriptor = os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600)
            except FileExistsError:
                continue
            with os.fdopen(descriptor, "w", encoding="utf-8") as stream:
                stream.write(cib)
                stream.flush()
                os.fsync(stream.fileno())
            return path
    except OSError as error:
        raise Problem(f"{where}: the former CIB cannot be kept there: {error.strerror or error}") from None
    raise Problem(f"{where}: holds a thousand copies of this second already")
