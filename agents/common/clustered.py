"""Base class and parameters of the agents whose services form their own cluster: Galera, NDB and RabbitMQ."""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

import os

from quorate.agents.common.filtered import Filtered
from quorate.agents.common.parameters import parse_peers
from quorate.agents.common.state import StateStore, describe_unknown_format, local_node, record_format
from quorate.lib.ocf.declare import RUN_DIR, Parameter
from quorate.lib.rc import (
    DEGRADED,
    ERR_ARGS,
    ERR_CONFIGURED,
    ERR_INSTALLED,
    NOT_RUNNING,
    SUCCESS,
    OcfError,
)
from quorate.lib.system import process as processes
from quorate.lib.system.addresses import is_ipv6, numeric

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
    """The instance is still copying data from its peers. It will become ready without any repair."""

    def __init__(self, reason: str) -> None:
        super().__init__(DEGRADED, reason)


class Diverged(OcfError):
    """The instance may have accepted writes that its peers lack. ``quorate status`` reports this as CRITICAL."""


class Clustered(Filtered):
    """A daemon that forms a cluster with its peers, and publishes its state as a private node attribute."""

    has_data = True
    # A member that waits for a CPU delays the clients of all members, as when its node starts the other services.
    nice = -5

    def peers(self) -> dict[str, str]:
        """Return ``{node: address}`` for all nodes, including this one. Raises OcfError(ERR_CONFIGURED)."""
        return parse_peers(self.params.text("peers"))

    def require_mounted(self) -> None:
        """Raise OcfError(ERR_ARGS) if the disk with the data is not mounted."""
        from quorate.agents.common import mounts

        mounts.require_recorded_mount(self.host.files, self.context.instance)
        # data_path() may run a program, so it is called only if a disk is missing.
        if missing := mounts.missing_mounts(self.host.files):
            mounts.require_outside(self.data_path(), missing)

    def _record_mount(self, *, only_if_missing: bool = False) -> None:
        from quorate.agents.common import mounts

        if only_if_missing and self.host.files.exists(self._marker(mounts.DATA_MOUNT)):
            return
        try:
            mounts.record_mount(self.host.files, self.context.instance, self.data_path())
        except (OcfError, OSError) as error:
            self.log.warning(f"{self.context.action}: cannot record the mount point of the data: {error}")

    def _require_listed(self) -> None:
        if self.node() not in self.peers():
            # Return ERR_ARGS, because ERR_CONFIGURED would make Pacemaker stop the service on every node.
            raise OcfError(ERR_ARGS, f"Parameter peers does not list this node ({self.node()})")

    def address_for_peers(self) -> str:
        """Return the address at which the other peers reach this node, or "" if there are none or it is unknown."""
        peers = self.peers()
        if len(peers) < 2:
            return ""
        try:
            return peers.get(self.node(), "")
        except OcfError:
            # Use the host name, because validate-all may run before Pacemaker has started and can name the node.
            hostname = os.uname().nodename.partition(".")[0]
            return next((address for node, address in peers.items() if node.partition(".")[0] == hostname), "")

    def node(self) -> str:
        return local_node(self.context, self.params)

    def _require_no_ban(self) -> None:
        """Raise OcfError if this member is banned, or if its ban has just ended and the cause of the ban remains.

        The error is raised only while a majority of the members runs without this member.
        """
        from quorate.agents.common import bans
        from quorate.lib.ocf.backoff import RETRY_DELAY, StartDeferred

        ban = bans.read_status(self.host, self.name, self.context.instance)
        error = ban.error
        if ban.has_just_ended and (cause := self.remaining_cause() or bans.slow_disk(self.data_path())):
            error = StartDeferred(cause, RETRY_DELAY)
        if error and self._does_majority_run():
            raise error

    def _does_majority_run(self) -> bool:
        # Use the states that the peers have published, because the peers block the connections of a banned member.
        try:
            return 2 * len(self._running_peers()) > len(self.peers())
        except OcfError:
            return False

    def _running_peers(self) -> list[str]:
        states = StateStore(self.context).published()
        return [node for node in self.peers() if node != self.node() and states.get(node, "").split(":")[0] == "run"]

    # --- hooks for the sentinels

    def engine(self) -> Engine | None:
        """Return the object with which the sentinel cuts off a peer, or None if peers are never cut off.

        Raises OcfError.
        """
        return None

    def data_path(self) -> str:
        """Return the data directory."""
        return self.params.text("datadir")

    def remaining_cause(self) -> str:
        """Return why this stopped member would slow down its cluster again if the member started, or ""."""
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
        return self.filter_problem()

    def filter_problem(self) -> str:
        """Describe a packet filter that is turned on but not in force, or return ""."""
        if self.is_filter_outdated():
            return "The packet filter is missing or outdated, so outsiders may be able to connect"
        return ""

    # --- hooks of the actions

    def after_reload(self) -> None:
        """Publish the node attributes that a reload has changed. Must not raise."""

    def end_transfers(self, deadline: Deadline) -> None:
        """End the state transfers that would delay the server's exit. Must not raise."""

    def found_stopped(self) -> None:
        """After a probe has found the service stopped, publish what peers need even if it never starts here."""

    def needs_monitor(self) -> bool:
        """Return whether the depth-0 monitor must run although the service is healthy, e.g. to clear a marker."""
        return False

    # --- actions

    def require_known_state(self) -> None:
        problem = describe_unknown_format(self.context)
        if not problem:
            return
        if self.context.action != "monitor":
            raise OcfError(ERR_INSTALLED, problem)
        # Report a running server as DEGRADED, so that Pacemaker does not stop it.
        raise OcfError(NOT_RUNNING if self.processes.main() is None else DEGRADED, problem)

    def validate(self) -> None:
        self.validate_program()
        self.validate_filter()
        peers = self.peers()
        if len({is_ipv6(address) for address in peers.values() if numeric(address)}) > 1:
            raise OcfError(ERR_CONFIGURED, "Parameter peers mixes IPv4 and IPv6 addresses: use one address family")
        if self.context.action == "start":
            self._require_listed()
        self.require_mounted()
        self.validate_service()

    def start(self) -> None:
        from quorate.agents.common import rebuild

        try:
            with rebuild.starting(self.host, self.context.instance, self.node()):
                self._require_no_ban()
                self.load_filter_for_start()
                # The agent's launch() method runs the election, which decides whether this node bootstraps or joins.
                self.adopt_or_launch()
            self._record_mount()
            record_format(self.context)
        except (OcfError, OSError) as error:
            raise self.record_failed_start(error) from None
        self.record_successful_start()

    def reloaded(self) -> None:
        # Elections ignore a node that is not listed, so it must stop. Otherwise a second cluster could form beside it.
        self._require_listed()
        self.registration.register()
        self.reload_filter()
        self.after_reload()

    def may_delay_start(self) -> bool:
        # Delay a retry only while a peer is running. If no peer runs, all nodes must start together for the election.
        states = StateStore(self.context).published()
        return any(node != self.node() and state.partition(":")[0] == "run" for node, state in states.items())

    def before_stop(self) -> None:
        self.clear_published_state()

    def clear_published_state(self) -> None:
        """Clear this node's state attribute, so that no peer joins a service that is about to stop."""
        StateStore(self.context).clear()

    def terminate(self, deadline: Deadline) -> None:
        self.end_transfers(deadline)
        # A suspended member must not resume, even to shut down. A broker that boots at that moment would copy its
        # outdated tables and lose messages. Galera's survivors would disagree on whether it is alive, and then
        # exclude each other, which ends the primary component.
        process = self.processes.main()
        if process and process.stopped:
            self.log.warning(f"{self.context.action}: killing {processes.describe([process])}: suspended by a signal")
            self.host.kill(process.pid, processes.SIGKILL)
        self.terminate_processes(deadline)

    def mark_publish_pending(self) -> None:
        StateStore(self.context).mark_publish_pending()

    def monitor(self, depth: int) -> Rc:
        return self.monitor_member(depth)

    def monitor_member(self, depth: int) -> Rc:
        """Monitor the filter and the service, and publish this node's state if that is still due."""
        if self.context.probe and self.context.node:
            from quorate.lib.ocf import sentinel_client

            # An operator's resource cleanup causes a probe, so a probe asks the sentinel to end this member's ban.
            sentinel_client.ask(self.host, f"pardon {self.name}", RUN_DIR)
        rc = self.monitor_filter_and_service(depth)
        store = StateStore(self.context)
        if rc == NOT_RUNNING and self.context.probe and self.context.node:
            try:
                self.found_stopped()
            except OcfError as error:
                self.log.info(f"monitor: {error.reason}")
        # Probes and deep monitors also record the data's mount point, because the service may have been started by
        # hand, by another agent or by an earlier version.
        is_thorough = self.context.probe or depth >= 10
        if rc == SUCCESS and is_thorough:
            self._record_mount(only_if_missing=True)
        # After a disconnection, mark_connected() publishes the state first.
        if rc == SUCCESS and not self.context.probe and store.is_publish_pending() and not store.is_disconnected():
            store.clear_publish_pending()
            self.announce_running()
        return rc

    def is_healthy(self) -> bool:
        # Monitors are skipped while the sentinel reports healthy, but one must run to publish this node's state.
        store = StateStore(self.context)
        if not self.is_service_healthy() or self.is_filter_outdated():
            return False
        return not (store.is_publish_pending() or store.is_disconnected() or self.needs_monitor())
