"""Files of an NDB data node."""

from __future__ import annotations


def sysfile(newest: int, *, down: dict[int, int] | None = None, marked_down: bool = True) -> bytes:
    """Return ``DBDIH/P0.sysfile`` for data nodes 11 to 13, in the format of NDB 9.7. *down* maps ids to GCIs.

    Until the next local checkpoint, those nodes are not *marked_down*.
    """
    down = down or {}
    kinds = [3] * 10 + [8 + marked_down if node in down else 0 for node in (11, 12, 13)]
    words = [0] * 2
    for at, kind in enumerate(kinds):
        words[at // 8] |= kind << (at % 8 * 4)
    head = [13, 0, len(down), 0, 3, 0, 4, newest - 9, newest - 9, newest, 2, 0]
    return b"NDBSYSF2" + b"".join(word.to_bytes(4, "little") for word in [*head, *words, *down.values(), 0])
