#!/bin/sh
# Usage: read_kept_copy.sh TABLE
# Print the numbers in TABLE from the data that a rebuild has set aside, as in docs/guides/recovery.md.
# The copy is then deleted, as the operator would.
set -e
copy=$(find /var/lib -maxdepth 1 -name 'mysql.set-aside-*' | sort | tail -n 1)
[ -n "$copy" ] || { echo 'no copy of the diverged data was kept' >&2; exit 1; }
mariadbd --user=mysql --datadir="$copy" --wsrep-on=OFF --skip-networking --socket="$copy/socket" --pid-file="$copy/pid" \
    --log-error="$copy/log" >/dev/null 2>&1 &
trap 'kill $!; wait; rm -r "$copy"' EXIT
timeout 60 sh -c "until mariadb --socket=$copy/socket -e 'DO 1' 2>/dev/null; do sleep 0.2; done"
mariadb --socket="$copy/socket" -NBe "SELECT n FROM $1" | tee /run/chaos.rows
grep -qxe -1 /run/chaos.rows || { echo 'the kept copy lacks the row that only this node had' >&2; exit 1; }
