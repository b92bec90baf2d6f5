"""Health leases, which let recurring monitors skip a check that the sentinel makes anyway.

The sentinel writes an expiry time to ``/run/quorate/leases/INSTANCE``. Until then, ``agents/launcher`` returns
OCF_SUCCESS for recurring depth-0 monitors without starting Python. A lease lasts until a check fails or is overdue, so
a service that is only slow keeps it. On an overloaded node, the monitors would otherwise add to the load, and one that
reaches Pacemaker's timeout restarts its service. If the sentinel dies or hangs, the leases expire within seconds.
"""

from __future__ import annotations

import os
import threading
from contextlib import suppress
from typing import TYPE_CHECKING

from quorate.lib.ocf.declare import StateFile

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

LEASE = StateFile(
    "{run}/leases/{id}",
    purpose="The uptime until which `agents/launcher` answers depth-0 monitors without starting Python.",
    lifetime="The sentinel renews it for 4 s, until a check fails or is overdue.",
    if_lost="The real monitor runs.",
)
# Seconds. agents/launcher rejects leases that are longer than this.
LEASE_DURATION = 4


class HealthLeases:
    """One file per healthy instance below *run_dir*, with the system uptime at which it expires. Thread-safe."""

    def __init__(self, host: Host, run_dir: str) -> None:
        self._host = host
        self._run_dir = run_dir
        self._directory = LEASE.directory(run=run_dir)
        self._lock = threading.RLock()
        self._granted_until: dict[str, float] = {}

    def open(self) -> None:
        """Create the directory and delete the leases of a previous sentinel. Raises OSError."""
        self._host.files.make_dir(self._directory, 0o700)
        for name in self._host.files.listdir(self._directory):
            self._host.files.remove(f"{self._directory}/{name}")

    def close(self) -> None:
        """Revoke all leases."""
        for instance in list(self._granted_until):
            self.revoke(instance)

    def grant(self, instance: str, seconds: float) -> None:
        """Let :meth:`renew` keep the lease of *instance* for *seconds*, within which its next check is due to end."""
        with self._lock:
            self._granted_until[instance] = self._host.clock.monotonic() + seconds

    def renew(self) -> None:
        """Extend the granted leases, and revoke the overdue ones. After a write error, the real monitor runs."""
        now = self._host.clock.monotonic()
        with self._lock, suppress(OSError):
            expiry = b"%012d\n" % (int(self._host.files.read("/proc/uptime").partition(b".")[0]) + LEASE_DURATION)
            for instance, until in list(self._granted_until.items()):
                if now < until:
                    self._write(instance, expiry)
                else:
                    self.revoke(instance)

    def revoke(self, instance: str) -> None:
        """Delete the lease of *instance*, if it has one. A lease that cannot be deleted expires by itself."""
        with self._lock, suppress(OSError):
            if self._granted_until.pop(instance, None) is not None:
                self._host.files.remove(LEASE.path(instance, run=self._run_dir))

    def _write(self, instance: str, expiry: bytes) -> None:
        # Overwrite in place with a fixed width, so that a reader sees either the old or the new value.
        flags = os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC
        with suppress(OSError), open(os.open(LEASE.path(instance, run=self._run_dir), flags, 0o600), "wb", 0) as file:
            file.write(expiry)
