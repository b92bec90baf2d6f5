#!/bin/sh
# Usage: systemctl ARGUMENT...
# Another init system must start the cluster itself. Nothing would stop it, so a step that needs that fails.
[ ! -d /run/systemd/system ] || exec systemctl "$@"
case "$*" in
    stop* | reboot | disable*pacemaker*) echo "this machine does not run systemd" >&2 && exit 1 ;;
esac
