"""Block traffic to a node that has left the Corosync membership, until it rejoins.

This solves two RabbitMQ problems. First, brokers try to reconnect to a lost peer, and senders block for 7 s if it does
not respond. Second, in a partial partition, where two nodes cannot reach each other but a third reaches both, Corosync
drops one of the two. The other's broker sees that peer down, learns from the third that it is up, and pauses "until the
entire cluster recovers". With fencing, that lasts as long as the lost node is off. All nodes must therefore block the
lost node before any broker notices the loss.

The iptables rules are in the OUTPUT chain and expire automatically if they are not removed.
"""

from __future__ import annotations

import shlex
import time
from collections.abc import Collection

from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf import Log
from quorate.lib.system.addresses import is_ipv6
from quorate.lib.system.host import Result

COMMAND_TIMEOUT = 3.0
# Seconds until the rules expire. Fencing should have completed by then.
RULE_LIFETIME = 60.0
COMMENT = "quorate:lost"
COMMAND_NOT_FOUND = 127
# Prints the node's UTC time and then its rules. iptables also lists expired rules, and the time tells them apart.
LIST_BLOCKS = ("sh", "-c", "date -u +%FT%T; iptables -w 2 -S OUTPUT; ip6tables -w 2 -S OUTPUT; exit 0")


class Isolation:
    """Blocks lost nodes on *ports*, a comma-separated list of source or destination TCP ports. Empty disables it.

    *addresses* are those of the peers. ip6tables is used only for IPv6, because it fails where that is disabled.
    """

    def __init__(self, ports: str, cluster: Cluster, log: Log, addresses: Collection[str] = ()) -> None:
        self._programs = {"iptables", *map(_program, addresses)}
        self._ports = ports
        self._cluster = cluster
        self._log = log

    def block(self, node: str, address: str) -> bool:
        """Block *node*, and return whether that succeeded. Errors are logged."""
        if not self._ports:
            return False
        program = _program(address)
        self._programs.add(program)
        expiry = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(time.time() + RULE_LIFETIME))
        match = [
            *("-d", address, "-p", "tcp", "-m", "multiport", "--ports", self._ports),
            *("-m", "time", "--datestop", expiry, "-m", "comment", "--comment", COMMENT),
        ]
        # Reject new outgoing connections to the lost node immediately. On existing connections, let only RST packets
        # through.
        for position, rule in (
            ("1", ["--syn", "-j", "REJECT", "--reject-with", "tcp-reset"]),
            ("2", ["--tcp-flags", "RST", "NONE", "-j", "DROP"]),
        ):
            result = self._run(program, "-I", "OUTPUT", position, *match, *rule)
            if result.rc:
                self._log.info(f"Cannot block lost node {node} on ports {self._ports}: {result.last_line()}")
                return False
        return True

    def blocked_addresses(self) -> set[str]:
        """Return the blocked addresses, including those blocked by a previous sentinel. Raises OSError."""
        return {_address(rule) for rule in self._rules()}

    def unblock(self, addresses: Collection[str]) -> None:
        """Remove the rules for *addresses*. Raises OSError."""
        for rule in self._rules():
            if _address(rule) in addresses:
                result = self._run(_program(_address(rule)), "-D", *rule)
                if result.rc:
                    raise OSError(result.last_line())

    def _rules(self) -> list[list[str]]:
        if not self._ports:
            return []
        rules = []
        for program in sorted(self._programs):
            result = self._run(program, "-S", "OUTPUT")
            if result.rc and result.rc != COMMAND_NOT_FOUND:
                raise OSError(result.last_line())
            rules += [shlex.split(line)[1:] for line in result.out.splitlines() if COMMENT in line]
        return rules

    def _run(self, program: str, *arguments: str) -> Result:
        return self._cluster.run([program, "-w", "2", *arguments], COMMAND_TIMEOUT)


def blocks_in_force(listing: str) -> set[str]:
    """Return the addresses that a node's sentinel is blocking, given the output of LIST_BLOCKS on that node."""
    now, _, lines = listing.partition("\n")
    rules = [line.split() for line in lines.splitlines() if COMMENT in line and " --datestop " in line]
    return {_address(rule) for rule in rules if rule[rule.index("--datestop") + 1] >= now}


def _program(address: str) -> str:
    return "ip6tables" if is_ipv6(address) else "iptables"


def _address(rule: list[str]) -> str:
    return rule[rule.index("-d") + 1].partition("/")[0]
