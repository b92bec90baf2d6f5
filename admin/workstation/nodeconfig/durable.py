"""Stored procedures that replace COMMIT. ``durable_commit`` returns only when the transaction is on disk.

NDB acknowledges a commit once the data nodes have it in memory, and writes it to disk at the next global checkpoint
(GCP). No setting waits for that. However, a session can read the epoch of its last commit, whose upper 32 bits are the
GCP number, and NDB does not end a GCP while the previous one is still being saved (``Dbdih::startGcpLab`` in the MySQL
source). A commit in GCP N + 2 therefore proves that GCP N is on disk.

GCP numbers alone are not enough: after an outage, they resume from the last saved GCP and reach N + 2 again. The
transaction therefore also inserts a row into ``quorate.receipts``. The procedure polls by updating that row, which
succeeds only if the transaction survived. The column ``looks`` counts these polls.

A data node that stops or rejoins can still end the call with error 1297, before or after the commit. MySQL marks that
error as fatal in INSERT, UPDATE and DELETE, so no handler catches it. Even from COMMIT itself it proves no rollback:
NDB 9.7 answered "4010 Node failure caused abort of transaction" for transactions that it had applied. Only the receipt
tells the outcome, so the client then calls ``quorate.resume_commit()``, which looks for it.

A call that is never resumed leaves its receipt. The event ``expire_receipts`` deletes it after a week. It keeps the
time in ``looks``, because the procedures of an existing cluster would fail if the table got another column.

``replicated_commit`` and ``resume_replicated_commit`` use a receipt only to learn the outcome, and do not wait for the
disk. Deleting that receipt would take a second transaction, so each commit instead overwrites the session's row in
``quorate.last_receipts``. A session owns its row, or *slot*, through a named lock, which ends with the session. The
slots are reused, so the table does not grow.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate.cib.topology.model import NdbCommits
from quorate.lib.errors import Problem
from quorate.lib.scripts import read_script

COMMIT = {
    NdbCommits.REPLICATED: "CALL quorate.replicated_commit()",
    NdbCommits.DURABLE: "CALL quorate.durable_commit()",
}
RESUME = {
    NdbCommits.REPLICATED: "CALL quorate.resume_replicated_commit()",
    NdbCommits.DURABLE: "CALL quorate.resume_commit()",
}
DURABILITY_TIMEOUT = 30
"""Seconds to wait for the commit to reach disk. This is longer than NDB needs to exclude a hung data node."""
UNKNOWN = 1180
"""The error code for a commit whose durability is unknown. It must not be a deadlock code, which clients retry."""
_DEADLOCK = 1213
# oslo.db recognizes a deadlock by the code and the words "Deadlock found".
_ROLLED_BACK = 'NDB rolled the transaction back. It is safe to repeat, as with "Deadlock found".'

# The module's docstring explains why GCP N + 2 proves that GCP N is on disk. One more GCP is needed after a failure of
# the master: the data node that takes over may find that the epoch has advanced but the save has not started, and then
# defers the save to the next GCP.
_CHECKPOINTS_AHEAD = 3
_EPOCH = (
    "(SELECT CAST(VARIABLE_VALUE AS UNSIGNED) FROM performance_schema.session_status "
    "WHERE VARIABLE_NAME = 'Ndb_last_commit_epoch_session')"
)
_SLOTS = 1024
"""A session tries its connection id modulo this number first, and then the following slots."""
_SLOT_LOCK = "CONCAT('quorate.slot.', own_slot)"


def installation(accounts: Iterable[str] = ()) -> str:
    """Return an SQL script that creates the procedures and lets *accounts* call them.

    Run it as root with the ``mysql`` client on each SQL node. It is idempotent and safe to run while clients commit.
    Raises Problem for an invalid account.
    """
    # The script creates each procedure after the procedures that it calls. Otherwise, a client could call a procedure
    # that commits and then fails.
    procedures = read_script(__name__, "durable_commit.sql").format(
        durability_timeout=DURABILITY_TIMEOUT,
        epoch=_EPOCH,
        checkpoints_ahead=_CHECKPOINTS_AHEAD,
        deadlock=_DEADLOCK,
        rolled_back=_ROLLED_BACK,
        unknown=UNKNOWN,
        server="UUID_TO_BIN(@@server_uuid)",
        slots=_SLOTS,
        slot_lock=_SLOT_LOCK,
        holds_slot=f"IS_USED_LOCK({_SLOT_LOCK}) <=> CONNECTION_ID()",
    )
    return procedures + "".join(grant(account) for account in accounts)


def grant(account: str) -> str:
    """Return the GRANT statement that lets *account* call the procedures.

    *account* is ``USER`` (any host) or ``USER@HOST``. Raises Problem for anything else.
    """
    user, host = account.rsplit("@", 1) if "@" in account else (account, "%")
    if not (user and host and account.isprintable()) or set(account) & set("'\"`\\"):
        raise Problem(f"invalid account {account!r}: use USER or USER@HOST, without quotes")
    # Grant on the database: a grant on the procedure would be lost if the procedure were recreated.
    return f"GRANT EXECUTE ON quorate.* TO '{user}'@'{host}';\n"
