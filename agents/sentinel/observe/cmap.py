"""Read Corosync's configuration and statistics through libcmap, which costs far less than ``corosync-cmapctl``.

The constants are from ``corosync/cmap.h`` and ``corotypes.h``. cmap_keys(7) describes the keys.
"""

from __future__ import annotations

import ctypes
import sys
from enum import IntEnum

LIBRARY = "libcmap.so.4"
_OK = 1
_NOT_EXIST = 12
_MAX_VALUE = 512


class MapName(IntEnum):
    CONFIGURATION = 0
    STATISTICS = 1


class Cmap:
    """One of Corosync's maps, for one thread at a time. It connects when it is read, and again after an error.

    The methods block while Corosync hangs or synchronises its services, and raise OSError if it is absent.
    """

    def __init__(self, name: MapName) -> None:
        self._name = name
        self._library: ctypes.CDLL | None = None
        self._handle = ctypes.c_uint64()

    def number(self, key: str) -> int:
        """Return the value of an unsigned integer, or 0 if *key* does not exist."""
        return int.from_bytes(self._value(key), sys.byteorder)

    def text(self, key: str) -> str:
        """Return the value of a string, or "" if *key* does not exist."""
        return self._value(key).rstrip(b"\0").decode()

    def _value(self, key: str) -> bytes:
        library = self._library = self._library or self._connect()
        value, size = ctypes.create_string_buffer(_MAX_VALUE), ctypes.c_size_t(_MAX_VALUE)
        result = library.cmap_get(self._handle, key.encode(), value, ctypes.byref(size), None)
        if result == _NOT_EXIST:
            return b""
        if result != _OK:
            library.cmap_finalize(self._handle)
            self._library = None
            raise OSError(f"cannot read {key} from Corosync (error {result})")
        return value.raw[: size.value]

    def _connect(self) -> ctypes.CDLL:
        library = ctypes.CDLL(LIBRARY)
        if (result := library.cmap_initialize_map(ctypes.byref(self._handle), self._name)) != _OK:
            raise OSError(f"cannot connect to Corosync (error {result})")
        return library
