"""The daemon's word for what it has just seen well, where a monitor finds it without starting Python (agents/launcher).

A recurring shallow monitor would ask what was asked a second ago. The word is worth a few seconds: whatever ends or
hangs, this daemon included, monitors look for themselves again.
"""

from __future__ import annotations

import os

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Host

FOLDER = "/run/quorate/leases"
# Whole seconds that a word lasts at most. It is renewed at every look, about once a second.
LASTS = 4


class Vouching:
    """One file in *folder* for each instance that is well: the uptime (whole s) until which that may be believed."""

    __slots__ = ("_folder", "_host", "_well")

    def __init__(self, host: Host, folder: str) -> None:
        self._host = host
        self._folder = folder
        self._well: set[str] = set()

    def open(self) -> None:
        """Make the folder; what an earlier daemon said counts no more. Raises OSError."""
        self._host.files.make_dir(self._folder, 0o700)
        for name in self._host.files.listdir(self._folder):
            self._host.files.remove(f"{self._folder}/{name}")

    def close(self) -> None:
        """Take every word back."""
        for instance in list(self._well):
            self.doubt(instance)

    def vouch(self, instance: str) -> None:
        """*instance* is well now. Without a word, for lack of space or of the folder, its monitors look themselves."""
        self._well.add(instance)
        try:
            now = int(self._host.files.read("/proc/uptime").partition(b".")[0])
            # In place, and always as long: a reader sees the old moment or the new one.
            fd = os.open(f"{self._folder}/{instance}", os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
            try:
                os.write(fd, b"%012d\n" % (now + LASTS))
            finally:
                os.close(fd)
        except OSError:
            pass

    def doubt(self, instance: str) -> None:
        """Something may be wrong with *instance*, or it is watched no more."""
        if instance in self._well:
            self._well.remove(instance)
            try:
                self._host.files.remove(f"{self._folder}/{instance}")
            except OSError:
                # It ends by itself.
                pass
