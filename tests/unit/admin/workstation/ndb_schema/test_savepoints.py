"""Test the savepoint emulation with real SQLAlchemy sessions, using SQLite in place of NDB."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from sqlalchemy import Column, Integer, create_engine, event, select
from sqlalchemy.engine import Connection, Engine
from sqlalchemy.exc import IntegrityError, InvalidRequestError
from sqlalchemy.orm import Session, declarative_base

Base = declarative_base()


class Row(Base):  # type: ignore[misc, valid-type]
    __tablename__ = "row"
    id = Column(Integer, primary_key=True)


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[Engine]:
    """An engine that uses the plugin and, like NDB, rejects SAVEPOINT statements."""
    engine = create_engine(f"sqlite:///{tmp_path}/rows?plugin=quorate_ndb")

    @event.listens_for(engine, "connect")
    def connect(connection: object, _record: object) -> None:
        connection.isolation_level = None  # type: ignore[attr-defined]

    @event.listens_for(engine, "begin")
    def begin(connection: object) -> None:
        connection.exec_driver_sql("BEGIN")  # type: ignore[attr-defined]

    @event.listens_for(engine, "before_cursor_execute")
    def reject_savepoints(_connection: object, _cursor: object, statement: str, *_: object) -> None:
        assert "SAVEPOINT" not in statement.upper()

    @event.listens_for(engine, "engine_connect")
    def ping(connection: Connection, *_: object) -> None:
        """Ping the server outside a transaction, as oslo.db does."""
        connection.scalar(select(1))  # type: ignore[call-overload]
        if connection.in_transaction():
            # SQLAlchemy 2 begins a transaction implicitly.
            connection.rollback()

    Base.metadata.create_all(engine)
    with Session(engine) as session, session.begin():
        session.add(Row(id=1))
    yield engine
    engine.dispose()


def rows(engine: Engine) -> list[int]:
    with Session(engine) as session:
        return list(session.scalars(select(Row.id).order_by(Row.id)))


def test_writes_inside_a_savepoint_are_committed(engine: Engine) -> None:
    with Session(engine) as session, session.begin():
        session.add(Row(id=2))
        with session.begin_nested():
            session.add(Row(id=3))
    assert rows(engine) == [1, 2, 3]


def test_transaction_without_earlier_writes_continues_after_a_duplicate_key(engine: Engine) -> None:
    with Session(engine) as session, session.begin():
        assert session.scalars(select(Row.id)).all() == [1]
        with pytest.raises(IntegrityError), session.begin_nested():
            session.execute(Row.__table__.insert().values(id=1))
        session.add(Row(id=4))
    assert rows(engine) == [1, 4]


def test_transaction_with_earlier_writes_is_never_partially_committed(engine: Engine) -> None:
    with Session(engine) as session:
        session.add(Row(id=5))
        session.flush()
        with pytest.raises(InvalidRequestError, match="Roll back the transaction"), session.begin_nested():
            session.execute(Row.__table__.insert().values(id=1))
        session.add(Row(id=6))
        with pytest.raises(InvalidRequestError):
            session.commit()
        session.rollback()
    with Session(engine) as session:
        session.add(Row(id=7))
        session.commit()
    assert rows(engine) == [1, 7]
