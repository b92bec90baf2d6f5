"""The ``metadata-redirect`` agent."""

# A depth-0 monitor loads this module, so what it does not need is imported in the functions.
# ruff: noqa: PLC0415

from __future__ import annotations

import _socket

from quorate.agents.compute import values
from quorate.agents.compute.setting import HostSetting
from quorate.lib.ocf.declare import Parameter
from quorate.lib.rc import ERR_GENERIC, ERR_INSTALLED, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

REQUEST = "ip daddr 169.254.169.254 tcp dport 80"
FAMILIES = ("bridge", "ip")
_INTERFACES = "/sys/class/net"
_SIOCGIFADDR = 0x8915


class MetadataRedirect(HostSetting):
    name = "metadata-redirect"
    shortdesc = "Redirects metadata requests of instances that use an external gateway"
    longdesc = (
        "An instance whose gateway is not the hypervisor sends its requests for 169.254.169.254:80 to that gateway. "
        "They are bridged and never routed, so a DNAT rule does not see them. This agent keeps two nftables tables "
        "named quorate-RESOURCE: one makes the Linux bridge deliver these frames to the hypervisor, and the other "
        "translates them to the metadata service. Other tables are not changed. A recurring monitor restores the rules."
    )
    parameters = (
        Parameter(
            "bridges",
            required=True,
            shortdesc="Linux bridges",
            longdesc="The Linux bridges to which instances are attached, separated by spaces.",
        ),
        Parameter(
            "address",
            default="",
            shortdesc="Address of the metadata service",
            longdesc="The IPv4 address of the metadata service. The default is the address of each bridge. An address "
            "of another host needs IP forwarding, and replies that return through this hypervisor.",
        ),
        Parameter("port", "integer", "8775", shortdesc="Port of the metadata service", minimum=1, maximum=65535),
    )
    syntax = {"bridges": values.interface, "address": values.ipv4_address}
    lists = ("bridges",)

    def check_host(self) -> None:
        problems = [self._bridge_problem(bridge) for bridge in self.values("bridges")]
        if problems and all(problems):
            raise OcfError(ERR_INSTALLED, problems[0])
        for problem in filter(None, problems):
            self.context.advise(problem, "correct that bridge, or the parameter bridges")
        self._load_first(self._scripts(), "--check")

    def impairment(self) -> str:
        return next(filter(None, map(self._bridge_problem, self.values("bridges"))), "")

    def _bridge_problem(self, bridge: str) -> str:
        if not self._mac_address(bridge):
            return f"No Linux bridge is named {bridge}: see 'ip link show type bridge'"
        if not self.value("address") and not _has_ipv4_address(bridge):
            return f"Bridge {bridge} has no IPv4 address: add one, or set the parameter address"
        return ""

    def drift(self) -> str:
        listing = self._listing()
        if any(self.rules_match(script, listing) for script in self._scripts()):
            return ""
        return f"The nftables tables {self._table} are missing or outdated"

    def apply(self) -> None:
        script = self._load_first(self._scripts())
        listing = self._listing()
        if listing.count(REQUEST) != script.count(REQUEST):
            raise OcfError(ERR_GENERIC, f"Another program changed the nftables tables {self._table} while they loaded")
        self.remember_rules(script, listing)

    def remove(self, target: str) -> None:
        self._load_first([self._delete_tables()])

    @property
    def _table(self) -> str:
        return f"quorate-{self.context.instance}"

    def _delete_tables(self) -> str:
        # Add each table before deleting it: deleting a missing table is an error, and `destroy` needs Linux 6.3.
        return "".join(f"{verb} table {family} {self._table}\n" for family in FAMILIES for verb in ("add", "delete"))

    def _scripts(self) -> Iterator[str]:
        """Yield the rules that match by bridge, then those for a kernel without CONFIG_NFT_BRIDGE_META.

        The rules for such a kernel list the bridge's ports, so they apply to a new instance only after the next
        monitor.
        """
        yield self._script(by_ports=False)
        yield self._script(by_ports=True)

    def _match_ports(self, bridge: str) -> str:
        ports = sorted(self.host.files.listdir(f"{_INTERFACES}/{bridge}/brif"))
        # nftables refuses an empty set, so add the bridge's name, which matches no port.
        names = ", ".join(f'"{name}"' for name in (bridge, *ports) if not name.strip(values.NAME_CHARACTERS))
        return f"iifname {{ {names} }}"

    def _script(self, *, by_ports: bool) -> str:
        """Return the transaction that replaces both tables. Bridges that do not exist are left out."""
        address = self.value("address")
        port = self.params.number("port")
        translation = f"dnat to {address}:{port}" if address else f"redirect to :{port}"
        bridge, nat = (f"{family} {self._table} prerouting" for family in FAMILIES)
        lines = [f"add table {family} {self._table}" for family in FAMILIES]
        lines.append(f"add chain {bridge} {{ type filter hook prerouting priority dstnat; }}")
        lines.append(f"add chain {nat} {{ type nat hook prerouting priority dstnat; }}")
        for name in self.values("bridges"):
            if mac := self._mac_address(name):
                match = self._match_ports(name) if by_ports else f'meta ibrname "{name}"'
                # Address the frame to this host, as `ebtables -j redirect` does. The IP stack drops a frame that still
                # has the packet type `other`.
                lines.append(f"add rule {bridge} {match} {REQUEST} meta pkttype set host ether daddr set {mac}")
                lines.append(f'add rule {nat} iifname "{name}" {REQUEST} {translation}')
        return self._delete_tables() + "\n".join(lines) + "\n"

    def _listing(self) -> str:
        """Return the text of both tables. It is incomplete if one is missing."""
        listing = ""
        # nft 1.0.6 does not find the first table if one call lists both.
        for family in FAMILIES:
            result = self.command(["nft", "--numeric", "list", "table", family, self._table], "nftables")
            if result.rc not in (0, 1):
                raise OcfError(self.backend_failure, f"Cannot list the nftables rules: {result.last_line()}")
            listing += result.out
        return listing

    def _load_first(self, scripts: Iterable[str], *options: str) -> str:
        """Load and return the first of *scripts* that the kernel accepts. Raises OcfError if there is none."""
        for script in scripts:
            result = self.command(["nft", *options, "--file", "-"], "nftables", script)
            if result.rc == 0:
                return script
        # Report only the first line of nft's error. The other lines quote and underline the command.
        reason = result.err.partition("\n")[0].rpartition("Error: ")[2] or result.last_line()
        raise OcfError(ERR_GENERIC, f"nft failed: {reason}")

    def _mac_address(self, bridge: str) -> str:
        """Return the address of a Linux bridge, which changes with its ports unless it is set, or ""."""
        try:
            if self.host.files.exists(f"{_INTERFACES}/{bridge}/bridge"):
                return self.host.files.read(f"{_INTERFACES}/{bridge}/address").decode().strip()
        except OSError:
            pass
        return ""


def _has_ipv4_address(interface: str) -> bool:
    import fcntl

    sock = _socket.socket(_socket.AF_INET, _socket.SOCK_DGRAM)
    try:
        fcntl.ioctl(sock.fileno(), _SIOCGIFADDR, interface.encode().ljust(40, b"\0"))
    except OSError:
        return False
    finally:
        sock.close()
    return True
