"""What a data directory says of itself: Galera's own files in it, and the agent's notes beside it.

``grastate.dat`` has the position of data whose server ended in good order. ``gvwstate.dat`` is there while a server
runs and after a crash, and has the members of its last primary component. Galera writes both, and documents them. The
notes are beside the directory, because a state transfer empties it.
"""

from __future__ import annotations

from quorate.agents.galera_election import NO_UUID

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.host import Files

# Enough of a UUID to tell the members of one component: an attribute of the cluster need not be longer than it must.
ID_LENGTH = 13


# What a server needs to come up: its space for temporary tables, which it gives back when it ends, and a little more.
ROOM = 16 * 1024 * 1024
# The beginning of the log in which a server notes transactions between its engines.
TC_LOG, TC_LOG_MAGIC = "tc.log", b"\xfe\x23\x05\x74"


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
        """None for a data directory that never belonged to a cluster."""
        text = self._read("/grastate.dat")
        if text is None:
            return None
        found = Saved()
        for key, value in _pairs(text):
            if key == "uuid":
                found.uuid = value
            elif key == "seqno" and value.lstrip("-").isdigit():
                found.seqno = int(value)
            elif key == "safe_to_bootstrap":
                found.safe = value == "1"
        return found

    def bless(self, uuid: str, seqno: int) -> None:
        """Tell the server that it may bootstrap the history *uuid*, which it does from the position *seqno*.

        It refuses where another node had left last, and begins a history of its own where it finds no UUID.
        """
        text = self._read("/grastate.dat")
        if text is None:
            return
        given = {"safe_to_bootstrap": "1", "uuid": uuid}
        lines = [
            f"{key}: {given[key]}" if (key := line.partition(":")[0]) in given else line for line in text.splitlines()
        ]
        self._files.write(f"{self._path}/grastate.dat", ("\n".join(lines) + "\n").encode(), 0o640, user=self._user)
        # A server that founds a component forgets what InnoDB knew of its position, until the first member is in.
        self._files.write(f"{self._path}.position", f"{uuid} {seqno}".encode())

    def blessed(self) -> tuple[str, int] | None:
        """The position of a server that was to bootstrap, and has not been seen to run since."""
        words = (self._read(".position") or "").split()
        return (words[0], int(words[1])) if len(words) == 2 else None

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
        own, members = _component(self._read("/gvwstate.dat") or self._read(".view") or "")
        # The rest of an id changes with each start of its server, which writes its former view down again.
        mine, known = own[:ID_LENGTH], {member[:ID_LENGTH] for member in members}
        return (mine, *sorted(known - {mine})) if mine and mine in known else ()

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

    def begin_join(self, mark: str = "") -> None:
        """*mark* is from where the others went on without this node; empty if it belongs to them."""
        self.forget_view()
        self._files.write(f"{self._path}.joining", mark.encode())
        self._files.remove(f"{self._path}.position")

    def joins_since(self) -> str:
        """The mark under which the join began that has not been seen to succeed."""
        return self._read(".joining") or ""

    def found_running(self) -> None:
        for note in ("joining", "position", "view"):
            self._files.remove(f"{self._path}.{note}")

    def _read(self, name: str) -> str | None:
        try:
            return self._files.read(f"{self._path}{name}").decode("utf-8", "replace")
        except FileNotFoundError:
            return None


def _component(text: str) -> tuple[str, tuple[str, ...]]:
    """The server's own id, and the members' (its own among them), in the *text* of ``gvwstate.dat``."""
    found = _pairs(text)
    own = next((value for key, value in found if key == "my_uuid"), "")
    return own, tuple(value for key, value in found if key == "member")


def _pairs(text: str) -> list[tuple[str, str]]:
    """Key and first word of the value of each line ``key: value``."""
    found = []
    for line in text.splitlines():
        key, _, value = line.partition(":")
        words = value.split()
        if words:
            found.append((key, words[0]))
    return found
