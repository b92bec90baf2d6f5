"""Detect process exits immediately with pidfd_open(2), or by polling ``/proc`` if that is unavailable."""

from __future__ import annotations

import os
import select
from collections.abc import Iterable
from typing import TYPE_CHECKING

from quorate.agents.sentinel.decide.state_machine import ProcessKey
from quorate.lib.system import pidfd
from quorate.lib.system import process as processes
from quorate.lib.system.process import PidRecord

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

# Seconds between checks of a process that has no pidfd.
POLL_INTERVAL = 0.25


class PidWatcher:
    """Registers a pidfd for each watched process in *poll*. The caller passes ready descriptors to :meth:`exited`."""

    def __init__(self, host: Host, poll: select.poll) -> None:
        self._host = host
        self._poll = poll
        self._fds: dict[ProcessKey, int] = {}
        self._by_fd: dict[int, ProcessKey] = {}
        # Processes without a pidfd.
        self._polled: set[ProcessKey] = set()

    @property
    def needs_polling(self) -> bool:
        """Whether :meth:`poll_exited` must be called every POLL_INTERVAL."""
        return bool(self._polled)

    def __contains__(self, fd: int) -> bool:
        return fd in self._by_fd

    def add(self, key: ProcessKey) -> bool:
        """Watch the process identified by *key*. Return false if it has already exited."""
        if key in self._fds or key in self._polled:
            return True
        try:
            fd = pidfd.open_process(key.pid)
        except ProcessLookupError:
            return False
        except OSError:
            # Old kernel, seccomp filter or descriptor limit: fall back to polling.
            fd = -1
        # Verify the identity after opening the pidfd, because the pid may have been reused just before.
        if not self._is_alive(key):
            if fd >= 0:
                os.close(fd)
            return False
        if fd < 0:
            self._polled.add(key)
            return True
        self._fds[key] = fd
        self._by_fd[fd] = key
        self._poll.register(fd, select.POLLIN)
        return True

    def drop(self, key: ProcessKey) -> None:
        """Stop watching the process, if it is watched."""
        self._polled.discard(key)
        fd = self._fds.pop(key, None)
        if fd is not None:
            del self._by_fd[fd]
            self._poll.unregister(fd)
            os.close(fd)

    def exited(self, fds: Iterable[int]) -> list[ProcessKey]:
        """Return the exited processes among the ready *fds*, and stop watching them.

        Each exit is confirmed in ``/proc``, because a descriptor number may have been reused since the event.
        """
        return self._drop_all(key for fd in fds if (key := self._by_fd.get(fd)) is not None and not self._is_alive(key))

    def poll_exited(self) -> list[ProcessKey]:
        """Return the exited processes among those without a pidfd, and stop watching them."""
        return self._drop_all(key for key in self._polled if not self._is_alive(key))

    def _drop_all(self, keys: Iterable[ProcessKey]) -> list[ProcessKey]:
        exited = list(keys)
        for key in exited:
            self.drop(key)
        return exited

    def _is_alive(self, key: ProcessKey) -> bool:
        return processes.read_recorded_process(self._host, PidRecord(key.pid, key.start)) is not None
