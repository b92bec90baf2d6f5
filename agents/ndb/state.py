"""The NDB agents' node attributes and marker files.

A data node publishes its :class:`NdbState` as one value of the private attribute ``quorate-RESOURCE``:

* ``wait:ATTEMPT:GCI:DOWN:GIVEN_UP``: it is starting, e.g. ``wait:1700000000000:42:n2=17,n3=20:n3``.
* ``run:DIGEST:SHARED``: it is running, e.g. ``run:5f1c:n1=42,n2=42,n3=20``. DIGEST identifies the configuration that it
  was started with.
* ``transfer``: its start has returned, and its node restart continues.

See also :mod:`quorate.agents.common.state`.
"""

from __future__ import annotations

from quorate.agents.common.state import DatabaseStore, StateStore, parse_integer
from quorate.agents.ndb import config, sysfile
from quorate.lib.ocf.declare import StateFile

# Depth-0 monitors import this module, so it uses Literal types instead of enums.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Final, Literal

    Phase = Literal["wait", "run", "unreachable"]

WAIT: Final = "wait"
RUN: Final = "run"
# Readers decode this state as RUN, so that no election waits for a node that is still copying data.
TRANSFER: Final = "transfer"
# Never published. Readers substitute it for RUN if no management node reports the data node as started.
UNREACHABLE: Final = "unreachable"
# Special values of NdbState.gci.
UNREADABLE = -1
EMPTY = 0

CONFIG_DIGEST = StateFile(
    "{run}/{id}.config",
    purpose="A digest of the configuration with which the data node was started.",
    lifetime="Each start replaces it.",
    if_lost="The monitor records the current configuration, so a pending rolling restart skips this node.",
)
NODE_RESTART = StateFile(
    "{run}/{id}.restarting",
    purpose="The pid of a data node whose start returned before it had started. A second line says why the last such "
    "node restart failed.",
    lifetime="Until the data node has started, or a rebuild.",
    if_lost="A failed node restart is retried without showing its cause.",
)
NO_DATA_NODES = StateFile(
    "{run}/{id}.no-data-nodes",
    purpose="The monotonic time since which an SQL node has reached no data node.",
    lifetime="Until a monitor or the sentinel finds it connected, or no data node is running.",
    if_lost="The timer for `disconnected_timeout` starts again.",
)


class NdbState:
    """The state that one data node publishes. *shared* applies to phase RUN, and the rest to phase WAIT.

    Attributes:
        gci: The last global checkpoint (GCI) that its files can restore, or EMPTY, or UNREADABLE.
        down: The nodes that were down at that checkpoint, each with its own last GCI.
        given_up: The absent nodes that it no longer waits for, by the operator's approval.
        attempt: Unix time in milliseconds, which distinguishes start attempts.
        shared: For each node, the last GCI that it shared with that node when it published this state.
    """

    __slots__ = ("attempt", "down", "gci", "given_up", "phase", "shared")

    def __init__(
        self,
        phase: Phase,
        gci: int = UNREADABLE,
        down: dict[str, int] | None = None,
        *,
        given_up: frozenset[str] = frozenset(),
        attempt: int = 0,
        shared: dict[str, int] | None = None,
    ) -> None:
        self.phase = phase
        self.gci = gci
        self.down = down or {}
        self.given_up = given_up
        self.attempt = attempt
        self.shared = shared or {}

    def encode(self, digest: str = "") -> str:
        """Return the attribute value. *digest* identifies the configuration of a running node."""
        if self.phase != WAIT:
            return f"{self.phase}:{digest}:{_encode_gcis(self.shared)}"
        return f"{WAIT}:{self.attempt}:{self.gci}:{_encode_gcis(self.down)}:{','.join(sorted(self.given_up))}"

    @classmethod
    def decode(cls, text: str) -> NdbState | None:
        """Parse an attribute value. Return None if it is malformed."""
        fields = text.split(":")
        if fields[0] in (RUN, TRANSFER) and len(fields) <= 3:
            shared = _decode_gcis("".join(fields[2:]))
            return None if shared is None else cls(RUN, shared=shared)
        if fields[0] != WAIT or len(fields) != 5:
            return None
        _, attempt_text, gci_text, down_text, given_up = fields
        attempt = parse_integer(attempt_text)
        gci = parse_integer(gci_text)
        down = _decode_gcis(down_text)
        if attempt is None or gci is None or down is None:
            return None
        return cls(WAIT, gci, down, given_up=frozenset(given_up.split(",") if given_up else ()), attempt=attempt)


def _encode_gcis(gcis: dict[str, int]) -> str:
    return ",".join(f"{node}={gci}" for node, gci in sorted(gcis.items()))


def _decode_gcis(text: str) -> dict[str, int] | None:
    gcis = {}
    for pair in text.split(",") if text else ():
        node, _, value = pair.partition("=")
        gci = parse_integer(value)
        if not node or gci is None:
            return None
        gcis[node] = gci
    return gcis


