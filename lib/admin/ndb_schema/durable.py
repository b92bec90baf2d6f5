"""A commit that outlives all data nodes of a MySQL Cluster: a stored procedure that is called instead of COMMIT.

NDB acknowledges a commit when every data node has it in memory, writes it to disk with the next global checkpoint, and
has no setting that waits for that. But it tells a session the epoch of its last commit, whose upper 32 bits number the
global checkpoint, and it ends no checkpoint while the one before is still being saved (``Dbdih::startGcpLab`` in
MySQL's source). So whoever can commit in checkpoint N + 2 knows that N is on disk.

Numbers alone would not do: after an outage they go on from the last checkpoint that was saved, and reach N + 2 again.
So the transaction takes a row with it, its receipt, and the later commits are changes of that row: they find it only
if the transaction is still there.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate.lib.errors import Problem

PROCEDURE = "quorate.durable_commit"
COMMIT = f"CALL {PROCEDURE}()"
PATIENCE = 30
"""Seconds for which a commit waits for the disks: more than it takes to give up a frozen data node."""
UNKNOWN = 1180
"""The error of a commit that was made and is not known to be on disk. No deadlock's: a client would repeat it."""

# One more than the two above: a data node that takes over from a dead master may find the epoch changed and the save
# not begun, and leaves it to the next.
_AHEAD = 3
_EPOCH = (
    "(SELECT CAST(VARIABLE_VALUE AS UNSIGNED) FROM performance_schema.session_status "
    "WHERE VARIABLE_NAME = 'Ndb_last_commit_epoch_session')"
)


def installation(accounts: Iterable[str] = ()) -> str:
    """What the ``mysql`` client is given on each SQL node, as root: the procedure, and leave for *accounts* to call it.

    It can be given again, while clients commit. Raises :class:`Problem` as :func:`grant` does.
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
  DECLARE former, seen, committed BIGINT UNSIGNED;
  DECLARE began DOUBLE DEFAULT UNIX_TIMESTAMP(SYSDATE(6));
  DECLARE waited DOUBLE DEFAULT 0;
  DECLARE there BOOLEAN DEFAULT TRUE;
  BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
    SET former = {_EPOCH};
    INSERT INTO quorate.receipts VALUES (receipt, 0);
    COMMIT;
  END;
  waiting: WHILE there AND waited < {PATIENCE} DO
    BEGIN
      -- A data node that fails takes this look with it, and not the transaction.
      DECLARE EXIT HANDLER FOR SQLEXCEPTION ROLLBACK;
      SET seen = {_EPOCH};
      -- A commit whose coordinator died is told no epoch, and a lost cluster leaves 0: a later one stands for it.
      SET committed = COALESCE(committed, NULLIF(NULLIF(seen, former), 0));
      IF seen >> 32 >= (committed >> 32) + {_AHEAD} THEN LEAVE waiting; END IF;
      DO SLEEP(LEAST(0.025 + waited / 8, 0.25));
      UPDATE quorate.receipts SET looks = looks + 1 WHERE id = receipt;
      SET there = ROW_COUNT() = 1;
      COMMIT;
    END;
    SET waited = UNIX_TIMESTAMP(SYSDATE(6)) - began;
  END WHILE;
  BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION ROLLBACK;
    DELETE FROM quorate.receipts WHERE id = receipt;
    COMMIT;
  END;
  IF NOT there OR waited >= {PATIENCE} THEN
    SIGNAL SQLSTATE '08007' SET MYSQL_ERRNO = {UNKNOWN},
      MESSAGE_TEXT = 'the transaction was committed, but not seen to reach the disks: it may be lost';
  END IF;
END//
DELIMITER ;
{"".join(grant(account) for account in accounts)}"""


def grant(account: str) -> str:
    """The statement that lets *account* (``USER``, from any host, or ``USER@HOST``) commit so.

    Raises :class:`Problem` for what is no account.
    """
    user, host = account.rsplit("@", 1) if "@" in account else (account, "%")
    if not (user and host and account.isprintable()) or set(account) & set("'\"`\\"):
        raise Problem(f"{account!r} is no account: say USER or USER@HOST, without quotes")
    # For the database: leave for the procedure itself would go with it when it is made anew.
    return f"GRANT EXECUTE ON quorate.* TO '{user}'@'{host}';\n"
