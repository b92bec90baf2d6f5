"""What a data directory says of itself: Galera's own files in it, and the agent's notes beside it.

``grastate.dat`` has the position of data whose server ended in good order. ``gvwstate.dat`` is there while a server
runs and after a crash, and has the members of its last primary component. Galera writes both, and documents them. The
notes are beside the directory, because a state transfer empties it.
"""

from __future__ import annotations

from quorate.agents.galera.election import NO_UUID

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Files

# Enough of a UUID to tell the members of one component: an attribute of the cluster need not be longer than it must.
ID_LENGTH = 13


# What a server needs to come up: its space for temporary tables, which it gives back when it ends, and a little more.
ROOM = 16 * 1024 * 1024
# The beginning of the log in which a server notes transactions between its engines.
TC_LOG, TC_LOG_MAGIC = "tc.log", b"\xfe\x23\x05\x74"
# Directories that mariadb-install-db, or the file system, creates in a datadir.
SYSTEM_DIRECTORIES = ("mysql", "performance_schema", "sys", "lost+found")


class Saved:
    """``grastate.dat``. *uuid* is :data:`NO_UUID` while a change of tables is under way, and in an incomplete copy."""

    __slots__ = ("safe", "seqno", "uuid")

    def __init__(self, uuid: str = NO_UUID, seqno: int = -1, safe: bool = False) -> None:
        self.uuid = uuid
        self.seqno = seqno
        self.safe = safe


class Data:
    """The files of the data directory *path*, which belongs to *user*."""

    __slots__ = ("_files", "_path", "_user")

    def __init__(self, files: Files, path: str, user: str) -> None:
        self._files = files
        self._path = path.rstrip("/")
        self._user = user

    def saved(self) -> Saved | None:
        """Parse ``grastate.dat``. Return None if it is missing or damaged, which says nothing about the data."""
        fields = dict(_pairs(self._read("/grastate.dat") or ""))
        position = parse_position(fields.get("uuid", ""), fields.get("seqno", ""))
        # The flag is the last line: without it, the seqno may have lost digits.
        safe = fields.get("safe_to_bootstrap")
        return Saved(*position, safe == "1") if position and safe in ("0", "1") else None

    def _write_saved(self, saved: Saved) -> None:
        text = (
            f"# GALERA saved state\nversion: 2.1\nuuid:    {saved.uuid}\nseqno:   {saved.seqno}\n"
            f"safe_to_bootstrap: {saved.safe:d}\n"
        )
        self._files.write(f"{self._path}/grastate.dat", text.encode(), 0o640, user=self._user)

    def bless(self, uuid: str, seqno: int) -> None:
        """Prepare the files for a bootstrap from *uuid*:*seqno*.

        Galera refuses to bootstrap without ``safe_to_bootstrap``, and creates a new cluster if the file has no UUID.
        """
        # MariaDB resets InnoDB's copy of the position during a bootstrap.
        self._files.write(f"{self._path}.position", f"{uuid} {seqno}\n".encode())
        saved = self.saved()
        self._write_saved(Saved(uuid, saved.seqno if saved and saved.uuid == uuid else -1, safe=True))
        self._files.remove(f"{self._path}.joining")
        self.forget_view()

    def blessed(self) -> tuple[str, int] | None:
        """Return the position of a bootstrap that was prepared but not seen to finish."""
        text = self._read(".position") or ""
        uuid, _, seqno = text.strip().partition(" ")
        return parse_position(uuid, seqno) if text.endswith("\n") else None

    def clear_safe_to_bootstrap(self) -> None:
        """Record that another node has a later primary component."""
        saved = self.saved()
        if saved and saved.safe:
            self._write_saved(Saved(saved.uuid, saved.seqno))

    @property
    def initialised(self) -> bool:
        """Whether the system database exists."""
        return self._files.exists(f"{self._path}/mysql")

    def has_user_data(self) -> bool:
        """Return whether there is any database that ``mariadb-install-db`` did not create. Raises OSError."""
        for name in self._files.listdir(self._path):
            if name in SYSTEM_DIRECTORIES or name.startswith("."):
                continue
            try:
                entries = self._files.listdir(f"{self._path}/{name}")
            except NotADirectoryError:
                continue
            except OSError:
                return True
            if entries and (name, entries) != ("test", ["db.opt"]):
                return True
        return False

    def last_cluster(self) -> str:
        """Return the UUID of the cluster that this node last joined or ran in, or :data:`NO_UUID`."""
        for note in (".joining", ".cluster"):
            if is_uuid(uuid := (self._read(note) or "").strip()):
                return uuid
        return NO_UUID

    def discard(self, uuid: str) -> None:
        """Mark the data, which belongs to cluster *uuid*, as an incomplete copy that the next SST may overwrite."""
        self.begin_join(uuid)
        self._write_saved(Saved())
        # Its write sets must never be served to another node by IST.
        self._files.remove(f"{self._path}/galera.cache")

    # --- a full disk

    @property
    def crowded(self) -> bool:
        """Whether the disk has no room for a server that is started."""
        return self._files.free(self._path) + self._files.size(f"{self._path}/ibtmp1") < ROOM

    def set_torn_log_aside(self) -> str:
        """Where the log is now that a server could not begin for want of room; empty when there is no such log.

        It holds no transaction, and no server comes up beside it. An older one that was set aside is replaced.
        """
        path = f"{self._path}/{TC_LOG}"
        try:
            if self._files.head(path, len(TC_LOG_MAGIC)) == TC_LOG_MAGIC:
                return ""
        except FileNotFoundError:
            return ""
        self._files.rename(path, f"{path}.set-aside")
        return f"{path}.set-aside"

    # --- who was in the last primary component

    def view(self) -> tuple[str, ...]:
        """Who was in the server's last primary component, itself first; empty when that is not known."""
        if self.joining:
            # Those that are sent a copy are members as well, and may have been the only ones that were left.
            return ()
        name = "/gvwstate.dat" if self._files.exists(f"{self._path}/gvwstate.dat") else ".view"
        own, members = _component(self._read(name) or "")
        # The rest of an id changes with each start of its server, which writes its former view down again.
        mine, known = own[:ID_LENGTH], {member[:ID_LENGTH] for member in members}
        return (mine, *sorted(known - {mine})) if mine else ()

    def member(self) -> str:
        """The id by which the peers knew the last server, if it left without a word: else it takes the file away."""
        return _component(self._read("/gvwstate.dat") or "")[0]

    def members(self) -> tuple[str, ...]:
        """The ids of those in the running server's primary component."""
        return _component(self._read("/gvwstate.dat") or "")[1]

    def keep_view(self) -> None:
        """For a server outside the primary component that is about to end in good order, and to take its file away."""
        if text := self._read("/gvwstate.dat"):
            self._files.write(f"{self._path}.view", text.encode())

    def forget_view(self) -> None:
        """There is a later component: others run. Nor may this server found one by itself with those of its last."""
        self._files.remove(f"{self._path}/gvwstate.dat")
        self._files.remove(f"{self._path}.view")

    # --- a join under way

    @property
    def joining(self) -> bool:
        """Whether the data may be an incomplete copy of a peer's."""
        return self._files.exists(f"{self._path}.joining")

    def begin_join(self, uuid: str) -> None:
        """Prepare the files for joining cluster *uuid*."""
        self.forget_view()
        self.clear_safe_to_bootstrap()
        if self.saved() is None:
            # Galera aborts on some damaged files. Without one, it requests an SST.
            self._files.remove(f"{self._path}/grastate.dat")
        self._files.write(f"{self._path}.joining", uuid.encode())
        self._files.remove(f"{self._path}.position")

    def found_running(self, uuid: str) -> None:
        """Record that the server is a member of cluster *uuid*."""
        for note in ("joining", "position", "view"):
            self._files.remove(f"{self._path}.{note}")
        if self.last_cluster() != uuid:
            try:
                self._files.write(f"{self._path}.cluster", uuid.encode())
            except OSError:
                # Without the record, unreadable data needs the operator's approval before an SST.
                self._files.remove(f"{self._path}.cluster")

    def _read(self, name: str) -> str | None:
        """Return the content of a state file, or None if it is missing or unreadable."""
        try:
            return self._files.read(f"{self._path}{name}").decode("utf-8", "replace")
        except OSError:
            return None