class DataNodeStore(DatabaseStore):
    """Access to a data node's attributes and markers."""

    def node_states(self) -> dict[str, NdbState]:
        """Return the state of each configured node that has published a valid one."""
        decoded = {node: NdbState.decode(text) for node, text in self.published().items()}
        return {node: state for node, state in decoded.items() if state is not None and node in self.peers()}

    def _read_system_files(self) -> tuple[dict[int, str], sysfile.Sysfile]:
        own_id = config.node_id(config.FIRST_DATA_ID, self.peers(), self.node())
        names = config.names_by_id(config.FIRST_DATA_ID, self.peers())
        return names, sysfile.read(self._host.files, self._params.text("datadir"), own_id)

    def position(self, attempt: int = 0) -> NdbState:
        """Return the WAIT state that describes this node's files. Raises ValueError or OSError if they are invalid."""
        names, system = self._read_system_files()
        last = {node: system.last.get(number, EMPTY) for number, node in names.items()}
        down = {node: last[node] for number, node in names.items() if number in system.down and node != self.node()}
        return NdbState(WAIT, last[self.node()], down, attempt=attempt)

    def checkpoints(self) -> dict[str, int]:
        """Return each node's last GCI according to this node's files, or nothing if they are missing or invalid."""
        try:
            names, system = self._read_system_files()
        except (ValueError, OSError):
            return {}
        return {node: system.last.get(number, EMPTY) for number, node in names.items() if system.last}

    def publish_running(self) -> None:
        """Publish the timeline and RUN. A monitor adds any missing checkpoints."""
        self.forget_failed_restart()
        self.recovery().mark_running()
        shared = self.checkpoints()
        self.publish(NdbState(RUN, shared=shared).encode(self.config_digest()))
        # In a new cluster, the system files show no checkpoint yet. Let a monitor publish the state again, because the
        # peers need the checkpoint numbers to detect a divergence.
        if not shared:
            self.mark_publish_pending()

    def _restart(self) -> tuple[str, str]:
        """Return the pid of the unfinished node restart, and why the last one failed. Either may be ""."""
        try:
            text = self._host.files.read(self._marker(NODE_RESTART)).decode("utf-8", "replace")
        except OSError:
            return "", ""
        pid, _, cause = text.partition("\n")
        return pid, cause

    def _save_restart(self, pid: str, cause: str) -> None:
        if pid or cause:
            self._host.files.write(self._marker(NODE_RESTART), f"{pid}\n{cause}".encode())
        else:
            self._host.files.remove(self._marker(NODE_RESTART))

    def record_restart(self, pid: int) -> None:
        self._save_restart(str(pid), self.failed_restart())

    def unfinished_restart(self) -> int | None:
        """Return the pid of the last data node, if its start returned early and it was never seen started."""
        pid, _ = self._restart()
        return parse_integer(pid)

    def forget_restart(self) -> None:
        self._save_restart("", self.failed_restart())

    def record_failed_restart(self, cause: str) -> None:
        """Record that the unfinished node restart has ended, and why."""
        self._save_restart("", cause)

    def failed_restart(self) -> str:
        """Return why the last node restart failed after its start had returned, or "" if it did not."""
        _, cause = self._restart()
        return cause

    def forget_failed_restart(self) -> None:
        self._save_restart("", "")

    def nodes_running_with(self, digest: str) -> set[str]:
        """Return the nodes that were started with configuration *digest*."""
        return {node for node, text in self.published().items() if text.split(":")[:2] == [RUN, digest]}

    def config_digest(self) -> str:
        """Return the digest of the configuration that the data node was started with, or "" if it is unknown."""
        try:
            return self._host.files.read(self._marker(CONFIG_DIGEST)).decode()
        except OSError:
            return ""

    def save_config_digest(self, digest: str) -> None:
        self._host.files.write(self._marker(CONFIG_DIGEST), digest.encode())

    def forget_config_digest(self) -> None:
        self._host.files.remove(self._marker(CONFIG_DIGEST))


class SqlNodeStore(StateStore):
    """Access to an SQL node's timer for ``disconnected_timeout``."""

    def track_no_data_nodes(self) -> float:
        """Return the seconds for which the server has reached no data node. The first call starts the timer."""
        path = self._marker(NO_DATA_NODES)
        now = self._host.clock.monotonic()
        try:
            since = float(self._host.files.read(path))
        except (OSError, ValueError):
            since = None
        # A recorded time that lies in the future is from before a reboot, so restart the timer.
        if since is None or since > now:
            self._host.files.write(path, b"%.3f\n" % now)
            return 0.0
        return now - since

    def reset_no_data_nodes(self) -> None:
        path = self._marker(NO_DATA_NODES)
        if self._host.files.exists(path):
            self._host.files.remove(path)
