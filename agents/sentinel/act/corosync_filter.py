"""Drop the Corosync packets of a node that :mod:`quorate.agents.sentinel.decide.exclusion` keeps out.

The rule is for incoming packets, because knet treats an error from sending as a failure of the whole message.
Each block is a short lease in the kernel, so it ends by itself.
"""

from __future__ import annotations

import math
import re
from collections.abc import Sequence
from time import monotonic
from typing import TYPE_CHECKING

from quorate.agents.sentinel.observe.exchange import COROSYNC_CONF
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf.log import Log
from quorate.lib.system.addresses import is_ipv6

if TYPE_CHECKING:
    from quorate.lib.system.host import Files

TABLE = "inet quorate_exclusion"
LEASE = 8.0
"""Seconds for which a block outlasts the votes for it. A sentinel that stalls briefly does not let the node in."""
COMMAND_TIMEOUT = 2.0
RETRY_INTERVAL = 30.0
"""Seconds until nftables is tried again after an error."""
DEFAULT_PORTS = range(5405, 5413)
"""Those of knet's eight links, according to corosync.conf(5)."""

_REMOVE = (f"add table {TABLE}", f"delete table {TABLE}")


class CorosyncFilter:
    """This node's nftables table. No method raises, and a lasting error is logged once.

    Attributes:
        is_usable: Whether nftables has accepted the last command. Otherwise this node must not vote for an exclusion.
    """

    def __init__(self, files: Files, cluster: Cluster, log: Log) -> None:
        self.is_usable = False
        self._files = files
        self._cluster = cluster
        self._log = log
        # An earlier sentinel may have left a block, which must not end before those of its peers.
        self._remove_at = monotonic() + LEASE
        self._check_at = 0.0
        self._error = ""

    def block(self, address: str, until: float) -> None:
        """Drop the packets from the IP *address* until the monotonic time *until*, instead of any earlier address."""
        seconds = until - monotonic()
        if seconds > 0 and self._run(self._commands(address, seconds)):
            self._remove_at = until

    def needs_upkeep(self) -> bool:
        """Return whether :meth:`keep_up` has work to do."""
        return monotonic() > (self._remove_at if self.is_usable else self._check_at)

    def keep_up(self) -> None:
        """Find out whether nftables accepts the rules, or else remove the table of a block that has ended."""
        if self.is_usable:
            self._remove_at = math.inf
            self._run(_REMOVE)
        else:
            self._check_at = monotonic() + RETRY_INTERVAL
            self._run(self._commands("192.0.2.0", LEASE), "--check")

    def _commands(self, address: str, seconds: float) -> list[str]:
        family, kind = ("ip6", "ipv6_addr") if is_ipv6(address) else ("ip", "ipv4_addr")
        ports = ", ".join(map(str, sorted(self._ports())))
        return [
            *_REMOVE,
            f"add table {TABLE}",
            f"add chain {TABLE} input {{ type filter hook input priority -10; }}",
            f"add set {TABLE} excluded {{ type {kind}; flags timeout; }}",
            f"add element {TABLE} excluded {{ {address} timeout {int(seconds * 1000) + 1}ms }}",
            f"add rule {TABLE} input {family} saddr @excluded udp dport {{ {ports} }} drop",
        ]

    def _ports(self) -> set[int]:
        try:
            text = self._files.read_secret(COROSYNC_CONF)
        except OSError:
            text = b""
        configured = re.findall(rb"^\s*mcastport[ \t]*:[ \t]*(\d+)", text, re.MULTILINE)
        return {*DEFAULT_PORTS, *map(int, configured)}

    def _run(self, commands: Sequence[str], *options: str) -> bool:
        result = self._cluster.run(["nft", *options, "; ".join(commands)], COMMAND_TIMEOUT)
        self.is_usable = result.rc == 0
        error = "" if self.is_usable else result.err.partition("\n")[0] or result.last_line()
        if error and error != self._error:
            self._log.warning(f"A node that loses packets cannot be kept out of Corosync, because nft fails: {error}")
        self._error = error
        return self.is_usable
