#!/bin/sh
# Usage: await_no_clients.sh [PORT]
# Wait until no DNS alias for PORT offers this node. Without PORT, wait for all aliases and floating addresses.
node=$(crm_node --name)
port=$1

resources() {
    cibadmin --query --xpath "//primitive$1" 2>/dev/null | sed -n 's/.*<primitive[^>]* id="\([^"]*\)".*/\1/p'
}

parameter() { crm_resource --resource "$1" --get-parameter "$2"; }

aliases=$(resources "[@type='dns-alias']${port:+[.//nvpair[@name='service_port'][@value=$port]]}")
addresses=$([ -n "$port" ] || resources "[@type='IPaddr2']")
for _ in $(seq 20); do
    remaining=
    for name in $aliases; do
        records=$(dig +short "@$(parameter "$name" server)" "$(parameter "$name" name)")
        for address in $(hostname -I); do
            echo "$records" | grep -qxF "$address" && remaining=$name
        done
        [ -n "$records" ] || remaining=$name
    done
    for name in $addresses; do
        crm_resource --locate --quiet --resource "$name" | grep -qxF "$node" && remaining=$name
    done
    [ -n "$remaining" ] || exit 0
    sleep 1
done
echo "$remaining still leads clients to $node" >&2
exit 1
