"""A lost node is kept from talking to services of this host that would wait for it, or disagree about who is there.

RabbitMQ's brokers connect anew to one whose connection has ended, and whoever has something for it waits meanwhile: 7 s
where nobody answers. And where two nodes do not reach each other and the third reaches both, the cluster loses one of
the two. Whoever cannot reach it finds the broker there gone, hears from the third that it is not, and pauses its own
"until the entire cluster recovers": with fencing, for as long as the lost node is away. So nobody may reach it any more
before anybody finds it gone.

Packet filter rules do that, on packets that leave this host. They end by themselves, should nobody take them away.
"""

from __future__ import annotations

import shlex
import time

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection

    from quorate.lib.ocf.log import Log
    from quorate.lib.sentinel.pacemaker import Cluster

TIMEOUT = 3.0
# Seconds within which a lost node has been fenced, or else is left to itself.
LASTING = 60.0
COMMENT = "quorate:lost"
PROGRAM = ("iptables", "-w", "2")
ABSENT = 127


class Isolation:
    """Keeps lost nodes out of TCP *ports*, whichever end of a connection has them; none where that is empty."""

    __slots__ = ("_cluster", "_log", "_ports")

    def __init__(self, ports: str, cluster: Cluster, log: Log) -> None:
        self._ports = ports
        self._cluster = cluster
        self._log = log

    def begin(self, node: str, address: str) -> bool:
        """From now on *node* gets no answer. False where that cannot be had, which is logged."""
        if not self._ports:
            return False
        end = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(time.time() + LASTING))
        match = [
            *("-d", address, "-p", "tcp", "-m", "multiport", "--ports", self._ports),
            *("-m", "time", "--datestop", end, "-m", "comment", "--comment", COMMENT),
        ]
        # What this host begins is refused at once; of its connections only their end is still told.
        for place, rule in (
            ("1", ["--syn", "-j", "REJECT", "--reject-with", "tcp-reset"]),
            ("2", ["--tcp-flags", "RST", "NONE", "-j", "DROP"]),
        ):
            result = self._cluster.run([*PROGRAM, "-I", "OUTPUT", place, *match, *rule], TIMEOUT)
            if result.rc:
                self._log.info(f"{node}, which was lost, is not kept out of ports {self._ports}: {result.last_line()}")
                return False
        return True

    def kept_out(self) -> set[str]:
        """The addresses that there are rules against, an earlier sentinel's too. Raises OSError."""
        return {_address(rule) for rule in self._rules()}

    def end(self, addresses: Collection[str]) -> None:
        """Keep these out no more. Raises OSError."""
        for rule in self._rules():
            if _address(rule) in addresses:
                result = self._cluster.run([*PROGRAM, "-D", *rule], TIMEOUT)
                if result.rc:
                    raise OSError(result.last_line())

    def _rules(self) -> list[list[str]]:
        if not self._ports:
            return []
        result = self._cluster.run([*PROGRAM, "-S", "OUTPUT"], TIMEOUT)
        if result.rc and result.rc != ABSENT:
            raise OSError(result.last_line())
        return [shlex.split(line)[1:] for line in result.out.splitlines() if COMMENT in line]


def _address(rule: list[str]) -> str:
    return rule[rule.index("-d") + 1].partition("/")[0]
