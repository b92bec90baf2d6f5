#!/bin/sh
# Usage: fill_tokens.sh ROWS
# Create a table of expired tokens. It is filled in small transactions, so that only its DELETE is a large one.
set -e
batch=5000
{
    echo 'CREATE OR REPLACE DATABASE chaos_tokens; USE chaos_tokens;'
    echo 'CREATE TABLE tokens (id CHAR(64) PRIMARY KEY, expires DATETIME, extra TEXT, KEY (expires));'
    for first in $(seq 0 $batch $(($1 - 1))); do
        echo "INSERT INTO tokens SELECT SHA2(seq + $first, 256), NOW() - INTERVAL seq SECOND, REPEAT('x', 100)"
        echo "    FROM seq_1_to_$batch; DO SLEEP(0.1);"
    done
} | mariadb
