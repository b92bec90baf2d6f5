#!/bin/sh
# Usage: outlet.sh held|unplugged|normal DIRECTORY NODE ADDRESS SECONDS
# Runs in the fencing gateway, which reads the state from DIRECTORY/NODE. Every state ends by itself after SECONDS.
set -eu
state=$1 directory=$2 node=$3 address=$4 seconds=$5

mkdir -p "$directory"
echo "$state $(($(date +%s) + seconds))" >"$directory/.$node"
mv "$directory/.$node" "$directory/$node"

if [ "$state" = unplugged ]; then
    # Stand in for a router that sends no ICMP: answer ARP for the address, and drop what arrives for it.
    iptables -w -C INPUT -d "$address" -j DROP 2>/dev/null || iptables -w -I INPUT -d "$address" -j DROP
    ip address replace "$address/32" dev eth0 valid_lft "$seconds" preferred_lft 0
else
    ip address flush dev eth0 to "$address/32"
fi
