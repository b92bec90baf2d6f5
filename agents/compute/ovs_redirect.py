"""The ``ovs-redirect`` agent. See ovs-ofctl(8) for the syntax of flows, groups and bundles."""

from __future__ import annotations

from binascii import crc32

from quorate.agents.compute import values
from quorate.agents.compute.setting import HostSetting
from quorate.lib.ocf.declare import Parameter
from quorate.lib.rc import ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED, OcfError
from quorate.lib.system.addresses import is_ipv6

COOKIE_PREFIX = 0x71756F72 << 32
"""``quor`` in ASCII. The lower half of a cookie is the checksum of the resource name."""

# What ovs-ofctl prints if the bridge does not exist, or if ovs-vswitchd has crashed and left its socket behind.
_NO_SWITCH = ("is not a bridge or a socket", "Connection refused")


class SwitchUnavailableError(OcfError):
    """No running ovs-vswitchd has the bridge, so it has no flows either."""


class OvsRedirect(HostSetting):
    name = "ovs-redirect"
    shortdesc = "Steers traffic for chosen destinations over a faster link with Open vSwitch"
    longdesc = (
        "Keeps OpenFlow rules that match what instances send to their normal gateway for the given destinations, "
        "rewrite the gateway's MAC address, and output the packets on another port. The instances need no change. "
        "While that port is down, a fast-failover group switches the packets normally, and the monitor reports "
        "OCF_DEGRADED. The flows are identified by a cookie and replaced in one bundle. A recurring monitor restores "
        "them. The bridge must allow OpenFlow 1.3 or 1.4."
    )
    parameters = (
        Parameter("bridge", required=True, shortdesc="Open vSwitch bridge"),
        Parameter(
            "destinations",
            required=True,
            shortdesc="Destinations",
            longdesc="The IPv4 and IPv6 addresses or prefixes to reach over the fast link, separated by spaces.",
        ),
        Parameter("gateway_mac", required=True, shortdesc="MAC address of the instances' normal gateway"),
        Parameter("fast_mac", required=True, shortdesc="MAC address of the gateway on the fast link"),
        Parameter(
            "fast_port",
            required=True,
            shortdesc="Port of the fast link",
            longdesc="The name of the bridge's interface that leads to the fast link. It cannot be a bond of Open "
            "vSwitch, which has no OpenFlow port number.",
        ),
        Parameter(
            "priority",
            "integer",
            "1000",
            shortdesc="Base priority",
            longdesc="The priority of each flow in table 0 is this number plus the length of its prefix, so that the "
            "longest prefix wins among several resources.",
            minimum=1,
            maximum=65535 - 128,
        ),
    )
    syntax = {
        "bridge": values.interface,
        "destinations": values.prefix,
        "gateway_mac": values.mac_address,
        "fast_mac": values.mac_address,
        "fast_port": values.interface,
    }
    lists = ("destinations",)
    target = "bridge"
    _port: tuple[str, bool] | None = None

    def check_host(self) -> None:
        if self.value("fast_port") == self.value("bridge"):
            # Refuse LOCAL as the fast port, because OpenFlow's fast failover cannot watch that port.
            raise OcfError(ERR_CONFIGURED, "Parameter fast_port: give a port of the bridge, not the bridge itself")
        try:
            number, _ = self._fast_port()
            self._refuse_foreign_flows()
        except SwitchUnavailableError as error:
            raise OcfError(ERR_INSTALLED, error.reason) from None
        if not number:
            raise OcfError(ERR_INSTALLED, self.impairment())

    def impairment(self) -> str:
        bridge = self.value("bridge")
        port = self.value("fast_port")
        number, is_up = self._fast_port()
        if not number:
            return f"Bridge {bridge} has no port {port}: see 'ovs-ofctl show {bridge}'"
        return "" if is_up else f"The fast link {port} is down, so traffic uses the normal gateway"

    def drift(self) -> str:
        if self.rules_match(self._script(), self._listing()):
            return ""
        return f"The flows with cookie {self._cookie} on {self.value('bridge')} are missing or outdated"

    def apply(self) -> None:
        self._refuse_foreign_flows()
        script = self._script()
        self._ofctl("bundle", self.value("bridge"), "-", script=script)
        listing = self._listing()
        if listing.count("actions=group:") != script.count("actions=group:"):
            raise OcfError(ERR_GENERIC, f"Another program changed the flows with cookie {self._cookie} as they loaded")
        self.remember_rules(script, listing)

    def remove(self, target: str) -> None:
        try:
            self._ofctl("bundle", target, "-", script=self._delete_all())
        except SwitchUnavailableError:
            pass

    @property
    def _cookie(self) -> str:
        return hex(COOKIE_PREFIX | crc32(self.context.instance.encode()))

    @property
    def _groups(self) -> tuple[int, int]:
        """The ids of the failover and fallback groups.

        The ids avoid the low numbers, which OpenFlow controllers use, and the highest numbers, which are reserved.
        """
        first = 0x40000000 | (crc32(self.context.instance.encode()) >> 3 << 1)
        return first, first + 1

    def _matches(self) -> list[str]:
        """Return the priority and match of each flow, as ``dump-flows`` prints them."""
        matches = []
        for prefix in self.values("destinations"):
            protocol, field, host = ("ipv6", "ipv6_dst", "/128") if is_ipv6(prefix) else ("ip", "nw_dst", "/32")
            priority = self.params.number("priority") + int(prefix.partition("/")[2])
            # Name the protocol in the match. Without it, ovs-ofctl ignores the destination, and the flow matches
            # everything.
            matches.append(
                f"priority={priority},{protocol},dl_dst={self.value('gateway_mac')},{field}={prefix.removesuffix(host)}"
            )
        return matches

    def _delete_all(self) -> str:
        groups = "".join(f"group delete group_id={group}\n" for group in self._groups)
        return f"flow delete cookie={self._cookie}/-1\n{groups}"

    def _script(self) -> str:
        """Return the bundle that replaces the groups and the flows. Without the fast port, it only removes them.

        Replies need no flow: they are addressed to the instance, which ignores their source MAC address.
        """
        number, _ = self._fast_port()
        if not number:
            return self._delete_all()
        fast = f"bucket=watch_port:{number},actions=mod_dl_dst:{self.value('fast_mac')},output:{number}"
        failover, fallback = self._groups
        # Each bucket of a fast-failover group must watch a port or a group. The bucket for the normal gateway watches a
        # group that is always live, so that the agent need not know which port or bond leads to that gateway.
        lines = [
            f"group add group_id={fallback},type=indirect,bucket=actions=NORMAL",
            f"group add group_id={failover},type=ff,{fast},bucket=watch_group:{fallback},actions=group:{fallback}",
            *(f"flow add cookie={self._cookie},{match},actions=group:{failover}" for match in self._matches()),
        ]
        return self._delete_all() + "\n".join(lines) + "\n"

    def _listing(self) -> str:
        bridge = self.value("bridge")
        flows = self._ofctl("--no-stats", "dump-flows", bridge, f"cookie={self._cookie}/-1").splitlines()
        ours = tuple(f" group_id={group}," for group in self._groups)
        groups = [line for line in self._ofctl("dump-groups", bridge).splitlines() if line.startswith(ours)]
        return "\n".join(sorted(flows + groups))

    def _refuse_foreign_flows(self) -> None:
        """Raise OcfError if adding our flows would overwrite one with the same priority and match."""
        bridge = self.value("bridge")
        matches = set(self._matches())
        flows = self._ofctl("--no-stats", "dump-flows", bridge, f"table=0,dl_dst={self.value('gateway_mac')}")
        for line in flows.splitlines():
            # ovs-ofctl does not print the default priority, 32768, so add it for the comparison.
            words = {*line.split(), *(f"priority=32768,{word}" for word in line.split())}
            if f"cookie={self._cookie}," not in words and matches & words:
                reason = f"Another flow on {bridge} has the same match; change the parameter priority: {line.strip()}"
                raise OcfError(ERR_GENERIC, reason)

    def _fast_port(self) -> tuple[str, bool]:
        """Return the OpenFlow number of the fast port, or "", and whether fast failover considers it live."""
        if self._port is None:
            self._port = "", False
            for description in self._ofctl("dump-ports-desc", self.value("bridge")).split(" Mbps max"):
                head, separator, state = description.partition(f"({self.value('fast_port')}): addr:")
                if separator:
                    self._port = head.split()[-1], "LIVE" in state.split()
        return self._port

    def _ofctl(self, *arguments: str, script: str = "") -> str:
        """Return the output of ovs-ofctl. Raises SwitchUnavailableError or OcfError."""
        argv = ["ovs-ofctl", "--protocols=OpenFlow13,OpenFlow14", "--no-names", *arguments]
        result = self.command(argv, "Open vSwitch", script)
        if any(message in result.err for message in _NO_SWITCH):
            raise SwitchUnavailableError(
                self.backend_failure, f"No such bridge, or ovs-vswitchd is down: {result.last_line()}"
            )
        if result.rc:
            raise OcfError(self.backend_failure, f"ovs-ofctl failed: {' '.join(result.err.split())[:300]}")
        return result.out
