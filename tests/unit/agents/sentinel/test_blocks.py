"""The blocks of a banned node and the resets of its clients, with real nftables in network namespaces. n3 is sick."""

from __future__ import annotations

import errno
import os
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest

from quorate.agents.sentinel import ring_keeper
from quorate.agents.sentinel.act import bans, client_resets, stalled_clients
from quorate.agents.sentinel.act.bans import Blocker, Blocks
from quorate.agents.sentinel.act.client_resets import PERIOD, ClientResets
from quorate.agents.sentinel.observe.datagrams import Stamp
from quorate.agents.sentinel.observe.plans import handshakes
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost
from tests.support.bridged_hosts import BridgedHosts
from tests.support.calling import RecordingLog
from tests.support.inline_tasks import InlineTasks
from tests.support.waiting import until

pytestmark = pytest.mark.root
PORT = 5672
SENTINEL_PORT = 5404
STAMP = Stamp("run", 1000.0)


class Network(BridgedHosts):
    """Each node listens on PORT."""

    def __init__(self, prefix: str, stack: ExitStack) -> None:
        super().__init__()
        self.add_own_addresses()
        self.family = socket.AF_INET6 if ":" in prefix else socket.AF_INET
        self.addresses = {node: prefix + node[1] for node in ("n1", "n2", "n3")}
        self.stack = stack
        self.servers = {}
        for node, address in self.addresses.items():
            self.sh(node, "ip link set lo up")
            with self.on(node):
                self.servers[node] = stack.enter_context(socket.create_server((address, PORT), family=self.family))
        self.log = RecordingLog()
        self.blocker = Blocker(RealHost(), Cluster(), self.log, InlineTasks(self.log))
        self.sick = frozenset({(self.addresses["n3"], PORT)})

    def block(self, blocks: Blocks) -> None:
        with self.on("n1"):
            self.blocker.update(blocks)
        assert not self.log.lines

    def connect_to(self, client: str, server: str, *, uid: int = 0) -> socket.socket | str:
        """Return the connection, "refused" or "silent"."""
        with self.on(client):
            connection = self.stack.enter_context(socket.socket(self.family))
        os.fchown(connection.fileno(), uid, uid)
        connection.settimeout(0.5)
        try:
            connection.connect((self.addresses[server], PORT))
        except OSError as error:
            return "silent" if isinstance(error, TimeoutError) else "refused"
        return connection

    def reaches(self, client: str, server: str) -> bool:
        return not isinstance(self.connect_to(client, server), str)


@pytest.fixture(params=["192.0.2.", "2001:db8::"])
def network(request: pytest.FixtureRequest) -> Iterator[Network]:
    with ExitStack() as stack:
        yield stack.enter_context(closing(Network(request.param, stack)))


@pytest.mark.parametrize("kind", ["members", "lost"])
def test_block_closes_nothing_and_passes_nothing(network: Network, kind: str) -> None:
    """A broker that sees a connection close before its peers have blocked the node exits."""
    established = network.connect_to("n1", "n3")
    accepted = network.stack.enter_context(network.servers["n3"].accept()[0])
    network.block(Blocks(**{kind: network.sick}))
    established.send(b"x")
    for end in (accepted, established):
        end.settimeout(0.2)
        with pytest.raises(TimeoutError):
            end.recv(1)
    assert network.connect_to("n1", "n3") == "refused"
    assert network.connect_to("n3", "n1") == "silent"
    assert network.reaches("n1", "n2")
    network.block(Blocks())
    assert network.reaches("n1", "n3")
    assert network.sh("n1", "nft list tables") == ""


def test_probe_passes_the_block_and_finds_lost_packets(network: Network) -> None:
    def probe() -> None:
        with network.on("n1"):
            handshakes(network.addresses["n3"], (PORT,), 0.5, Deadline(time, 5))

    network.servers["n3"].close()
    network.block(Blocks(members=network.sick))
    probe()
    every_third = f"tcp dport {PORT} numgen inc mod 3 == 2 drop"
    network.sh(
        "n3", f"nft 'table inet loss {{ chain input {{ type filter hook input priority 0; {every_third}; }}; }}'"
    )
    with pytest.raises(HealthCheckError):
        probe()


