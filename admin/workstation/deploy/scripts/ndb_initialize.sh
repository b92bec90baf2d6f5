#!/bin/sh
# Usage, as the server's account: ndb_initialize DATADIR MYSQLD [OPTION]...
# Creates the database of an SQL node, in which only the system's root can log in as root.
#
# DATADIR may be a mount point, so the database is created in a subdirectory and then moved up. The agent starts no
# server without mysql.ibd, which moves last. After an interruption at any point, the next run finishes the work.
set -eu
umask 027
cd "$1"
mysqld=$2
shift 2
[ ! -e mysql.ibd ] || exit 0

if [ ! -d .initialized ]; then
    if [ -n "$(find . -mindepth 1 -maxdepth 1 ! -name lost+found ! -name .initializing)" ]; then
        echo "$PWD is not empty, so it was not initialised"
        exit 1
    fi
    mkdir -p .initializing
    rm -rf .initializing/data
    printf '%s\n' "INSTALL PLUGIN auth_socket SONAME 'auth_socket.so';" \
        'ALTER USER root@localhost IDENTIFIED WITH auth_socket;' >.initializing/root.sql
    "$mysqld" --no-defaults --initialize-insecure --datadir="$PWD/.initializing/data" \
        --init-file="$PWD/.initializing/root.sql" --innodb-redo-log-capacity=8M "$@"
    find .initializing -exec sync {} +
    mv -T .initializing .initialized
fi

find .initialized/data -mindepth 1 -maxdepth 1 ! -name mysql.ibd -exec mv -t . {} +
sync .
mv .initialized/data/mysql.ibd .
rm -r .initialized
sync .
