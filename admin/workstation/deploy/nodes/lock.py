"""A lock on every node, so that changes and drills cannot overlap even if they come from different workstations."""

from __future__ import annotations

import os
import re
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial

from quorate.admin.node.status.activities import lock_owner
from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy import shell
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed
from quorate.lib.untrusted import printable

LIFETIME = 60
"""Seconds after which the lock of a killed run ends."""
RENEWAL = 10.0
"""Seconds between two renewals."""


class Lock:
    """The lock on the nodes of *cluster*. A reboot removes it from one node, until the next renewal."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._owner = lock_owner()
        self._rival = ""

    @contextmanager
    def held(self, *, needs_all: bool = True) -> Iterator[None]:
        """Hold the lock. Raises Failed if another run has it, or, with *needs_all*, if a node cannot be locked."""
        done = threading.Event()
        claimed = []
        renewal = threading.Thread(target=self._renew, args=(done,), daemon=True)
        try:
            # Lock the nodes in a fixed order, so that one of two simultaneous runs gets all the locks.
            for node in sorted(self._cluster.nodes):
                try:
                    owner = self._claim(node, LIFETIME)
                except Failed:
                    if needs_all:
                        raise
                    continue
                if _has_ended(owner):
                    owner = self._claim(node, LIFETIME, owner)
                if owner != self._owner:
                    raise Failed(
                        f"{self._cluster} is being changed by {owner[:100]}, so nothing was changed. "
                        f"If that run was killed, its lock ends within {LIFETIME} s"
                    )
                claimed.append(node)
            renewal.start()
            yield
        finally:
            done.set()
            if renewal.is_alive():
                renewal.join()
            call_each(partial(self._set_lifetime, lifetime=0), claimed)

    def require(self) -> None:
        """Raise Failed if another run has taken over, for example while this workstation was suspended."""
        if self._rival:
            raise Failed(f"{self._rival[:100]} has taken over {self._cluster}, so this run has stopped")

    def _claim(self, node: str, lifetime: int, stale: str = "") -> str:
        arguments = (self._owner, stale or self._owner, str(lifetime))
        owner = shell.run(self._cluster.remote, node, "lock", *arguments, timeout=20).strip()
        return printable(owner[:400]) or "an unknown process"

    def _set_lifetime(self, node: str, lifetime: int) -> None:
        with suppress(Failed):
            owner = self._claim(node, lifetime)
            if owner != self._owner:
                self._rival = owner

    def _renew(self, done: threading.Event) -> None:
        while not done.wait(RENEWAL):
            call_each(partial(self._set_lifetime, lifetime=LIFETIME), self._cluster.nodes)


def _has_ended(owner: str) -> bool:
    """Return whether *owner* was a process on this machine that no longer exists."""
    match = re.fullmatch(r"process ([0-9]{1,10}) on (.*)", owner)
    if match is None or match[2] != socket.gethostname():
        return False
    # Test the process with signal 0, because /proc is missing on some systems and can hide other users' processes.
    try:
        os.kill(int(match[1]), 0)
    except (ProcessLookupError, OverflowError):
        return True
    except PermissionError:
        return False
    return False
