"""Hosts with real interfaces: each is a network namespace on one bridge."""

from __future__ import annotations

import ctypes
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

NODES = ("n1", "n2", "n3")
CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None)


class BridgedHosts:
    """Three nodes with the interface eth1, and a switch. Skips the test where they cannot be created."""

    def __init__(self) -> None:
        if not shutil.which("nft") or not shutil.which("ip"):
            pytest.skip("needs nftables and iproute2")
        self.namespaces = {"home": os.open("/proc/thread-self/ns/net", os.O_RDONLY)}
        for host in ("switch", *NODES):
            if LIBC.unshare(CLONE_NEWNET):
                pytest.skip("needs network namespaces")
            self.namespaces[host] = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
            assert LIBC.setns(self.namespaces["home"], CLONE_NEWNET) == 0
        self.sh("switch", "ip link add br0 up type bridge mcast_snooping 0")
        for node in NODES:
            self.connect(node)

    def connect(self, node: str) -> None:
        namespace = f"/proc/{os.getpid()}/fd/{self.namespaces[node]}"
        self.sh("switch", f"ip link add {node} up master br0 type veth peer name eth1 netns {namespace}")
        self.sh(node, f"ip link set eth1 address 02:00:00:00:00:0{node[1]} up")
        self.sh("switch", f"timeout 5 sh -c 'until ip -d link show {node} | grep -q forwarding; do sleep 0.05; done'")

    def add_own_addresses(self) -> None:
        for node in NODES:
            self.sh(node, f"ip a add 192.0.2.{node[1]}/24 dev eth1; ip a add 2001:db8::{node[1]}/64 dev eth1 nodad")

    @contextmanager
    def on(self, host: str) -> Iterator[None]:
        assert LIBC.setns(self.namespaces[host], CLONE_NEWNET) == 0
        try:
            yield
        finally:
            assert LIBC.setns(self.namespaces["home"], CLONE_NEWNET) == 0

    def sh(self, host: str, script: str) -> str:
        with self.on(host):
            return subprocess.check_output(["sh", "-ec", script], text=True, timeout=20)

    def drop(self, host: str, family: str, hook: str, match: str) -> None:
        self.sh(
            host, f"nft 'table {family} fault {{ chain c {{ type filter hook {hook} priority 0; {match} drop; }}; }}'"
        )

    def close(self) -> None:
        for descriptor in self.namespaces.values():
            os.close(descriptor)
