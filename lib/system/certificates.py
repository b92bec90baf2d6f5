"""Read when the certificates in PEM files expire."""

from __future__ import annotations

import re
from datetime import UTC
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorate.lib.system.host import Host


def read_expiry(host: Host, path: str, *, is_ca: bool) -> float:
    """Return the Unix time at which the certificate file *path* expires. *is_ca* marks a file of trusted CAs.

    Raises:
        OSError: The file cannot be read.
        ValueError: The file has no certificate, or a malformed one.
    """
    times = expiry_times(host.files.read_secret(path))
    # A chain expires as soon as any of its certificates does. A file of trusted CAs works until its last certificate
    # expires.
    return max(times) if is_ca else min(times)


def expiry_times(pem: bytes) -> list[float]:
    """Return the Unix time at which each certificate in *pem* expires.

    Raises:
        ValueError: A certificate is malformed.
        ModuleNotFoundError: The library cryptography is not installed.
    """
    # Import cryptography only here. The doctor also runs on nodes that have no libraries yet, and a sentinel without
    # TLS does not need this library.
    from cryptography import x509  # noqa: PLC0415

    times = []
    # Debian 12 has cryptography 38. load_pem_x509_certificates() came with version 39, and not_valid_after_utc with 42.
    for block in re.findall(rb"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", pem, re.DOTALL):
        try:
            certificate = x509.load_pem_x509_certificate(block)
        except x509.InvalidVersion as error:
            raise ValueError(str(error)) from None
        expiry = getattr(certificate, "not_valid_after_utc", None) or certificate.not_valid_after.replace(tzinfo=UTC)
        times.append(expiry.timestamp())
    return times
