"""Clients of a MySQL Cluster that commit as fast as they can, through SQLAlchemy and either of our plugins."""

from __future__ import annotations

import time
import uuid
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from threading import Event

from sqlalchemy import create_engine
from sqlalchemy.exc import DBAPIError

from quorate.lab.cluster.lab import Lab
from quorate.lab.workloads.sql import code_of, make_database

DATABASE = "commits"
WAYS = ("quorate_ndb", "quorate_ndb_durable")

AS_A_SERVICE = """\
import configparser, sys
from oslo_db.sqlalchemy import engines
name = sys.argv[1]
settings = configparser.RawConfigParser(strict=False)
settings.read(f"/etc/{name}/{name}.conf")
engine = engines.create_engine(settings["database"]["connection"])
for verb in ("SELECT *", "DELETE", "SELECT *"):
    with engine.begin() as link:
        link.exec_driver_sql(f"{verb} FROM alembic_version WHERE version_num = 'none'")
    with engine.connect() as link:
        print(link.exec_driver_sql("SHOW SESSION STATUS LIKE 'Com_call_procedure'").one()[1])
"""
"""Run on a node: how many procedures a service's connection has called after a read, a write and another read."""


@dataclass
class Writer:
    """The rows that were *acknowledged*, with the seconds that each took, until the first *error* (its number)."""

    way: str
    address: str
    acknowledged: dict[str, float] = field(default_factory=dict)
    error: int = 0

    def write(self, password: str, ended: Event) -> None:
        engine = create_engine(f"mysql+pymysql://{DATABASE}:{password}@{self.address}/{DATABASE}?plugin={self.way}")
        try:
            while not ended.wait(0.005):
                row, begun = uuid.uuid4().hex, time.monotonic()
                with engine.begin() as link:
                    link.exec_driver_sql("INSERT INTO written VALUES (%s)", (row,))
                self.acknowledged[row] = time.monotonic() - begun
        except DBAPIError as error:
            self.error = code_of(error.orig)
        finally:
            engine.dispose()


@contextmanager
def writing(lab: Lab, ways: Sequence[str] = WAYS) -> Iterator[list[Writer]]:
    """A writer of each of *ways* at each node; afterwards all of them have ended."""
    password = make_database(lab, DATABASE, "CREATE TABLE written (id CHAR(32) PRIMARY KEY);\n")
    writers = [Writer(way, lab.address(node)) for way in ways for node in lab.nodes]
    ended = Event()
    with ThreadPoolExecutor(len(writers)) as pool:
        running = [pool.submit(one.write, password, ended) for one in writers]
        try:
            yield writers
        finally:
            ended.set()
    for one in running:
        one.result()
