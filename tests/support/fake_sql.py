"""A database server behind a fake socket, which answers each statement as a test has told it."""

from __future__ import annotations

from collections.abc import Callable

from tests.support.fake_host import FakeHost, FakeSocket
from tests.support.galera_node import packet, result_set

OK = b"\0\0\0\2\0\0\0"
READINESS_FILE = "/etc/quorate/readiness.cnf"
# Rows, an error code, or None for no answer.
Answer = list[tuple[str, ...]] | int | None


class FakeSqlServer:
    """Listens on the default socket of *host*, and installs the readiness check's option file.

    Attributes:
        answer: Is called with the user and the statement, which is "" for the login.
        ran: The (user, statement) pairs so far, without the logins.
    """

    def __init__(self, host: FakeHost, answer: Callable[[str, str], Answer]) -> None:
        self.answer = answer
        self.error_text = b"refused"
        self.ran: list[tuple[str, str]] = []
        host.files.put(READINESS_FILE, '[client]\nuser = checker\npassword = "sesame"\n', 0o400)
        host.sockets["/run/mysqld/mysqld.sock"] = lambda: _Session(host, self)

    def writes(self) -> list[tuple[str, str]]:
        return [each for each in self.ran if each[1].startswith("INSERT")]


class _Session(FakeSocket):
    def __init__(self, host: FakeHost, server: FakeSqlServer) -> None:
        super().__init__(host.clock, [], greeting=packet(0, b"\x0a10.11\0" + b"\0" * 40))
        self._server = server
        self._user = ""

    def sendall(self, data: bytes, /) -> None:
        statement = data[5:].decode() if self._user else ""
        if not self._user:
            self._user = data[36:].partition(b"\0")[0].decode()
        elif statement:
            self._server.ran.append((self._user, statement))
        else:
            return
        answer = self._server.answer(self._user, statement)
        sequence = data[3] + 1
        if isinstance(answer, int):
            error = b"\xff" + answer.to_bytes(2, "little") + b"#HY000" + self._server.error_text
            self._pending += packet(sequence, error)
        elif answer is not None:
            self._pending += result_set(answer) if answer else packet(sequence, OK)
