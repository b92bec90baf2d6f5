"""The kernel's counters of a real connection between two network namespaces."""

from __future__ import annotations

import socket
import time
from contextlib import closing

import pytest

from quorate.agents.common.engine import Request
from quorate.agents.sentinel.decide.reports import Target
from quorate.agents.sentinel.observe import retransmissions
from quorate.agents.sentinel.observe.retransmissions import Retransmissions
from quorate.agents.sentinel.pacemaker import Cluster
from tests.support.bridged_hosts import BridgedHosts


@pytest.mark.root
@pytest.mark.parametrize("prefix", ["192.0.2.", "2001:db8::"])
def test_lost_segments_count_against_the_receiver(prefix: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(retransmissions, "PERIOD", 60.0)
    with closing(BridgedHosts()) as hosts:
        hosts.add_own_addresses()
        with hosts.on("n2"):
            server = socket.create_server(("::", 4567), family=socket.AF_INET6, dualstack_ipv6=True)
        with hosts.on("n1"):
            client = socket.create_connection((f"{prefix}2", 4567), timeout=20)
        counters = {node: Retransmissions(Cluster()) for node in ("n1", "n2")}

        def lossy() -> set[Target]:
            for node, each in counters.items():
                with hosts.on(node):
                    each.measure({"galera": (4567,)}, {f"{prefix}1": "n1", f"{prefix}2": "n2"})
            return {target for each in counters.values() for target in each.lossy}

        def needs_measuring() -> bool:
            with hosts.on("n1"):
                return counters["n1"].needs_measuring(time.monotonic())

        def exchange() -> None:
            for _ in range(4):
                for sender, receiver in ((client, accepted), (accepted, client)):
                    sender.send(b"x")
                    assert receiver.recv(1) == b"x"

        with server, client, server.accept()[0] as accepted:
            for _ in range(2):
                assert not needs_measuring()
                assert not lossy()
                exchange()
            hosts.drop("n2", "inet", "input", "tcp flags & psh == psh numgen inc mod 2 == 0")
            exchange()
            assert needs_measuring()
            assert lossy() == {Target("n2", "galera", Request.REPLICATION)}

            with hosts.on("n1"):
                counters["n1"].needs_measuring(time.monotonic() + 2 * retransmissions.COMMAND_TIMEOUT)
            assert not counters["n1"].lossy, "an old measurement is no evidence"
