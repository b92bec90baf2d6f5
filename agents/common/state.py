"""The node attribute, the marker files and the state's version, which every clustered agent has."""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.parameters import parse_peers
from quorate.lib.ocf.declare import NodeAttribute, StateFile
from quorate.lib.rc import OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.recovery import RecoveryState
    from quorate.lib.ocf.agent import ActionContext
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

# The version of the files that an agent keeps across reboots, such as its timeline. After a downgrade, an agent would
# take a later release's files for damaged ones, and replace them. So a release that changes the meaning of such a file
# must first record a higher version. Each node has its own version, which its peers never see, so the nodes can be
# upgraded one at a time. Quorate 0.4.0 writes no version, and its files count as version 1.
FORMAT_VERSION = 1
STATE_FORMAT = StateFile(
    "/var/lib/quorate/{id}.format",
    purpose="The version of the state files of Galera, NDB or RabbitMQ. An agent that finds a newer version only "
    "watches the process, and can stop it.",
    lifetime="Permanent.",
    if_lost="Version 1 is assumed, and the next start writes the file again.",
)


class StateStore:
    """Access to one resource's state. Unless noted, methods that use attrd raise OcfError if it does not respond."""

    def __init__(self, context: ActionContext) -> None:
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
                # Keep the marker of the disconnection, so that the next monitor tries again to publish the state.
                self._context.log.warning(f"{self._context.action}: {error.reason}")
                return
        self.clear_disconnection()

    def clear_disconnection(self) -> None:
        self._host.files.remove(self._disconnected_path)


class DatabaseStore(StateStore):
    """Adds the state that a database needs after a total outage.

    The node's name and its peers are read on demand, because a stop must work with invalid parameters and no cluster.
    """

    def __init__(self, context: ActionContext, params: Params) -> None:
        super().__init__(context)
        self._params = params

    def node(self) -> str:
        """Return this node's name. Raises OcfError."""
        return local_node(self._context, self._params)

    def peers(self) -> dict[str, str]:
        """Return ``{node: address}`` for all nodes, including this one. Raises OcfError(ERR_CONFIGURED)."""
        return parse_peers(self._params.text("peers"))

    def recovery(self) -> RecoveryState:
        """Return the timeline and the state shared with ``quorate-recover``."""
        from quorate.agents.common.recovery import RecoveryState

        datadir = self._params.text("datadir")
        return RecoveryState(self._host, self._context.instance, self.node(), self.peers(), datadir)


def describe_unknown_format(context: ActionContext) -> str:
    """Return the exit reason if a later release has written this resource's state, and otherwise ""."""
    path = STATE_FORMAT.path(context.instance)
    try:
        text = context.host.files.read(path).strip()
    except OSError:
        # A read error does not mean that a later release wrote the state. The code that reads each state file handles
        # such errors.
        return ""
    if not (text.isdigit() and len(text) < 10) or int(text) <= FORMAT_VERSION:
        return ""
    return f"State has format {int(text)}, but this agent reads {FORMAT_VERSION}: upgrade quorate-agents ({path})"


def record_format(context: ActionContext) -> None:
    """Write the version, once the state is known to be readable. Never raises: a full disk must not fail a start."""
    files = context.host.files
    try:
        files.make_dir(STATE_FORMAT.directory(), 0o755)
        files.write(STATE_FORMAT.path(context.instance), b"%d\n" % FORMAT_VERSION)
    except (OcfError, OSError) as error:
        context.log.warning(f"{context.action}: cannot record the version of the state files: {error}")


def local_node(context: ActionContext, params: Params) -> str:
    """Return this node's name, which may need a command. Raises OcfError."""
    try:
        return context.node or context.host.attributes.node()
    except OcfError:
        # The agent was run manually, without Pacemaker. A single-node service can work without attrd.
        peers = tuple(parse_peers(params.text("peers")))
        if len(peers) != 1:
            raise
        context.host.use_standalone_attributes(peers[0])
        return peers[0]


def parse_integer(text: str) -> int | None:
    """Parse a field of a node attribute. Return None unless it is a decimal integer of fewer than 20 digits."""
    digits = text.removeprefix("-")
    return int(text) if digits.isascii() and digits.isdecimal() and len(digits) < 20 else None
