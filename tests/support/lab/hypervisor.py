"""The networks of a hypervisor, built from namespaces in a sandbox."""

from __future__ import annotations

import time
from collections.abc import Callable

from tests.support.lab.sandbox import Sandbox

GATEWAY_MAC = "52:54:00:00:00:01"
FAST_MAC = "52:54:00:00:00:02"
STORAGE = "198.51.100.10"
OTHER = "198.51.100.20"
STORAGE_V6 = "2001:db8:5::10"
STEERING = {
    "bridge": "br-data",
    "destinations": f"{STORAGE} 2001:db8:5::/64",
    "gateway_mac": GATEWAY_MAC,
    "fast_mac": FAST_MAC,
    "fast_port": "p-fast",
}
ADDRESS_ECHO = """
printf '#!/bin/sh\\nsed /^.$/q >/dev/null; echo HTTP/1.0 200; echo; echo $SOCAT_PEERADDR' > /run/echo
chmod +x /run/echo
setsid socat TCP-LISTEN:8775,fork,reuseaddr EXEC:/run/echo </dev/null >/dev/null 2>&1 &
"""
"""Starts an HTTP server on the metadata port that answers with the client's address."""
_MEGABYTE = 1_000_000

_FUNCTIONS = """
# plug NAMESPACE INTERFACE ADDRESS leaves the other end, p-INTERFACE, in the hypervisor's namespace.
plug() {
    [ -e /run/netns/$1 ] || { ip netns add $1; ip -n $1 link set lo up; }
    ip link add p-$2 up type veth peer name $2 netns $1
    ip -n $1 address add ${@:3} dev $2
    ip -n $1 link set $2 up
    # The userspace datapath of Open vSwitch does not complete checksums.
    ip netns exec $1 ethtool -K $2 tx off >/dev/null
}
# Docker mounts /proc/sys read-only. The keys used here belong to the network namespace.
set_net() { ${2:+ip netns exec $2} unshare --mount-proc sysctl -qw net.$1; }
"""


def add_linux_bridge(host: Sandbox, number: int) -> None:
    """Add the bridge ``brNUMBER``, with the namespace ``vmNUMBER`` and an external gateway that forwards nothing."""
    host.sh(f"""{_FUNCTIONS}
        # With 1, a DNAT rule alone would see bridged packets.
        [ ! -e /proc/sys/net/bridge ] || set_net bridge.bridge-nf-call-iptables=0
        ip link add br{number} up type bridge
        ip address add 10.0.{number}.2/24 dev br{number}
        plug gw{number} gw{number} 10.0.{number}.1/24
        plug vm{number} vm{number} 10.0.{number}.10/24
        set_net ipv4.ip_forward=0 gw{number}
        ip link set p-gw{number} master br{number}
        ip link set p-vm{number} master br{number}
        ip -n vm{number} route add default via 10.0.{number}.1""")


def request_metadata(host: Sandbox, number: int = 1) -> str:
    """Return the response to a metadata request from the namespace ``vmNUMBER``, or "" if it cannot connect."""
    curl = "curl --silent --noproxy * --connect-timeout 2 --max-time 60 http://169.254.169.254/"
    return host.run("ip", "netns", "exec", f"vm{number}", *curl.split()).output


def add_switch(host: Sandbox) -> None:
    """Start Open vSwitch with the namespaces ``vm`` and ``site``. The latter has the links ``slow`` and ``fast``."""
    host.sh(f"""{_FUNCTIONS}
        mkdir -p /dev/net /run/openvswitch && mknod /dev/net/tun c 10 200
        ovsdb-tool create /run/conf.db
        systemd-run --quiet --unit test-ovsdb ovsdb-server /run/conf.db --remote=punix:/run/openvswitch/db.sock
        ovs-vsctl --retry --timeout 60 --no-wait init
        {START_SWITCH}
        plug vm vm 203.0.113.10/24
        plug site slow 203.0.113.1/24 metric 2
        plug site fast 203.0.113.254/24 metric 1
        for key in all.arp_ignore=1 {{all,slow,fast}}.rp_filter=0; do set_net ipv4.conf.$key site; done
        ip -n site link set slow address {GATEWAY_MAC}
        ip -n site link set fast address {FAST_MAC}
        for address in {STORAGE} {OTHER} {STORAGE_V6}; do ip -n site address add $address dev lo; done
        ip -n site address add 2001:db8:1::1/64 dev slow nodad
        ip -n vm address add 2001:db8:1::10/64 dev vm nodad
        ip -n vm route add default via 203.0.113.1
        ip -n vm route add default via 2001:db8:1::1
        ovs-vsctl --timeout 60 add-br br-data -- set bridge br-data datapath_type=netdev \\
            -- add-port br-data p-vm -- add-port br-data p-slow -- add-port br-data p-fast
        systemd-run --quiet ip netns exec site socat TCP6-LISTEN:7,fork,reuseaddr PIPE
        systemd-run --quiet ip netns exec site socat -t 60 TCP6-LISTEN:9,fork,reuseaddr EXEC:"wc -c" """)


START_SWITCH = "systemd-run --quiet --collect --unit test-vswitchd ovs-vswitchd --pidfile"


def link_to(host: Sandbox, destination: str) -> str:
    """Send a megabyte over TCP from ``vm``, and return the link on which it arrived at *destination*."""

    def received() -> list[int]:
        counters = host.sh("ip netns exec site cat /sys/class/net/{slow,fast}/statistics/rx_bytes")
        return [int(line) for line in counters.split()]

    before = received()
    peer = f"[{destination}]" if ":" in destination else destination
    send = f"head -c {_MEGABYTE} /dev/zero | ip netns exec vm socat -t 60 -T 60 - TCP:{peer}:9,retry=5"
    assert host.sh(send) == str(_MEGABYTE)
    links = zip(("slow", "fast"), before, received(), strict=True)
    (name,) = (name for name, old, new in links if new - old > _MEGABYTE / 10)
    return name


def flows(host: Sandbox) -> list[str]:
    """Return the flows and groups of the switch, sorted."""
    text = host.sh("ovs-ofctl -O OpenFlow13 --no-stats dump-flows br-data; ovs-ofctl -O OpenFlow13 dump-groups br-data")
    return sorted(line.strip() for line in text.splitlines() if "reply" not in line)


def eventually(condition: Callable[[], object], timeout: float = 120) -> None:
    """Wait until *condition* returns a true value."""
    deadline = time.monotonic() + timeout
    while not condition():
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.3)
