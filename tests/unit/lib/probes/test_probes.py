"""Health check clients against scripted servers on real sockets."""

from __future__ import annotations

import os
import socket
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from quorate.lib.probes import http, mysql
from quorate.lib.probes.tcp import AMQP_HEADER, HealthCheckError, accepts, amqp_start
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost
from tests.support.waiting import until

Handler = Callable[[socket.socket], object]
TIMEOUT = 0.5
"""Seconds for a probe that is expected to time out."""
LONG_TIMEOUT = 30
"""Seconds for all others, which is enough on a busy machine."""
AMQP_START = b"\x01\x00\x00\x00\x00\x01\xf7\x00\x0a\x00\x0a\x00\x09"


class Server:
    """Runs *handler* for each connection in a separate thread."""

    def __init__(self, address: tuple[str, int] | str) -> None:
        family = socket.AF_UNIX if isinstance(address, str) else socket.AF_INET
        self.socket = socket.socket(family)
        self.socket.bind(address)
        self.socket.listen(8)
        self.address = self.socket.getsockname()
        self.handler: Handler = lambda peer: None
        self.connections = 0
        self.closed = threading.Event()
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        while True:
            try:
                peer, _ = self.socket.accept()
            except OSError:
                return
            self.connections += 1
            threading.Thread(target=self._handle, args=(peer,), daemon=True).start()

    def _handle(self, peer: socket.socket) -> None:
        with peer:
            try:
                self.handler(peer)
            except OSError:
                pass

    def close(self) -> None:
        self.closed.set()
        # close() alone would not interrupt accept().
        try:
            self.socket.shutdown(socket.SHUT_RDWR)
        except OSError:
            return
        self.socket.close()

    def hang(self, peer: socket.socket) -> None:
        self.closed.wait()

    def replies(self, data: bytes) -> Handler:
        def handler(peer: socket.socket) -> None:
            peer.recv(4096)
            peer.sendall(data)
            self.closed.wait()

        return handler

    def drips(self, data: bytes, every: float) -> Handler:
        def handler(peer: socket.socket) -> None:
            for at in range(len(data)):
                if self.closed.wait(every):
                    return
                peer.sendall(data[at : at + 1])

        return handler


@pytest.fixture
def server() -> Iterator[Server]:
    created = Server(("127.0.0.1", 0))
    yield created
    created.close()


@pytest.fixture
def database(tmp_path: Path) -> Iterator[Server]:
    created = Server(str(tmp_path / "sql.sock"))
    yield created
    created.close()


def status(server: Server, timeout: float = LONG_TIMEOUT) -> int:
    return http.request(RealHost(), server.address, "/v3", Deadline(time, timeout)).status


def handshake(server: Server, timeout: float = LONG_TIMEOUT) -> None:
    amqp_start(RealHost(), server.address, Deadline(time, timeout))


def query(server: Server, timeout: float = LONG_TIMEOUT) -> list[list[str]]:
    return mysql.query(RealHost(), server.address, "root", "SELECT 1", Deadline(time, timeout))


Probe = Callable[[Server, float], object]
PROBES = [pytest.param(status, id="http"), pytest.param(handshake, id="amqp")]


def failure(probe: Probe, server: Server, timeout: float = LONG_TIMEOUT) -> HealthCheckError:
    with pytest.raises(HealthCheckError) as failed:
        probe(server, timeout)
    return failed.value


# --- behaviour common to all protocols


@pytest.mark.parametrize("probe", PROBES)
def test_hung_server_times_out_at_the_deadline(server: Server, probe: Probe) -> None:
    server.handler = server.hang
    began = time.monotonic()
    error = failure(probe, server, TIMEOUT)
    assert TIMEOUT - 0.05 <= time.monotonic() - began < TIMEOUT + 10
    assert error.timed_out
    assert not error.refused
    assert error.detail.endswith("accepted the connection but did not answer within 0.5 s")


@pytest.mark.parametrize("probe", PROBES)
def test_a_server_that_closes(server: Server, probe: Probe) -> None:
    server.handler = lambda peer: peer.recv(4096)
    error = failure(probe, server)
    assert not error.refused
    assert not error.timed_out
    assert error.detail.endswith("closed the connection without an answer")


@pytest.mark.parametrize("probe", PROBES)
def test_connection_refused(server: Server, probe: Probe) -> None:
    server.close()
    error = failure(probe, server)
    assert error.refused
    assert error.detail == f"127.0.0.1:{server.address[1]}: connection refused"


@pytest.mark.parametrize(("probe", "every"), [(status, 0.1), (status, 0.001), (handshake, 0.1)])
def test_a_slow_drip_does_not_extend_the_deadline(server: Server, probe: Probe, every: float) -> None:
    # Each read gets at least 10 ms, so the deadline must also be checked between reads.
    server.handler = server.drips(b"\x01" * 4000, every)
    began = time.monotonic()
    error = failure(probe, server, TIMEOUT)
    assert time.monotonic() - began < TIMEOUT + 10
    assert error.timed_out


