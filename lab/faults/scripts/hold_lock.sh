#!/bin/sh
# Usage: hold_lock.sh STATEMENT
# Hold the lock of STATEMENT in the background until /run/chaos.lock is removed, for at most twenty minutes.
set -e
touch /run/chaos.lock; : >/run/chaos.backup
{
    echo "$1; SELECT 'locked';"
    timeout 1200 sh -c 'while [ -e /run/chaos.lock ]; do sleep 0.2; done' || true
    echo "SELECT 'finished';"
} 2>/dev/null | mariadb --skip-reconnect --unbuffered -N >/run/chaos.backup 2>&1 &
timeout 15 sh -c 'until grep -qx locked /run/chaos.backup; do sleep 0.1; done'
