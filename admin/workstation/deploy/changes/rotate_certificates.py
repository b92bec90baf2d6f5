"""Rotate the nodes' certificates and their keys. There is no I/O here.

The CAs stay, so old and new certificates work side by side. :mod:`.rotate` calls :func:`discard_certificates`, renders
the files with new ones, saves those in the site directory, and installs them in a :mod:`.rolling_update`.
"""

from __future__ import annotations

from collections.abc import Mapping

from cryptography import x509

from quorate.lib.errors import Problem


def discard_certificates(files: dict[str, bytes]) -> str:
    """Remove the nodes' certificates and keys from *files*, if their CA can issue new ones. Return a description."""
    authorities = sorted(name.removesuffix("/ca-key.pem") for name in files if name.endswith("-tls/ca-key.pem"))
    if not authorities:
        raise Problem("the site has no key of a CA: replace your certificates in its secrets, and run `quorate deploy`")
    for name in list(files):
        if name.partition("/")[0] in authorities and name.endswith((".crt", ".key")):
            del files[name]
    return f"Issue new keys and certificates from the CAs {', '.join(authorities)}."


def require_same_names(old: Mapping[str, bytes], new: Mapping[str, bytes]) -> None:
    """Raise Problem if a certificate among the secrets *new* has lost a name or an address, which clients may use."""
    for name in sorted(old.keys() & new.keys()):
        if name.endswith(".crt") and _names(old[name]) - _names(new[name]):
            raise Problem(
                f"the topology lacks a name or an address of secrets/{name}, so nothing was changed. Use the "
                "current topology. To drop that name, delete the certificates that have it, and run `quorate deploy`"
            )


def _names(certificate: bytes) -> set[x509.GeneralName]:
    try:
        extensions = x509.load_pem_x509_certificate(certificate).extensions
        return set(extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
    except (ValueError, x509.ExtensionNotFound):
        return set()
