"""The measurement of lost packets, and the filter for Corosync, on real interfaces."""

from __future__ import annotations

import socket
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from quorate.agents.sentinel.act import corosync_filter
from quorate.agents.sentinel.act.corosync_filter import CorosyncFilter
from quorate.agents.sentinel.observe.packet_loss import BURST, PacketLoss
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.system.host import RealHost
from tests.support.bridged_hosts import BridgedHosts
from tests.support.calling import RecordingLog
from tests.support.waiting import until

EVERY_FOURTH_PING = "meta length > 900 numgen inc mod 4 1"


class Network(BridgedHosts):
    """n1 measures, with a simulated clock. Each address is *prefix* and the node's number."""

    def __init__(self, prefix: str) -> None:
        super().__init__()
        self.add_own_addresses()
        self.now = 0.0
        self.peers = {"n2": f"{prefix}2", "n3": f"{prefix}3"}
        self.address = f"{prefix}1"
        self.packet_loss = PacketLoss(self.address, RecordingLog())

    def measure(self, seconds: int = 5) -> dict[str, float]:
        for _ in range(seconds):
            self.now += 1
            with self.on("n1"):
                loss = self.packet_loss.measure(self.peers, self.now)
            time.sleep(0.05)
        return loss

    def arrives(self, sender: str, port: int) -> bool:
        """Return whether a datagram from *sender* reaches *port* on n1."""
        family = socket.AF_INET6 if ":" in self.address else socket.AF_INET
        with self.on("n1"), socket.socket(family, socket.SOCK_DGRAM) as server:
            server.bind((self.address, port))
            server.settimeout(0.5)
            with self.on(sender), socket.socket(family, socket.SOCK_DGRAM) as client:
                client.sendto(b"token", (self.address, port))
            try:
                return bool(server.recv(5))
            except TimeoutError:
                return False


@pytest.fixture(params=["192.0.2.", "2001:db8::"])
def network(request: pytest.FixtureRequest) -> Iterator[Network]:
    with closing(Network(request.param)) as network, closing(network.packet_loss):
        yield network


@pytest.mark.root
@pytest.mark.parametrize("hook", ["input", "output"])
def test_the_loss_in_either_direction_is_measured_until_it_ends(network: Network, hook: str) -> None:
    assert network.measure() == {"n2": 0, "n3": 0}
    network.drop("n3", "inet", hook, EVERY_FOURTH_PING)
    assert network.measure() == {"n2": 0, "n3": 0.25}
    network.sh("n3", "nft flush ruleset")
    assert network.measure() == {"n2": 0, "n3": 0}


@pytest.mark.root
def test_an_outage_is_never_reported_as_loss(network: Network) -> None:
    network.measure()
    network.drop("n3", "inet", "input", "meta length > 900")
    seen = [network.measure(1).get("n3") for _ in range(4)]
    network.sh("n3", "nft flush ruleset")
    seen += [network.measure(1).get("n3") for _ in range(4)]
    assert set(seen) == {0, None}


@pytest.mark.root
def test_a_firewall_that_passes_only_the_first_pings_of_a_burst_shows_no_loss(network: Network) -> None:
    network.drop("n3", "inet", "input", f"meta length > 900 numgen inc mod {BURST} > 4")
    assert network.measure() == {"n2": 0, "n3": 0}


@pytest.mark.root
def test_the_pings_of_others_do_not_displace_the_answers(network: Network) -> None:
    network.measure()
    with network.on("n2"), closing(PacketLoss(network.peers["n2"], RecordingLog())) as other:
        for second in range(100):
            other.measure({"n1": network.address}, second)
    assert network.measure(2) == {"n2": 0, "n3": 0}


@pytest.mark.root
def test_only_corosyncs_packets_from_that_node_are_dropped_and_only_for_the_lease(
    network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    configuration = tmp_path / "corosync.conf"
    configuration.write_text("totem {\n  interface {\n    mcastport: 6000\n  }\n}\n")
    configuration.chmod(0o600)
    monkeypatch.setattr(corosync_filter, "COROSYNC_CONF", str(configuration))
    rules = CorosyncFilter(RealHost().files, Cluster(), RecordingLog())
    restarted = CorosyncFilter(RealHost().files, Cluster(), RecordingLog())
    with network.on("n1"):
        rules.block(network.peers["n3"], time.monotonic() + 60)
        restarted.keep_up()
    assert restarted.is_usable
    assert not network.arrives("n3", 5405)
    assert not network.arrives("n3", 6000)
    assert network.arrives("n3", 5404)
    assert network.arrives("n2", 5405)
    assert not rules.needs_upkeep()

    with network.on("n1"):
        rules.block(network.peers["n3"], time.monotonic() + 1)
    until(lambda: network.arrives("n3", 5405))
    until(rules.needs_upkeep)
    with network.on("n1"):
        rules.keep_up()
    assert rules.is_usable
    assert network.sh("n1", "nft list ruleset") == ""


def test_without_nft_the_filter_is_not_usable_and_says_so_once(tmp_path: Path) -> None:
    log = RecordingLog()
    rules = CorosyncFilter(RealHost().files, Cluster(str(tmp_path)), log)
    assert rules.needs_upkeep()
    rules.keep_up()
    rules.keep_up()
    assert not rules.is_usable
    assert not rules.needs_upkeep()
    assert len(log.lines) == 1
