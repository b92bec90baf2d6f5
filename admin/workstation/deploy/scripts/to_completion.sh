#!/bin/sh
# Usage: to_completion COMMAND...
# Runs the command in its own session and with its output in a file, so that neither a timeout nor a lost connection
# kills it. dpkg and schema migrations do not survive that. The next survey sees the lock, which --close keeps from any
# daemon that is started.
log=/var/log/quorate-deploy.log lock=/run/quorate-deploy.step
(umask 077 && touch $log $lock) || exit
output=$(mktemp) || exit
trap 'rm -f "$output"' EXIT
# shellcheck disable=SC2016
setsid --fork --wait sh -c '{ "$@"; echo "exit code $?"; } 2>&1 | tee -a "$0"' $log \
    flock --shared --close $lock timeout 1d "$@" </dev/null >"$output" 2>&1
tail -c 65536 "$output"
tail -n 1 "$output" | grep -q 'exit code 0$'