def is_uuid(text: str) -> bool:
    return [len(part) for part in text.split("-")] == [8, 4, 4, 4, 12] and not text.strip("0123456789abcdef-")


def parse_position(uuid: str, seqno: str) -> tuple[str, int] | None:
    """Return the UUID and seqno, or None unless they form a valid Galera position."""
    numbered = seqno.isascii() and seqno.isdecimal() and len(seqno) < 19 and uuid != NO_UUID
    return (uuid, int(seqno)) if is_uuid(uuid) and (numbered or seqno == "-1") else None


def _component(text: str) -> tuple[str, tuple[str, ...]]:
    """Return the server's own id and all members' ids from ``gvwstate.dat``; both are empty if it is damaged.

    A file that lost a member would prove, wrongly, that this member has nothing newer. The ids are also passed to
    attrd and used in SQL on other nodes, so only UUIDs are accepted.
    """
    lines = text.splitlines()
    if len(lines) < 6 or lines[-1] != "#vwend":
        return "", ()
    found = _pairs(text)
    if [key for key, _ in found] != ["my_uuid", "view_id", "bootstrap", *["member"] * (len(lines) - 5)]:
        return "", ()
    own, members = found[0][1], tuple(value for _, value in found[3:])
    return (own, members) if own in members and all(map(is_uuid, members)) else ("", ())


def _pairs(text: str) -> list[tuple[str, str]]:
    """Key and first word of the value of each line ``key: value``."""
    found = []
    for line in text.splitlines():
        key, _, value = line.partition(":")
        words = value.split()
        if words:
            found.append((key, words[0]))
    return found
