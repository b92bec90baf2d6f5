"""Health leases, which let recurring monitors skip a check that the sentinel has just made.

After a successful check the sentinel writes an expiry time to ``/run/quorate/leases/INSTANCE``. Until then,
``agents/launcher`` returns OCF_SUCCESS for recurring depth-0 monitors without starting Python. If the service or the
sentinel dies or hangs, the lease expires within seconds and the real monitor runs again.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from quorate.lib.ocf.declare import StateFile

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

LEASE = StateFile(
    "{run}/leases/{id}",
    purpose="The uptime until which `agents/launcher` answers depth-0 monitors without starting Python.",
    lifetime="Each successful check renews it for 4 s.",
    if_lost="The real monitor runs.",
)
# Seconds. Renewed by every successful check. agents/launcher rejects leases that are longer than this.
LEASE_DURATION = 4


class HealthLeases:
    """One file per healthy instance below *run_dir*, containing the system uptime in seconds at which it expires."""

    def __init__(self, host: Host, run_dir: str) -> None:
        self._host = host
        self._run_dir = run_dir
        self._directory = LEASE.directory(run=run_dir)
        self._granted: set[str] = set()

    def open(self) -> None:
        """Create the directory and delete the leases of a previous sentinel. Raises OSError."""
        self._host.files.make_dir(self._directory, 0o700)
        for name in self._host.files.listdir(self._directory):
            self._host.files.remove(f"{self._directory}/{name}")

    def close(self) -> None:
        """Revoke all leases."""
        for instance in list(self._granted):
            self.revoke(instance)

    def renew(self, instance: str) -> None:
        """Grant or extend a lease. Write errors are ignored: without a lease, the real monitor runs."""
        self._granted.add(instance)
        try:
            now = int(self._host.files.read("/proc/uptime").partition(b".")[0])
            # Overwrite in place with a fixed width, so that a reader sees either the old or the new value.
            fd = os.open(
                LEASE.path(instance, run=self._run_dir), os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600
            )
            try:
                os.write(fd, b"%012d\n" % (now + LEASE_DURATION))
            finally:
                os.close(fd)
        except OSError:
            pass

    def revoke(self, instance: str) -> None:
        """Delete the lease of *instance*, if it has one."""
        if instance in self._granted:
            self._granted.remove(instance)
            try:
                self._host.files.remove(LEASE.path(instance, run=self._run_dir))
            except OSError:
                # Ignore a failure to delete the lease, which expires by itself.
                pass