def test_exclusion_drops_and_counts_only_the_nodes_corosync_packets(network: Network) -> None:
    def exclude() -> None:
        with network.on("n1"):
            Cluster().load_rules(ring_keeper.ruleset(network.addresses["n3"], PORT))

    with network.on("n1"):
        corosync = network.stack.enter_context(socket.socket(network.family, socket.SOCK_DGRAM))
    corosync.bind((network.addresses["n1"], PORT))
    corosync.settimeout(5)
    exclude()
    for node in ("n3", "n2"):
        assert network.reaches(node, "n1")
        with network.on(node), socket.socket(network.family, socket.SOCK_DGRAM) as sender:
            sender.sendto(node.encode(), corosync.getsockname())
    assert corosync.recv(10) == b"n2"
    # A renewal of the lease must not reset the counter.
    exclude()
    assert "packets 1 " in network.sh("n1", f"nft list counter {ring_keeper.TABLE} dropped")


def test_block_ends_by_itself(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bans, "LEASE", 1)
    network.block(Blocks(members=network.sick))
    assert network.connect_to("n1", "n3") == "refused"
    until(lambda: network.reaches("n1", "n3"), 20)


def test_lost_node_is_blocked_and_listed_with_addresses_of_both_families(network: Network) -> None:
    def listed() -> set[str]:
        with network.on("n1"):
            return bans.lost_addresses(Cluster().output(list(bans.LIST_BLOCKS), 20))

    assert listed() == set()
    addresses = {"192.0.2.3", "2001:db8::3"}
    banned = frozenset({(network.addresses["n2"], 4567)})
    lost = frozenset((address, port) for address in addresses for port in (PORT, 4369))
    network.block(Blocks(members=banned, lost=lost, caches=banned))
    assert network.connect_to("n1", "n3") == "refused"
    assert listed() == addresses
    network.block(Blocks(caches=banned))
    assert listed() == set()


def test_withdrawn_nodes_services_are_refused(network: Network) -> None:
    network.block(Blocks(clients=network.sick))
    assert network.connect_to("n3", "n1") == "refused"
    assert network.reaches("n2", "n1")
    assert network.reaches("n1", "n3")


def test_cache_is_still_probed_and_is_emptied_before_its_return(network: Network) -> None:
    network.block(Blocks(caches=network.sick))
    with network.connect_to("n1", "n3"), network.servers["n3"].accept()[0], network.on("n1"):
        network.blocker.update(Blocks())
    with network.servers["n3"].accept()[0] as flush:
        assert flush.recv(99) == b"flush_all\r\n"


@pytest.mark.parametrize(
    ("key", "sender", "resets"), [(b"key", "n1", True), (b"guess", "n1", False), (b"key", "n2", False)]
)
def test_only_a_peer_with_the_key_makes_a_hung_node_reset_its_clients(
    network: Network, monkeypatch: pytest.MonkeyPatch, key: bytes, sender: str, resets: bool
) -> None:
    """n2 is a hypervisor here."""
    monkeypatch.setattr(client_resets, "LIFETIME", 1)
    established = network.connect_to("n2", "n3")
    with network.on("n3"):
        ClientResets(Cluster(), b"key", "n3", SENTINEL_PORT).prepare(
            {"rabbitmq": [PORT]}, [network.addresses["n1"]], (), STAMP
        )
    with network.on(sender), socket.socket(network.family, socket.SOCK_DGRAM) as sock:
        # The neighbour must be known, or else the datagram would wait behind the next connection.
        assert network.reaches(sender, "n3")
        ClientResets(Cluster(), key, sender, SENTINEL_PORT).send(sock, "n3", network.addresses["n3"], "rabbitmq", STAMP)
    established.send(b"keepalive")
    with pytest.raises(ConnectionResetError if resets else TimeoutError):
        established.recv(1)
    assert network.reaches("n1", "n3")
    until(lambda: network.reaches("n2", "n3"), 20)


