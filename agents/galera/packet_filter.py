"""Keep other hosts and other local accounts away from Galera's group, IST and SST ports.

Without its own TLS, Galera lets anyone join. ``wsrep_allowlist`` is no substitute: it covers neither the SST port nor
local accounts, and it is loaded only at a bootstrap.

The rules are in ``packet_filter.nft``. They have their own nftables table, which iptables neither lists nor flushes.
A stop leaves them in place, because the peers still admit this node's address.
"""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.clustered import parse_peers
from quorate.lib.ocf.declare import RUN_DIR, StateFile
from quorate.lib.rc import ERR_ARGS, ERR_GENERIC, ERR_INSTALLED, OcfError
from quorate.lib.system import addresses

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.agent import Context
    from quorate.lib.ocf.params import Params
    from quorate.lib.system.deadline import Deadline

LOADED_FILTER = StateFile(
    "{run}/{id}.packet-filter",
    purpose="The parameters from which the packet filter was last loaded, and the rules that the kernel then had.",
    lifetime="Until the parameter packet_filter is turned off.",
    if_lost="The next monitor loads the filter again.",
)
# The parameters on which the rules depend.
PARAMETERS = ("peers", "packet_filter_sources", "group_port", "user")
# Seconds.
NFT_TIMEOUT = 8.0
COMMAND_NOT_FOUND = 127


class PacketFilter:
    """The nftables table of the Galera resource of *context*."""

    def __init__(self, context: Context, params: Params) -> None:
        self._host = context.host
        self._params = params
        self._record = LOADED_FILTER.path(context.instance)
        self.table = f"quorate-{context.instance}"

    def needs_loading(self) -> bool:
        """Return whether the filter is turned on, but missing or outdated. This runs no program."""
        if not self._params.flag("packet_filter"):
            return False
        try:
            return self._host.files.read(self._record) != self._describe(self._host.nftables_snapshot(self.table))
        except OSError:
            return True

    def loaded_peers(self) -> list[str]:
        """Return the names of the nodes for which the rules were last loaded, or none if they never were."""
        try:
            peers = self._host.files.read(self._record).partition(b"\0")[0]
        except OSError:
            return []
        return list(parse_peers(peers.decode()))

    def apply(self, deadline: Deadline) -> None:
        """Replace the table atomically, or delete it if the filter was turned off. Raises OcfError or OSError."""
        files = self._host.files
        if self._params.flag("packet_filter"):
            self._run_nft(self._rules(deadline), deadline)
            snapshot = self._host.nftables_snapshot(self.table)
            if not snapshot:
                raise OcfError(ERR_GENERIC, f"The packet filter {self.table} is missing although nft has loaded it")
            files.make_dir(RUN_DIR, 0o700)
            files.write(self._record, self._describe(snapshot))
        elif files.exists(self._record):
            self._run_nft(f"add table inet {self.table}\ndelete table inet {self.table}\n", deadline)
            files.remove(self._record)

    def _describe(self, snapshot: bytes) -> bytes:
        values = [self._params.text(name).encode(errors="replace") for name in PARAMETERS]
        return b"\0".join([*values, snapshot])

    def _rules(self, deadline: Deadline) -> str:
        from pkgutil import get_data
        from string import Template

        from quorate.agents.galera.layout import replication_ports, server_options

        uid = self._host.user_id(self._params.text("user"))
        if uid is None:
            raise OcfError(ERR_INSTALLED, f"There is no user {self._params.text('user')} on this host")
        options = server_options(self._host, self._params, deadline)
        ports = replication_ports(options, self._params.number("group_port"))
        members = self.members()
        template = get_data("quorate.agents.galera", "packet_filter.nft") or b""
        return Template(template.decode()).substitute(
            table=self.table,
            family="ip6" if addresses.is_ipv6(members[0]) else "ip",
            members=", ".join(members),
            ports=", ".join(map(str, ports)),
            uid=uid,
        )

    def members(self) -> list[str]:
        """Return the numeric addresses to admit, which all have the first peer's family. Raises OcfError."""
        peers = parse_peers(self._params.text("peers"))
        if not peers:
            raise OcfError(ERR_ARGS, "Parameter peers is empty, so the packet filter would reject every member")
        members: list[str] = []
        for host in (*peers.values(), *self._params.text("packet_filter_sources").split()):
            try:
                members += addresses.lookup(addresses.parse_host(host))
            except (OSError, ValueError) as error:
                raise OcfError(ERR_ARGS, f"The packet filter cannot admit {host}: {error}") from None
        family = addresses.family(members[0])
        return [address for address in dict.fromkeys(members) if addresses.family(address) == family]

    def _run_nft(self, script: str, deadline: Deadline) -> None:
        result = self._host.run(["nft", "--file", "-"], timeout=deadline.at_most(NFT_TIMEOUT), stdin=script.encode())
        if result.rc == COMMAND_NOT_FOUND:
            raise OcfError(ERR_INSTALLED, "nft is missing, but the packet filter needs it: install nftables")
        if result.rc:
            # The other lines quote and underline the rule.
            cause = result.err.partition("\n")[0].rpartition("Error: ")[2] or result.last_line()
            raise OcfError(ERR_GENERIC, f"nft cannot load the packet filter: {cause}")
