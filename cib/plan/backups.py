"""CIB backups for rollback. They can contain secrets, so only the owner can read them."""

from __future__ import annotations

import os
from datetime import UTC, datetime
from pathlib import Path

from quorate.lib.errors import Problem


def default_directory() -> Path:
    """Return ``$XDG_STATE_HOME/quorate/cib``, by default ``~/.local/state/quorate/cib``."""
    state = os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state"
    return Path(state, "quorate", "cib")


def save(cib: str, directory: Path) -> Path:
    """Write *cib* to a new file (mode 0600) named after the UTC time and return its path. Raises Problem on failure."""
    stamp = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ")
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        for number in range(1000):
            path = directory / (f"{stamp}-{number}.xml" if number else f"{stamp}.xml")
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
        raise Problem(f"{directory}: cannot write the CIB backup: {error.strerror or error}") from None
    raise Problem(f"{directory}: cannot write the CIB backup: 1000 files for {stamp} already exist; try again")
