"""Read the status's warnings about what will run out, and fill NDB's memory."""

from __future__ import annotations

from quorate.admin.node.status.command import collect
from quorate.admin.node.status.model import Report
from quorate.agents.capacity import Kind
from quorate.lab.docker.lab import Lab

ROW_BYTES = 7000
# One transaction must fit in NDB's redo and send buffers.
ROWS_PER_INSERT = 100
_INSERT = (
    "INSERT INTO shortage.ballast (filler) WITH RECURSIVE numbers (n) AS "
    f"(SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {ROWS_PER_INSERT}) "
    f"SELECT REPEAT('x', {ROW_BYTES}) FROM numbers; DO SLEEP(0.1);"
)
_MEMORY = "SELECT MAX(used), MIN(total) FROM ndbinfo.memoryusage WHERE memory_type = 'Data memory'"


def healthy_report(lab: Lab) -> Report:
    """Return a status in which everything is measured, and no instance is unusable or withdrawn. Raises Failed."""
    reports: list[Report] = []

    def problems() -> list[str]:
        reports.append(collect(lab.remote, timeout=60))
        return [*(f"{row.label}: {row.cause}" for row in reports[-1].problems), *reports[-1].unmeasured]

    lab.wait_for(problems, 90)
    print(reports[-1].as_text())
    return reports[-1]


def announced(lab: Lab) -> set[Kind]:
    """Return what an otherwise healthy *lab* warns of."""
    return {warning.kind for warning in healthy_report(lab).shortages}


def assert_ndb_warns_before_a_write_fails(lab: Lab) -> None:
    """Fill DataMemory until the status warns, show that writes still succeed, and free it again."""

    def sql(statements: str) -> str:
        return lab.exec(lab.nodes[0], ["mariadb", "--batch", "--skip-column-names"], stdin=statements, timeout=300).out

    def fill_to(share: float) -> None:
        while True:
            used, total = map(int, sql(_MEMORY).split())
            if used >= share * total:
                return
            # A row takes more than its bytes, so approach the target by halves.
            sql(_INSERT * (1 + int((share * total - used) / 2 / ROW_BYTES / ROWS_PER_INSERT)))

    sql("CREATE DATABASE shortage")
    try:
        # Without logging, the rows take the same memory, but cannot overrun the redo log of a slow lab.
        sql(
            f"CREATE TABLE shortage.ballast (id INT AUTO_INCREMENT PRIMARY KEY, filler VARBINARY({ROW_BYTES})) "
            "ENGINE=NDB COMMENT='NDB_TABLE=NOLOGGING=1'"
        )
        fill_to(0.7)
        assert Kind.NDB_MEMORY not in announced(lab)
        fill_to(0.81)
        assert Kind.NDB_MEMORY in announced(lab)
        fill_to(0.9)
    finally:
        sql("DROP DATABASE shortage")
    assert Kind.NDB_MEMORY not in announced(lab)
