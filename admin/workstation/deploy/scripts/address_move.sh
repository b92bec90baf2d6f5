#!/bin/sh
# Usage: address_move keep ADDRESS | forward ADDRESS HOLDER_MAC [INTERFACE] | connections ADDRESS | end
# Keeps the TCP connections to a floating address working while the address moves. See cluster/address_move.py.
set -e
undo=/run/quorate-deploy.address-move
routing_table=2013
address=${2-}
case $address in
*:*) family=-6 header=ip6 type=ipv6_addr ;;
*) family=-4 header=ip type=ipv4_addr ;;
esac

fail() { echo "$*" >&2 && exit 1; }

# Records a command that undoes a change. "end" runs the command, or else a timer does.
undo_with() {
    if [ -z "${record-}" ]; then
        record=$(mktemp $undo.XXXXXX)
        # shellcheck disable=SC2016
        setsid sh -c 'sleep 600; sh "$0"; rm "$0"' "$record" </dev/null >/dev/null 2>&1 &
    fi
    echo "$*" >>"$record"
}

mac_of() { ip -oneline link show dev "$1" | sed -n 's|.*link/ether \([0-9a-f:]*\) .*|\1|p'; }

# A node's own connections to the address now pass through another node. IPv4 would drop their packets on arrival,
# because the source is a local address.
accept_own_packets() {
    setting=/proc/sys/net/ipv4/conf/$1/accept_local
    if [ $family = -4 ] && [ "$(cat "$setting")" = 0 ]; then
        undo_with "echo 0 >$setting"
        echo 1 >"$setting"
    fi
}

# On the holder: accepts TCP packets for the address even after Pacemaker has deleted it. ARP is no longer answered
# then. Prints the holder's MAC address.
keep() {
    interface=$(ip -oneline address show to "$address" | awk '{ print $2; exit }')
    [ -n "$interface" ] || fail "this node does not have $address"
    mac=$(mac_of "$interface")
    [ -n "$mac" ] || fail "$interface is not an Ethernet interface"
    accept_own_packets "$interface"
    route="local $address dev lo table $routing_table"
    rule="to $address iif $interface ipproto 6 lookup $routing_table"
    undo_with "ip $family rule delete $rule; ip $family route delete $route"
    # shellcheck disable=SC2086
    ip $family route replace $route
    # shellcheck disable=SC2086
    ip $family rule add $rule
    echo "$mac"
}

# On each node that can get the address: sends the packets of every connection that was not opened here to the holder.
forward() {
    interface=${3:-$(ip $family route get "$address" | sed -n 's/.* dev \([^ ]*\).*/\1/p')}
    mac=$(mac_of "$interface")
    [ -n "$mac" ] || fail "this node has no Ethernet interface for $address"
    accept_own_packets "$interface"
    table=quorate_move_$(echo "$address" | tr .: __)
    connection="$header saddr . tcp sport . tcp dport"
    macs="@ll,0,48 set 0x$(echo "$2" | tr -d :) @ll,48,48 set 0x$(echo "$mac" | tr -d :)"
    undo_with "nft delete table netdev $table"
    nft -f - <<EOF
table netdev $table {
    set opened { type $type . inet_service . inet_service; flags dynamic; size 1000000; }
    chain divert {
        type filter hook ingress devices = { "$interface", "lo" } priority 0;
        $header daddr $address tcp flags & syn == syn add @opened { $connection } accept
        meta pkttype host $header daddr $address $connection != @opened $macs fwd to "$interface"
    }
}
EOF
}

# Lists this node's connections at the address that can still carry a request or a response.
connections() {
    ss --no-header --tcp --numeric state connected exclude time-wait exclude fin-wait-2 src "[$address]"
}

# Undoes "keep" and "forward". Errors are ignored, because a step is recorded before it is taken.
end() {
    for file in "$undo".*; do
        [ -e "$file" ] || continue
        sh "$file" 2>/dev/null || true
        rm -f "$file"
    done
}

action=$1
shift
"$action" "$@"
