"""PyMySQL keeps one overall deadline, closes its socket, and gives the same results as the depth-0 probe."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from quorate.lib.probes import mysql, mysql_client
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.probes.tls import client_context
from quorate.lib.system.deadline import Deadline
from tests.support.fake_host import FakeHost, FakeSocket
from tests.support.fake_sql import OK
from tests.support.galera_node import packet, result_set

Client = Callable[..., list[list[str]]]
SOCKET = "/run/mysqld/mysqld.sock"
TIMEOUT = 2.0
# It offers all capabilities, including TLS.
GREETING = packet(
    0,
    b"\x0a10.11\0\1\0\0\0saltsalt\0\xff\xff\x21\2\0\xff\xff\x15" + bytes(10) + b"saltsaltsalt\0mysql_native_password\0",
)
GREETING_WITHOUT_TLS = GREETING.replace(b"\xff\xff\x21", b"\xff\xf7\x21")
LOGIN = GREETING + packet(2, OK)
ROWS = result_set([("1", "ON")])
DENIED = b"\xff\x15\x04#28000Access denied"

both_clients = pytest.mark.parametrize("client", [mysql.query, mysql_client.query], ids=["depth 0", "pymysql"])


def switch_to(plugin: bytes) -> bytes:
    return b"\xfe" + plugin + b"\0" + b"salt" * 5 + b"\0"


class Server(FakeSocket):
    """Sends *stream* one byte at a time, each after *delay* seconds. Then it freezes, unless it *closes*."""

    def __init__(self, stream: bytes, *, delay: float = 0.0, closes: bool = False) -> None:
        self.host = FakeHost()
        super().__init__(self.host.clock, [], closes=closes, greeting=stream)
        self.host.sockets[SOCKET] = lambda: self
        self.deadline = Deadline(self.host.clock, TIMEOUT)
        self.delay = delay
        self.is_closed = False

    def recv(self, size: int, /) -> bytes:
        self.host.clock.sleep(self.delay)
        return super().recv(1)

    def close(self) -> None:
        self.is_closed = True

    def query(self, client: Client = mysql_client.query, **options: Any) -> list[list[str]]:
        return client(self.host, SOCKET, "root", "SELECT 1", self.deadline, password=b"sesame", **options)

    def failure(self, client: Client = mysql_client.query, **options: Any) -> HealthCheckError:
        with pytest.raises(HealthCheckError) as raised:
            self.query(client, **options)
        assert self.is_closed
        return raised.value


@both_clients
def test_only_the_statement_is_sent_and_values_stay_text(client: Client) -> None:
    server = Server(LOGIN + ROWS)
    assert server.query(client) == [["1", "ON"]]
    assert server.sent.endswith(packet(0, b"\x03SELECT 1") + packet(0, mysql.COM_QUIT))
    assert b"SET " not in server.sent
    assert server.is_closed


@pytest.mark.parametrize("closes", [False, True], ids=["freezes", "closes"])
def test_server_that_stops_at_any_byte(closes: bool) -> None:
    for length in range(len(LOGIN + ROWS)):
        stream = (LOGIN + ROWS)[:length]
        server = Server(stream, closes=closes)
        error = server.failure()
        assert error.timed_out is not closes
        assert error.detail == Server(stream, closes=closes).failure(mysql.query).detail
        assert server.host.clock.now <= server.deadline.end


def test_trickling_server_does_not_extend_the_deadline() -> None:
    server = Server(LOGIN + ROWS, delay=0.02)
    assert server.failure().timed_out
    assert server.host.clock.now <= server.deadline.end + server.delay


def test_deadline_covers_the_tls_handshake() -> None:
    server = Server(GREETING)
    assert server.failure(tls=client_context()).timed_out
    assert server.host.clock.now == server.deadline.end
    assert b"root" not in server.sent


def test_no_login_is_sent_to_a_server_that_offers_no_tls() -> None:
    server = Server(GREETING_WITHOUT_TLS + packet(2, OK) + ROWS)
    assert server.failure(tls=client_context()).detail == "the server does not offer TLS"
    assert not server.sent


@both_clients
@pytest.mark.parametrize(
    ("stream", "error_type", "detail"),
    [
        (packet(0, b"\xff\x10\x04Too many connections"), mysql.SqlError, "error 1040: Too many connections"),
        (GREETING + packet(2, DENIED), mysql.LoginRefused, "error 1045: Access denied"),
        (LOGIN + packet(1, b"\xff\x17\x04#08S01Not ready"), mysql.SqlError, "error 1047: Not ready"),
        (GREETING + packet(2, switch_to(b"dialog")) + packet(4, DENIED), mysql.LoginRefused, "plugin (dialog)"),
        (packet(0, b"HTTP/"), HealthCheckError, SOCKET),
    ],
    ids=["greeting", "login", "query", "plugin", "garbage"],
)
def test_class_of_an_error(client: Client, stream: bytes, error_type: type, detail: str) -> None:
    error = Server(stream).failure(client)
    assert type(error) is error_type
    assert detail in error.detail
    assert not error.timed_out


@both_clients
def test_unsupported_plugin_is_skipped_for_the_accounts_next_one(client: Client) -> None:
    switches = packet(2, switch_to(b"client_ed25519")) + packet(4, switch_to(mysql.NATIVE_PASSWORD))
    assert Server(GREETING + switches + packet(6, OK) + ROWS).query(client)


@both_clients
def test_caching_sha2_password_needs_no_rsa_key_on_the_unix_socket(client: Client) -> None:
    challenges = packet(2, switch_to(mysql.CACHING_SHA2_PASSWORD)) + packet(4, mysql.FULL_AUTH_REQUIRED)
    server = Server(GREETING + challenges + packet(6, OK) + ROWS)
    assert server.query(client)
    assert packet(5, b"sesame\0") in server.sent


def test_error_of_a_later_statement_is_raised() -> None:
    more_results_follow = b"\0\0\0\x0a\0\0\0"
    server = Server(LOGIN + packet(1, more_results_follow) + packet(2, b"\xff\x46\x04#HY000Unknown thread"))
    assert server.failure(multi_statements=True).detail == "error 1094: Unknown thread"
