CREATE DATABASE IF NOT EXISTS quorate;
CREATE TABLE IF NOT EXISTS quorate.receipts (
  id BINARY(16) NOT NULL, looks INT UNSIGNED NOT NULL, PRIMARY KEY (id) USING HASH
) ENGINE=NDB;
CREATE TABLE IF NOT EXISTS quorate.last_receipts (
  server BINARY(16) NOT NULL, node_id SMALLINT UNSIGNED NOT NULL, slot SMALLINT UNSIGNED NOT NULL,
  receipt BINARY(16) NOT NULL, looks INT UNSIGNED NOT NULL, PRIMARY KEY (server, node_id, slot) USING HASH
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
  waiting: WHILE receipt_exists AND waited < {durability_timeout} DO
    BEGIN
      -- An error aborts only this poll, not the committed transaction.
      DECLARE EXIT HANDLER FOR SQLEXCEPTION ROLLBACK;
      SET latest_epoch = {epoch};
      -- The epoch is unchanged if the coordinator failed, and 0 after a cluster failure. Use a later one instead.
      SET committed = COALESCE(committed, NULLIF(NULLIF(latest_epoch, previous_epoch), 0));
      IF latest_epoch >> 32 >= (committed >> 32) + {checkpoints_ahead} THEN LEAVE waiting; END IF;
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
    SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = {deadlock}, MESSAGE_TEXT = '{rolled_back}';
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
  IF NOT receipt_exists OR waited >= {durability_timeout} THEN
    SIGNAL SQLSTATE '08007' SET MYSQL_ERRNO = {unknown},
      MESSAGE_TEXT = 'The transaction was not confirmed on disk. It may be committed or lost.';
  END IF;
END//
CREATE PROCEDURE IF NOT EXISTS quorate.resume_commit() MODIFIES SQL DATA SQL SECURITY DEFINER
COMMENT 'After error 1297 from durable_commit: wait for the disks, or report that nothing was committed'
BEGIN
  ROLLBACK;
  IF @quorate_receipt IS NULL THEN
    SIGNAL SQLSTATE '08007' SET MYSQL_ERRNO = {unknown}, MESSAGE_TEXT = 'This session has no commit to resume.';
  END IF;
  CALL quorate.wait_for_disk(@quorate_receipt, {epoch}, FALSE);
END//
CREATE PROCEDURE IF NOT EXISTS quorate.durable_commit() MODIFIES SQL DATA SQL SECURITY DEFINER
COMMENT 'COMMIT, and return when the transaction is on the disks of the data nodes'
BEGIN
  DECLARE previous_epoch BIGINT UNSIGNED;
  SET @quorate_receipt = RANDOM_BYTES(16);
  BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
    SET previous_epoch = {epoch};
    INSERT INTO quorate.receipts VALUES (@quorate_receipt, 0);
    COMMIT;
  END;
  CALL quorate.wait_for_disk(@quorate_receipt, previous_epoch, TRUE);
END//
CREATE PROCEDURE IF NOT EXISTS quorate.resume_replicated_commit() MODIFIES SQL DATA SQL SECURITY DEFINER
COMMENT 'After error 1297 from replicated_commit: return if it has committed, or report that it has not'
BEGIN
  DECLARE began DOUBLE DEFAULT UNIX_TIMESTAMP(SYSDATE(6));
  DECLARE own_slot SMALLINT UNSIGNED DEFAULT @quorate_slot;
  DECLARE receipt_exists BOOLEAN;
  ROLLBACK;
  IF @quorate_receipt IS NULL OR NOT ({holds_slot}) THEN
    SIGNAL SQLSTATE '08007' SET MYSQL_ERRNO = {unknown}, MESSAGE_TEXT = 'This session has no commit to resume.';
  END IF;
  WHILE receipt_exists IS NULL AND UNIX_TIMESTAMP(SYSDATE(6)) - began < {durability_timeout} DO
    BEGIN
      DECLARE EXIT HANDLER FOR SQLEXCEPTION ROLLBACK;
      DO SLEEP(0.05);
      -- Unlike a plain read, this waits for the lock of a transaction that NDB is still completing.
      UPDATE quorate.last_receipts SET looks = looks + 1
      WHERE server = {server} AND node_id = @@ndb_nodeid AND slot = own_slot
        AND receipt = @quorate_receipt;
      SET receipt_exists = ROW_COUNT() = 1;
      COMMIT;
    END;
  END WHILE;
  IF receipt_exists IS NULL THEN
    SIGNAL SQLSTATE '08007' SET MYSQL_ERRNO = {unknown},
      MESSAGE_TEXT = 'The transaction was not confirmed. It may be committed or lost.';
  END IF;
  SET @quorate_receipt = NULL;
  IF NOT receipt_exists THEN
    SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = {deadlock}, MESSAGE_TEXT = '{rolled_back}';
  END IF;
END//
CREATE PROCEDURE IF NOT EXISTS quorate.replicated_commit() MODIFIES SQL DATA SQL SECURITY DEFINER
COMMENT 'COMMIT with a receipt, and return when all replicas have the transaction in memory'
BEGIN
  DECLARE own_slot SMALLINT UNSIGNED DEFAULT COALESCE(@quorate_slot, CONNECTION_ID() MOD {slots});
  DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
  SET @quorate_receipt = RANDOM_BYTES(16);
  WHILE NOT ({holds_slot}) DO
    IF NOT GET_LOCK({slot_lock}, 0) THEN SET own_slot = own_slot + 1; END IF;
  END WHILE;
  SET @quorate_slot = own_slot;
  REPLACE INTO quorate.last_receipts VALUES ({server}, @@ndb_nodeid, own_slot, @quorate_receipt, 0);
  COMMIT;
  SET @quorate_receipt = NULL;
END//
CREATE EVENT IF NOT EXISTS quorate.expire_receipts ON SCHEDULE EVERY 1 HOUR
COMMENT 'Deletes the receipts of interrupted commits after a week' DO
BEGIN
  -- No commit polls this often, so a larger number is the time at which this event first saw the row.
  DECLARE earliest_time INT UNSIGNED DEFAULT 1000000000;
  SET SESSION autocommit = 1;
  DELETE FROM quorate.receipts WHERE looks BETWEEN earliest_time AND UNIX_TIMESTAMP() - 7 * 86400 LIMIT 1000;
  UPDATE quorate.receipts SET looks = UNIX_TIMESTAMP() WHERE looks < earliest_time LIMIT 1000;
END//
DELIMITER ;
