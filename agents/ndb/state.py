"""The NDB agents' node attributes and marker files.

A data node publishes its :class:`NodeState` as one value of the private attribute ``quorate-RESOURCE``:

* ``wait:ATTEMPT:GCI:DOWN:GIVEN_UP``: it is starting, e.g. ``wait:1700000000000:42:n2=17,n3=20:n3``.
* ``run:DIGEST:SHARED``: it is running, e.g. ``run:5f1c:n1=42,n2=42,n3=20``. DIGEST identifies the configuration that it
  was started with.
* ``transfer``: its start has returned, and its node restart continues.

Markers in ``/run/quorate``:

* ``RESOURCE.config`` (data node): that digest.
* ``RESOURCE.restarting`` (data node): its pid, if its start returned before it had started.
* ``RESOURCE.restart-failed`` (data node): why such a node restart failed, until one succeeds.
* ``RESOURCE.no-data-nodes`` (SQL node): the monotonic time since which it has reached no data node.

See also :mod:`quorate.agents.common.state`.
"""

from __future__ import annotations

from quorate.agents.common.state import DatabaseStore, StateStore, parse_integer
from quorate.agents.ndb import config, sysfile

# Depth-0 monitors import this module, so it uses Literal types instead of enums.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Final, Literal

    Phase = Literal["wait", "run", "unreachable"]

WAIT: Final = "wait"
RUN: Final = "run"
# Decoded as RUN, so that no election waits for the node.
TRANSFER: Final = "transfer"
# Never published. Readers substitute it for RUN if no management node reports the data node as started.
UNREACHABLE: Final = "unreachable"
# Special values of NodeState.gci.
UNREADABLE, EMPTY = -1, 0


class NodeState:
    """The state that one data node publishes. *shared* applies to phase RUN, and the rest to phase WAIT.

    Attributes:
        gci: The last global checkpoint (GCI) that its files can restore, or EMPTY, or UNREADABLE.
        down: The nodes that were down at that checkpoint, each with its own last GCI.
        given_up: The absent nodes that it no longer waits for, by timeout or by the operator's approval.
        attempt: Unix time in milliseconds, which distinguishes start attempts.
        shared: For each node, the last GCI that it shared with that node when it published this state.
    """

    __slots__ = ("attempt", "down", "gci", "given_up", "phase", "shared")

    def __init__(
        self,
        phase: Phase,
        gci: int = UNREADABLE,
        down: dict[str, int] | None = None,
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
    def decode(cls, text: str) -> NodeState | None:
        """Parse an attribute value. Return None if it is malformed."""
        fields = text.split(":")
        if fields[0] in (RUN, TRANSFER) and len(fields) <= 3:
            shared = _decode_gcis("".join(fields[2:]))
            return None if shared is None else cls(RUN, shared=shared)
        if fields[0] != WAIT or len(fields) != 5:
            return None
        attempt, gci, down = parse_integer(fields[1]), parse_integer(fields[2]), _decode_gcis(fields[3])
        if attempt is None or gci is None or down is None:
            return None
        return cls(WAIT, gci, down, frozenset(fields[4].split(",") if fields[4] else ()), attempt)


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

    def node_states(self) -> dict[str, NodeState]:
        """Return the state of each configured node that has published a valid one."""
        decoded = {node: NodeState.decode(text) for node, text in self.published().items()}
        return {node: state for node, state in decoded.items() if state is not None and node in self.peers()}

    def _read_system_files(self) -> tuple[dict[int, str], sysfile.Sysfile]:
        own_id = config.node_id(config.FIRST_DATA_ID, self.peers(), self.node())
        names = config.names_by_id(config.FIRST_DATA_ID, self.peers())
        return names, sysfile.read(self._host.files, self._params.text("datadir"), own_id)

    def position(self, attempt: int = 0) -> NodeState:
        """Return the WAIT state that describes this node's files. Raises ValueError or OSError if they are invalid."""
        names, system = self._read_system_files()
        last = {node: system.last.get(number, EMPTY) for number, node in names.items()}
        down = {node: last[node] for number, node in names.items() if number in system.down and node != self.node()}
        return NodeState(WAIT, last[self.node()], down, attempt=attempt)

    def checkpoints(self) -> dict[str, int]:
        """Return each node's last GCI according to this node's files, or nothing if they are missing or invalid."""
        try:
            names, system = self._read_system_files()
        except (ValueError, OSError):
            return {}
        return {node: system.last.get(number, EMPTY) for number, node in names.items() if system.last}

    def publish_running(self) -> None:
        """Reset the absent-node timers, then publish the timeline and RUN."""
        self.forget_failed_restart()
        self.absent().reset()
        self.recovery().mark_running()
        self.publish(NodeState(RUN, shared=self.checkpoints()).encode(self.config_digest()))

    def record_restart(self, pid: int) -> None:
        self._host.files.write(self._marker("restarting"), b"%d" % pid)

    def unfinished_restart(self) -> int | None:
        """Return the pid of the last data node, if it was left to the monitor and never seen started."""
        try:
            return parse_integer(self._host.files.read(self._marker("restarting")).decode("ascii", "replace"))
        except OSError:
            return None

    def forget_restart(self) -> None:
        self._host.files.remove(self._marker("restarting"))

    def record_failed_restart(self, cause: str) -> None:
        self._host.files.write(self._marker("restart-failed"), cause.encode())

    def failed_restart(self) -> str:
        """Return why the last node restart failed after its start had returned, or "" if it did not."""
        try:
            return self._host.files.read(self._marker("restart-failed")).decode("utf-8", "replace")
        except OSError:
            return ""

    def forget_failed_restart(self) -> None:
        self.forget_restart()
        self._host.files.remove(self._marker("restart-failed"))

    def nodes_running_with(self, digest: str) -> set[str]:
        """Return the nodes that were started with configuration *digest*."""
        return {node for node, text in self.published().items() if text.split(":")[:2] == [RUN, digest]}

    def config_digest(self) -> str:
        """Return the digest of the configuration that the data node was started with, or "" if it is unknown."""
        try:
            return self._host.files.read(self._marker("config")).decode()
        except OSError:
            return ""

    def save_config_digest(self, digest: str) -> None:
        self._host.files.write(self._marker("config"), digest.encode())

    def forget_config_digest(self) -> None:
        self._host.files.remove(self._marker("config"))


class SqlNodeStore(StateStore):
    """Access to an SQL node's timer for ``disconnected_timeout``."""

    def track_no_data_nodes(self) -> float:
        """Return the seconds for which the server has reached no data node. The first call starts the timer."""
        path, now = self._marker("no-data-nodes"), self._host.clock.monotonic()
        try:
            since = float(self._host.files.read(path))
        except (OSError, ValueError):
            since = None
        # A time in the future predates a reboot.
        if since is None or since > now:
            self._host.files.write(path, b"%.3f\n" % now)
            return 0.0
        return now - since

    def reset_no_data_nodes(self) -> None:
        if self._host.files.exists(path := self._marker("no-data-nodes")):
            self._host.files.remove(path)