# --- HTTP


@pytest.mark.parametrize("code", [200, 204, 300, 404, 500, 503])
def test_the_status_of_an_answer(server: Server, code: int) -> None:
    server.handler = server.replies(b"HTTP/1.1 %d Words of it\r\nA: b\r\n\r\n" % code)
    assert status(server) == code
    assert server.connections == 1


def test_fragmented_status_line_without_a_reason_phrase(server: Server) -> None:
    server.handler = server.drips(b"HTTP/1.0 204\n", 0.005)
    assert status(server) == 204


def test_http_request_format(server: Server) -> None:
    requests: list[bytes] = []

    def handler(peer: socket.socket) -> None:
        requests.append(peer.recv(4096))
        peer.sendall(b"HTTP/1.0 200 OK\r\n\r\n")

    server.handler = handler
    status(server)
    lines = requests[0].split(b"\r\n")
    assert lines[0] == b"GET /v3 HTTP/1.0"
    assert b"Host: 127.0.0.1" in lines
    assert requests[0].endswith(b"\r\n\r\n")


@pytest.mark.parametrize(
    "answer",
    [b"SSH-2.0-OpenSSH_9.2\r\n", b"\n", b"HTTP/1.0\r\n", b"HTTP/1.0 OK\r\n", b"\x00" * 5000, b"200 OK HTTP/1.0\r\n"],
)
def test_invalid_http_response(server: Server, answer: bytes) -> None:
    server.handler = server.replies(answer)
    error = failure(status, server)
    assert error.detail == f"127.0.0.1:{server.address[1]} sent an invalid HTTP response"
    assert not error.refused


# --- AMQP


def test_amqp_handshake(server: Server) -> None:
    requests: list[bytes] = []

    def handler(peer: socket.socket) -> None:
        requests.append(peer.recv(4096))
        peer.sendall(AMQP_START + b"more of it")

    server.handler = handler
    handshake(server)
    assert requests == [AMQP_HEADER]
    assert server.connections == 1


def test_fragmented_amqp_handshake(server: Server) -> None:
    server.handler = server.drips(AMQP_START, 0.01)
    handshake(server)


@pytest.mark.parametrize(
    "answer",
    [
        # The broker proposes another protocol version.
        b"AMQP\x01\x01\x00\x09" + b"\0" * 3,
        b"HTTP/1.1 400 Bad Request\r\n",
        # Connection.Close, and another frame type.
        b"\x01\x00\x00\x00\x00\x01\xf7\x00\x0a\x00\x32",
        b"\x08\x00\x00\x00\x00\x01\xf7\x00\x0a\x00\x0a",
    ],
)
def test_invalid_amqp_handshake(server: Server, answer: bytes) -> None:
    server.handler = server.replies(answer)
    assert failure(handshake, server).detail.endswith("did not reply with AMQP Connection.Start")


def test_accepts(server: Server) -> None:
    assert accepts(RealHost(), server.address, 1)
    server.close()
    assert not accepts(RealHost(), server.address, 1)


def test_full_backlog_is_a_timeout_not_a_refusal(tmp_path: Path) -> None:
    path = str(tmp_path / "full.sock")
    with socket.socket(socket.AF_UNIX) as listener, socket.socket(socket.AF_UNIX) as first:
        listener.bind(path)
        listener.listen(0)
        first.connect(path)
        with pytest.raises(HealthCheckError) as failed:
            mysql.query(RealHost(), path, "root", "SELECT 1", Deadline(time, 0.2))
    assert failed.value.timed_out
    assert failed.value.detail == f"{path}: did not accept the connection in time"


# --- MySQL


def packet(sequence: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3, "little") + bytes([sequence]) + payload


def text(value: bytes | None) -> bytes:
    if value is None:
        return b"\xfb"
    if len(value) < 251:
        return bytes([len(value)]) + value
    if len(value) < 1 << 16:
        return b"\xfc" + len(value).to_bytes(2, "little") + value
    return b"\xfd" + len(value).to_bytes(3, "little") + value


HANDSHAKE = packet(0, b"\x0a10.11.6-MariaDB\0" + b"\1\0\0\0" + b"saltsalt\0" + b"\xff\xf7" + b"\0" * 30)
OK = b"\x00\x00\x00\x02\x00\x00\x00"
END = b"\xfe\x00\x00\x02\x00"
SWITCH = b"\xfeunix_socket\0"


def sql_error(code: int, message: bytes) -> bytes:
    return b"\xff" + code.to_bytes(2, "little") + b"#28000" + message


class Script:
    """A scripted MySQL server that sends its handshake, one of *logins* per authentication packet, then *result*."""

    def __init__(self, logins: list[bytes], result: list[bytes]) -> None:
        self.logins = logins
        self.result = result
        self.received: list[bytes] = []

    def __call__(self, peer: socket.socket) -> None:
        peer.sendall(HANDSHAKE)
        sequence = 2
        for answer in self.logins:
            self.received.append(peer.recv(65536))
            peer.sendall(packet(sequence, answer))
            sequence += 2
        self.received.append(peer.recv(65536))
        peer.sendall(b"".join(packet(n + 1, part) for n, part in enumerate(self.result)))
        self.received.append(peer.recv(65536))


