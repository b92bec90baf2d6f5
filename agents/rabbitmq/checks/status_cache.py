"""Cache the results of deep monitors, because each RabbitMQ CLI call costs half a second of CPU.

Every partition starts with a broken *link*, a TCP connection between two brokers, and a new link has a different
source port. So a healthy ``cluster_status`` remains valid while the links are unchanged.
"""

from __future__ import annotations

import json
from collections.abc import Collection
from typing import TYPE_CHECKING

from quorate.agents.rabbitmq.state import Marker
from quorate.lib.system.addresses import with_port

if TYPE_CHECKING:
    from quorate.agents.rabbitmq.server.cluster_status import Status
    from quorate.lib.system.host import Clock, Host
    from quorate.lib.system.listeners import Connection


# Seconds between checks of virtual hosts and policies: just under six intervals of the depth-20 monitor.
FULL_CHECK_INTERVAL = 1790.0


class StatusCache:
    """The results in *marker* that are still valid for the current *links*. Empty until :meth:`load` is called.

    Attributes:
        status: The last healthy ``cluster_status``, or empty.
        vhosts: The virtual hosts at the last full check, or None if a full check is due.
        is_configuration_checked: That full check has also had the time for the policies and the settings.
    """

    def __init__(self, marker: Marker, clock: Clock, links: list[str]) -> None:
        self._marker = marker
        self._clock = clock
        self._links = links
        self._checked_at = 0.0
        self.status: Status = {}
        self.vhosts: list[str] | None = None
        self.is_configuration_checked = False

    def load(self) -> None:
        try:
            data = json.loads(self._marker.read())
            if data["links"] == self._links:
                self.status = data["status"]
                self._checked_at = data["checked_at"]
                if 0 <= self._clock.time() - self._checked_at < FULL_CHECK_INTERVAL:
                    self.vhosts = data["vhosts"]
                    self.is_configuration_checked = data["is_configuration_checked"]
        except (OSError, ValueError, KeyError, TypeError):
            self.status = {}
            self.vhosts = None

    def store_status(self, status: Status) -> None:
        """Cache a healthy status, and make a full check due."""
        self.status = status
        self.vhosts = None
        self.is_configuration_checked = False
        self._checked_at = 0.0
        self._save()

    def store_full_check(self, vhosts: list[str], *, is_configuration_checked: bool) -> None:
        """Record that a full check has found no problems, as far as it has come."""
        if self.vhosts is None:
            self._checked_at = self._clock.time()
        self.vhosts = vhosts
        self.is_configuration_checked = is_configuration_checked
        self._save()

    def clear(self) -> None:
        self.status = {}
        self.vhosts = None
        self.is_configuration_checked = False
        self._marker.remove()

    def _save(self) -> None:
        running = self.status.get("running_nodes")
        addresses = linked_peers(self._links)
        # The links must match the running peers. We would not notice the loss of a link that we cannot see, and a
        # connected peer that is starting or stopping changes the status without changing any link.
        if not addresses or not isinstance(running, list) or len(addresses) != len(running) - 1:
            return
        data = {
            "links": self._links,
            "status": self.status,
            "vhosts": self.vhosts,
            "is_configuration_checked": self.is_configuration_checked,
            "checked_at": self._checked_at,
        }
        try:
            self._marker.write(json.dumps(data))
        except OSError:
            # Ignore a failure to write the cache. The next monitor then queries the broker again.
            pass


def read_links(host: Host, port: int, addresses: Collection[str]) -> list[str]:
    """Return the established connections with the IP *addresses* that have the distribution *port* at either end."""
    return links_among(host.tcp_connections(), port, addresses)


def linked_peers(links: Collection[str]) -> set[str]:
    """Return the addresses at the remote ends of *links*."""
    return {link.split()[1].rpartition(":")[0] for link in links}


def links_among(connections: Collection[Connection], port: int, addresses: Collection[str]) -> list[str]:
    """Return the links among *connections*, as sorted pairs of ``LOCAL:PORT REMOTE:PORT``."""
    return sorted(
        f"{with_port(*each.local)} {with_port(*each.remote)}"
        for each in connections
        if each.remote[0] in addresses and port in (each.local[1], each.remote[1])
    )
