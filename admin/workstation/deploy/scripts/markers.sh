#!/bin/sh
# Usage: markers add|remove NAME...
# Records on disk which steps of a change are pending on this node.
set -e
action=$1
shift
mkdir -p /var/lib/quorate-deploy
cd /var/lib/quorate-deploy
if [ "$action" = add ]; then
    touch -- "$@"
    sync -- "$@"
else
    rm -f -- "$@"
fi
sync .
