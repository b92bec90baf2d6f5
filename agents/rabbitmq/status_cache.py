"""What RabbitMQ's tools said last, and whether they must be asked again: each call costs half a second of a processor.

A partition begins with a connection between brokers that breaks. As long as those stand that stood when the cluster was
last found whole, what was said of it holds; one that is made anew has other ports. What only an operator changes
(virtual hosts, policies) is asked for again after half an hour.
"""

from __future__ import annotations

import sys

from quorate.lib.ocf.daemon import RUN_DIR
from quorate.lib.system.port_block import ESTABLISHED

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection

    from quorate.agents.rabbitmq.agent import RabbitMQ

TABLE = "/proc/net/tcp"
# Seconds after which a look asks everything; a little less, so that the sixth look after one, every five minutes, does.
SETTLED = 1790.0


class Known:
    """What the last looks at *agent*'s broker found, if it still holds. A look that is asked for by hand knows nothing.

    *status* is what ``cluster_status`` said; empty if it must be asked for. *vhosts* are the virtual hosts of the last
    look that asked for everything; None if the next one has to. *changed*: the connections between brokers are others
    than when the cluster was last found whole.
    """

    __slots__ = ("_agent", "_asked", "_links", "_path", "changed", "status", "vhosts")

    def __init__(self, agent: RabbitMQ) -> None:
        self._agent = agent
        self._path = f"{RUN_DIR}/{agent.context.instance}.known"
        self._links = _links(agent)
        self._asked = 0.0
        self.status: dict[str, object] = {}
        self.vhosts: list[str] | None = None
        self.changed = False
        if agent.context.recurring:
            self._recall()

    def _recall(self) -> None:
        import json

        try:
            said = json.loads(self._agent.host.files.read(self._path))
            self.changed = said["links"] != self._links
            if not self.changed:
                self.status, self._asked = said["status"], said["asked"]
                if 0 <= self._agent.host.clock.time() - self._asked < SETTLED:
                    self.vhosts = said["vhosts"]
        except (OSError, ValueError, KeyError, TypeError):
            # Nothing that we have written down: nothing is known.
            self.status, self.vhosts = {}, None

    def whole(self, status: dict[str, object]) -> None:
        """The cluster is whole: it says *status*."""
        self.status, self.vhosts, self._asked = status, None, 0.0
        self._note()

    def settled(self, vhosts: list[str]) -> None:
        """Everything was asked for, and nothing found amiss."""
        self.vhosts, self._asked = vhosts, self._agent.host.clock.time()
        self._note()

    def forget(self) -> None:
        """The next look asks again."""
        self.status, self.vhosts = {}, None
        self._agent.host.files.remove(self._path)

    def _note(self) -> None:
        running = self.status.get("running_nodes")
        far = {link.split()[1].partition(":")[0] for link in self._links}
        # One that is not seen here cannot be missed; and with a broker that is connected and does not run yet, or no
        # more, things will change although no connection does.
        if not far or not isinstance(running, list) or len(far) != len(running) - 1:
            return
        import json

        said = {"links": self._links, "status": self.status, "vhosts": self.vhosts, "asked": self._asked}
        try:
            self._agent.host.files.write(self._path, json.dumps(said).encode())
        except OSError:
            # The next look asks again.
            pass


def _links(agent: RabbitMQ) -> list[str]:
    others = [address for name, address in agent.peers().items() if name != agent.node()]
    try:
        lines = agent.host.files.read(TABLE).decode("ascii", "replace").splitlines()[1:]
    except OSError:
        return []
    return links(lines, agent.params.number("distribution_port"), others)


def links(lines: list[str], port: int, others: Collection[str]) -> list[str]:
    """Those *lines* of ``/proc/net/tcp`` that are connections with brokers at the IPv4 addresses *others*, in short.

    *port* is the one at which each broker takes the others' connections.
    """
    theirs, at = {_hexadecimal(address) for address in others}, f"{port:04X}"
    found = []
    for line in lines:
        fields = line.split()
        if len(fields) > 3 and fields[3] == ESTABLISHED:
            address, _, far = fields[2].partition(":")
            if address in theirs and at in (far, fields[1].rpartition(":")[2]):
                found.append(f"{fields[1]} {fields[2]}")
    return sorted(found)


def _hexadecimal(address: str) -> str:
    """As the kernel prints an IPv4 address; empty for a host's name, which is then never found."""
    parts = address.split(".")
    if len(parts) != 4 or not all(part.isdecimal() and int(part) < 256 for part in parts):
        return ""
    return f"{int.from_bytes(bytes(map(int, parts)), sys.byteorder):08X}"
