#!/bin/sh
# Usage: await_traffic.sh BACKEND lose|regain
# Wait until the local HAProxy has withdrawn this node from BACKEND, or has put it back.
backend=$1
change=$2
for _ in $(seq 60); do
    weight=$(echo "get weight $backend/$(crm_node --name)" | socat - /run/haproxy/admin.sock | cut -d ' ' -f 1)
    case $change:$weight in
    lose:0 | regain:[1-9]*) exit 0 ;;
    esac
    sleep 0.5
done
echo "$backend did not $change its traffic" >&2
exit 1
