"""Savepoints on a database that has none, with SQLAlchemy's own sessions. SQLite stands for NDB: it rolls back, too."""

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
    """One whose connections refuse what NDB refuses."""
    made = create_engine(f"sqlite:///{tmp_path}/rows?plugin=quorate_ndb")

    @event.listens_for(made, "connect")
    def connect(connection: object, _record: object) -> None:
        connection.isolation_level = None  # type: ignore[attr-defined]

    @event.listens_for(made, "begin")
    def begin(connection: object) -> None:
        connection.exec_driver_sql("BEGIN")  # type: ignore[attr-defined]

    @event.listens_for(made, "before_cursor_execute")
    def refuse(_connection: object, _cursor: object, statement: str, *_: object) -> None:
        assert "SAVEPOINT" not in statement.upper()

    @event.listens_for(made, "engine_connect")
    def ping(connection: Connection, *_: object) -> None:
        """As oslo.db does, before anything is begun."""
        connection.scalar(select(1))  # type: ignore[call-overload]
        if connection.in_transaction():
            # SQLAlchemy 2 begins one by itself.
            connection.rollback()

    Base.metadata.create_all(made)
    with Session(made) as session, session.begin():
        session.add(Row(id=1))
    yield made
    made.dispose()


def rows(engine: Engine) -> list[int]:
    with Session(engine) as session:
        return list(session.scalars(select(Row.id).order_by(Row.id)))


def test_what_is_written_in_a_savepoint_is_committed(engine: Engine) -> None:
    with Session(engine) as session, session.begin():
        session.add(Row(id=2))
        with session.begin_nested():
            session.add(Row(id=3))
    assert rows(engine) == [1, 2, 3]


def test_a_duplicate_after_reads_is_caught_and_the_transaction_goes_on(engine: Engine) -> None:
    with Session(engine) as session, session.begin():
        assert session.scalars(select(Row.id)).all() == [1]
        with pytest.raises(IntegrityError), session.begin_nested():
            session.execute(Row.__table__.insert().values(id=1))
        session.add(Row(id=4))
    assert rows(engine) == [1, 4]


def test_a_transaction_that_had_written_before_is_not_committed_by_half(engine: Engine) -> None:
    with Session(engine) as session:
        session.add(Row(id=5))
        session.flush()
        with pytest.raises(InvalidRequestError, match="can only be rolled back"), session.begin_nested():
            session.execute(Row.__table__.insert().values(id=1))
        session.add(Row(id=6))
        with pytest.raises(InvalidRequestError):
            session.commit()
        session.rollback()
    with Session(engine) as session:
        session.add(Row(id=7))
        session.commit()
    assert rows(engine) == [1, 7]
