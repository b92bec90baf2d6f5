"""Runtime differences between NDB and InnoDB. They affect applications but cannot be detected in a schema."""

from __future__ import annotations

from dataclasses import dataclass

from quorate.admin.workstation.ndb_schema.rules import Evidence

_MEASURED, _MANUAL = Evidence.MEASURED, Evidence.MANUAL


@dataclass(frozen=True)
class Difference:
    """One difference in behaviour. *error* is the error code that clients receive, if any."""

    id: str
    error: str
    evidence: Evidence
    description: str
    workaround: str


DIFFERENCES = (
    Difference(
        "savepoint",
        "1178",
        _MEASURED,
        "SAVEPOINT fails, because NDB cannot roll back part of a transaction",
        "add `?plugin=quorate_ndb` to Nova's connection URL (Nova uses savepoints in five places, Keystone in none)",
    ),
    Difference(
        "duplicate-key",
        "1062 + 1622",
        _MEASURED,
        "a duplicate key error rolls back the whole transaction, not only the statement",
        "restart the transaction after this error, unless the failed statement was its only write",
    ),
    Difference(
        "isolation",
        "",
        _MANUAL,
        "only READ COMMITTED is supported, and only per row, so two reads in one transaction can differ",
        "lock rows with SELECT ... FOR UPDATE, or use a compare-and-swap UPDATE",
    ),
    Difference(
        "gap-locks",
        "",
        _MANUAL,
        "there are no gap locks, so SELECT ... FOR UPDATE on a missing row locks nothing",
        "use a unique key to prevent duplicate inserts",
    ),
    Difference(
        "lock-wait",
        "1205",
        _MANUAL,
        "lock waits time out after 1.2 s (TransactionDeadlockDetectionTimeout), not 50 s; only this ends a deadlock",
        "retry the transaction; oslo.db raises DBDeadlock but retries only under wrap_db_retry (twice in Keystone)",
    ),
    Difference(
        "temporary-error",
        "1297/286, 1297/4010",
        _MEASURED,
        "when a data node fails, each active transaction is aborted with a temporary error",
        "oslo.db does not retry these errors: use `?plugin=quorate_ndb_durable`; a failed COMMIT may have been applied",
    ),
    Difference(
        "transaction-size",
        "1297/233",
        _MANUAL,
        "a transaction can change or lock at most MaxNoOfConcurrentOperations rows",
        "delete and archive in batches (nova-manage db archive_deleted_rows --max_rows)",
    ),
    Difference(
        "auto-increment",
        "",
        _MANUAL,
        "SQL nodes allocate AUTO_INCREMENT values in blocks, so values have gaps and are not monotonic",
        "do not use AUTO_INCREMENT values to order rows by time",
    ),
    Difference(
        "order",
        "",
        _MANUAL,
        "without ORDER BY, rows are returned in arbitrary order rather than primary key order",
        "add ORDER BY where order matters, and paginate by a unique key",
    ),
    Difference(
        "text-locks",
        "",
        _MANUAL,
        "reading TEXT, BLOB or JSON takes a shared lock; a unique key lookup holds it until the transaction ends",
        "keep transactions that read them short",
    ),
    Difference(
        "cascade",
        "",
        _MANUAL,
        "cascading actions run on the data nodes and, as with InnoDB, do not fire the child table's triggers",
        "no action is needed for Keystone and Nova, which have no triggers",
    ),
    Difference(
        "durability",
        "",
        _MANUAL,
        "a commit is replicated in memory and reaches disk at the next global checkpoint (every 2 s by default)",
        "use `quorate ndb durable` to avoid losing recent commits when most data nodes fail at once",
    ),
    Difference(
        "memory",
        "1114",
        _MEASURED,
        "rows are stored in memory (DataMemory); the services' empty schemas use 18.6 MB per node",
        "monitor ndbinfo.memoryusage",
    ),
)
