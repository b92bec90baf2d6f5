"""The sentinel's copy of the CIB, which stays readable without delay while Pacemaker fails or hangs."""

from __future__ import annotations

import os
import threading
from contextlib import suppress
from typing import TYPE_CHECKING
from xml.etree import ElementTree

from quorate.agents.capacity import last_backup
from quorate.agents.network.steering import steered_services
from quorate.agents.sentinel.background import LogOnce
from quorate.agents.sentinel.observe.floating_addresses import floating_addresses
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf import Log
from quorate.lib.system.cib import failed_stops, fencing_enabled, unmanaged_reason

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

CIB_FILE = "/var/lib/pacemaker/cib/cib.xml"
"""Pacemaker rewrites this file after each change of the configuration."""
CIB_LIFETIME = 20.0
"""Seconds until the CIB is read again even if CIB_FILE is unchanged. That file lacks the CIB's status section."""
CIB_RETRY = 5.0
"""Those seconds after an error, and while a stop has failed."""
READ_WAIT = 1.0
"""Seconds for which a reader may wait for a changed CIB."""


def configured(cib: ElementTree.Element, agent: str) -> dict[str, dict[str, str]]:
    """Return the parameters of each resource of Quorate's *agent*, by the resource's id."""
    return {
        primitive.get("id", ""): {
            pair.get("name", ""): pair.get("value", "") for pair in primitive.iterfind("instance_attributes/nvpair")
        }
        for primitive in cib.iterfind(f"configuration/resources//primitive[@provider='quorate'][@type='{agent}']")
    }


class Settings:
    """What the sentinel needs from one version of the *cib*. An empty CIB makes every resource unmanaged."""

    def __init__(self, cib: ElementTree.Element) -> None:
        # Drop the operation history, which is most of the CIB and is not needed here.
        for state in cib.iterfind("status/node_state"):
            for history in state.findall("lrm"):
                state.remove(history)
        self._cib = cib
        self._unmanaged: dict[tuple[str, str], str] = {}
        self.services = steered_services(cib)
        self.aliases = configured(cib, "dns-alias")
        # With a rule or a second value, only Pacemaker knows which addresses apply on this node.
        plain = {each.get("id") for each in cib.iter("primitive") if len(each.findall("instance_attributes/*")) == 1}
        self.carriers = {name: given for name, given in configured(cib, "carrier").items() if name in plain}
        self.addresses = floating_addresses(cib)
        self.can_fence = fencing_enabled(cib)
        self.failed_stops = failed_stops(cib)
        self.last_backup = last_backup(cib)
        self.node_ids = {node.get("uname", ""): node.get("id", "") for node in cib.iterfind("configuration/nodes/node")}

    def unmanaged_reason(self, resource: str, node: str) -> str:
        """Return why *resource* must not be changed on *node*, or ""."""
        if not len(self._cib):
            return "Pacemaker does not respond"
        if (resource, node) not in self._unmanaged:
            self._unmanaged[resource, node] = unmanaged_reason(self._cib, resource, node)
        return self._unmanaged[resource, node]


class Configuration:
    """Keeps *settings* current, and makes *cluster* find the name of this node. Thread-safe."""

    def __init__(self, host: Host, log: Log, cluster: Cluster) -> None:
        self.settings = Settings(ElementTree.Element("cib"))
        self._host = host
        self._log_once = LogOnce(log.error)
        self._cluster = cluster
        self._lock = threading.Lock()
        self._version: tuple[int, int] | None = None
        self._expires = 0.0
        self._reader: threading.Thread | None = None
        self._wait_until = 0.0

    def refresh(self) -> None:
        """Begin to read the CIB in the background, if it may have changed."""
        try:
            status = os.stat(CIB_FILE)
            version = (status.st_ino, status.st_mtime_ns)
        except OSError:
            version = None
        now = self._host.clock.monotonic()
        with self._lock:
            if (version == self._version and now < self._expires) or (self._reader and self._reader.is_alive()):
                return
            self._version = version
            self._expires = now + CIB_RETRY
            self._wait_until = now + READ_WAIT
            reader = threading.Thread(target=self._read, name="cib", daemon=True)
            # If the node can start no thread, the old settings stay until the next attempt.
            with suppress(RuntimeError):
                reader.start()
                self._reader = reader

    def current(self) -> Settings:
        """Refresh the settings, and return them. This waits for at most READ_WAIT."""
        self.refresh()
        if self._reader and (remaining := self._wait_until - self._host.clock.monotonic()) > 0:
            self._reader.join(remaining)
        return self.settings

    def _read(self) -> None:
        try:
            self._cluster.node()
            self.settings = Settings(ElementTree.fromstring(self._cluster.query()))
            self._expires = self._host.clock.monotonic() + (CIB_RETRY if self.settings.failed_stops else CIB_LIFETIME)
        except (OSError, ElementTree.ParseError) as error:
            if self._cluster.known_node:
                # If the live CIB cannot be queried, read Pacemaker's CIB file, which also shows whether a resource is
                # in maintenance. If that file is unreadable too, keep the old settings.
                with suppress(OSError, ElementTree.ParseError):
                    self.settings = Settings(ElementTree.fromstring(self._host.files.read(CIB_FILE)))
            else:
                self._log_once(f"Cannot get the local node name: {error}")
