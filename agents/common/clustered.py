"""Base class and parameters of the agents whose services form their own cluster: Galera, NDB and RabbitMQ."""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

import os

from quorate.agents.common import mounts
from quorate.agents.common.filtered import Filtered
from quorate.agents.common.state import StateStore
from quorate.lib.ocf.declare import RUN_DIR, Parameter
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_CONFIGURED, NOT_RUNNING, SUCCESS, OcfError
from quorate.lib.system import process as processes
from quorate.lib.system.addresses import ANY_IPV4, ANY_IPV6, is_ipv6, numeric, parse_host

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.engine import Engine
    from quorate.agents.common.membership import Membership
    from quorate.agents.common.rebuild import Replica
    from quorate.lib.rc import Rc
    from quorate.lib.system.deadline import Deadline


def peers_parameter(order: str, *, reloadable: bool) -> Parameter:
    """Declare the list of the service's nodes. *order* explains what their order means, and what a change does."""
    return Parameter(
        "peers",
        required=True,
        fill="peers",
        shortdesc="Cluster nodes",
        longdesc="All nodes that run the service, as name=address pairs separated by spaces, for example "
        "'n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3'. Use the Pacemaker node names. Addresses are all IPv4 or all IPv6, such "
        f"as n1=fd00::1, and have no port. {order}",
        reloadable=reloadable,
    )


PEERS = peers_parameter(
    "The order breaks ties in elections. Adding or removing a node restarts no other node. A node's own address "
    "applies from its next start.",
    reloadable=True,
)

# Seconds that a start waits for a peer that has crashed or must be stopped. It is short, because Pacemaker recovers
# that peer only after all running starts have returned.
DEAD_PEER_TIMEOUT = 3.0


def disconnection_timeout_parameter(name: str, shortdesc: str, longdesc: str) -> Parameter:
    """Declare how long a service may be disconnected from its cluster before the monitor fails."""
    return Parameter(
        name, "time", "30s", shortdesc=shortdesc, minimum=0, maximum=3600, longdesc=longdesc, reloadable=True
    )


TRANSFER_WAIT = Parameter(
    "transfer_wait",
    "time",
    "10s",
    shortdesc="Time that a start waits for a state transfer",
    minimum=0,
    maximum=86400,
    longdesc="Pacemaker recovers no other resource while a start runs. So a start that is still receiving data from a "
    "running peer after this time returns, and the monitor reports degraded until the transfer ends. The transfer may "
    "take longer than the start timeout.",
    reloadable=True,
)


class Joining(OcfError):
    """The instance is still copying data from its peers, and needs nothing but time."""

    def __init__(self, reason: str) -> None:
        super().__init__(DEGRADED, reason)


class Diverged(OcfError):
    """The instance may have accepted writes that its peers lack. ``quorate status`` reports this as CRITICAL."""


def parse_peers(text: str) -> dict[str, str]:
    """Parse the ``peers`` parameter into ``{node: address}``, keeping its order. Raises OcfError(ERR_CONFIGURED)."""
    peers: dict[str, str] = {}
    for pair in text.split():
        name, equals, address = pair.partition("=")
        if not (name and equals and address):
            raise OcfError(ERR_CONFIGURED, f"Parameter peers must contain name=address pairs, not '{pair}'")
        if name in peers:
            raise OcfError(ERR_CONFIGURED, f"Parameter peers lists {name} twice")
        try:
            peers[name] = parse_host(address)
        except ValueError as error:
            raise OcfError(ERR_CONFIGURED, f"Parameter peers has an invalid address for {name}: {error}") from None
        if peers[name] in (ANY_IPV4, ANY_IPV6):
            raise OcfError(ERR_CONFIGURED, f"Parameter peers needs the address of {name}, not the wildcard {address}")
    return peers


