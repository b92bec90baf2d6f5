"""What the clustered services share: the nodes that belong, and the word that each publishes about itself."""

from __future__ import annotations

from quorate.lib.ocf.daemon import RUN_DIR, Daemon
from quorate.lib.ocf.declare import Parameter
from quorate.lib.rc import ERR_ARGS, ERR_CONFIGURED, NOT_RUNNING, SUCCESS, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.rc import Rc

PEERS = Parameter(
    "peers",
    required=True,
    fill="peers",
    shortdesc="Nodes of the cluster",
    longdesc="Every node that belongs to the service's cluster, as 'name=address', separated by blanks: "
    "'n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3'. The names are those that Pacemaker uses. The order decides only between "
    "nodes that are equal in everything else.",
)

# Seconds that a start waits for a peer that has died or is on its way out: Pacemaker deals with that one only when no
# start is under way any more, and then starts them together.
DEAD_PEER_TIMEOUT = 3.0


def absent_node_timeout_parameter(longdesc: str, default: str = "10m") -> Parameter:
    """How long a service that lost all its nodes waits for one that stays away; *longdesc* says what happens then."""
    return Parameter(
        "absent_node_timeout",
        "time",
        default,
        shortdesc="Patience with an absent node",
        minimum=0,
        maximum=86400,
        longdesc=f"{longdesc} An invalid value counts as 0.",
        reloadable=True,
        safest="0",
    )


def disconnection_timeout_parameter(name: str, shortdesc: str, longdesc: str) -> Parameter:
    """How long a service that runs outside its cluster gets to be taken in again before it counts as failed."""
    return Parameter(
        name, "time", "30s", shortdesc=shortdesc, minimum=0, maximum=3600, longdesc=longdesc, reloadable=True
    )


ADDRESS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789.-"


def parse_peers(text: str) -> dict[str, str]:
    """``{node: address}`` in the order given. Raises OcfError(ERR_CONFIGURED)."""
    peers: dict[str, str] = {}
    for word in text.split():
        name, equals, address = word.partition("=")
        if not (name and equals and address) or address.strip(ADDRESS):
            raise OcfError(ERR_CONFIGURED, f"parameter peers must hold name=address pairs, not '{word}'")
        if name in peers:
            raise OcfError(ERR_CONFIGURED, f"parameter peers names {name} twice")
        peers[name] = address
    return peers


class Clustered(Daemon):
    """A daemon that forms one cluster with its peers, and publishes what it is doing as one private attribute."""

    def peers(self) -> dict[str, str]:
        return parse_peers(self.params.text("peers"))

    def validate(self) -> None:
        super().validate()
        peers = self.peers()
        if self.context.action == "start" and self.node() not in peers:
            # No fault of the others: for ERR_CONFIGURED Pacemaker would stop the service on every node.
            raise OcfError(ERR_ARGS, f"parameter peers does not name this node ({self.node()})")

    def node(self) -> str:
        try:
            return super().node()
        except OcfError:
            # Called by hand where no cluster runs: a service without peers needs none.
            peers = tuple(self.peers())
            if len(peers) != 1:
                raise
            self.host.alone(peers[0])
            return peers[0]

    def attribute(self) -> str:
        return f"quorate-{self.context.instance}"

    def publish(self, word: str) -> None:
        self.host.attributes.set(self.attribute(), word)

    def published_states(self) -> dict[str, str]:
        """The last word of each node that has published one."""
        return self.host.attributes.all(self.attribute())

    def clear_node_state(self) -> None:
        """Say nothing any more. Never raises: without a cluster to tell, what was published is gone with it."""
        try:
            self.host.attributes.clear(self.attribute())
        except OcfError as error:
            self.log.info(f"{self.context.action}: {error.reason}")

    def before_stop(self) -> None:
        # Before the service goes, so that nobody joins what is about to end.
        self.clear_node_state()

    # --- what is left to be said

    def mark_publish_pending(self) -> None:
        try:
            self.host.files.write(self.untold_path(), b"")
        except OSError as error:
            # No fault of the service.
            self.log.warning(f"{self.context.action}: the peers may not hear that the service runs: {error}")

    def untold_path(self) -> str:
        """Exists while the peers may not know that the service runs; the next monitor that finds it well tells them."""
        return f"{RUN_DIR}/{self.context.instance}.untold"

    def found_stopped(self) -> None:
        """Publish what the peers need to know even if Pacemaker, whose probe this is, never starts the service here."""

    def monitor(self, depth: int) -> Rc:
        rc, files = super().monitor(depth), self.host.files
        if rc == NOT_RUNNING and self.context.probe and self.context.node:
            try:
                self.found_stopped()
            except OcfError as error:
                self.log.info(f"monitor: {error.reason}")
        owes = rc == SUCCESS and not self.context.probe and files.exists(self.untold_path())
        # One that comes back inside its cluster says so itself, and has more to do.
        if owes and not files.exists(self.disconnected_path()):
            files.remove(self.untold_path())
            self.announce_running()
        return rc

    def is_healthy(self) -> bool:
        # What the peers are to be told is the monitor's.
        left = self.untold_path(), self.disconnected_path()
        return super().is_healthy() and not any(map(self.host.files.exists, left))

    # --- outside the cluster

    def disconnected_path(self) -> str:
        """Exists while the service runs outside its cluster, and holds since when (s since the epoch)."""
        return f"{RUN_DIR}/{self.context.instance}.outside"

    def track_disconnection(self) -> float:
        """Seconds since the service was first seen outside its cluster."""
        now = self.host.clock.time()
        try:
            return now - float(self.host.files.read(self.disconnected_path()))
        except (OSError, ValueError):
            self.host.files.write(self.disconnected_path(), b"%.3f\n" % now)
            return 0.0

    def mark_connected(self, word: str) -> None:
        """The service is in its cluster: the patience with it starts anew, and the peers are told *word* again."""
        if not self.host.files.exists(self.disconnected_path()):
            return
        if self.context.action == "monitor":
            try:
                self.publish(word)
            except OcfError as away:
                # The mark stays, so that the next monitor tells them.
                self.log.warning(f"monitor: {away.reason}")
                return
        self.host.files.remove(self.disconnected_path())
