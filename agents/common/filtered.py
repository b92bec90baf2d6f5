"""Base class and parameters of the agents whose ports are in the node's packet filter.

A stop leaves a resource's ports in the filter. The peers still admit this node's address, and a local account could
listen in the place of the service.
"""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate import __version__
from quorate.agents.common.filter_record import FILTER_RECORD, TABLE, Record
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import Parameter
from quorate.lib.ocf.params import TRUE
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_INSTALLED, NOT_RUNNING, OcfError
from quorate.lib.system import addresses

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.packet_filter.rules import PortGuard
    from quorate.lib.rc import Rc
    from quorate.lib.system.deadline import Deadline


def packet_filter_parameter(shortdesc: str, effect: str) -> Parameter:
    """Declare ``packet_filter``. *effect* says in whole sentences what the filter does for this service."""
    return Parameter(
        "packet_filter",
        "boolean",
        "false",
        shortdesc=shortdesc,
        longdesc=f"{effect} The rules are in the nftables table {TABLE.strip()}, which survives a flush of the "
        "host's firewall, and they remain after a stop. A topology turns this on by default.",
        reloadable=True,
        fill="true",
        safest="true",
    )


PACKET_FILTER_SOURCES = Parameter(
    "packet_filter_sources",
    default="",
    shortdesc="Further addresses that the packet filter admits",
    longdesc="Addresses, separated by spaces: for example that of an arbitrator, or the source address of a peer that "
    "has several.",
    reloadable=True,
)


