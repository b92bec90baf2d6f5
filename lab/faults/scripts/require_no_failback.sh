#!/bin/sh
# Fail if the local database server, which has just returned, gets clients again: at once, after a reload of the local
# HAProxy, or after that has started without any state.
node=$(crm_node --name)

require_other_writer() {
    for _ in $(seq "$2"); do
        writer=$(mariadb --no-defaults --skip-ssl -h 127.0.0.1 -P 3307 -u haproxy -NBe 'SELECT @@wsrep_node_name')
        [ "${writer:-$node}" = "$node" ] || return 0
        sleep 1
    done
    echo "HAProxy uses ${writer:-no server} $1" >&2
    exit 1
}

sleep 3
require_other_writer 'after the return' 1
clients="SELECT COUNT(*) FROM information_schema.processlist WHERE user IN ('chaos_proxy', 'nova', 'keystone')"
[ "$(mariadb -NBe "$clients")" = 0 ] || { echo 'the former writer has clients' >&2 && exit 1; }

worker=$(echo 'show info' | socat - /run/haproxy/admin.sock | sed -n 's/^Pid: //p')
kill -USR2 "$(ps -o ppid= -p "$worker" | tr -d ' ')" || exit
sleep 2
require_other_writer 'after a reload' 1

rm /run/quorate/haproxy.writer || exit
crm_resource --restart --resource haproxy-clone --node "$node" >&2 || exit
require_other_writer 'after a fresh start' 5
