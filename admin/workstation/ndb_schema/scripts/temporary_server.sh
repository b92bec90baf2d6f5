#!/bin/sh
# Usage: temporary_server DIRECTORY MAX_KIB mariadb|mysql SERVER [OPTION...]
# Initialises and runs a server until standard input is closed, and then removes DIRECTORY.
# The kernel closes that pipe when the caller ends, even if it is killed.
# If the server's memory and files together exceed MAX_KIB, this prints "too large" and kills it.
directory=$1 max_kib=$2 flavour=$3 server=$4
shift 4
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

# The server unlinks its temporary files while they are open. du counts each file only once.
is_too_large() {
    du -skD "$directory" "/proc/$pid/fd/"* |
        awk -v limit="$max_kib" '/^[0-9]/ { kib += $1 } /^Vm(RSS|Swap):/ { kib += $2 } END { exit kib <= limit }' \
            - "/proc/$pid/status"
}
while sleep 0.5 && kill -0 "$pid"; do
    if is_too_large; then
        echo 'too large'
        kill -KILL "$pid"
    fi
done 2>/dev/null &

# A signal interrupts the first wait.
wait "$pid"
kill -KILL "$reader" 2>/dev/null
wait
