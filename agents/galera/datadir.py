"""Read and prepare Galera's state files in a datadir, and keep the agent's persistent markers in step with them.

``grastate.dat`` holds the position after a clean shutdown. ``gvwstate.dat`` lists the members of the last primary
component. It exists while the server is running and after a crash.
"""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.galera.state import (
    BEFORE_JOIN,
    BOOTSTRAP_POSITION,
    DIVERGED,
    JOINING,
    LAST_CLUSTER,
    LAST_VIEW,
    NO_UUID,
    DatadirMarkers,
    read_text,
)
from quorate.lib.ocf.declare import ServiceFile

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Files

# Length of the UUID prefix that identifies a member in a node attribute.
ID_LENGTH = 13
# A starting server needs space for its temporary tablespace (ibtmp1, freed on shutdown), plus a margin.
MIN_FREE_BYTES = 16 * 1024 * 1024
# The transaction coordinator log, and the first bytes of a valid one.
TC_LOG = "tc.log"
TC_LOG_MAGIC = b"\xfe\x23\x05\x74"
# Directories that mariadb-install-db, or the file system, creates in a datadir.
SYSTEM_DIRECTORIES = ("mysql", "performance_schema", "sys", "lost+found")
# Galera also writes these files while it only waits for a state transfer, so a change in them does not show progress.
GALERA_FILES = ("galera.cache", "gcache.page.", "gvwstate.dat", "grastate.dat")
# Entries of the datadir that hold no database data, and that only root may be able to read. mariadb-upgrade records its
# last run in the two upgrade_info files.
NO_DATA = ("lost+found", "mysql_upgrade_info", "mariadb_upgrade_info")
INNODB_FILES = ("ibdata", "ib_logfile", "undo")

GRASTATE = ServiceFile(
    "{datadir}/grastate.dat",
    purpose="Galera's saved position. The agent sets or clears `safe_to_bootstrap`, and restores a lost position.",
    lifetime="As long as the data.",
    if_lost="The agent reads the position from InnoDB.",
)


class Grastate:
    """The content of ``grastate.dat``. *uuid* is :data:`NO_UUID` during a DDL statement or an SST."""

    __slots__ = ("safe", "seqno", "uuid")

    def __init__(self, uuid: str = NO_UUID, seqno: int = -1, safe: bool = False) -> None:
        self.uuid = uuid
        self.seqno = seqno
        self.safe = safe


