"""Read ``ndb_ID_error.log``. A data node reports why it exits only there, and not in its output."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorate.lib.system.host import Files


def read_error(files: Files, datadir: str, node_id: int, pid: int) -> str:
    """Return the error of process *pid* as one line, or "" if it has none. The file is a ring of entries."""
    try:
        text = files.read(f"{datadir}/ndb_{node_id}_error.log").decode("utf-8", "replace")
    except OSError:
        return ""
    for entry in text.split("***EOM***"):
        fields = {name: value.strip() for name, _, value in (line.partition(": ") for line in entry.splitlines())}
        if fields.get("Pid", "").partition(" ")[0] == str(pid):
            return f"{fields.get('Error data', '')}: {fields.get('Message', '')} (error {fields.get('Error', '')})"
    return ""
