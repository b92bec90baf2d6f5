"""The lab's test of whether a service answers."""

from __future__ import annotations

import socket

import pytest

from quorate.lab.services import service


def test_a_management_node_is_asked_in_plain_text_in_a_lab_with_tls(monkeypatch: pytest.MonkeyPatch) -> None:
    client, server = socket.socketpair()
    monkeypatch.setattr(socket, "create_connection", lambda *_: client)
    with server:
        server.sendall(b"Authorization failed\n\n")
        assert service("ndb-mgmd").connection_problem("192.0.2.1", ca_file="ca.pem") == ""
        assert server.recv(100).startswith(b"get status")
