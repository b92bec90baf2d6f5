#!/bin/sh
# Usage: systemctl ARGUMENT...
# Another init system must start the cluster itself.
[ ! -d /run/systemd/system ] || exec systemctl "$@"
