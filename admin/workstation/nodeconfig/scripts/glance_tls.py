"""A PasteDeploy filter that makes glance-api's own server speak TLS. Written by `quorate config render`."""
# mypy: disable-error-code="import-not-found"

from __future__ import annotations

from typing import Any

from eventlet.green import ssl
from glance.common import wsgi


def serve_with_tls(application: Any, _defaults: dict[str, str], certificate: str, key: str) -> Any:
    """Return *application* unchanged. Glance loads its pipeline first, and then opens its socket."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    open_socket = wsgi.get_socket

    def open_tls_socket(default_port: int) -> Any:
        # Each connection's own thread makes the handshake, so a silent client does not block the listener.
        return context.wrap_socket(open_socket(default_port), server_side=True, do_handshake_on_connect=False)

    wsgi.get_socket = open_tls_socket
    return application