def test_broker_learns_that_its_client_was_reset(network: Network) -> None:
    """Otherwise the client's old consumer takes every second call, until the broker misses its heartbeats."""
    client = network.connect_to("n2", "n3")
    broker = network.stack.enter_context(network.servers["n3"].accept()[0])
    assert network.reaches("n1", "n3")
    with network.on("n3"):
        ClientResets(Cluster(), b"key", "n3", SENTINEL_PORT).prepare(
            {"rabbitmq": [PORT]}, [network.addresses["n1"]], (), STAMP
        )
    with network.on("n1"), socket.socket(network.family, socket.SOCK_DGRAM) as sock:
        ClientResets(Cluster(), b"key", "n1", SENTINEL_PORT).send(
            sock, "n3", network.addresses["n3"], "rabbitmq", STAMP
        )
    client.send(b"keepalive")
    with pytest.raises(ConnectionResetError):
        client.recv(1)
    broker.settimeout(client_resets.LIFETIME / 2)
    broker.send(b"call")
    with pytest.raises(ConnectionResetError):
        broker.recv(1)


def prepare_n3(network: Network, resets: ClientResets, stamp: Stamp) -> None:
    with network.on("n3"):
        resets.prepare({"rabbitmq": [PORT]}, [network.addresses["n1"]], (), stamp)


def request_resets(network: Network) -> None:
    """Send the datagram for STAMP, which is the same each time."""
    assert network.reaches("n1", "n3")
    with network.on("n1"), socket.socket(network.family, socket.SOCK_DGRAM) as sock:
        ClientResets(Cluster(), b"key", "n1", SENTINEL_PORT).send(
            sock, "n3", network.addresses["n3"], "rabbitmq", STAMP
        )


@pytest.mark.parametrize(
    ("later", "is_obeyed"),
    [
        pytest.param(Stamp("run", STAMP.time - PERIOD), True, id="rules lag behind the reports"),
        pytest.param(Stamp("run", STAMP.time + PERIOD), True, id="reports were lost"),
        pytest.param(Stamp("run", STAMP.time + 2 * PERIOD), False, id="replayed"),
        pytest.param(Stamp("next run", STAMP.time), False, id="replayed after a reboot"),
    ],
)
def test_request_for_resets_expires(network: Network, later: Stamp, is_obeyed: bool) -> None:
    resets = ClientResets(Cluster(), b"key", "n3", SENTINEL_PORT)
    prepare_n3(network, resets, STAMP)
    prepare_n3(network, resets, later)
    request_resets(network)
    assert (network.connect_to("n2", "n3") == "refused") == is_obeyed


def test_new_secret_does_not_interrupt_the_resets(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client_resets, "LIFETIME", 60)
    resets = ClientResets(Cluster(), b"key", "n3", SENTINEL_PORT)
    prepare_n3(network, resets, STAMP)
    request_resets(network)
    prepare_n3(network, resets, Stamp("run", STAMP.time + PERIOD))
    assert network.connect_to("n2", "n3") == "refused"


@pytest.mark.parametrize("rule", ["input priority 0; tcp dport", "output priority 0; tcp sport"])
def test_a_withdrawn_broker_loses_only_the_clients_that_it_cannot_reach(network: Network, rule: str) -> None:
    clients = {node: network.connect_to(node, "n3") for node in ("n1", "n2")}
    lost, reachable = (network.stack.enter_context(network.servers["n3"].accept()[0]) for _ in clients)
    family = "ip6" if network.family == socket.AF_INET6 else "ip"
    side = "saddr" if rule.startswith("input") else "daddr"
    chain = f"type filter hook {rule} {PORT} {family} {side} {network.addresses['n1']} drop"
    network.sh("n3", f"nft 'table inet fault {{ chain fault {{ {chain}; }}; }}'")
    for end in (lost, reachable):
        end.send(b"a call")

    def is_closed() -> bool:
        with network.on("n3"):
            stalled_clients.close(Cluster(), (PORT, PORT - 1))
        return lost.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == errno.ECONNABORTED

    until(is_closed, 10)
    reachable.send(b", and another")
    assert clients["n2"].recv(6) == b"a call"
    assert clients["n2"].recv(64) == b", and another"
