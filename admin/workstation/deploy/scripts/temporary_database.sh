#!/bin/sh
# Usage: temporary_database stop DIRECTORY | start DIRECTORY PORT
# Runs an empty MariaDB for at most two hours. Both actions first remove an earlier one.
datadir=$2
pkill -KILL -f "^mariadbd --no-defaults --user=mysql --datadir=$datadir "
rm -rf "$datadir"
[ "$1" = start ] || exit 0

set -eu
mariadb-install-db --no-defaults --user=mysql --datadir="$datadir" --auth-root-authentication-method=socket \
    --skip-test-db >/dev/null
log=$(mktemp)
trap 'rm -f "$log"' EXIT
setsid timeout 2h mariadbd --no-defaults --user=mysql --datadir="$datadir" --socket="$datadir/socket" \
    --pid-file="$datadir/pid" --bind-address=127.0.0.1 --port="$3" --innodb-flush-log-at-trx-commit=0 \
    </dev/null >"$log" 2>&1 &
for _ in $(seq 300); do
    if mariadb --socket="$datadir/socket" --execute='SELECT 1' >/dev/null 2>&1; then exit 0; fi
    sleep 0.2
done
tail -n 5 "$log" >&2
exit 1
