"""A stored procedure that replaces COMMIT and returns only when the transaction is on disk.

NDB acknowledges a commit once the data nodes have it in memory, and writes it to disk at the next global checkpoint
(GCP). No setting waits for that. However, a session can read the epoch of its last commit, whose upper 32 bits are the
GCP number, and NDB does not end a GCP while the previous one is still being saved (``Dbdih::startGcpLab`` in the MySQL
source). A commit in GCP N + 2 therefore proves that GCP N is on disk.

GCP numbers alone are not enough: after an outage, they resume from the last saved GCP and reach N + 2 again. The
transaction therefore also inserts a row into ``quorate.receipts``. The procedure polls by updating that row, which
succeeds only if the transaction survived. The column ``looks`` counts these polls.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate.lib.errors import Problem

PROCEDURE = "quorate.durable_commit"
COMMIT = f"CALL {PROCEDURE}()"
DURABILITY_TIMEOUT = 30
"""Seconds to wait for the commit to reach disk. This is longer than NDB needs to exclude a hung data node."""
UNKNOWN = 1180
"""The error code for a commit whose durability is unknown. It must not be a deadlock code, which clients retry."""

# One more than the N + 2 above. A data node that takes over from a failed master may find that the epoch has advanced
# but the save has not started. It then defers the save to the next GCP.
_CHECKPOINTS_AHEAD = 3
_EPOCH = (
    "(SELECT CAST(VARIABLE_VALUE AS UNSIGNED) FROM performance_schema.session_status "
    "WHERE VARIABLE_NAME = 'Ndb_last_commit_epoch_session')"
)


def installation(accounts: Iterable[str] = ()) -> str:
    """Return an SQL script that creates the procedure and lets *accounts* call it.

    Run it as root with the ``mysql`` client on each SQL node. It is idempotent and safe to run while clients commit.
    Raises Problem for an invalid account.
    """
    return f"""\
CREATE DATABASE IF NOT EXISTS quorate;
CREATE TABLE IF NOT EXISTS quorate.receipts (
  id BINARY(16) NOT NULL, looks INT UNSIGNED NOT NULL, PRIMARY KEY (id) USING HASH
) ENGINE=NDB;
DELIMITER //
CREATE PROCEDURE IF NOT EXISTS {PROCEDURE}() MODIFIES SQL DATA SQL SECURITY DEFINER
COMMENT 'COMMIT, and return when the transaction is on the disks of the data nodes'
BEGIN
  DECLARE receipt BINARY(16) DEFAULT RANDOM_BYTES(16);
  DECLARE previous_epoch, latest_epoch, committed BIGINT UNSIGNED;
  DECLARE began DOUBLE DEFAULT UNIX_TIMESTAMP(SYSDATE(6));
  DECLARE waited DOUBLE DEFAULT 0;
  DECLARE receipt_exists BOOLEAN DEFAULT TRUE;
  BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
    SET previous_epoch = {_EPOCH};
    INSERT INTO quorate.receipts VALUES (receipt, 0);
    COMMIT;
  END;
  waiting: WHILE receipt_exists AND waited < {DURABILITY_TIMEOUT} DO
    BEGIN
      -- A data node failure aborts only this poll, not the committed transaction.
      DECLARE EXIT HANDLER FOR SQLEXCEPTION ROLLBACK;
      SET latest_epoch = {_EPOCH};
      -- The epoch is unchanged if the coordinator failed, and 0 after a cluster failure. Use a later one instead.
      SET committed = COALESCE(committed, NULLIF(NULLIF(latest_epoch, previous_epoch), 0));
      IF latest_epoch >> 32 >= (committed >> 32) + {_CHECKPOINTS_AHEAD} THEN LEAVE waiting; END IF;
      DO SLEEP(LEAST(0.025 + waited / 8, 0.25));
      UPDATE quorate.receipts SET looks = looks + 1 WHERE id = receipt;
      SET receipt_exists = ROW_COUNT() = 1;
      COMMIT;
    END;
    SET waited = UNIX_TIMESTAMP(SYSDATE(6)) - began;
  END WHILE;
  BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION ROLLBACK;
    DELETE FROM quorate.receipts WHERE id = receipt;
    COMMIT;
  END;
  IF NOT receipt_exists OR waited >= {DURABILITY_TIMEOUT} THEN
    SIGNAL SQLSTATE '08007' SET MYSQL_ERRNO = {UNKNOWN},
      MESSAGE_TEXT = 'The transaction was committed, but not confirmed on disk. It may be lost.';
  END IF;
END//
DELIMITER ;
{"".join(grant(account) for account in accounts)}"""


def grant(account: str) -> str:
    """Return the GRANT statement that lets *account* call the procedure.

    *account* is ``USER`` (any host) or ``USER@HOST``. Raises Problem for anything else.
    """
    user, host = account.rsplit("@", 1) if "@" in account else (account, "%")
    if not (user and host and account.isprintable()) or set(account) & set("'\"`\\"):
        raise Problem(f"invalid account {account!r}: use USER or USER@HOST, without quotes")
    # Grant on the database: a grant on the procedure would be lost if the procedure were recreated.
    return f"GRANT EXECUTE ON quorate.* TO '{user}'@'{host}';\n"
