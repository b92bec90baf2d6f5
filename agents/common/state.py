"""The node attribute and the marker files that every clustered agent has.

* The private node attribute ``quorate-RESOURCE`` holds the node's state. Each agent defines its values.
* ``/run/quorate/RESOURCE.publish-pending`` exists while the service is running but that has not been published.
* ``/run/quorate/RESOURCE.disconnected`` holds the Unix time at which the service was first seen outside its cluster.
"""

from __future__ import annotations

from quorate.lib.ocf.supervised import RUN_DIR
from quorate.lib.rc import OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from quorate.agents.common.absent_peers import AbsentPeers
    from quorate.agents.common.recovery import RecoveryState
    from quorate.lib.ocf.agent import Context
    from quorate.lib.ocf.params import Params


class StateStore:
    """Access to one resource's state. Unless noted, methods that use attrd raise OcfError if it does not respond."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._host = context.host
        self.attribute = f"quorate-{context.instance}"
        self._disconnected_path = self._marker("disconnected")
        self._pending_path = self._marker("publish-pending")

    def _marker(self, name: str) -> str:
        return f"{RUN_DIR}/{self._context.instance}.{name}"

    def publish(self, value: str) -> None:
        """Set this node's state attribute."""
        self._host.attributes.set(self.attribute, value)

    def published(self) -> dict[str, str]:
        """Return ``{node: attribute value}`` for the nodes that have published a state."""
        return self._host.attributes.all(self.attribute)

    def clear(self) -> None:
        """Delete this node's state attribute. Never raises: if attrd is down, the value is already gone."""
        try:
            self._host.attributes.clear(self.attribute)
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

    def absent(self) -> AbsentPeers:
        """Return the timers for ``absent_node_timeout``."""
        from quorate.agents.common.absent_peers import AbsentPeers

        return AbsentPeers(self._host, self._context.instance, self._params.seconds("absent_node_timeout"))

    def recovery(self) -> RecoveryState:
        """Return the timeline and the state shared with ``quorate-recover``."""
        from quorate.agents.common.recovery import RecoveryState

        datadir = self._params.text("datadir")
        return RecoveryState(self._host, self._context.instance, self.node(), self.peers(), datadir)


def parse_integer(text: str) -> int | None:
    """Parse a field of a node attribute. Return None unless it is a decimal integer of fewer than 20 digits."""
    digits = text.removeprefix("-")
    return int(text) if digits.isascii() and digits.isdecimal() and len(digits) < 20 else None
