"""What NDB takes like InnoDB, and does differently. A schema does not show it: it is in what the services do."""

from __future__ import annotations

from dataclasses import dataclass

from quorate.lib.admin.ndb_schema.rules import Known

_M, _D = Known.MEASURED, Known.MANUAL


@dataclass(frozen=True)
class Difference:
    """One difference of behaviour. *error*: what a client sees; *answer*: what is done about it."""

    id: str
    error: str
    known: Known
    what: str
    answer: str


DIFFERENCES = (
    Difference(
        "savepoint",
        "1178",
        _M,
        "SAVEPOINT fails: there is no part of a transaction to go back to",
        "keystone has none; nova has five, and needs `?plugin=quorate_ndb` in its connection URL (docs/ndb.md)",
    ),
    Difference(
        "duplicate-key",
        "1062 + 1622",
        _M,
        "a duplicate key rolls the whole transaction back, not the one statement",
        "code that catches it must be the transaction's only write, or begin the transaction again",
    ),
    Difference(
        "isolation",
        "",
        _D,
        "READ COMMITTED only, and that per row: two reads in one transaction may differ, whatever was asked for",
        "lock what must not change (SELECT … FOR UPDATE), or compare and swap in the UPDATE",
    ),
    Difference(
        "gap-locks",
        "",
        _D,
        "no gap locks: FOR UPDATE of a row that is not there locks nothing",
        "a unique key must refuse the second insert",
    ),
    Difference(
        "lock-wait",
        "1205",
        _D,
        "a lock is waited for 1.2 s (TransactionDeadlockDetectionTimeout), not 50; deadlocks end only by it",
        "oslo.db makes 1205 a DBDeadlock, repeated only where a service says wrap_db_retry (keystone: two places)",
    ),
    Difference(
        "temporary-error",
        "1297/286, 1297/4010",
        _M,
        "the end of a data node costs each busy connection one temporary error, and its transaction",
        "the client repeats the transaction; oslo.db does not know these numbers and repeats nothing",
    ),
    Difference(
        "transaction-size",
        "1297/233",
        _D,
        "a transaction changes or locks at most MaxNoOfConcurrentOperations rows",
        "delete and archive in batches (nova-manage db archive_deleted_rows --max_rows)",
    ),
    Difference(
        "auto-increment",
        "",
        _D,
        "numbers are handed out to SQL nodes in blocks: they have gaps, and a later row may have a lower one",
        "nothing may take their order for the order of time",
    ),
    Difference(
        "order",
        "",
        _D,
        "rows without ORDER BY come in no order, not in that of the primary key",
        "ORDER BY where it matters; paging must sort by a unique key",
    ),
    Difference(
        "text-locks",
        "",
        _D,
        "reading TEXT, BLOB or JSON takes a shared lock, by a unique key until the transaction ends",
        "keep transactions that read them short",
    ),
    Difference(
        "cascade",
        "",
        _D,
        "the data nodes do the cascades: a trigger of the child does not fire (nor does it with InnoDB)",
        "keystone and nova have no triggers",
    ),
    Difference(
        "durability",
        "",
        _D,
        "a commit is in the memory of every replica; it is on disk with the next global checkpoint, 2 s by default",
        "losing most replicas at once loses up to that, unless clients commit as `quorate ndb durable` says",
    ),
    Difference(
        "memory",
        "1114",
        _M,
        "rows are held in memory (DataMemory): all services' empty schemas take 18.6 MB of it per node",
        "watch ndbinfo.memoryusage",
    ),
)
