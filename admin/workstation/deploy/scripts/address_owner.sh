#!/bin/sh
# Usage: address_owner ADDRESS
# Prints the MAC address of the host that answers at the address, if there is one.
# Both answers are needed: a cloud's ARP responder answers for a reserved address, and a local firewall can refuse.
# shellcheck disable=SC2016
answer=$(LC_ALL=C timeout 2 bash -c ': </dev/tcp/$1/22' bash "$1" 2>&1) || echo "$answer" | grep -q refused || exit 0
ip neighbour show to "$1" | sed -n 's/.* lladdr \([^ ]*\).*/\1/p'
