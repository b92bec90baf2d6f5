"""Read ``ndb_ID_error.log``. A data node reports why it exits only there, and not in its output."""

from __future__ import annotations


def find_error(text: str, pid: int) -> str:
    """Return the error of process *pid* as one line, or "" if it has none. The file is a ring of entries."""
    for entry in text.split("***EOM***"):
        fields = {name: value.strip() for name, _, value in (line.partition(": ") for line in entry.splitlines())}
        if fields.get("Pid", "").partition(" ")[0] == str(pid):
            return f"{fields.get('Error data', '')}: {fields.get('Message', '')} (error {fields.get('Error', '')})"
    return ""
