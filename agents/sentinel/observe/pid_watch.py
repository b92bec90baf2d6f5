"""Detect process exits immediately with pidfd_open(2)."""

from __future__ import annotations

import os
from asyncio import AbstractEventLoop
from collections.abc import Callable
from typing import TYPE_CHECKING

from quorate.agents.sentinel.decide.state_machine import ProcessKey
from quorate.lib.system import pidfd
from quorate.lib.system.process import PidRecord, read_recorded_process

if TYPE_CHECKING:
    from quorate.lib.system.host import Host


class PidWatcher:
    """Makes *loop* call *on_exit* once for each watched process that exits."""

    def __init__(self, host: Host, loop: AbstractEventLoop, on_exit: Callable[[ProcessKey], None]) -> None:
        self._host = host
        self._loop = loop
        self._on_exit = on_exit
        self._fds: dict[ProcessKey, int] = {}

    def add(self, key: ProcessKey) -> bool:
        """Watch the process identified by *key*. Return false if it has already exited. Raises OSError."""
        self.drop(key)
        try:
            self._fds[key] = pidfd.open_process(key.pid)
        except ProcessLookupError:
            return False
        # Verify the identity after opening the pidfd, because the pid may have been reused just before.
        if read_recorded_process(self._host, PidRecord(key.pid, key.start)) is None:
            self.drop(key)
            return False
        self._loop.add_reader(self._fds[key], self._exited, key)
        return True

    def drop(self, key: ProcessKey) -> None:
        """Stop watching the process, if it is watched."""
        fd = self._fds.pop(key, None)
        if fd is not None:
            self._loop.remove_reader(fd)
            os.close(fd)

    def _exited(self, key: ProcessKey) -> None:
        self.drop(key)
        self._on_exit(key)
