"""The node attribute and the marker files that every clustered agent has."""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.lib.ocf.declare import NodeAttribute, StateFile
from quorate.lib.rc import OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from quorate.agents.common.recovery import RecoveryState
    from quorate.lib.ocf.agent import Context
    from quorate.lib.ocf.params import Params

STATE_ATTRIBUTE = NodeAttribute(
    "quorate-{id}",
    purpose="The node's state, from which every node computes the same election. Each agent defines its values.",
    lifetime="Until the stop.",
    if_lost="Peers treat the node as absent until a probe or a start publishes it again.",
)
PUBLISH_PENDING = StateFile(
    "{run}/{id}.publish-pending",
    purpose="The service is running, but its state has not been published, or only in part.",
    lifetime="Until a monitor succeeds and publishes it.",
    if_lost="Peers do not see this node as running until the next probe.",
)
DISCONNECTED = StateFile(
    "{run}/{id}.disconnected",
    purpose="The Unix time at which the service was first seen outside its cluster.",
    lifetime="Until the service is back in its cluster.",
    if_lost="The timer starts again. If the service has already reconnected, its published state stays outdated until "
    "the next probe.",
)


class StateStore:
    """Access to one resource's state. Unless noted, methods that use attrd raise OcfError if it does not respond."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._host = context.host
        self._attribute = STATE_ATTRIBUTE.name(context.instance)
        self._disconnected_path = self._marker(DISCONNECTED)
        self._pending_path = self._marker(PUBLISH_PENDING)

    def _marker(self, kind: StateFile) -> str:
        return kind.path(self._context.instance)

    def publish(self, value: str) -> None:
        """Set this node's state attribute."""
        self._host.attributes.set(self._attribute, value)

    def published(self) -> dict[str, str]:
        """Return ``{node: attribute value}`` for the nodes that have published a state."""
        return self._host.attributes.all(self._attribute)

    def clear(self) -> None:
        """Delete this node's state attribute. Never raises: if attrd is down, the value is already gone."""
        try:
            self._host.attributes.clear(self._attribute)
        except OcfError as error:
            self._context.log.info(f"{self._context.action}: {error.reason}")

    def mark_publish_pending(self) -> None:
        """Make the next successful monitor publish that the service is running. Never raises."""
        try:
            self._host.files.write(self._pending_path, b"")
        except OSError as error:
            self._context.log.warning(
                f"{self._context.action}: cannot write a marker, so peers may not see this node as running: {error}"
            )

    def is_publish_pending(self) -> bool:
        return self._host.files.exists(self._pending_path)

    def clear_publish_pending(self) -> None:
        self._host.files.remove(self._pending_path)

    def is_disconnected(self) -> bool:
        return self._host.files.exists(self._disconnected_path)

    def track_disconnection(self) -> float:
        """Return the seconds since the service was first seen outside its cluster. The first call starts the timer."""
        now = self._host.clock.time()
        try:
            return now - float(self._host.files.read(self._disconnected_path))
        except (OSError, ValueError):
            self._host.files.write(self._disconnected_path, b"%.3f\n" % now)
            return 0.0

    def mark_connected(self, value: str) -> None:
        """End a disconnection, if one is recorded. A monitor also publishes *value*, and only logs an attrd error."""
        if not self.is_disconnected():
            return
        if self._context.action in ("monitor", "notify"):
            try:
                self.publish(value)
            except OcfError as error:
                # Keep the marker, so that the next monitor retries.
                self._context.log.warning(f"{self._context.action}: {error.reason}")
                return
        self.clear_disconnection()

    def clear_disconnection(self) -> None:
        self._host.files.remove(self._disconnected_path)


class DatabaseStore(StateStore):
    """Adds the state that a database needs after a total outage.

    *node* returns this node's name and *peers* returns ``{node: address}``. They are called on demand, because a stop
    must work with invalid parameters and without a cluster.
    """

    def __init__(
        self, context: Context, params: Params, node: Callable[[], str], peers: Callable[[], dict[str, str]]
    ) -> None:
        super().__init__(context)
        self._params = params
        self.node = node
        self.peers = peers

    def recovery(self) -> RecoveryState:
        """Return the timeline and the state shared with ``quorate-recover``."""
        from quorate.agents.common.recovery import RecoveryState

        datadir = self._params.text("datadir")
        return RecoveryState(self._host, self._context.instance, self.node(), self.peers(), datadir)


def parse_integer(text: str) -> int | None:
    """Parse a field of a node attribute. Return None unless it is a decimal integer of fewer than 20 digits."""
    digits = text.removeprefix("-")
    return int(text) if digits.isascii() and digits.isdecimal() and len(digits) < 20 else None
