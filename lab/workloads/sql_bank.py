"""Transfer money between accounts on all nodes. The total must never change."""

from __future__ import annotations

import random
import time
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

import pymysql
from pymysql.constants import ER

from quorate.lab.checkers.bank import BankChecker
from quorate.lab.cluster.clients import Endpoint
from quorate.lab.workloads.base import Call, LoadProfile, Refused, Rejected
from quorate.lab.workloads.sql import (
    NOT_READY,
    ROLLED_BACK,
    SYNC_READS,
    Connection,
    ConnectionPool,
    code_of,
    make_database,
)

if TYPE_CHECKING:
    from quorate.lab.checkers.base import Checker
    from quorate.lab.cluster.under_test import ClusterUnderTest
    from quorate.lab.history import Op

_DATABASE = "chaos_bank"
ACCOUNTS = 16
INITIAL_BALANCE = 100
TOTAL = ACCOUNTS * INITIAL_BALANCE
_MAX_AMOUNT = 5
_RETRY_DELAY = (0.01, 0.1)
"""Range of the random delay in seconds before a conflicting transfer is retried."""


class SqlBank:
    """Operations: ``transfer`` [from, to, amount], and ``read``, which returns a snapshot {account: balance}."""

    name = "sql-bank"
    description = f"transfer money between {ACCOUNTS} accounts on all nodes; every read must sum to {TOTAL}"
    service = "galera"
    pure = frozenset({"read"})
    profile = LoadProfile(rate=15)

    def __init__(self) -> None:
        self._random = random.Random()
        self._database = _DATABASE
        self._password = ""
        self._nodes: tuple[str, ...] = ()

    def prepare(self, cluster: ClusterUnderTest) -> None:
        self._nodes = cluster.nodes
        rows = ", ".join(f"({account}, {INITIAL_BALANCE})" for account in range(ACCOUNTS))
        table = "CREATE TABLE accounts (id INT PRIMARY KEY, balance BIGINT NOT NULL)"
        self._database = cluster.prefix + _DATABASE
        self._password = make_database(cluster, self._database, f"{table};\nINSERT INTO accounts VALUES {rows};\n")

    def open(self) -> SqlBankSession:
        return SqlBankSession(ConnectionPool(self._database, self._password, SYNC_READS))

    def ops(self) -> Iterator[Call]:
        while True:
            for _ in range(4):
                source, target = self._random.sample(range(ACCOUNTS), 2)
                yield Call("transfer", [source, target, self._random.randint(1, _MAX_AMOUNT)])
            yield Call("read")

    def final(self) -> Generator[Call, Op, None]:
        for node in self._nodes:
            yield Call("read", node=node, pinned=True)

    def checkers(self) -> tuple[Checker, ...]:
        return (BankChecker(self.name, total=TOTAL, accounts=ACCOUNTS),)


_BALANCES = "SELECT id, balance FROM accounts /*!80000 FOR SHARE */"
"""Reads a consistent snapshot of all accounts.

NDB reads row by row and needs the locks. MariaDB uses a snapshot per statement and ignores the comment.
"""


class _Conflict(Rejected):
    """The transaction conflicted with another one and was rolled back."""


class SqlBankSession:
    def __init__(self, pool: ConnectionPool) -> None:
        self._pool = pool

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        if call.f == "transfer":
            return self._transfer_with_retry(endpoint, timeout, *call.value)
        connection = self._pool.get(endpoint, timeout)
        try:
            with connection.cursor() as cursor:
                cursor.execute(_BALANCES)
                return {str(account): int(balance) for account, balance in cursor.fetchall()}
        except pymysql.MySQLError as error:
            raise self._pool.handle_error(endpoint, error) from None

    def _transfer_with_retry(self, endpoint: Endpoint, timeout: float, source: int, target: int, amount: int) -> None:
        """Retry conflicts, as oslo.db does, so that they do not count as downtime."""
        deadline = time.monotonic() + timeout
        while True:
            try:
                return self._transfer(self._pool.get(endpoint, timeout), endpoint, source, target, amount)
            except _Conflict:
                pause = random.uniform(*_RETRY_DELAY)
                if time.monotonic() + pause > deadline:
                    raise
                time.sleep(pause)

    def _transfer(self, connection: Connection, endpoint: Endpoint, source: int, target: int, amount: int) -> None:
        with connection.cursor() as cursor:
            try:
                cursor.execute("START TRANSACTION")
            except pymysql.MySQLError as error:
                self._pool.drop(endpoint)
                raise Refused(str(error)) from None
            try:
                cursor.execute(
                    "SELECT id, balance FROM accounts WHERE id IN (%s, %s) ORDER BY id FOR UPDATE", (source, target)
                )
                balances = {int(account): int(balance) for account, balance in cursor.fetchall()}
                if len(balances) != 2 or balances[source] < amount:
                    cursor.execute("ROLLBACK")
                    raise Rejected(f"accounts {source} and {target} have {balances}")
                # Compute in the client, so that a stale read causes a lost update that the checker detects.
                update = "UPDATE accounts SET balance = %s WHERE id = %s"
                cursor.execute(update, (balances[source] - amount, source))
                cursor.execute(update, (balances[target] + amount, target))
            except pymysql.MySQLError as error:
                # COMMIT was not sent, so dropping the connection rolls the transaction back.
                self._pool.drop(endpoint)
                if code_of(error) == NOT_READY:
                    raise Refused("not ready") from None
                raise (_Conflict if code_of(error) in ROLLED_BACK else Rejected)(str(error)) from None
            try:
                connection.commit()
            except pymysql.MySQLError as error:
                self._pool.drop(endpoint)
                if code_of(error) == ER.LOCK_DEADLOCK:
                    raise _Conflict(str(error)) from None
                raise

    def interrupt(self) -> None:
        self._pool.interrupt()

    def close(self) -> None:
        self._pool.close()
