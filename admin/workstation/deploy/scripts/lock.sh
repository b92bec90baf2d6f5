#!/bin/sh
# Usage: lock OWNER STALE_OWNER SECONDS
# Takes or renews the lock unless another owner has it, and prints the owner. 0 seconds release it.
lock=/run/quorate-deploy.lock
umask 077
exec 9>>$lock
flock 9 || exit
read -r until owner <$lock
if [ "${until:-0}" -le "$(date +%s)" ] || [ "$owner" = "$1" ] || [ "$owner" = "$2" ]; then
    owner=$1
    echo "$(($(date +%s) + $3)) $owner" >$lock || exit
fi
echo "$owner"
