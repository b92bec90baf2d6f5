"""The script that keeps connections alive while a floating address moves from n1 to n2, on real interfaces."""

from __future__ import annotations

import shlex
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from quorate.admin.workstation.deploy import shell
from tests.support.bridged_hosts import NODES, BridgedHosts

pytestmark = pytest.mark.root
PORT = 5000


class Move:
    """n1 holds the address. n1 and n2 listen on it as HAProxy does, and n3 is only a client."""

    def __init__(self, hosts: BridgedHosts, address: str, run: Path, sockets: ExitStack) -> None:
        self.hosts = hosts
        self.address = address
        self._run = run
        self._sockets = sockets
        self._family = socket.AF_INET6 if ":" in address else socket.AF_INET
        self._configured = f"{address}/24 dev eth1"
        if ":" in address:
            self._configured = f"{address}/64 dev eth1 nodad preferred_lft 0"
        hosts.add_own_addresses()
        for node in NODES:
            (run / node).mkdir()
            hosts.sh(node, "ip link set lo up")
        hosts.sh("n1", f"ip address add {self._configured}")
        self._listeners = {node: self._listen(node) for node in ("n1", "n2")}

    def _socket(self, node: str) -> socket.socket:
        with self.hosts.on(node):
            created = self._sockets.enter_context(socket.socket(self._family))
        created.settimeout(10)
        return created

    def _listen(self, node: str) -> socket.socket:
        listener = self._socket(node)
        listener.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
        listener.bind((self.address, PORT))
        listener.listen()
        return listener

    def script(self, node: str, *arguments: str) -> str:
        argv = shell.command("address_move", *arguments)
        argv[2] = argv[2].replace("/run/", f"{self._run / node}/").replace("setsid ", ": ")
        return self.hosts.sh(node, shlex.join(argv)).strip()

    def connect(self, client_node: str, server_node: str) -> tuple[socket.socket, socket.socket]:
        client = self._socket(client_node)
        client.connect((self.address, PORT))
        server = self._sockets.enter_context(self._listeners[server_node].accept()[0])
        server.settimeout(10)
        return client, server

    def prepare(self) -> None:
        self.script("n2", "forward", self.address, self.script("n1", "keep", self.address), "")

    def stop_on_n1(self) -> None:
        self.hosts.sh("n1", f"ip address delete {self._configured.partition(' nodad')[0]}")

    def start_on_n2(self) -> None:
        self.hosts.sh("n2", f"ip address add {self._configured}")
        for node in ("n1", "n3"):
            self.hosts.sh(node, f"ip neighbour flush to {self.address}")

    def settings(self) -> list[str]:
        commands = "ip rule; ip -6 rule; nft list ruleset; cat /proc/sys/net/ipv4/conf/eth1/accept_local"
        routes = "ip route show table all | grep 'table [0-9]' || true"
        return [self.hosts.sh(node, f"{commands}; {routes}") for node in NODES]


@pytest.fixture(params=["192.0.2.250", "2001:db8::250"])
def move(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Move]:
    hosts = BridgedHosts()
    with ExitStack() as sockets:
        yield Move(hosts, request.param, tmp_path, sockets)
    hosts.close()


def assert_works(client: socket.socket, server: socket.socket) -> None:
    message = bytes(range(256)) * 100
    for sender, receiver in ((client, server), (server, client)):
        sender.sendall(message)
        with receiver.makefile("rb") as stream:
            assert stream.read(len(message)) == message


def test_a_plain_move_resets_the_connection(move: Move) -> None:
    client, _ = move.connect("n3", "n1")
    move.stop_on_n1()
    move.start_on_n2()
    client.sendall(b"request")
    with pytest.raises(ConnectionResetError):
        client.recv(1)


@pytest.mark.parametrize("client", NODES)
def test_a_connection_stays_on_the_node_that_accepted_it(move: Move, client: str) -> None:
    old = move.connect(client, "n1")
    move.prepare()
    assert_works(*old)
    move.stop_on_n1()
    move.start_on_n2()
    new = move.connect(client, "n2")
    assert_works(*old)
    assert_works(*new)
    listing = move.script("n1", "connections", move.address)
    assert f":{old[0].getsockname()[1]}" in listing
    assert f":{new[0].getsockname()[1]}" not in listing
    for end in old:
        end.close()
    for node in NODES:
        move.script(node, "end")
    assert_works(*new)


def test_a_client_can_connect_while_no_node_has_the_address(move: Move) -> None:
    move.connect("n3", "n1")
    move.prepare()
    move.stop_on_n1()
    connection = move.connect("n3", "n1")
    move.start_on_n2()
    assert_works(*connection)


def test_the_end_leaves_nothing_behind(move: Move) -> None:
    before = move.settings()
    move.prepare()
    assert move.settings() != before
    for node in NODES:
        move.script(node, "end")
    assert move.settings() == before
