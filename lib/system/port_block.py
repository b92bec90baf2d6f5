"""Reject remote connections to a service's port while it starts or stops, like ``ocf:heartbeat:portblock``.

uWSGI and Apache listen long before the application is loaded. A client that connects then waits for the entire startup,
whereas a TCP reset makes it fail over immediately. The loopback interface stays open for health checks. During a
planned stop, the block lets open connections drain.

Rules match only the service's own addresses, because a load balancer may use the same port on another address. They are
found by the resource name in their comment, so a stop removes them even if the parameters have changed. They also
expire, like the sentinel's, in case the agent is killed and no stop follows.
"""

from __future__ import annotations

import time

from quorate.lib.system.addresses import ANY_IPV4, ANY_IPV6, covers, is_ipv6, numeric
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import TIMED_OUT
from quorate.lib.system.ownership import open_files

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Protocol

    from quorate.lib.system.host import Host, Result

    class Log(Protocol):
        def info(self, message: str) -> None: ...
        def warning(self, message: str) -> None: ...


PROGRAMS = ("iptables", "ip6tables")
COMMAND_TIMEOUT = 3.0
REMOVAL_ATTEMPTS = 5
# Exit statuses that are worth a retry: another program holds the xtables lock, or iptables timed out.
BUSY = (4, TIMED_OUT)
# Seconds allowed for removing rules even after the action's deadline.
MIN_REMOVAL_TIMEOUT = 6.0
DRAIN_POLL_INTERVAL = 0.05


class PortBlock:
    """The packet filter rules of one resource. Without iptables it has no effect.

    *bind* is the address that the service will listen on, or "" if only its own configuration file says so. With
    *loopback*, local clients are rejected too, which needs a health check that does not use the port. A rule
    expires *lifetime* seconds after it was added.
    """

    def __init__(
        self, host: Host, log: Log, instance: str, port: int, bind: str, *, lifetime: float, loopback: bool = False
    ) -> None:
        self._lifetime = lifetime
        self._loopback = loopback
        self._host = host
        self._log = log
        self._port = port
        self._bind = numeric(bind)
        self._comment = f"quorate:{instance}"
        self._addresses: set[str] = set()
        self._inserted: dict[str, list[list[str]]] = {}

    def apply(self, deadline: Deadline, pid: int = 0) -> bool:
        """Reject new remote connections to the sockets of process *pid*, or else to the configured address.

        An address that overlaps with another program's listener is never blocked.

        Returns:
            Whether the addresses of the service are known yet.
        """
        listeners = self._host.listeners(self._port)
        descriptors = open_files(self._host, pid) if pid and listeners else []
        own = [listener for listener in listeners if f"socket:[{listener.inode}]" in descriptors]
        foreign = [listener.address for listener in listeners if listener not in own]
        addresses = {listener.address for listener in own} or ({self._bind} if self._bind else set())
        for address in sorted(addresses - self._addresses):
            if not any(covers(address, other) or covers(other, address) for other in foreign):
                self._block(address, deadline)
        return bool(addresses)

    def _block(self, address: str, deadline: Deadline) -> None:
        self._addresses.add(address)
        program = "ip6tables" if is_ipv6(address) else "iptables"
        rule = ["INPUT"] if address in (ANY_IPV4, ANY_IPV6) else ["INPUT", "-d", address]
        rule += ["-p", "tcp", "--dport", str(self._port), "--syn", *(() if self._loopback else ("!", "-i", "lo"))]
        expiry = time.gmtime(self._host.clock.time() + self._lifetime)
        rule += ["-m", "time", "--datestop", time.strftime("%Y-%m-%dT%H:%M:%S", expiry)]
        rule += ["-m", "comment", "--comment", self._comment, "-j", "REJECT", "--reject-with", "tcp-reset"]
        result = self._run(program, ["-I", *rule], deadline)
        # Remember the rule even if the command timed out, because it may have inserted the rule.
        if result.rc in (0, TIMED_OUT):
            self._inserted.setdefault(program, []).append(rule)
        if result.rc != 0:
            self._log.info(f"Cannot block port {self._port} on {address}: {result.last_line()}")

    def remove(self, deadline: Deadline) -> bool:
        """Remove all rules of this resource. Return false if one that this action inserted may remain."""
        until = Deadline(self._host.clock, max(deadline.remaining(), MIN_REMOVAL_TIMEOUT))
        for program in PROGRAMS:
            for _ in range(REMOVAL_ATTEMPTS):
                is_done = self._remove_rules(program, until)
                if is_done:
                    self._inserted.pop(program, None)
                    break
            else:
                self._log.warning(f"Rules with comment {self._comment} may remain: check '{program} -S INPUT'")
        self._addresses.clear()
        return not self._inserted

    def _remove_rules(self, program: str, deadline: Deadline) -> bool:
        """Return false if the tables were locked and the removal must be repeated."""
        listing = self._run(program, ["-S", "INPUT"], deadline)
        # If the listing fails, remove the rules that this action has inserted. iptables cannot list a chain that
        # contains native nftables rules.
        rules = rules_with_comment(listing.out, self._comment) if listing.rc == 0 else self._inserted.get(program, [])
        results = [listing]
        for rule in rules:
            results.append(self._run(program, ["-D", *rule], deadline))
        return all(result.rc not in BUSY for result in results)

    def open_connections(self) -> int:
        """Return the number of established connections to the blocked addresses."""
        local = [each.local[0] for each in self._host.tcp_connections() if each.local[1] == self._port]
        return sum(any(covers(address, each) for address in self._addresses) for each in local)

    def _run(self, program: str, arguments: list[str], deadline: Deadline) -> Result:
        # -w: another program may hold the lock on the tables.
        return self._host.run([program, "-w", "2", *arguments], timeout=deadline.at_most(COMMAND_TIMEOUT))


def rules_with_comment(listing: str, comment: str) -> list[list[str]]:
    """Return the REJECT rules in the output of ``iptables -S`` that have exactly *comment*, as arguments for ``-D``."""
    if comment not in listing:
        return []
    # A probe of a running service gets here only if a rule is left, and shlex is slow to import.
    import shlex  # noqa: PLC0415

    rules = []
    for line in listing.splitlines():
        try:
            words = shlex.split(line) if comment in line else []
        except ValueError:
            continue
        if words[:1] == ["-A"] and comment in words and "REJECT" in words:
            rules.append(words[1:])
    return rules
