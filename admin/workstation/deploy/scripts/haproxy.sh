#!/bin/sh
# Usage: haproxy statistics | drain BACKEND/SERVER... | undrain | reload
socket=UNIX-CONNECT:/run/haproxy/admin.sock
undo=/run/quorate-deploy.undrain

statistics() { echo 'show stat' | socat - $socket; }

drain() {
    { printf 'set server %s state ready;' "$@" && echo; } >$undo.$$
    # The timer does nothing if its own commands have already been sent.
    # shellcheck disable=SC2016
    setsid sh -c 'sleep 600; socat - "$1" <"$0"; rm "$0"' $undo.$$ $socket </dev/null >/dev/null 2>&1 &
    { printf 'set server %s state drain;' "$@" && echo; } | socat - $socket
}

undrain() {
    for file in "$undo".*; do
        [ -e "$file" ] || continue
        socat - $socket <"$file"
        rm -f "$file"
    done 2>/dev/null
}

worker() { echo 'show info' | socat - $socket 2>/dev/null | sed -n 's/^Pid: //p'; }

# The new worker takes over the listeners, and the old one finishes its sessions. The master is found through the
# socket, because Neutron's agents run their own HAProxy.
reload() {
    old=$(worker)
    [ -n "$old" ] || return 0
    master=$(ps -o ppid= -p "$old" | tr -d ' ')
    if [ "$(cat "/proc/$master/comm")" = haproxy ]; then kill -USR2 "$master"; else service haproxy reload; fi
    for _ in $(seq 100); do
        new=$(worker)
        [ "${new:-$old}" = "$old" ] || return 0
        sleep 0.2
    done
    echo "no new worker has started, so HAProxy still runs its old configuration; see journalctl -u haproxy" >&2
    return 1
}

"$@"
