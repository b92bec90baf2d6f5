#!/bin/sh
# Usage: temporary_database stop DIRECTORY | start DIRECTORY PORT USER
# Runs an empty MariaDB for at most two hours. Both actions first remove an earlier one.
# Its programs are in DIRECTORY.programs/usr. They are only unpacked, because their packages conflict with Oracle's.
datadir=$2 programs=$2.programs
pkill -KILL -f "^mariadbd --no-defaults --user=[^ ]+ --datadir=$datadir "
# Try the removal twice, because the killed server may still create a file.
rm -rf "$datadir" "$programs" 2>/dev/null || { sleep 1 && rm -rf "$datadir" "$programs"; } || exit
[ "$1" = start ] || exit 0

set -eu
umask 022
user=$4
mkdir "$programs"
cd "$programs"
if [ -x /usr/sbin/mariadbd ] && [ -x /usr/bin/mariadb-dump ]; then
    ln -s /usr usr
else
    apt() { DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get -qq -o DPkg::Lock::Timeout=600 "$@"; }
    download() { apt download mariadb-server-core mariadb-server mariadb-client-core mariadb-client; }
    download || { apt update && download; }
    for package in ./*.deb; do dpkg-deb --extract "$package" .; done
    libraries=$(for package in ./*-core_*.deb; do dpkg-deb --field "$package" Depends; done |
        tr , '\n' | grep -v 'mariadb\|mysql' | paste -sd ,)
    apt satisfy --no-remove --no-install-recommends "$libraries"
fi
PATH=$programs/usr/sbin:$programs/usr/bin:$PATH

install -d -o "$user" -m 700 "$datadir"
runuser -u "$user" -- "$programs/usr/bin/mariadb-install-db" --no-defaults --basedir="$programs/usr" \
    --datadir="$datadir" --auth-root-authentication-method=socket --skip-test-db --force >/dev/null
# Started as root, the server would create a file in the account's directory before it gives up its privileges.
setsid timeout 2h setpriv --reuid="$user" --regid="$(id -g "$user")" --clear-groups \
    mariadbd --no-defaults --user="$user" --datadir="$datadir" --basedir="$programs/usr" \
    --socket="$datadir/socket" --pid-file="$datadir/pid" --bind-address=127.0.0.1 --port="$3" \
    --innodb-flush-log-at-trx-commit=0 --innodb-file-per-table=0 --debug-no-sync </dev/null >log 2>&1 &
for _ in $(seq 300); do
    if mariadb --no-defaults --local-infile=0 --socket="$datadir/socket" --execute='SELECT 1' >/dev/null 2>&1; then exit 0; fi
    sleep 0.2
done
tail -n 5 log >&2
exit 1