class Datadir:
    """The data directory at *path*, owned by system user *user*. Methods that write raise OSError."""

    def __init__(self, files: Files, path: str, user: str) -> None:
        self.path = path.rstrip("/")
        self._files = files
        self._user = user
        self._grastate_path = GRASTATE.path(datadir=self.path)
        self._markers = DatadirMarkers(files, self.path)

    def grastate(self) -> Grastate | None:
        """Parse ``grastate.dat``. Return None if it is missing or damaged, which says nothing about the data."""
        fields = dict(_pairs(read_text(self._files, self._grastate_path)))
        position = parse_position(fields.get("uuid", ""), fields.get("seqno", ""))
        # safe_to_bootstrap is the last line of the file. If that line is missing, the file is truncated, and the seqno
        # may have lost digits.
        safe = fields.get("safe_to_bootstrap")
        return Grastate(*position, safe=safe == "1") if position and safe in ("0", "1") else None

    @property
    def has_grastate(self) -> bool:
        """Whether ``grastate.dat`` exists, even if it is damaged."""
        return self._files.exists(self._grastate_path)

    def _write_grastate(self, grastate: Grastate) -> None:
        text = (
            f"# GALERA saved state\nversion: 2.1\nuuid:    {grastate.uuid}\nseqno:   {grastate.seqno}\n"
            f"safe_to_bootstrap: {grastate.safe:d}\n"
        )
        self._files.write(self._grastate_path, text.encode(), 0o640, user=self._user)

    def prepare_bootstrap(self, uuid: str, seqno: int) -> None:
        """Prepare the files for a bootstrap from *uuid*:*seqno*.

        Galera refuses to bootstrap without ``safe_to_bootstrap``, and creates a new cluster if the file has no UUID.
        """
        # Save the position in a marker too, because MariaDB resets InnoDB's copy of the position during a bootstrap.
        self._markers.write(BOOTSTRAP_POSITION, f"{uuid} {seqno}\n")
        grastate = self.grastate()
        self._write_grastate(Grastate(uuid, grastate.seqno if grastate and grastate.uuid == uuid else -1, safe=True))
        self._markers.remove(JOINING, BEFORE_JOIN)
        self.forget_view()

    def pending_bootstrap(self) -> tuple[str, int] | None:
        """Return the position of a bootstrap that was prepared but not seen to finish."""
        text = self._markers.read(BOOTSTRAP_POSITION)
        uuid, _, seqno = text.strip().partition(" ")
        return parse_position(uuid, seqno) if text.endswith("\n") else None

    def clear_safe_to_bootstrap(self) -> None:
        """Clear ``safe_to_bootstrap`` in ``grastate.dat``, because another node has a later primary component."""
        grastate = self.grastate()
        if grastate and grastate.safe:
            self._write_grastate(Grastate(grastate.uuid, grastate.seqno))

    def was_alone(self, uuid: str, seqno: int) -> bool:
        """Return whether a server, last at *uuid*:*seqno*, may have committed as the only member of a component.

        Galera sets ``safe_to_bootstrap`` on such a server. :meth:`prepare_bootstrap` also sets the flag, although the
        server may never run.
        """
        grastate = self.grastate()
        return bool(grastate and grastate.safe) and seqno >= 0 and self.pending_bootstrap() != (uuid, seqno)

    def divergence(self) -> str:
        """Return why the data may have transactions that the peers lack, or ""."""
        if not self._markers.exists(DIVERGED):
            return ""
        return "".join(filter(str.isprintable, self._markers.read(DIVERGED)))[:80] or "its data has diverged"

    def mark_diverged(self, cause: str) -> None:
        if not self.divergence():
            self._markers.write(DIVERGED, f"{cause}\n")

    @property
    def initialised(self) -> bool:
        """Whether the system database exists."""
        return self._files.exists(f"{self.path}/mysql")

    def has_user_data(self) -> bool:
        """Return whether there is any database that ``mariadb-install-db`` did not create. Raises OSError."""
        for name in self._files.listdir(self.path):
            if name in SYSTEM_DIRECTORIES or name.startswith("."):
                continue
            try:
                entries = self._files.listdir(f"{self.path}/{name}")
            except NotADirectoryError:
                continue
            except OSError:
                return True
            if entries and (name, entries) != ("test", ["db.opt"]):
                return True
        return False

    def last_cluster(self) -> str:
        """Return the UUID of the cluster that this node last joined or ran in, or :data:`NO_UUID`."""
        recorded = self._markers.read(JOINING).strip(), self._markers.read(LAST_CLUSTER).strip()
        return next(filter(is_uuid, recorded), NO_UUID)

    def entries(self) -> list[str]:
        """Return the paths of all data that an SST would replace. Raises OSError."""
        names = [name for name in self._files.listdir(self.path) if name not in NO_DATA and not name.endswith(".pem")]
        return [f"{self.path}/{name}" for name in sorted(names)]

    def reset(self) -> None:
        """Mark the emptied directory as waiting for an SST. Otherwise it would count as an unmounted volume."""
        self.begin_join(NO_UUID)
        self._write_grastate(Grastate())
        self._markers.remove(LAST_CLUSTER, DIVERGED)

    # --- full disk

    @property
    def disk_full(self) -> bool:
        """Whether there is too little free space to start a server."""
        return self._files.free(self.path) + self._files.size(f"{self.path}/ibtmp1") < MIN_FREE_BYTES

    def move_truncated_tc_log(self) -> str:
        """Rename a ``tc.log`` that a full disk left without a header. Return the new path, or "" if there is none.

        Such a file holds no transactions, but prevents the server from starting. An earlier renamed copy is replaced.
        """
        path = f"{self.path}/{TC_LOG}"
        try:
            if self._files.head(path, len(TC_LOG_MAGIC)) == TC_LOG_MAGIC:
                return ""
        except FileNotFoundError:
            return ""
        self._files.rename(path, f"{path}.set-aside")
        return f"{path}.set-aside"

    # --- the last primary view

    def view(self) -> tuple[str, ...]:
        """Return the shortened member UUIDs of the last primary component, our own first. Empty if unknown."""
        if self.joining:
            # A joining server becomes a member before it has the data, so its saved view does not show which data it
            # has.
            return ()
        exists = self._files.exists(f"{self.path}/gvwstate.dat")
        own, members = _parse_gvwstate(self._gvwstate() if exists else self._markers.read(LAST_VIEW))
        # Use only the prefix of the member UUID, because each restart changes the rest of the UUID and rewrites the old
        # view.
        own_id = own[:ID_LENGTH]
        ids = {member[:ID_LENGTH] for member in members}
        return (own_id, *sorted(ids - {own_id})) if own_id else ()

    def member(self) -> str:
        """Return the server's member UUID. It is empty after a clean shutdown, which deletes ``gvwstate.dat``."""
        own, _ = _parse_gvwstate(self._gvwstate())
        return own

    def members(self) -> tuple[str, ...]:
        """Return the member UUIDs of the running server's primary component."""
        _, members = _parse_gvwstate(self._gvwstate())
        return members

    def view_was_forced(self) -> bool:
        """Return whether an operator made the running server's component primary with ``pc.bootstrap``."""
        return ("bootstrap", "1") in _pairs(self._gvwstate())

    def save_view(self) -> None:
        """Copy ``gvwstate.dat``, because a clean shutdown deletes it even on a non-primary node."""
        if text := self._gvwstate():
            self._markers.write(LAST_VIEW, text)

    def forget_view(self) -> None:
        """Delete the view once a later primary component exists. This also keeps ``pc.recovery`` from restoring it."""
        self._files.remove(f"{self.path}/gvwstate.dat")
        self._markers.remove(LAST_VIEW)

    def _gvwstate(self) -> str:
        return read_text(self._files, f"{self.path}/gvwstate.dat")

    # --- joining

    @property
    def joining(self) -> bool:
        """Whether a join has not finished, so that the data may be an incomplete SST."""
        return self._markers.exists(JOINING)

    def last_change(self) -> float:
        """Return when a state transfer last changed a file (Unix time), or 0 if that is unknown."""
        try:
            return self._files.newest(self.path, ignore=GALERA_FILES)
        except OSError:
            return 0.0

    def begin_join(self, uuid: str, seqno: int = -1) -> None:
        """Prepare the files for joining cluster *uuid*. Pass the data's *seqno* to allow :meth:`untouched_position`."""
        if seqno >= 0:
            self._markers.write(BEFORE_JOIN, f"{uuid} {seqno} {self._digest()}\n")
        else:
            self._markers.remove(BEFORE_JOIN)
        self.forget_view()
        self.clear_safe_to_bootstrap()
        if self.grastate() is None:
            # Delete a damaged grastate.dat, because Galera aborts on some damaged files. Without the file, Galera
            # requests an SST.
            self._files.remove(self._grastate_path)
        self._markers.write(JOINING, uuid)
        self._markers.remove(BOOTSTRAP_POSITION)

    def untouched_position(self) -> tuple[str, int] | None:
        """Return the position at which the unfinished join began, if no SST has removed or added a file since.

        Galera erases the position from ``grastate.dat`` when it requests a transfer, even an IST. MariaDB opens its
        storage engines after that, so a mistake in the configuration makes intact data look like an incomplete SST.
        """
        fields = self._markers.read(BEFORE_JOIN).split()
        if len(fields) != 3:
            return None
        uuid, seqno, digest = fields
        return parse_position(uuid, seqno) if digest == self._digest() else None

    def restore_position(self, uuid: str, seqno: int) -> None:
        """Write a position that InnoDB has reported to ``grastate.dat``, which has lost it."""
        self._write_grastate(Grastate(uuid, seqno))

    def _digest(self) -> str:
        """Return a digest of the names of InnoDB's own files and of the files in the databases."""
        import hashlib

        names = []
        for name in sorted(set(self._files.listdir(self.path)) - {"lost+found"}):
            if name.startswith(INNODB_FILES):
                names.append(name)
            else:
                try:
                    names += [f"{name}/{entry}" for entry in sorted(self._files.listdir(f"{self.path}/{name}"))]
                except OSError:
                    continue
        return hashlib.sha256(repr(names).encode("utf-8", "backslashreplace")).hexdigest()

    def mark_running(self, uuid: str) -> None:
        """Record that the server is a member of cluster *uuid*."""
        self._markers.remove(BEFORE_JOIN, JOINING, BOOTSTRAP_POSITION, LAST_VIEW)
        if self.last_cluster() != uuid:
            try:
                self._markers.write(LAST_CLUSTER, uuid)
            except OSError:
                # If the cluster's UUID cannot be recorded, remove the old record. Without a record, an SST overwrites
                # unreadable data only with the operator's approval.
                self._markers.remove(LAST_CLUSTER)


