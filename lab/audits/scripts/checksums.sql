-- wsrep_sync_wait makes the node apply all received write-sets before it computes the checksums.
SET SESSION wsrep_sync_wait = 1;
SET SESSION group_concat_max_len = 1048576;
SET @tables = (SELECT GROUP_CONCAT(CONCAT('`', TABLE_SCHEMA, '`.`', TABLE_NAME, '`')) FROM information_schema.TABLES
 WHERE TABLE_TYPE = 'BASE TABLE' AND TABLE_SCHEMA NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema'));
SET @statement = IF(@tables IS NULL, 'DO 0', CONCAT('CHECKSUM TABLE ', @tables));
PREPARE checksums FROM @statement;
EXECUTE checksums;
