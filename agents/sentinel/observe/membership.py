"""Corosync membership notifications through libquorum.

``quorum_dispatch`` blocks until the next change, so no polling is needed. The constants are from ``corosync/quorum.h``
and ``corotypes.h``, unchanged since Corosync 2.
"""

from __future__ import annotations

import ctypes
from collections.abc import Iterator
from dataclasses import dataclass

LIBRARY = "libquorum.so.5"
OK = 1
# The flags for quorum_trackstart(): report the current membership and every later change.
CS_TRACK_CURRENT = 1
CS_TRACK_CHANGES = 2
CS_DISPATCH_ONE = 1

_NOTIFY = ctypes.CFUNCTYPE(
    None, ctypes.c_uint64, ctypes.c_uint32, ctypes.c_uint64, ctypes.c_uint32, ctypes.POINTER(ctypes.c_uint32)
)


class _Callbacks(ctypes.Structure):
    _fields_ = (("notify", _NOTIFY),)


@dataclass(frozen=True)
class MembershipView:
    """A membership: the ids of the *nodes* in this partition, and whether it is *quorate*."""

    nodes: frozenset[int]
    quorate: bool


def views() -> Iterator[MembershipView]:
    """Yield the current membership, then block for each change.

    Raises OSError if Corosync is or becomes unavailable.
    """
    library = ctypes.CDLL(LIBRARY)
    handle = ctypes.c_uint64()
    pending: list[MembershipView] = []

    def notify(_: int, quorate: int, ring: int, count: int, nodes: ctypes._Pointer[ctypes.c_uint32]) -> None:
        pending.append(MembershipView(frozenset(nodes[:count]), quorate=bool(quorate)))

    callbacks = _Callbacks(_NOTIFY(notify))
    _check(library.quorum_initialize(ctypes.byref(handle), ctypes.byref(callbacks), ctypes.byref(ctypes.c_uint32())))
    try:
        _check(library.quorum_trackstart(handle, CS_TRACK_CURRENT | CS_TRACK_CHANGES))
        while True:
            _check(library.quorum_dispatch(handle, CS_DISPATCH_ONE))
            while pending:
                yield pending.pop(0)
    finally:
        library.quorum_finalize(handle)


def _check(result: int) -> None:
    if result != OK:
        raise OSError(f"cannot get the membership from Corosync (error {result})")
