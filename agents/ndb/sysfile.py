"""What a data node's own directory says about the cluster's last hours: NDB's system files, read only.

With each global checkpoint every data node writes up to which one everything can be restored, and for each data node
whether it took part, or which checkpoint was its last. It is what NDB itself restarts from (``ndb_print_sys_file``
prints it). Layout, in words of 32 bits: a mark of two words, the highest node id, the length, the number of separate
checkpoints, two words about node groups, restart bits, a count of restarts, the oldest kept, the oldest and the newest
restorable checkpoint, the number of the last local checkpoint; a bit for each node; four bits for each node (three say
what it is, the fourth that it has a separate checkpoint); those checkpoints.

A second, small file says whether this node's data suffice to start from: not while it is being brought up to date.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Files

MARK = b"NDBSYSF2"
HEAD = 13
RESTART_BITS, NEWEST = 7, 11
# Of the restart bits: the directory was begun, and the first start of its cluster has not come to its end.
BEGUN = 1
ACTIVE, DOWN = 0, 1
MOST_NODES = 144


class System:
    """What one data node knows. *last* has the last global checkpoint of each data node that has any.

    *down* are those that were away when the newest of them was made.
    """

    __slots__ = ("down", "last")

    def __init__(self, last: dict[int, int], down: frozenset[int] = frozenset()) -> None:
        self.last = last
        self.down = down


def decode(data: bytes) -> System | None:
    """What a system file says; None for anything that is none, or is cut off."""
    if len(data) < 4 * HEAD or data[:8] != MARK:
        return None
    words = [int.from_bytes(data[at : at + 4], "little") for at in range(0, len(data) - 3, 4)]
    nodes = words[2]
    kinds = HEAD + (nodes + 31) // 32
    separate = kinds + (nodes * 4 + 31) // 32
    if not 0 < nodes <= MOST_NODES or len(words) < separate + words[4]:
        return None
    if words[RESTART_BITS] & BEGUN:
        return System({})
    last: dict[int, int] = {}
    down = set()
    for node in range(1, nodes + 1):
        bits = words[kinds + (node - 1) // 8] >> ((node - 1) % 8 * 4) & 15
        reached = words[NEWEST]
        if bits & 8:
            if separate >= len(words):
                return None
            reached = words[separate]
            separate += 1
        if bits & 7 in (ACTIVE, DOWN):
            last[node] = reached
        if bits & 7 == DOWN:
            down.add(node)
    return System(last, frozenset(down))


def read(files: Files, folder: str, node: int) -> System:
    """What data node *node* keeps below its directory *folder*; no checkpoints where that holds no data to start from.

    Raises ValueError where there are data, and they cannot be read.
    """
    own = f"{folder}/ndb_{node}_fs"
    found = System({})
    unread = ""
    has_sysfile = False
    for disk in ("D1", "D2"):
        path = f"{own}/{disk}/DBDIH/P0.sysfile"
        try:
            system = decode(files.read(path))
        except FileNotFoundError:
            continue
        has_sysfile = True
        if system is None:
            unread = path
        elif system.last.get(node, 0) > found.last.get(node, 0):
            found = system
    if not found.last and unread:
        raise ValueError(f"{unread} cannot be read")
    if not has_sysfile and _has_tables(files, own):
        # NDB would take this for an initial start, and erase the directory.
        raise ValueError(f"{own} has tables but no DBDIH/P0.sysfile")
    return found if _suffices(files, own) else System({})


def strangers(files: Files, folder: str, node: int) -> list[str]:
    """The directories of other data nodes below *folder*, if *node* has none of its own there."""
    try:
        found = [name for name in files.listdir(folder) if name.startswith("ndb_") and name.endswith("_fs")]
    except FileNotFoundError:
        return []
    return [] if f"ndb_{node}_fs" in found else sorted(found)


def _has_tables(files: Files, own: str) -> bool:
    """Return whether the node's file system has a local checkpoint or a table's fragment list."""
    for directory in ("LCP/0", "LCP/1", "D1/DBDIH", "D2/DBDIH"):
        try:
            if files.listdir(f"{own}/{directory}"):
                return True
        except FileNotFoundError:
            continue
    return False


def _suffices(files: Files, own: str) -> bool:
    """Whether the node can be restored from its own data alone. Without a word about it, it can."""
    for disk in ("D1", "D2"):
        try:
            data = files.read(f"{own}/{disk}/NDBCNTR/P0.sysfile")
        except FileNotFoundError:
            continue
        if len(data) >= 8:
            return data[4:8] == b"\0\0\0\0"
    return True
