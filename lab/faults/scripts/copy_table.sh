#!/bin/sh
# Usage: copy_table.sh ROWS
# Start a copying ALTER TABLE in the background. Its rows are few, but each takes long to compute.
set -e
mariadb -e "CREATE OR REPLACE DATABASE chaos_alter; USE chaos_alter;
    CREATE TABLE copied (n INT PRIMARY KEY); INSERT INTO copied SELECT seq FROM seq_1_to_$1"
mariadb -e 'ALTER TABLE chaos_alter.copied ADD digest CHAR(32) DEFAULT (MD5(REPEAT(MD5(n), 400000))), ALGORITHM=COPY' \
    </dev/null >/dev/null 2>&1 &
timeout 15 sh -c 'until mariadb -e "SHOW PROCESSLIST" | grep -q "copy to tmp table"; do sleep 0.2; done'
