"""Check that the broker's TLS listener greets a client."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.lib.probes.tcp import AMQP_HEADER, HealthCheckError, ProbeConnection
from quorate.lib.probes.tls import TlsConnection, client_context
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host


def tls_handshake(host: Host, endpoint: tuple[str, int], deadline: Deadline) -> None:
    """Check that *endpoint* answers with AMQP's Connection.Start over TLS. Raises HealthCheckError.

    The certificate is not verified, because it need not be issued for that address.
    """
    with ProbeConnection(host, endpoint, deadline) as connection:
        channel = TlsConnection(connection, client_context())
        channel.send(AMQP_HEADER)
        if channel.receive(1) != b"\x01":
            raise HealthCheckError(f"{connection.label} answers over TLS, but not with AMQP Connection.Start")
