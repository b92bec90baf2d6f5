"""The kernel's counters of a real connection between two network namespaces."""

from __future__ import annotations

import socket
import time
from contextlib import closing

import pytest

from quorate.agents.sentinel.decide.evidence import LOSSY
from quorate.agents.sentinel.decide.reports import Path, Target
from quorate.agents.sentinel.observe import retransmissions
from quorate.agents.sentinel.observe.retransmissions import Retransmissions
from quorate.agents.sentinel.pacemaker import Cluster
from tests.support.bridged_hosts import BridgedHosts


@pytest.mark.root
@pytest.mark.parametrize("prefix", ["192.0.2.", "2001:db8::"])
def test_lost_segments_count_against_the_peer_at_either_end(prefix: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(retransmissions, "WINDOW", 60.0)
    with closing(BridgedHosts()) as hosts:
        hosts.add_own_addresses()
        with hosts.on("n2"):
            server = socket.create_server(("::", 4567), family=socket.AF_INET6, dualstack_ipv6=True)
        with hosts.on("n1"):
            client = socket.create_connection((f"{prefix}2", 4567), timeout=20)
        counters = {node: Retransmissions(Cluster()) for node in ("n1", "n2")}

        def shares() -> dict[Target, float]:
            result = {}
            for node, each in counters.items():
                with hosts.on(node):
                    each.measure({"galera": (4567,)}, {f"{prefix}1": "n1", f"{prefix}2": "n2"})
                result |= each.shares(time.monotonic())
            return result

        def exchange() -> None:
            for _ in range(4):
                for sender, receiver in ((client, accepted), (accepted, client)):
                    sender.send(b"x")
                    assert receiver.recv(1) == b"x"

        with server, client, server.accept()[0] as accepted:
            assert shares() == {}
            exchange()
            targets = [Target(node, "galera", Path.CLUSTER) for node in ("n1", "n2")]
            assert shares() == dict.fromkeys(targets, 0.0)
            hosts.drop("n2", "inet", "input", "tcp flags & psh == psh numgen inc mod 2 == 0")
            exchange()
            assert shares()[targets[1]] >= LOSSY