class Clustered(Filtered):
    """A daemon that forms a cluster with its peers, and publishes its state as a private node attribute."""

    has_data = True

    def peers(self) -> dict[str, str]:
        """Return ``{node: address}`` for all nodes, including this one. Raises OcfError(ERR_CONFIGURED)."""
        return parse_peers(self.params.text("peers"))

    def validate(self) -> None:
        super().validate()
        peers = self.peers()
        if len({is_ipv6(address) for address in peers.values() if numeric(address)}) > 1:
            raise OcfError(ERR_CONFIGURED, "Parameter peers mixes IPv4 and IPv6 addresses: use one address family")
        if self.context.action == "start":
            self._require_listed()
        self.require_mounted()

    def require_mounted(self) -> None:
        """Raise OcfError(ERR_ARGS) if the disk with the data is not mounted."""
        mounts.require_mounted(self.host.files, self.context.instance, self.data_path)

    def _record_mount(self) -> None:
        try:
            mounts.record_mount(self.host.files, self.context.instance, self.data_path())
        except (OcfError, OSError) as error:
            self.log.warning(f"{self.context.action}: cannot record the mount point of the data: {error}")

    def _require_listed(self) -> None:
        if self.node() not in self.peers():
            # Not ERR_CONFIGURED, which would make Pacemaker stop the service on every node.
            raise OcfError(ERR_ARGS, f"Parameter peers does not list this node ({self.node()})")

    def address_for_peers(self) -> str:
        """Return the address at which the other peers reach this node, or "" if there are none or it is unknown."""
        peers = self.peers()
        if len(peers) < 2:
            return ""
        try:
            return peers.get(self.node(), "")
        except OcfError:
            # validate-all is also run before Pacemaker has started.
            hostname = os.uname().nodename.partition(".")[0]
            return next((address for node, address in peers.items() if node.partition(".")[0] == hostname), "")

    def node(self) -> str:
        try:
            return super().node()
        except OcfError:
            # Run manually without Pacemaker. A single-node service can work without attrd.
            peers = tuple(self.peers())
            if len(peers) != 1:
                raise
            self.host.use_standalone_attributes(peers[0])
            return peers[0]

    def _start(self) -> None:
        from quorate.agents.common import bans, rebuild

        instance = self.context.instance
        with rebuild.starting(self.host, instance, self.node):
            obstacle = bans.start_obstacle(
                self.host, self.name, instance, lambda: self.remaining_cause() or bans.slow_disk(self.data_path())
            )
            if obstacle and self._does_majority_run():
                raise obstacle
            super()._start()
        self._record_mount()

    def _does_majority_run(self) -> bool:
        # A node that is cut off cannot connect to its peers, so only their published states count.
        try:
            return 2 * len(self._running_peers()) > len(self.peers())
        except OcfError:
            return False

    def _running_peers(self) -> list[str]:
        states = StateStore(self.context).published()
        return [node for node in self.peers() if node != self.node() and states.get(node, "").split(":")[0] == "run"]

    # --- hooks for the sentinels

    def engine(self) -> Engine | None:
        """Return what the sentinel needs to cut off a peer, or None if it never does that. Raises OcfError."""
        return None

    def data_path(self) -> str:
        """Return the data directory."""
        return self.params.text("datadir")

    def remaining_cause(self) -> str:
        """Return why this stopped member would hold up its cluster again if it started, or ""."""
        return ""

    # --- hooks for quorate-recover --rebuild and quorate status

    def replica(self) -> Replica | None:
        """Return this node's data, or None if the service has none that peers could replace. Raises OSError."""
        return None

    def serving_peers(self) -> list[str]:
        """Return the other nodes that could supply a new copy of the data. Raises OcfError."""
        return self._running_peers()

    def forget_data(self) -> None:
        """Make the next start join as an empty member, after the :meth:`replica` has been removed."""

    def membership(self) -> Membership | None:
        """Return the cluster in which the running instance serves clients, if any. Raises as :meth:`inspect` does."""
        return None

    def require_not_diverged(self) -> None:
        """Raise :class:`Diverged` if this node, running or stopped, is known to have data that its peers lack."""

    def missing_safeguard(self) -> str:
        """Describe a configured protection that the serving instance lacks, or return "". Raises OcfError."""
        if self.is_filter_outdated():
            return "The packet filter is missing or outdated, so outsiders may be able to connect"
        return ""

    # --- actions

    def reloaded(self) -> None:
        # Elections ignore a node that is not listed, so it must stop. Otherwise a second cluster could form beside it.
        self._require_listed()
        super().reloaded()

    def may_delay_start(self) -> bool:
        # An election needs all nodes to start together.
        states = StateStore(self.context).published()
        return any(node != self.node() and state.partition(":")[0] == "run" for node, state in states.items())

    def before_stop(self) -> None:
        # Clear the state first, so that no peer joins a service that is about to stop.
        StateStore(self.context).clear()

    def terminate(self, deadline: Deadline) -> None:
        # A suspended member must not resume, even to shut down. A broker that boots at that moment would copy its
        # outdated tables and lose messages. Galera's survivors would disagree on whether it is alive, and then
        # exclude each other, which ends the primary component.
        process = self.processes.main()
        if process and process.stopped:
            self.log.warning(f"{self.context.action}: killing {processes.describe([process])}: suspended by a signal")
            self.host.kill(process.pid, processes.SIGKILL)
        super().terminate(deadline)

    def mark_publish_pending(self) -> None:
        StateStore(self.context).mark_publish_pending()

    def found_stopped(self) -> None:
        """Hook for a probe that finds the service stopped: publish what peers need even if it never starts here."""

    def monitor(self, depth: int) -> Rc:
        if self.context.probe and self.context.node:
            from quorate.lib.ocf import sentinel_client

            # A cleanup causes a probe.
            sentinel_client.ask(self.host, f"pardon {self.name}", RUN_DIR)
        rc = super().monitor(depth)
        store = StateStore(self.context)
        if rc == NOT_RUNNING and self.context.probe and self.context.node:
            try:
                self.found_stopped()
            except OcfError as error:
                self.log.info(f"monitor: {error.reason}")
        # The service may have been started by hand, by another agent or by an earlier version.
        is_thorough = self.context.probe or depth >= 10
        if rc == SUCCESS and is_thorough and not self.host.files.exists(self._marker(mounts.DATA_MOUNT)):
            self._record_mount()
        # After a disconnection, mark_connected() publishes the state first.
        if rc == SUCCESS and not self.context.probe and store.is_publish_pending() and not store.is_disconnected():
            store.clear_publish_pending()
            self.announce_running()
        return rc

    def is_healthy(self) -> bool:
        # Monitors are skipped while the sentinel reports healthy, but one must run to publish this node's state.
        store = StateStore(self.context)
        return super().is_healthy() and not store.is_publish_pending() and not store.is_disconnected()
