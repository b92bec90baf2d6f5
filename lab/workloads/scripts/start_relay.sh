#!/bin/sh
# Usage: start_relay.sh ADDRESS PORT PROXY_PORT
# HAProxy offers the database only on the loopback address. The relay replaces an earlier one, and ends by itself.
if pkill -x --pidfile /run/chaos.relay timeout 2>/dev/null; then
    timeout 10 sh -c "while ss -Hltn sport = :$2 | grep -q .; do sleep 0.02; done"
fi
setsid timeout 30m socat "TCP-LISTEN:$2,bind=$1,fork,reuseaddr,nodelay,backlog=64" "TCP:127.0.0.1:$3,nodelay" \
    </dev/null >/dev/null 2>&1 &
echo $! >/run/chaos.relay
timeout 10 sh -c "until ss -Hltn sport = :$2 | grep -q .; do sleep 0.02; done"