def table(*rows: tuple[bytes | None, ...]) -> list[bytes]:
    columns = len(rows[0]) if rows else 2
    head = [bytes([columns]), *[b"\x03def" + b"\0" * 20] * columns, END]
    return [*head, *[b"".join(text(value) for value in row) for row in rows], END]


def test_rows(database: Server) -> None:
    database.handler = script = Script([OK], table((b"wsrep_ready", b"ON"), (b"wsrep_cluster_status", b"Primary")))
    assert query(database) == [["wsrep_ready", "ON"], ["wsrep_cluster_status", "Primary"]]
    assert b"root\0\0mysql_native_password\0" in script.received[0]
    assert script.received[0][3] == 1
    assert script.received[1] == packet(0, b"\x03SELECT 1")
    assert database.connections == 1
    until(lambda: len(script.received) >= 3)
    assert script.received[2] == packet(0, b"\x01")


def test_auth_switch_gets_an_empty_response(database: Server) -> None:
    database.handler = script = Script([SWITCH, SWITCH, OK], table((b"1",)))
    assert query(database) == [["1"]]
    assert script.received[1] == packet(3, b"")
    assert script.received[2] == packet(5, b"")


def test_auth_switches_are_limited(database: Server) -> None:
    database.handler = Script([SWITCH] * 20, [])
    assert isinstance(failure(query, database), mysql.LoginRefused)


def test_nulls_and_long_values(database: Server) -> None:
    long = b"x" * 300
    longer = b"y" * 70000
    database.handler = Script([OK], table((None, b"", long), (longer, None, "é".encode())))
    assert query(database) == [["", "", long.decode()], [longer.decode(), "", "é"]]


def test_no_rows_and_no_result(database: Server) -> None:
    database.handler = Script([OK], table())
    assert query(database) == []
    database.handler = Script([OK], [OK])
    assert query(database) == []


@pytest.mark.parametrize(
    ("logins", "result"),
    [
        ([sql_error(1045, b"Access denied")], []),
        ([OK], [sql_error(1045, b"Access denied")]),
        ([OK], [*table((b"1",))[:-1], sql_error(1045, b"Access denied")]),
    ],
    ids=["log-in", "query", "rows"],
)
def test_an_error_packet(database: Server, logins: list[bytes], result: list[bytes]) -> None:
    database.handler = Script(logins, result)
    error = failure(query, database)
    assert isinstance(error, mysql.SqlError)
    assert error.code == 1045
    assert error.detail == "error 1045: Access denied"


def test_a_greeting_that_is_an_error(database: Server) -> None:
    database.handler = lambda peer: peer.sendall(packet(0, b"\xff\x10\x04Too many connections"))
    error = failure(query, database)
    assert isinstance(error, mysql.SqlError)
    assert error.detail == "error 1040: Too many connections"


@pytest.mark.parametrize("greeting", [b"\x05\0\0\0HTTP/", b"\0\0\0\0", b"\1\0\0\0\x09"])
def test_invalid_mysql_handshake(database: Server, greeting: bytes) -> None:
    def handler(peer: socket.socket) -> None:
        peer.sendall(greeting)
        database.closed.wait()

    database.handler = handler
    assert failure(query, database).detail.endswith("sent an invalid MySQL handshake")


def test_hung_database_times_out(database: Server) -> None:
    database.handler = database.hang
    began = time.monotonic()
    assert failure(query, database, TIMEOUT).timed_out
    assert time.monotonic() - began < TIMEOUT + 10


def test_no_socket_at_all(tmp_path: Path) -> None:
    path = str(tmp_path / "none.sock")
    with pytest.raises(HealthCheckError) as failed:
        mysql.query(RealHost(), path, "root", "SELECT 1", Deadline(time, 1))
    assert failed.value.refused
    assert failed.value.detail == f"{path}: {os.strerror(2).lower()}"


@pytest.mark.parametrize("every", [0.1, 0.001])
def test_a_dripping_database_does_not_extend_the_deadline(database: Server, every: float) -> None:
    database.handler = database.drips(b"\xff\xff\xff\x00" + b"\x0a" * 2000, every)
    began = time.monotonic()
    assert failure(query, database, TIMEOUT).timed_out
    assert time.monotonic() - began < TIMEOUT + 10


@pytest.mark.parametrize("row", [b"\x05ab", b"\xff", b"\x01a", b"\xfc\x01"])
def test_truncated_row_raises_health_check_error(database: Server, row: bytes) -> None:
    # An IndexError or KeyError would reach the operator as an internal error.
    result = table((b"1", b"2"))
    result[-2] = row
    database.handler = Script([OK], result)
    assert failure(query, database).detail
