"""Read when the certificates in PEM files expire."""

from __future__ import annotations

import base64
import re
from datetime import UTC, datetime
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorate.lib.system.host import Host


def read_expiry(host: Host, path: str, *, is_ca: bool) -> float:
    """Return the Unix time at which the file *path* becomes useless. *is_ca* means that it has trusted CAs.

    Raises:
        OSError: It cannot be read.
        ValueError: It has no certificate, or a malformed one.
    """
    times = expiry_times(host.files.read_secret(path))
    # A chain needs all its certificates. A file of trusted CAs may keep old ones.
    return max(times) if is_ca else min(times)


def expiry_times(pem: bytes) -> list[float]:
    """Return the Unix time at which each certificate in *pem* expires. Raises ValueError if one is malformed.

    The standard library has no public parser. The structure is that of RFC 5280, section 4.1.
    """
    times = []
    for text in re.findall(rb"-----BEGIN CERTIFICATE-----(.*?)-----END CERTIFICATE-----", pem, re.DOTALL):
        try:
            fields = _elements(_elements(_elements(base64.b64decode(text))[0][1])[0][1])
            # Only the version is optional. The serial number, the algorithm and the issuer follow it.
            tag, value = _elements(fields[4 if fields[0][0] == 0xA0 else 3][1])[1]
        except IndexError:
            raise ValueError("truncated certificate") from None
        century = b"" if tag == 0x18 else b"20" if value < b"50" else b"19"
        expiry = datetime.strptime((century + value).decode(), "%Y%m%d%H%M%SZ")
        times.append(expiry.replace(tzinfo=UTC).timestamp())
    return times


def _elements(der: bytes) -> list[tuple[int, bytes]]:
    """Split *der* into (tag, content) pairs."""
    elements = []
    while der:
        start, length = 2, der[1]
        if length > 0x80:
            start += length - 0x80
            length = int.from_bytes(der[2:start], "big")
        elements.append((der[0], der[start : start + length]))
        der = der[start + length :]
    return elements
