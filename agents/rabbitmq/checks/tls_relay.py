"""Carry one connection of erl_call, which has no TLS, to a broker whose distribution uses TLS.

A handshake message has a length prefix of two bytes over TCP, and of four bytes over TLS. All later messages have a
prefix of four bytes.
The caller still needs the Erlang cookie. See https://www.erlang.org/doc/apps/erts/erl_dist_protocol.html.
"""

from __future__ import annotations

import selectors
import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from quorate.lib.probes.tls import load_identity, new_context
from quorate.lib.system.files import RealFiles

DIRECTORY = "/etc/rabbitmq/quorate-tls"
CERTIFICATE = f"{DIRECTORY}/erlang.crt"
_PLAIN_HEADER = 2
_TLS_HEADER = 4
_LONGEST_HANDSHAKE_MESSAGE = 0xFFFF
_RECORD_BYTES = 1 << 16


@contextmanager
def relayed(broker: tuple[str, int], timeout: float) -> Iterator[tuple[str, int]]:
    """Yield a loopback address that leads to *broker*. Raises OSError if the node's certificate is unusable.

    The relay ends with its connection, or after *timeout* seconds of silence.
    """
    context = new_context(RealFiles().read_secret(f"{DIRECTORY}/erlang-ca.pem"))
    load_identity(context, CERTIFICATE, f"{DIRECTORY}/erlang.key")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(timeout)
        threading.Thread(target=_serve, args=(listener, broker, context, timeout), daemon=True).start()
        yield listener.getsockname()


def _serve(listener: socket.socket, broker: tuple[str, int], context: ssl.SSLContext, timeout: float) -> None:
    """Relay the connection. On an error, close the caller's connection."""
    with suppress(OSError), listener.accept()[0] as caller, socket.create_connection(broker, timeout) as plain:
        caller.settimeout(timeout)
        for connection in (caller, plain):
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with context.wrap_socket(plain) as server:
            _pass_handshake(caller, server)
            _pass_data(caller, server, timeout)


def _pass_handshake(caller: socket.socket, server: ssl.SSLSocket) -> None:
    def to_server() -> bytes:
        return _pass_message(caller, _PLAIN_HEADER, server, _TLS_HEADER)

    def to_caller() -> None:
        _pass_message(server, _TLS_HEADER, caller, _PLAIN_HEADER)

    to_server()  # erl_call sends its node name.
    to_caller()  # The broker sends the handshake's status.
    to_caller()  # The broker sends its challenge.
    if to_server().startswith(b"c"):  # An old erl_call sends a "complement" before its reply.
        to_server()
    to_caller()  # The broker acknowledges the reply.


def _pass_message(source: socket.socket, source_header: int, target: socket.socket, target_header: int) -> bytes:
    length = int.from_bytes(_receive(source, source_header))
    if length > _LONGEST_HANDSHAKE_MESSAGE:
        raise ConnectionError("not Erlang's distribution protocol")
    message = _receive(source, length)
    target.sendall(length.to_bytes(target_header) + message)
    return message


def _receive(source: socket.socket, length: int) -> bytes:
    data = b""
    while len(data) < length:
        part = source.recv(length - len(data))
        if not part:
            raise ConnectionError("closed during the handshake")
        data += part
    return data


def _pass_data(caller: socket.socket, server: ssl.SSLSocket, timeout: float) -> None:
    if server.pending():
        caller.sendall(server.recv(_RECORD_BYTES))
    with selectors.DefaultSelector() as selector:
        selector.register(caller, selectors.EVENT_READ, (caller, server))
        selector.register(server, selectors.EVENT_READ, (server, caller))
        while events := selector.select(timeout):
            for key, _ in events:
                source, target = key.data
                data = source.recv(_RECORD_BYTES)
                if not data:
                    return
                target.sendall(data)
