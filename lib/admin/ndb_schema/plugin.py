"""What services on MySQL Cluster miss in their transactions, as a plugin of SQLAlchemy: savepoints, durable commits.

A service's connection URL asks for it by ``?plugin=quorate_ndb``. A savepoint is nothing then, and going back to one
ends the whole transaction, as NDB itself does after a duplicate key. While the transaction has only read before the
savepoint, the service sees no difference. Where it had written, nothing but a rollback is let through any more: half a
transaction is never committed.

With ``?plugin=quorate_ndb_durable`` instead, a transaction that has written is also committed by the procedure of
``quorate ndb durable``, which returns when it is on disk.

``make install`` puts this one file beside the services' Python packages: it needs nothing of ours.
"""

from __future__ import annotations

from typing import Any

from sqlalchemy import event
from sqlalchemy.engine import URL, Connection, CreateEnginePlugin, Engine
from sqlalchemy.exc import InvalidRequestError

_KEY = "quorate_ndb"
_HARMLESS = ("SELECT", "SHOW", "SET", "BEGIN", "START")
_LOST = (
    "MySQL Cluster has no savepoints: going back to one took back what the transaction had written before it, "
    "so that it can only be rolled back"
)


class _Transaction:
    """What is known of a connection's transaction: whether it *has written*, and had at each of its *savepoints*."""

    def __init__(self) -> None:
        self.has_written = False
        self.savepoints: dict[str, bool] = {}
        self.lost = False


class NdbPlugin(CreateEnginePlugin):
    """Makes the engine's savepoints those of this module."""

    def update_url(self, url: URL) -> URL:
        return url

    def engine_created(self, engine: Engine) -> None:
        dialect: Any = engine.dialect
        dialect.do_savepoint = _savepoint
        dialect.do_release_savepoint = _release
        dialect.do_rollback_to_savepoint = _go_back
        event.listen(engine, "begin", _begin)
        event.listen(engine, "before_cursor_execute", _execute)
        event.listen(engine, "commit", _refuse_if_lost)


class DurableNdbPlugin(NdbPlugin):
    """The same, and the commit of a transaction that has written returns when it is on disk."""

    def engine_created(self, engine: Engine) -> None:
        super().engine_created(engine)
        dialect: Any = engine.dialect
        at_once = dialect.do_commit

        def commit(pooled: Any) -> None:
            # MariaDB has no NDB: it is where a service makes its tables before they are converted.
            if pooled.info.pop(_KEY, _Transaction()).has_written and not dialect.is_mariadb:
                with pooled.cursor() as cursor:
                    cursor.execute("CALL quorate.durable_commit()")
            else:
                at_once(pooled)

        dialect.do_commit = commit


def _of(connection: Connection) -> _Transaction:
    found: _Transaction = connection.info.setdefault(_KEY, _Transaction())
    return found


def _begin(connection: Connection) -> None:
    connection.info[_KEY] = _Transaction()


def _execute(connection: Connection, _cursor: Any, statement: str, *_: Any) -> None:
    _refuse_if_lost(connection)
    words = statement.upper().split()
    # A row that was locked must stay so.
    if not words or words[0] not in _HARMLESS or "FOR" in words or "LOCK" in words:
        _of(connection).has_written = True


def _refuse_if_lost(connection: Connection) -> None:
    # What is known stays with the pooled connection, and SQLAlchemy 1.4 asks things there without a BEGIN.
    if connection.in_transaction() and _of(connection).lost:
        raise InvalidRequestError(_LOST)


def _savepoint(connection: Connection, name: str) -> None:
    _refuse_if_lost(connection)
    found = _of(connection)
    found.savepoints[name] = found.has_written


def _release(connection: Connection, name: str) -> None:
    _of(connection).savepoints.pop(name, None)


def _go_back(connection: Connection, name: str) -> None:
    found = _of(connection)
    lost = found.savepoints.get(name, True)
    # As a statement, so that a server that is gone is told as one.
    connection.exec_driver_sql("ROLLBACK")
    found.has_written, found.lost = False, lost
    if lost:
        raise InvalidRequestError(_LOST)
