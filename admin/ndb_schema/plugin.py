"""SQLAlchemy plugins for MySQL Cluster: savepoint emulation and durable commits.

With ``?plugin=quorate_ndb`` in the connection URL, SAVEPOINT does nothing, and ROLLBACK TO SAVEPOINT rolls back the
whole transaction, as NDB does after a duplicate key error. This is transparent if the transaction had only read before
the savepoint. Otherwise, everything except a rollback fails, so that a partial transaction is never committed.

``?plugin=quorate_ndb_durable`` also commits write transactions with the procedure from ``quorate ndb durable``.

The installer ships this file as a standalone module, so it must not import anything from Quorate.
"""

from __future__ import annotations

from typing import Any

from sqlalchemy import event
from sqlalchemy.engine import URL, Connection, CreateEnginePlugin, Engine
from sqlalchemy.exc import InvalidRequestError

_KEY = "quorate_ndb"
_READ_ONLY_STATEMENTS = ("SELECT", "SHOW", "SET", "BEGIN", "START")
_ABORTED_MESSAGE = (
    "MySQL Cluster does not support savepoints: rolling back to one also discarded the earlier writes of this "
    "transaction. Roll back the transaction and retry it."
)


class _Transaction:
    """The state of a transaction. *savepoints* maps each name to the value of *has_written* when it was created."""

    def __init__(self) -> None:
        self.has_written = False
        self.savepoints: dict[str, bool] = {}
        self.aborted = False


class NdbPlugin(CreateEnginePlugin):
    """Emulate savepoints."""

    def update_url(self, url: URL) -> URL:
        return url

    def engine_created(self, engine: Engine) -> None:
        dialect: Any = engine.dialect
        dialect.do_savepoint = _savepoint
        dialect.do_release_savepoint = _release
        dialect.do_rollback_to_savepoint = _rollback_to_savepoint
        event.listen(engine, "begin", _begin)
        event.listen(engine, "before_cursor_execute", _execute)
        event.listen(engine, "commit", _raise_if_aborted)


class DurableNdbPlugin(NdbPlugin):
    """Emulate savepoints, and make each commit of a write transaction wait until it is on disk."""

    def engine_created(self, engine: Engine) -> None:
        super().engine_created(engine)
        dialect: Any = engine.dialect
        plain_commit = dialect.do_commit

        def commit(pooled: Any) -> None:
            # Services run their schema migrations on MariaDB before conversion. The procedure does not exist there.
            if pooled.info.pop(_KEY, _Transaction()).has_written and not dialect.is_mariadb:
                with pooled.cursor() as cursor:
                    cursor.execute("CALL quorate.durable_commit()")
            else:
                plain_commit(pooled)

        dialect.do_commit = commit


def _transaction(connection: Connection) -> _Transaction:
    transaction: _Transaction = connection.info.setdefault(_KEY, _Transaction())
    return transaction


def _begin(connection: Connection) -> None:
    connection.info[_KEY] = _Transaction()


def _execute(connection: Connection, _cursor: Any, statement: str, *_: Any) -> None:
    _raise_if_aborted(connection)
    tokens = statement.upper().split()
    # Locking reads count as writes, because a rollback would release their locks.
    if not tokens or tokens[0] not in _READ_ONLY_STATEMENTS or "FOR" in tokens or "LOCK" in tokens:
        _transaction(connection).has_written = True


def _raise_if_aborted(connection: Connection) -> None:
    # The state outlives the transaction on a pooled connection, and SQLAlchemy 1.4 runs queries without BEGIN.
    if connection.in_transaction() and _transaction(connection).aborted:
        raise InvalidRequestError(_ABORTED_MESSAGE)


def _savepoint(connection: Connection, name: str) -> None:
    _raise_if_aborted(connection)
    transaction = _transaction(connection)
    transaction.savepoints[name] = transaction.has_written


def _release(connection: Connection, name: str) -> None:
    _transaction(connection).savepoints.pop(name, None)


def _rollback_to_savepoint(connection: Connection, name: str) -> None:
    transaction = _transaction(connection)
    aborted = transaction.savepoints.get(name, True)
    # Execute it as a statement, so that SQLAlchemy recognizes a lost connection.
    connection.exec_driver_sql("ROLLBACK")
    transaction.has_written, transaction.aborted = False, aborted
    if aborted:
        raise InvalidRequestError(_ABORTED_MESSAGE)
