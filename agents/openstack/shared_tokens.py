"""The tokens that the readiness checks in this process hold. Keystone's check uses them, because it has no account."""

from __future__ import annotations

import ssl
from typing import TYPE_CHECKING, Protocol
from weakref import WeakSet

from quorate.lib.probes.tls import client_context

if TYPE_CHECKING:
    from quorate.lib.system.host import Host


class TokenHolder(Protocol):
    """The owner of a shared token, such as :class:`.service_token.ServiceToken`."""

    host: Host

    def fresh(self) -> str:
        """Return the token without a login, or "" if it is not fresh."""

    def ca_file(self) -> str:
        """Return the file that verifies Keystone, or "" for the system's CAs."""


_IN_USE: WeakSet[TokenHolder] = WeakSet()


def register(holder: TokenHolder) -> None:
    """Share the token of *holder* for as long as that object exists."""
    _IN_USE.add(holder)


def tokens_in_use(host: Host) -> list[str]:
    """Return the tokens that are still fresh."""
    tokens = [holder.fresh() for holder in list(_IN_USE) if holder.host is host]
    return [token for token in tokens if token]


def peer_tls(host: Host) -> ssl.SSLContext:
    """Return a context that trusts the CAs with which the checks in this process verify Keystone. Raises OSError."""
    paths = {holder.ca_file() for holder in list(_IN_USE) if holder.host is host} - {""}
    if not paths:
        return ssl.create_default_context()
    # Host names are not verified, because an instance's certificate need not name the address on which the instance
    # listens.
    return client_context(b"\n".join(map(host.files.read_secret, sorted(paths))), check_name=False)
