"""SQLAlchemy plugins for MySQL Cluster: savepoint emulation, retries after temporary errors, and durable commits.

With ``?plugin=quorate_ndb`` in the connection URL, SAVEPOINT does nothing, and ROLLBACK TO SAVEPOINT rolls back the
whole transaction, as NDB does after a duplicate key error. This is transparent if the transaction had only read before
the savepoint. Otherwise, everything except a rollback fails, so that a partial transaction is never committed.

NDB aborts transactions with a temporary error whenever a data node stops or rejoins, and expects the client to repeat
them (https://dev.mysql.com/doc/refman/8.4/en/mysql-cluster-limitations-error-handling.html). NDB only has READ
COMMITTED, so a transaction that has not written or locked anything loses nothing, and the plugin repeats the statement.
Otherwise it raises the error as a deadlock, which is the only error for which oslo.db repeats a transaction.

``?plugin=quorate_ndb_replicated`` also commits write transactions with the procedures from ``quorate ndb durable``.
Only these procedures can find out whether a commit that ended with a temporary error was applied.
``?plugin=quorate_ndb_durable`` does the same, and waits until each commit is on disk.

The plugin also watches the driver's connection, so that it knows of writes through a raw cursor. It cannot see a write
that a stored function makes inside a SELECT.

The installer ships this file as a standalone module, so it must not import anything from Quorate.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from functools import partial
from typing import Any

from sqlalchemy import event
from sqlalchemy.engine import URL, Connection, CreateEnginePlugin, Engine
from sqlalchemy.exc import InvalidRequestError

_KEY = "quorate_ndb"
_WATCH_KEY = "quorate_ndb_watch"
# The attribute of an execution context that says how to handle a temporary error.
_ON_ERROR = "quorate_ndb_on_error"
_REPEAT = "repeat"
_REPORT_DEADLOCK = "report a deadlock"
_READ_ONLY_STATEMENTS = ("SELECT", "SHOW", "SET", "BEGIN", "START")
# The driver's statements include their values, in which the single words FOR and LOCK are common.
_LOCKING_READ = re.compile(r"\b(FOR\s+(UPDATE|SHARE)|LOCK\s+IN\s+SHARE)\b")
# The statements that are safe to repeat. Other statements, such as CALL and ALTER, may have committed a part of their
# work before they failed.
_ATOMIC_STATEMENTS = ("SELECT", "INSERT", "UPDATE", "DELETE", "REPLACE")
# ER_GET_TEMPORARY_ERRMSG.
_TEMPORARY_ERROR = 1297
# NDB reports error 233 (the transaction is too large) as temporary, but a retry would fail in the same way.
_TOO_LARGE = "temporary error 233 "
_DEADLOCK = 1213
_RETRY_DELAYS = (0.05, 0.1, 0.2, 0.4, 0.8, 1.6, 3.2)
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


class _DriverWatch:
    """Knows whether the PyMySQL connection *driver* has written or locked since its last commit.

    SQLAlchemy has no event for a raw cursor, but each of PyMySQL's cursors calls its connection's ``query()``.
    """

    def __init__(self, driver: Any) -> None:
        self.has_written = False
        driver.query = partial(self._query, driver.query)
        driver.commit = partial(self._end_transaction, driver.commit)
        driver.rollback = partial(self._end_transaction, driver.rollback)

    def _query(self, query: Callable[..., Any], sql: str | bytes, *arguments: Any, **options: Any) -> Any:
        statement = (sql if isinstance(sql, str) else sql.decode("latin-1")).strip().upper()
        if statement in ("COMMIT", "ROLLBACK"):
            return self._end_transaction(partial(query, sql, *arguments, **options))
        if not statement.startswith(_READ_ONLY_STATEMENTS) or _LOCKING_READ.search(statement):
            self.has_written = True
        return query(sql, *arguments, **options)

    def _end_transaction(self, end: Callable[[], Any]) -> Any:
        result = end()
        self.has_written = False
        return result


class NdbPlugin(CreateEnginePlugin):
    """Emulate savepoints, and handle temporary errors."""

    commit_procedure = ""
    resume_procedure = ""

    def update_url(self, url: URL) -> URL:
        return url

    def engine_created(self, engine: Engine) -> None:
        dialect: Any = engine.dialect
        dialect.do_savepoint = _savepoint
        dialect.do_release_savepoint = _release
        dialect.do_rollback_to_savepoint = _rollback_to_savepoint
        dialect.do_execute = partial(_run_statement, dialect.do_execute)
        dialect.do_executemany = partial(_run_statement, dialect.do_executemany)
        dialect.do_commit = partial(self._commit, dialect, dialect.do_commit)
        event.listen(engine, "connect", _watch_driver)
        event.listen(engine, "begin", _begin)
        event.listen(engine, "before_cursor_execute", _execute)
        event.listen(engine, "commit", _raise_if_aborted)

    def _commit(self, dialect: Any, commit: Callable[[Any], None], pooled: Any) -> None:
        transaction = pooled.info.pop(_KEY, _Transaction())
        if not (transaction.has_written or _driver_has_written(pooled)):
            _retry(partial(commit, pooled), partial(commit, pooled), pooled)
        # Services run their schema migrations on MariaDB before conversion. The procedure does not exist there.
        elif self.commit_procedure and not dialect.is_mariadb:
            _retry(partial(_call, pooled, self.commit_procedure), partial(_call, pooled, self.resume_procedure), pooled)
            if watch := pooled.info.get(_WATCH_KEY):
                watch.has_written = False
        else:
            # A plain commit is not retried, because it may have been applied despite a temporary error. Only the commit
            # procedures can find that out, from their receipt.
            commit(pooled)


class ReplicatedNdbPlugin(NdbPlugin):
    """Also find out whether a commit that ended with a temporary error was applied."""

    commit_procedure = "replicated_commit"
    resume_procedure = "resume_replicated_commit"


class DurableNdbPlugin(NdbPlugin):
    """Also make each commit of a write transaction wait until it is on disk."""

    commit_procedure = "durable_commit"
    resume_procedure = "resume_commit"


def _call(pooled: Any, procedure: str) -> None:
    with pooled.cursor() as cursor:
        cursor.execute(f"CALL quorate.{procedure}()")


def _run_statement(execute: Callable[..., None], cursor: Any, sql: str, values: Any, context: Any = None) -> None:
    action = partial(execute, cursor, sql, values, context)
    on_error = getattr(context, _ON_ERROR, None)
    if on_error == _REPEAT:
        _retry(action, action, cursor.connection)
        return
    try:
        action()
    except Exception as error:
        if on_error != _REPORT_DEADLOCK or not _is_temporary(error, cursor.connection):
            raise
        # oslo.db recognizes a deadlock by the code and the words "Deadlock found".
        message = f'NDB rolled the transaction back. It is safe to repeat, as with "Deadlock found". {error.args[1]}'
        raise type(error)(_DEADLOCK, message) from error


def _retry(action: Callable[[], None], again: Callable[[], None], driver: Any) -> None:
    """Run *action* on the DBAPI connection *driver*. After each temporary error, roll back and run *again*."""
    for delay in _RETRY_DELAYS:
        try:
            return action()
        except Exception as error:
            if not _is_temporary(error, driver):
                raise
        driver.rollback()
        time.sleep(delay)
        action = again
    return action()


def _is_temporary(error: Exception, driver: Any) -> bool:
    # With autocommit, each statement includes a commit, whose outcome is unknown.
    return error.args[:1] == (_TEMPORARY_ERROR,) and _TOO_LARGE not in str(error) and not driver.get_autocommit()


def _watch_driver(driver: Any, record: Any) -> None:
    if hasattr(driver, "query"):
        record.info[_WATCH_KEY] = _DriverWatch(driver)


def _driver_has_written(connection: Any) -> bool:
    return _WATCH_KEY in connection.info and bool(connection.info[_WATCH_KEY].has_written)


def _transaction(connection: Connection) -> _Transaction:
    """Return the current transaction, after adding what raw cursors have done in it."""
    transaction: _Transaction = connection.info.setdefault(_KEY, _Transaction())
    transaction.has_written |= _driver_has_written(connection)
    return transaction


def _begin(connection: Connection) -> None:
    connection.info[_KEY] = _Transaction()


def _execute(connection: Connection, _cursor: Any, statement: str, _values: Any, context: Any, *_: Any) -> None:
    _raise_if_aborted(connection)
    transaction = _transaction(connection)
    verb, *tokens = statement.upper().split() or [""]
    if context is not None:
        on_error = _REPORT_DEADLOCK if transaction.has_written else _REPEAT
        setattr(context, _ON_ERROR, on_error if verb in _ATOMIC_STATEMENTS else None)
    # Locking reads count as writes, because a rollback would release their locks.
    if verb not in _READ_ONLY_STATEMENTS or "FOR" in tokens or "LOCK" in tokens:
        transaction.has_written = True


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
    # Execute ROLLBACK as a statement, so that SQLAlchemy recognizes a lost connection.
    connection.exec_driver_sql("ROLLBACK")
    transaction.has_written = False
    transaction.aborted = aborted
    if aborted:
        raise InvalidRequestError(_ABORTED_MESSAGE)
