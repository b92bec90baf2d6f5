"""Descriptors that refer to a process, even after its pid has been reused.

The portable builds of Python lack ``os.pidfd_open``, so these functions make the system calls themselves.
"""

from __future__ import annotations

import ctypes
import os

_PIDFD_SEND_SIGNAL = 424
_PIDFD_OPEN = 434
_LIBC = ctypes.CDLL(None, use_errno=True)


def open_process(pid: int) -> int:
    """Return a descriptor that becomes readable when *pid* exits. Raises OSError, such as ProcessLookupError."""
    return _system_call(_PIDFD_OPEN, pid, 0)


def send_signal(descriptor: int, number: int) -> None:
    """Send a signal to the process of *descriptor*. Raises ProcessLookupError if that process is gone."""
    _system_call(_PIDFD_SEND_SIGNAL, descriptor, number, 0, 0)


def _system_call(*arguments: int) -> int:
    result: int = _LIBC.syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result
