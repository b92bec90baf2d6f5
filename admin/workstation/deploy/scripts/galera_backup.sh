#!/bin/sh
# Usage: galera_backup DATADIR USER SOCKET FILE desync|stay-synced
# Writes the stream of mariabackup to FILE. As for an SST, it runs and logs in as the server's account.
# Removing FILE cancels the copy.
set -eu
umask 077
datadir=$1 user=$2 socket=$3 file=$4
cd /
# mariabackup keeps every table open.
# shellcheck disable=SC3045  # Debian's dash has these options.
ulimit -n "$(ulimit -H -n)"

as_server() { setpriv --reuid="$user" --regid="$(id -g "$user")" --init-groups --reset-env "$@"; }
sql() { as_server mariadb --no-defaults --user="$user" --socket="$socket" --batch --skip-column-names --execute="$1"; }

# Wait until this member has applied every write that any member has acknowledged.
sql 'SET SESSION wsrep_sync_wait = 1; SELECT 1 FROM mysql.db LIMIT 1' >/dev/null

if [ "$5" = desync ]; then
    # A desynced member sends no flow control, and the sentinels do not count its slowness against it.
    trap 'sql "SET GLOBAL wsrep_desync = OFF"' EXIT
    trap 'exit 1' HUP INT TERM
    sql 'SET GLOBAL wsrep_desync = ON'
fi

# FILE is opened again for each piece, so the pipe breaks once it is gone.
# dsync keeps dirty pages from piling up, which would hold up the fsync of the broker on this node.
# shellcheck disable=SC2016
append='dd of="$STREAM" conv=nocreat,notrunc oflag=append,dsync bs=8M iflag=fullblock status=none'
: >"$file"
{
    as_server mariabackup --backup --stream=mbstream --galera-info --user="$user" --socket="$socket" \
        --datadir="$datadir" --databases-exclude=lost+found --target-dir=/tmp 2>"$file.log" &&
        touch "$file.complete"
} | STREAM=$file SHELL=/bin/sh split --bytes=8M --filter="$append"
tail -n 20 "$file.log"
test -e "$file.complete"