class Filtered(Daemon):
    """A daemon whose ports are restricted to the hosts and accounts that :meth:`guards` returns.

    The restriction applies only if the agent has the parameter ``packet_filter``, and that parameter is true.
    """

    # Whether an outsider could read or change all data, so that the service must not start without the filter.
    needs_filter = False
    # The parameters that guards() reads, apart from peers and packet_filter_sources.
    filter_parameters: tuple[str, ...] = ()

    # --- hooks

    def peers(self) -> dict[str, str]:
        """Return ``{node: address}`` for the nodes that run the service. Raises OcfError(ERR_CONFIGURED)."""
        return {}

    def guards(self) -> list[PortGuard]:
        """Return the hosts and accounts that may use each port. Raises OcfError or OSError."""
        return []

    def filter_settings(self) -> list[str]:
        """Return what :meth:`guards` reads from the service's configuration. Each monitor calls it. Raises OSError."""
        return []

    def may_run_here(self) -> bool:
        """Return false if this resource is not meant to run on this node, so Pacemaker only probes it.

        Raises OcfError.
        """
        return self.node() in self.peers()

    # --- for guards()

    def admitted_hosts(self, *further: str) -> list[str]:
        """Return the IP addresses of the peers, ``packet_filter_sources`` and the *further* hosts. Raises OcfError."""
        sources = self.params.get("packet_filter_sources", "").split()
        if not self.peers() and not sources:
            raise OcfError(ERR_ARGS, "The packet filter would reject every node: set peers or packet_filter_sources")
        admitted: set[str] = set()
        for host in (*self.peers().values(), *sources, *further):
            try:
                admitted.update(addresses.lookup(addresses.parse_host(host)))
            except (OSError, ValueError) as error:
                raise OcfError(ERR_ARGS, f"The packet filter cannot admit {host}: {error}") from None
        return sorted(admitted)

    def root_and(self, *users: str) -> list[int]:
        """Return the uids of root and of those *users* that exist. Raises OcfError if no such user exists."""
        uids = {uid for uid in map(self.host.user_id, users) if uid is not None}
        if not uids:
            raise OcfError(ERR_INSTALLED, f"There is no user {users[0]} on this host")
        return sorted({0, *uids})

    # --- the state of the filter

    def has_packet_filter(self) -> bool:
        return self.params.get("packet_filter", "").lower() in TRUE

    def filter_record(self) -> Record:
        """Return what this resource has last added to the filter. Raises OSError."""
        return Record.read(self.host.files, self.context.instance)

    def is_filter_outdated(self) -> bool:
        """Return whether the filter is turned on, but missing or outdated. This runs no program."""
        if not self.has_packet_filter():
            return False
        try:
            record = self.filter_record()
            if record.inputs != self._filter_inputs():
                return True
        except OSError:
            return True
        return record.guards != "[]" and not self.host.nftables_snapshot(TABLE)

    def _filter_inputs(self) -> str:
        values = [self.params.get(name, "") for name in ("peers", "packet_filter_sources", *self.filter_parameters)]
        return ascii([__version__, *values, *self.filter_settings()])

    def _update_filter(self, deadline: Deadline) -> None:
        """Add this resource's guards, or remove them if the filter was turned off. Raises OcfError or OSError."""
        if not self.has_packet_filter() and not self.host.files.exists(self._marker(FILTER_RECORD)):
            return
        from quorate.agents.common.packet_filter.table import FilterTable

        table = FilterTable(self.host, self.context.instance, deadline)
        if self.has_packet_filter():
            # Read the inputs before computing the guards. If the configuration changes between the two steps, the next
            # monitor then finds the filter outdated.
            inputs = self._filter_inputs()
            table.set_guards(self.guards(), peers=self.params.get("peers", ""), inputs=inputs)
        else:
            table.remove_guards()

    # --- actions

    def validate(self) -> None:
        self.validate_program()
        self.validate_filter()
        self.validate_service()

    def start(self) -> None:
        try:
            self.load_filter_for_start()
            self.adopt_or_launch()
        except (OcfError, OSError) as error:
            raise self.record_failed_start(error) from None
        self.record_successful_start()

    def reloaded(self) -> None:
        self.registration.register()
        self.reload_filter()

    def monitor(self, depth: int) -> Rc:
        return self.monitor_filter_and_service(depth)

    def is_healthy(self) -> bool:
        # Report an outdated filter as unhealthy. The sentinel then grants no health lease, so the next real monitor
        # runs and restores the filter.
        return self.is_service_healthy() and not self.is_filter_outdated()

    # --- their steps

    def validate_filter(self) -> None:
        """During ``validate-all``, raise OcfError if the parameters do not describe a valid filter."""
        if self.context.action == "validate-all" and self.has_packet_filter():
            self.guards()

    def load_filter_for_start(self) -> None:
        """Load the filter. Raises OcfError or OSError only if the service must not start without the filter."""
        from quorate.agents.common.packet_filter.table import NotHeld

        try:
            self._update_filter(self.deadline.share(0.5))
        except (OcfError, OSError) as error:
            if self.needs_filter and self.has_packet_filter() and not isinstance(error, NotHeld):
                raise
            # The next monitor tries to load the filter again, and reports why that fails.
            self.log.warning(f"start: {error}")

    def reload_filter(self) -> None:
        """Apply changed parameters to the filter. Never raises: a failed reload would restart all instances at once."""
        self.processes.best_effort("updating the packet filter", lambda: self._update_filter(self.deadline), 0.5)

    def monitor_filter_and_service(self, depth: int) -> Rc:
        """Restore the filter, and then monitor the service. A running service without its filter is DEGRADED."""
        # Restore the filter before checking the service, because a service that fails its check may still listen. The
        # probe after a boot also restores the filter, which protects the ports of a node in standby.
        problem = self._restore_filter()
        rc = self.monitor_service(depth)
        if problem and rc != NOT_RUNNING:
            raise OcfError(DEGRADED, problem)
        return rc

    def _restore_filter(self) -> str:
        """Load the filter if it is missing or outdated, unless the resource is unmanaged. Return the failure, or ""."""
        try:
            if self.is_filter_outdated() and self.may_run_here() and self.may_change("load the packet filter"):
                self._update_filter(self.deadline.share(0.5))
                self.log.info(f"{self.context.action}: loaded the packet filter, which was missing or outdated")
        except (OcfError, OSError) as error:
            self.log.warning(f"{self.context.action}: cannot load the packet filter: {error}")
            return str(error)
        return ""
