"""Options for a real MariaDB server that runs beside those of other tests."""

from __future__ import annotations

import getpass
from pathlib import Path


def private_options(home: Path) -> list[str]:
    """Keep all files of the server, or of mariadb-install-db, in *home*.

    A starting server deletes every temporary table in its ``tmpdir``, including those of other servers.
    """
    return [f"--user={getpass.getuser()}", f"--datadir={home}/data", f"--tmpdir={home}", f"--socket={home}/socket"]
