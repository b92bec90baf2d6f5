"""Read ``ndb_ID_error.log``. A data node reports why it exits only there, and not in its output."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from quorate.lib.system.host import Files

# A starting data node exits with this error when another one fails.
PEER_FAILED = "2308"


class DataNodeExit(NamedTuple):
    """Why a data node has exited: NDB's error *code*, and one line of *text*. Both are "" if it has logged no error."""

    code: str = ""
    text: str = ""


def read_error(files: Files, datadir: str, node_id: int, pid: int) -> DataNodeExit:
    """Return the error of process *pid*. The file is a ring of entries."""
    try:
        text = files.read(f"{datadir}/ndb_{node_id}_error.log").decode("utf-8", "replace")
    except OSError:
        return DataNodeExit()
    for entry in text.split("***EOM***"):
        fields = {name: value.strip() for name, _, value in (line.partition(": ") for line in entry.splitlines())}
        if fields.get("Pid", "").partition(" ")[0] == str(pid):
            code = fields.get("Error", "")
            return DataNodeExit(code, f"{fields.get('Error data', '')}: {fields.get('Message', '')} (error {code})")
    return DataNodeExit()
