"""The ``carrier`` agent. It marks the nodes on which the interface of a floating address has no carrier.

``ocf:heartbeat:ethmonitor`` (resource-agents 4.12) is not suitable. It needs the name of the interface, fails
without ``arping`` even if it checks only the link, and does not wait for the other nodes before it changes the CIB.
"""

from __future__ import annotations

from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import RUN_DIR, Action, NodeAttribute, Parameter, StateFile
from quorate.lib.rc import ERR_CONFIGURED, NOT_RUNNING, SUCCESS, OcfError, Rc
from quorate.lib.system.addresses import numeric
from quorate.lib.system.attributes import COMMAND_TIMEOUT, ENVIRONMENT
from quorate.lib.system.interfaces import has_carrier, interface_for

MONITOR_INTERVAL = 4
# Seconds for which Pacemaker collects changes before it writes them to the CIB. Every node runs a monitor in that time,
# so no address moves when all nodes lose or regain the carrier together.
DAMPENING = MONITOR_INTERVAL + 1
# Seconds within which the sentinel ends the health lease after a loss of the carrier. This must fit into DAMPENING too.
MAX_LEASE_DELAY = 0.5

CARRIER_STARTED = StateFile(
    "{run}/{id}.carrier",
    purpose="The instance is started. It lists the addresses for which this node's attribute may be set.",
    lifetime="Until the stop.",
    if_lost="The monitor reports that the instance is not running, and Pacemaker starts it again.",
)
NO_CARRIER = NodeAttribute(
    "quorate-no-carrier-{id}",
    purpose="This node's interface for a floating address has no carrier. The name ends with that address. This "
    "attribute is in the CIB, where a location rule makes the address prefer the other nodes.",
    lifetime="Until the carrier is back, the instance stops, or the node leaves the cluster.",
    if_lost="The next monitor sets it again.",
)


def attribute_name(address: str) -> str:
    """Return the name of the node attribute for the canonical *address*. A colon has a meaning in crmsh's rules."""
    return NO_CARRIER.name(address.replace(":", "_"))


def parse_addresses(text: str) -> dict[str, str]:
    """Parse ``192.0.2.10 203.0.113.10@eth1`` into ``{address: interface or ""}``. Raises ValueError with the reason."""
    interfaces = {}
    for word in text.split():
        address, _, interface = word.partition("@")
        if not numeric(address) or "/" in interface or not interface.isprintable():
            raise ValueError(f"{word[:80]!r} is not ADDRESS or ADDRESS@INTERFACE")
        interfaces[numeric(address)] = interface
    return interfaces


class Carrier(Agent):
    name = "carrier"
    shortdesc = "Marks the nodes on which a floating address would have no carrier"
    longdesc = (
        "Sets the node attribute quorate-no-carrier-ADDRESS while this node's interface for that address has no "
        "carrier, is down or is missing. Each colon of an IPv6 address becomes an underscore. No action fails because "
        "of a link. Run it as an anonymous clone, and give each address a location rule with a positive score for the "
        "nodes on which its attribute is not defined."
    )
    parameters = (
        Parameter(
            "addresses",
            required=True,
            shortdesc="Floating addresses",
            longdesc="ADDRESS or ADDRESS@INTERFACE, separated by spaces. The default interface is the one that is "
            "directly connected to the subnet of the address.",
            reloadable=True,
        ),
    )
    actions = (
        Action("start", 20),
        # The agent runs no process, so a failed stop must not fence the node.
        Action("stop", 20, on_fail="ignore"),
        Action("monitor", 20, interval=MONITOR_INTERVAL, depth=0, watched_interval=MONITOR_INTERVAL),
        Action("reload-agent", 20),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )
    # Failures must never ban this resource from a node. Without its attribute, the node would seem to have a carrier.
    meta = (("migration-threshold", "0"),)

    @property
    def _marker(self) -> str:
        return CARRIER_STARTED.path(self.context.instance)

    def validate(self) -> None:
        self._interfaces()

    def start(self) -> None:
        self.host.files.make_dir(RUN_DIR, 0o700)
        # Assume that every address's attribute is set, because an earlier instance may have left any of them behind.
        self._remember(set(self._interfaces()))
        # Publish without dampening, because Pacemaker may be about to move a floating address back to this node.
        self._publish(self._without_carrier(), dampening=0)

    def stop(self) -> None:
        if self.host.files.exists(self._marker):
            self._publish(set())
            self.host.files.remove(self._marker)

    def monitor(self, depth: int) -> Rc:
        if not self.host.files.exists(self._marker):
            return NOT_RUNNING
        if not self.context.probe:
            self._publish(self._without_carrier())
        return SUCCESS

    def is_settled(self) -> bool:
        """Return whether a monitor would find nothing to do. Raises OcfError, and OSError if it is not started."""
        return bool(self._interfaces()) and not self.host.files.read(self._marker) and not self._without_carrier()

    def _interfaces(self) -> dict[str, str]:
        try:
            return parse_addresses(self.params.text("addresses"))
        except ValueError as error:
            raise OcfError(ERR_CONFIGURED, f"Parameter addresses is invalid: {error}") from None

    def _without_carrier(self) -> set[str]:
        addresses = set()
        for address, given in self._interfaces().items():
            interface = given or interface_for(self.host, address)
            if not interface or not has_carrier(self.host, interface):
                addresses.add(address)
        return addresses

    def _publish(self, without_carrier: set[str], dampening: int = DAMPENING) -> None:
        """Set the attributes of these addresses, and delete the others. While all is well, this runs no program."""
        marked = set(self.host.files.read(self._marker).decode(errors="replace").split())
        if lost := without_carrier - marked:
            marked |= lost
            self._remember(marked)
        # Each monitor sets the attributes again, because a restart of Pacemaker in maintenance mode loses them.
        for address in sorted(without_carrier):
            self._update(address, "--update-both", "1", "--delay", str(dampening))
        for address in sorted(marked - without_carrier):
            is_deleted = self._update(address, "--delete")
            if is_deleted:
                marked.remove(address)
                self._remember(marked)
        if lost:
            self.log.warning(f"This node has no carrier for {', '.join(sorted(lost))}")

    def _remember(self, addresses: set[str]) -> None:
        self.host.files.write(self._marker, " ".join(sorted(addresses)).encode())

    def _update(self, address: str, *change: str) -> bool:
        """Return whether Pacemaker has accepted the *change*. If not, the next monitor tries again."""
        name = attribute_name(address)
        timeout = self.deadline.at_most(COMMAND_TIMEOUT)
        result = self.host.run(["attrd_updater", "--name", name, *change], timeout=timeout, env=ENVIRONMENT)
        if result.rc != 0:
            self.log.warning(f"Cannot update the node attribute {name}: {result.last_line()}")
        return result.rc == 0
