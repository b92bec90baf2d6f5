#!/bin/sh
# Usage: haproxy statistics | drain BACKEND/SERVER... | undrain | reload
set -e
socket=UNIX-CONNECT:/run/haproxy/admin.sock
undo=/run/quorate-deploy.undrain

fail() { echo "$*" >&2 && exit 1; }

# Sends commands to HAProxy. By default, socat would wait only half a second, and then succeed without a reply.
ask() { socat -t 8 - $socket; }

# Tests whether HAProxy listens. socat exits with 1 if it cannot connect. Any other failure is inconclusive.
is_listening() {
    socat -u /dev/null $socket 2>/dev/null && return 0
    [ $? = 1 ] || fail "socat does not work; install it"
    return 1
}

# Sends commands that change HAProxy's state. HAProxy answers a successful command with an empty line.
change() {
    reply=$(ask) || return 1
    [ -z "$reply" ] || { echo "HAProxy has refused the command: $reply" >&2 && return 1; }
}

statistics() { echo 'show stat' | ask; }

drain() {
    { printf 'set server %s state ready;' "$@" && echo; } >$undo.$$
    # The timer does nothing if its own commands have already been sent.
    # shellcheck disable=SC2016
    setsid sh -c 'sleep 600; socat - "$1" <"$0"; rm "$0"' $undo.$$ $socket </dev/null >/dev/null 2>&1 &
    # Remove the last semicolon, because HAProxy would answer it with its help text.
    { printf 'set server %s state drain;' "$@" && echo; } | sed 's/;$//' | change
}

# Enables the drained servers again. It is no failure if HAProxy has restarted, or if a reload has removed a server.
undrain() {
    for file in "$undo".*; do
        [ -e "$file" ] || continue
        if is_listening && ! echo "$(cat "$file")show info" | ask | grep -q '^Pid: '; then
            ! is_listening || fail "HAProxy does not answer, so its servers stay drained for up to ten minutes"
        fi
        rm -f "$file"
    done
}

worker() { echo 'show info' | ask 2>/dev/null | sed -n 's/^Pid: //p'; }

# Reloads HAProxy: the new worker takes over the listeners, and the old worker finishes its sessions. The master is
# found through the socket, because Neutron's agents run their own HAProxy.
reload() {
    if ! is_listening; then
        # A stopped HAProxy reads the file when it starts. A running one may have a configuration without the socket.
        if systemctl --quiet is-active haproxy 2>/dev/null; then systemctl reload haproxy; fi
        return
    fi
    old=$(worker)
    [ -n "$old" ] || fail "HAProxy does not answer on its socket, so it still runs its old configuration"
    master=$(ps -o ppid= -p "$old" | tr -d ' ')
    if [ "$(cat "/proc/$master/comm")" = haproxy ]; then kill -USR2 "$master"; else service haproxy reload; fi
    for _ in $(seq 100); do
        new=$(worker)
        [ "${new:-$old}" = "$old" ] || return 0
        sleep 0.2
    done
    fail "no new worker has started, so HAProxy still runs its old configuration; see journalctl -u haproxy"
}

"$@"
