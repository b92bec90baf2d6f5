"""Stored procedures that replace COMMIT and return only when the transaction is on disk.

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
_DEADLOCK = 1213
# oslo.db recognizes a deadlock by the code and the words "Deadlock found".
_ROLLED_BACK = 'NDB rolled the transaction back. It is safe to repeat, as with "Deadlock found".'

# One more than the N + 2 above. A data node that takes over from a failed master may find that the epoch has advanced
# but the save has not started. It then defers the save to the next GCP.
_CHECKPOINTS_AHEAD = 3
_EPOCH = (
    "(SELECT CAST(VARIABLE_VALUE AS UNSIGNED) FROM performance_schema.session_status "
    "WHERE VARIABLE_NAME = 'Ndb_last_commit_epoch_session')"
)


def installation(accounts: Iterable[str] = ()) -> str:
    """Return an SQL script that creates the procedures and lets *accounts* call them.

    Run it as root with the ``mysql`` client on each SQL node. It is idempotent and safe to run while clients commit.
    Raises Problem for an invalid account.
    """
    # durable_commit comes last. Without the others, it would commit and then fail.
    return f"""\
CREATE DATABASE IF NOT EXISTS quorate;
CREATE TABLE IF NOT EXISTS quorate.receipts (
  id BINARY(16) NOT NULL, looks INT UNSIGNED NOT NULL, PRIMARY KEY (id) USING HASH
) ENGINE=NDB;
DELIMITER //
CREATE PROCEDURE IF NOT EXISTS quorate.wait_for_disk(
  receipt BINARY(16), previous_epoch BIGINT UNSIGNED, was_committed BOOLEAN
) MODIFIES SQL DATA SQL SECURITY DEFINER
COMMENT 'Used by durable_commit and resume_commit'
BEGIN
  DECLARE latest_epoch, committed BIGINT UNSIGNED;
  DECLARE began DOUBLE DEFAULT UNIX_TIMESTAMP(SYSDATE(6));
  DECLARE waited DOUBLE DEFAULT 0;
  DECLARE receipt_exists BOOLEAN DEFAULT TRUE;
  waiting: WHILE receipt_exists AND waited < {DURABILITY_TIMEOUT} DO
    BEGIN
      -- An error aborts only this poll, not the committed transaction.
      DECLARE EXIT HANDLER FOR SQLEXCEPTION ROLLBACK;
      SET latest_epoch = {_EPOCH};
      -- The epoch is unchanged if the coordinator failed, and 0 after a cluster failure. Use a later one instead.
      SET committed = COALESCE(committed, NULLIF(NULLIF(latest_epoch, previous_epoch), 0));
      IF latest_epoch >> 32 >= (committed >> 32) + {_CHECKPOINTS_AHEAD} THEN LEAVE waiting; END IF;
      DO SLEEP(LEAST(0.025 + waited / 8, 0.25));
      UPDATE quorate.receipts SET looks = looks + 1 WHERE id = receipt;
      SET receipt_exists = ROW_COUNT() = 1;
      SET was_committed = was_committed OR receipt_exists;
      COMMIT;
    END;
    SET waited = UNIX_TIMESTAMP(SYSDATE(6)) - began;
  END WHILE;
  IF NOT was_committed AND NOT receipt_exists THEN
    SET @quorate_receipt = NULL;
    SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = {_DEADLOCK}, MESSAGE_TEXT = '{_ROLLED_BACK}';
  END IF;
  BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION ROLLBACK;
    -- With autocommit, the DELETE could be applied and still end the call with error 1297.
    START TRANSACTION;
    DELETE FROM quorate.receipts WHERE id = receipt;
    COMMIT;
  END;
  -- Without its receipt, a committed transaction would look as if it had been rolled back.
  SET @quorate_receipt = NULL;
  IF NOT receipt_exists OR waited >= {DURABILITY_TIMEOUT} THEN
    SIGNAL SQLSTATE '08007' SET MYSQL_ERRNO = {UNKNOWN},
      MESSAGE_TEXT = 'The transaction was not confirmed on disk. It may be committed or lost.';
  END IF;
END//
CREATE PROCEDURE IF NOT EXISTS quorate.resume_commit() MODIFIES SQL DATA SQL SECURITY DEFINER
COMMENT 'After error 1297 from durable_commit: wait for the disks, or report that nothing was committed'
BEGIN
  ROLLBACK;
  IF @quorate_receipt IS NULL THEN
    SIGNAL SQLSTATE '08007' SET MYSQL_ERRNO = {UNKNOWN}, MESSAGE_TEXT = 'This session has no commit to resume.';
  END IF;
  CALL quorate.wait_for_disk(@quorate_receipt, {_EPOCH}, FALSE);
END//
CREATE PROCEDURE IF NOT EXISTS {PROCEDURE}() MODIFIES SQL DATA SQL SECURITY DEFINER
COMMENT 'COMMIT, and return when the transaction is on the disks of the data nodes'
BEGIN
  DECLARE previous_epoch BIGINT UNSIGNED;
  SET @quorate_receipt = RANDOM_BYTES(16);
  BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
    SET previous_epoch = {_EPOCH};
    INSERT INTO quorate.receipts VALUES (@quorate_receipt, 0);
    COMMIT;
  END;
  CALL quorate.wait_for_disk(@quorate_receipt, previous_epoch, TRUE);
END//
DELIMITER ;
{"".join(grant(account) for account in accounts)}"""


def grant(account: str) -> str:
    """Return the GRANT statement that lets *account* call the procedures.

    *account* is ``USER`` (any host) or ``USER@HOST``. Raises Problem for anything else.
    """
    user, host = account.rsplit("@", 1) if "@" in account else (account, "%")
    if not (user and host and account.isprintable()) or set(account) & set("'\"`\\"):
        raise Problem(f"invalid account {account!r}: use USER or USER@HOST, without quotes")
    # Grant on the database: a grant on the procedure would be lost if the procedure were recreated.
    return f"GRANT EXECUTE ON quorate.* TO '{user}'@'{host}';\n"
