#!/bin/sh
# Usage: ndb_install PREFIX begin | PREFIX append <PIECE | PREFIX finish VERSION DIGEST
# Receives the archive that ndb/archive.py has written. PREFIX appears at once, and only if its programs run.
set -eu
umask 022
prefix=$1 new=$1.quorate-new
case $2 in
    begin) rm -rf "$new"; exec mkdir -p "$new" ;;
    append) exec cat >>"$new/archive" ;;
esac

trap 'rm -rf "$new"' EXIT
cd "$new"
tar --extract --gzip --no-same-owner --touch --file archive
rm archive
mkdir -p lib/private
# Debian 13 has renamed this library. Its interface has not changed on 64-bit machines.
library=/usr/lib/$(uname -m)-linux-gnu/libaio.so.1t64
if [ -e "$library" ] && [ ! -e lib/private/libaio.so.1 ]; then ln -s "$library" lib/private/libaio.so.1; fi
# Stored topologies may name this directory in --plugin-dir.
ln -s lib/plugin plugin

version=$3 digest=$4
# The programs of `quorate ndb build` expect their own loader in PREFIX, where it is not yet.
set -- lib/private/ld-linux*
if [ -e "$1" ]; then set -- "$1" --library-path lib/private; else set --; fi
if [ "$(id -u)" = 0 ]; then set -- runuser -u nobody -- "$@"; fi
for program in ndb_mgmd ndbmtd mysqld; do
    if ! banner=$(timeout 60 "$@" bin/$program --no-defaults --version 2>&1) || ! echo "$banner" | grep -qwF "$version"; then
        echo "The archive was not installed, because its $program does not report the version $version: $banner"
        exit 1
    fi
done

echo "$digest" >archive.sha256
find . ! -type l -exec sync {} +
mv -T "$new" "$prefix"
sync "${prefix%/*}"
