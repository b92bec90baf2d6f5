"""Base class and parameters of the agents whose ports are in the node's packet filter.

A stop leaves a resource's ports in the filter. The peers still admit this node's address, and a local account could
listen in the place of the service.
"""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate import __version__
from quorate.agents.common.packet_filter.record import FILTER_RECORD, TABLE, Record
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
    """Declare the switch. *effect* says in whole sentences what the filter does for this service."""
    return Parameter(
        "packet_filter",
        "boolean",
        "false",
        shortdesc=shortdesc,
        longdesc=f"{effect} The rules are in the nftables table {TABLE}, which survives a flush of the host's "
        "firewall, and they remain after a stop. A topology turns this on by default.",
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
    """A daemon whose :meth:`guards` are in force while its parameter ``packet_filter`` is true, if it has one."""

    # Whether an outsider could read or change all data, so that the service must not start without the filter.
    needs_filter = False
    # The parameters that guards() reads, apart from peers and packet_filter_sources.
    filter_parameters: tuple[str, ...] = ()

    # --- hooks

    def peers(self) -> dict[str, str]:
        """Return ``{node: address}`` for the nodes that run the service. Raises OcfError(ERR_CONFIGURED)."""
        return {}

    def guards(self) -> list[PortGuard]:
        """Return who may use each port. Raises OcfError or OSError."""
        return []

    def filter_settings(self) -> list[str]:
        """Return what :meth:`guards` reads from the service's configuration. Each monitor calls it. Raises OSError."""
        return []

    def may_run_here(self) -> bool:
        """Return false on a node that Pacemaker only probes. Raises OcfError."""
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
        """Return the uids of root and of those *users* that exist. Raises OcfError if none does."""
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
            # If the configuration changes in between, the next monitor sees that.
            inputs = self._filter_inputs()
            table.set_guards(self.guards(), peers=self.params.get("peers", ""), inputs=inputs)
        else:
            table.remove_guards()

    # --- actions

    def validate(self) -> None:
        super().validate()
        if self.context.action == "validate-all" and self.has_packet_filter():
            self.guards()

    def _start(self) -> None:
        from quorate.agents.common.packet_filter.table import NotHeld

        try:
            self._update_filter(self.deadline.share(0.5))
        except (OcfError, OSError) as error:
            if self.needs_filter and self.has_packet_filter() and not isinstance(error, NotHeld):
                raise
            # The monitor tries again, and reports the cause.
            self.log.warning(f"start: {error}")
        super()._start()

    def reloaded(self) -> None:
        super().reloaded()
        # A failed reload would restart all instances at once. The monitor tries again, and reports the cause.
        self.processes.best_effort("updating the packet filter", lambda: self._update_filter(self.deadline), 0.5)

    def monitor(self, depth: int) -> Rc:
        # This comes first, because a service that is not ready may listen too. The probe after a boot also gets here,
        # which protects the ports of a node in standby.
        problem = self._restore_filter()
        rc = super().monitor(depth)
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

    def is_healthy(self) -> bool:
        # Without a health lease, the next monitor runs and restores the filter.
        return super().is_healthy() and not self.is_filter_outdated()
