#!/bin/sh
# Usage: timers [TIMER...]
# Enables and starts the timers.
set -e
[ -d /run/systemd/system ] || exit 0

# Packages start nothing during a deployment. If that has installed logrotate, it would not run before the next boot.
if systemctl -q is-active timers.target && systemctl -q is-enabled logrotate.timer; then
    systemctl start logrotate.timer
fi
for timer; do
    systemctl enable --now "$timer"
done
