"""The NDB agents' node attributes and marker files.

A data node publishes its :class:`NodeState` as one value of the private attribute ``quorate-RESOURCE``:

* ``wait:ATTEMPT:GCI:DOWN:GIVEN_UP``: it is starting, e.g. ``wait:1700000000000:42:n2=17,n3=20:n3``.
* ``run:DIGEST``: it is running. DIGEST identifies the configuration that it was started with.

Markers in ``/run/quorate``:

* ``RESOURCE.config`` (data node): that digest.
* ``RESOURCE.restarting`` (data node): its pid, if its start returned before it had started.
* ``RESOURCE.no-data-nodes`` (SQL node): the monotonic time since which it has reached no data node.

See also :mod:`quorate.agents.common.state`.
"""

from __future__ import annotations

from quorate.agents.common.state import DatabaseStore, StateStore, parse_integer

# Depth-0 monitors import this module, so it uses Literal types instead of enums.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Final, Literal

    Phase = Literal["wait", "run", "unreachable"]

WAIT: Final = "wait"
RUN: Final = "run"
# Never published. Readers substitute it for RUN if no management node reports the data node as started.
UNREACHABLE: Final = "unreachable"
# Special values of NodeState.gci.
UNREADABLE, EMPTY = -1, 0


class NodeState:
    """The state that one data node publishes. The attributes below apply only to phase WAIT.

    Attributes:
        gci: The last global checkpoint (GCI) that its files can restore, or EMPTY, or UNREADABLE.
        down: The nodes that were down at that checkpoint, each with its own last GCI.
        given_up: The absent nodes that it no longer waits for, by timeout or by the operator's approval.
        attempt: Unix time in milliseconds, which distinguishes start attempts.
    """

    __slots__ = ("attempt", "down", "gci", "given_up", "phase")

    def __init__(
        self,
        phase: Phase,
        gci: int = UNREADABLE,
        down: dict[str, int] | None = None,
        given_up: frozenset[str] = frozenset(),
        attempt: int = 0,
    ) -> None:
        self.phase = phase
        self.gci = gci
        self.down = down or {}
        self.given_up = given_up
        self.attempt = attempt

    def encode(self) -> str:
        if self.phase != WAIT:
            return self.phase
        down = ",".join(f"{node}={gci}" for node, gci in sorted(self.down.items()))
        return f"{WAIT}:{self.attempt}:{self.gci}:{down}:{','.join(sorted(self.given_up))}"

    @classmethod
    def decode(cls, text: str) -> NodeState | None:
        """Parse an attribute value. Return None if it is malformed."""
        fields = text.split(":")
        if fields[0] == RUN and len(fields) <= 2:
            return cls(RUN)
        if fields[0] != WAIT or len(fields) != 5:
            return None
        attempt, gci = parse_integer(fields[1]), parse_integer(fields[2])
        down = {}
        for pair in fields[3].split(",") if fields[3] else ():
            node, _, value = pair.partition("=")
            last_gci = parse_integer(value)
            if not node or last_gci is None:
                return None
            down[node] = last_gci
        if attempt is None or gci is None:
            return None
        return cls(WAIT, gci, down, frozenset(fields[4].split(",") if fields[4] else ()), attempt)


class DataNodeStore(DatabaseStore):
    """Access to a data node's attributes and markers."""

    def node_states(self) -> dict[str, NodeState]:
        """Return the state of each configured node that has published a valid one."""
        decoded = {node: NodeState.decode(text) for node, text in self.published().items()}
        return {node: state for node, state in decoded.items() if state is not None and node in self.peers()}

    def publish_running(self) -> None:
        """Reset the absent-node timers, then publish the timeline and RUN."""
        self.forget_restart()
        self.absent().reset()
        self.recovery().mark_running()
        self.publish(f"{RUN}:{self.config_digest()}")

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

    def nodes_running_with(self, digest: str) -> set[str]:
        """Return the nodes that were started with configuration *digest*."""
        return {node for node, text in self.published().items() if text == f"{RUN}:{digest}"}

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