def is_uuid(text: str) -> bool:
    return [len(part) for part in text.split("-")] == [8, 4, 4, 4, 12] and not text.strip("0123456789abcdef-")


def parse_position(uuid: str, seqno: str) -> tuple[str, int] | None:
    """Return the UUID and seqno, or None unless they form a valid Galera position."""
    numbered = seqno.isascii() and seqno.isdecimal() and len(seqno) < 19 and uuid != NO_UUID
    return (uuid, int(seqno)) if is_uuid(uuid) and (numbered or seqno == "-1") else None


def _parse_gvwstate(text: str) -> tuple[str, tuple[str, ...]]:
    """Return the server's own id and all members' ids from ``gvwstate.dat``; both are empty if it is damaged.

    A file that lost a member would prove, wrongly, that this member has nothing newer. The ids are also passed to
    attrd and used in SQL on other nodes, so only UUIDs are accepted.
    """
    lines = text.splitlines()
    if len(lines) < 6 or lines[-1] != "#vwend":
        return "", ()
    pairs = _pairs(text)
    if [key for key, _ in pairs] != ["my_uuid", "view_id", "bootstrap", *["member"] * (len(lines) - 5)]:
        return "", ()
    own = dict(pairs)["my_uuid"]
    members = tuple(value for key, value in pairs if key == "member")
    return (own, members) if own in members and all(map(is_uuid, members)) else ("", ())


def _pairs(text: str) -> list[tuple[str, str]]:
    """Return the key and the first token of the value for each ``key: value`` line."""
    pairs = []
    for line in text.splitlines():
        key, _, value = line.partition(":")
        tokens = value.split()
        if tokens:
            pairs.append((key, tokens[0]))
    return pairs
