"""Read a data node's system files, from which NDB restarts (``ndb_print_sys_file`` prints them).

``DBDIH/P0.sysfile`` is written at each global checkpoint. It consists of little-endian 32-bit words:

* Header: magic (2 words), highest node id, length, number of per-node GCIs, node group data (2 words), restart bits,
  restart count, oldest kept GCI, oldest and newest restorable GCI, last local checkpoint id.
* One bit per node.
* Four bits per node: three for its status, and one that is set if it has its own GCI.
* Those per-node GCIs.

``NDBCNTR/P0.sysfile`` records whether the node can be restored from its own files. During a node restart it cannot.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Files

MAGIC = b"NDBSYSF2"
HEADER_WORDS = 13
# Indexes of words in the header.
HIGHEST_NODE_ID = 2
GCI_COUNT = 4
RESTART_BITS = 7
NEWEST_GCI = 11
# A restart bit: the cluster's initial start has not completed.
INITIAL_START_ONGOING = 1
# A node's status.
ACTIVE = 0
DOWN = 1
MAX_DATA_NODE_ID = 144
# A node may be this many global checkpoints behind without counting as down. In a crash, the last checkpoint may have
# reached only some of the nodes.
GCI_TOLERANCE = 1


class Sysfile:
    """*last* maps node ids to their last GCI. *down* holds the ids that were down at the newest checkpoint."""

    __slots__ = ("down", "last")

    def __init__(self, last: dict[int, int], down: frozenset[int] = frozenset()) -> None:
        self.last = last
        self.down = down


def decode(data: bytes) -> Sysfile | None:
    """Parse ``DBDIH/P0.sysfile``. Return None if it is invalid or truncated."""
    if len(data) < 4 * HEADER_WORDS or data[:8] != MAGIC:
        return None
    words = [int.from_bytes(data[at : at + 4], "little") for at in range(0, len(data) - 3, 4)]
    max_node_id = words[HIGHEST_NODE_ID]
    status_offset = HEADER_WORDS + (max_node_id + 31) // 32
    gci_offset = status_offset + (max_node_id * 4 + 31) // 32
    if not 0 < max_node_id <= MAX_DATA_NODE_ID or len(words) < gci_offset + words[GCI_COUNT]:
        return None
    if words[RESTART_BITS] & INITIAL_START_ONGOING:
        return Sysfile({})
    last: dict[int, int] = {}
    down = set()
    for node in range(1, max_node_id + 1):
        bits = words[status_offset + (node - 1) // 8] >> ((node - 1) % 8 * 4) & 15
        gci = words[NEWEST_GCI]
        if bits & 8:
            if gci_offset >= len(words):
                return None
            gci = words[gci_offset]
            gci_offset += 1
        if bits & 7 in (ACTIVE, DOWN):
            last[node] = gci
        # Also count a node as down if its last checkpoint is old. NDB updates a node's status only with the next local
        # checkpoint, which can take hours on an idle cluster.
        if bits & 7 == DOWN or (bits & 7 == ACTIVE and gci < words[NEWEST_GCI] - GCI_TOLERANCE):
            down.add(node)
    return Sysfile(last, frozenset(down))


def read(files: Files, directory: str, node: int) -> Sysfile:
    """Return the newer of the two system files of node id *node*. It is empty if there is no data to restore.

    Raises ValueError or OSError if there is data, but its system files cannot be read.
    """
    file_system = f"{directory}/ndb_{node}_fs"
    newest = Sysfile({})
    damaged_path = ""
    has_sysfile = False
    for disk in ("D1", "D2"):
        path = f"{file_system}/{disk}/DBDIH/P0.sysfile"
        try:
            system = decode(files.read(path))
        except FileNotFoundError:
            continue
        has_sysfile = True
        if system is None:
            damaged_path = path
        elif system.last.get(node, 0) > newest.last.get(node, 0):
            newest = system
    if not newest.last and damaged_path:
        raise ValueError(f"{damaged_path} cannot be read")
    if not has_sysfile and _has_tables(files, file_system):
        # Refuse tables without a system file. NDB would take the missing file for an initial start, and erase the
        # directory.
        raise ValueError(f"{file_system} has tables but no DBDIH/P0.sysfile")
    return newest if _is_restorable(files, file_system) else Sysfile({})


def foreign_file_systems(files: Files, directory: str, node: int) -> list[str]:
    """Return the ``ndb_ID_fs`` directories of other node ids, unless *node* has its own in *directory*."""
    try:
        names = [name for name in files.listdir(directory) if name.startswith("ndb_") and name.endswith("_fs")]
    except FileNotFoundError:
        return []
    return [] if f"ndb_{node}_fs" in names else sorted(names)


def _has_tables(files: Files, file_system: str) -> bool:
    """Return whether the node's file system has a local checkpoint or a table's fragment list."""
    for directory in ("LCP/0", "LCP/1", "D1/DBDIH", "D2/DBDIH"):
        try:
            if files.listdir(f"{file_system}/{directory}"):
                return True
        except FileNotFoundError:
            continue
    return False


def _is_restorable(files: Files, file_system: str) -> bool:
    """Return whether the node can be restored from its own files. If no file records this, assume that it can."""
    for disk in ("D1", "D2"):
        try:
            data = files.read(f"{file_system}/{disk}/NDBCNTR/P0.sysfile")
        except FileNotFoundError:
            continue
        if len(data) >= 8:
            return data[4:8] == b"\0\0\0\0"
    return True
