#!/bin/sh
# Usage: temporary_server DIRECTORY mariadb|mysql SERVER [OPTION...]
# Initialises and runs a server until standard input is closed, and then removes DIRECTORY.
# The kernel closes that pipe when the caller ends, even if it is killed.
directory=$1 flavour=$2 server=$3
shift 3
trap 'rm -rf "$directory"' EXIT
if [ "$flavour" = mariadb ]; then
    mariadb-install-db --no-defaults --auth-root-authentication-method=normal --skip-test-db --skip-name-resolve "$@"
else
    "$server" --no-defaults --initialize-insecure "$@"
fi </dev/null || exit 1

"$server" --no-defaults "$@" --init-file="$directory/$flavour.sql" &
pid=$!
trap 'kill -KILL "$pid"' HUP INT TERM
exec 3<&0
(
    read -r _ <&3
    kill -TERM $$
) &
reader=$!
# A signal interrupts the first wait.
wait "$pid"
kill -KILL "$reader" 2>/dev/null
wait
