#!/bin/sh
# Usage: keep_busy.sh COUNT SECONDS
# Run COUNT busy processes in the background until /run/chaos.busy is removed, for at most SECONDS.
set -e
touch /run/chaos.busy
for _ in $(seq "$1"); do
    timeout "$2" sh -c 'while [ -e /run/chaos.busy ]; do :; done' </dev/null >/dev/null 2>&1 &
done
