"""The packet filter of n1 with real nftables, sockets and accounts. n2 is its peer, and n3 is an outsider."""

from __future__ import annotations

import os
import pwd
import signal
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from quorate.agents import registry
from quorate.agents.common.filter_record import TABLE
from quorate.agents.common.filtered import Filtered
from quorate.agents.common.packet_filter import table
from quorate.lib.ocf import declare
from quorate.lib.ocf.agent import ActionContext
from quorate.lib.system import systemd
from quorate.lib.system.addresses import bracketed, family
from quorate.lib.system.host import RealHost
from tests.support.bridged_hosts import LIBC, BridgedHosts
from tests.support.calling import RecordingLog

pytestmark = pytest.mark.root

SERVICE = "daemon"
ORDINARY_USER = "nobody"
TIMEOUT = 0.3
"""Seconds after which a packet between the namespaces counts as dropped."""
MEMBER_PORTS = (4444, 4567, 4568, 1186, 2202, 25672)
PORTS = (*MEMBER_PORTS, 4369, 35672, 35682, 11211)


class Site:
    def __init__(self, network: BridgedHosts, directory: Path, prefix: str) -> None:
        self.network = network
        self.directory = directory
        self.n1, self.n2, self.n3 = (f"{prefix}{number}" for number in (1, 2, 3))
        self.loopback = "::1" if ":" in prefix else "127.0.0.1"
        self.sockets = ExitStack()
        self.host = RealHost()
        (directory / "memcached.conf").write_text(f"--user={SERVICE}\n")
        binds = f" bind {bracketed(self.loopback)}:5001 maxconn 9\n bind {bracketed(self.n1)}:8773 transparent\n"
        (directory / "haproxy.cfg").write_text(f"global\n user {SERVICE}\nlisten api\n{binds} bind /run/a.sock\n")

    def reload(self, name: str, **changes: str) -> Filtered:
        """Let the agent *name* on n1 update the filter, as after a change of its parameters."""
        given = {
            "packet_filter": "true",
            "peers": f"n1={self.n1} n2={self.n2}",
            "user": SERVICE,
            "binary": "/bin/true",
            "config": str(self.directory / ("haproxy.cfg" if name == "haproxy" else "memcached.conf")),
            "packet_filter_sources": self.n2 if name == "memcached" else "",
        }
        self.log = RecordingLog()
        context = ActionContext(self.host, self.log, instance=name, action="reload-agent", timeout=60, node="n1")
        agent = registry.load(name).create(context, given | changes)
        assert isinstance(agent, Filtered)
        with self.network.on("n1"):
            agent.load_filter_for_start()
            assert not agent.is_filter_outdated()
        return agent

    def load_all(self) -> None:
        for name in ("galera", "ndb-mgmd", "rabbitmq", "memcached", "haproxy", "sentinel"):
            self.reload(name)

    def open(self, node: str, user: str, address: str, kind: int = socket.SOCK_STREAM) -> socket.socket:
        """Return a socket for the family of *address*. The filter sees the file system uid of its creator."""
        with self.network.on(node):
            LIBC.setfsuid(pwd.getpwnam(user).pw_uid)
            try:
                sock = self.sockets.enter_context(socket.socket(family(address), kind))
            finally:
                LIBC.setfsuid(0)
        sock.settimeout(TIMEOUT)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        return sock

    def listen(self, node: str, user: str, *ports: int) -> list[socket.socket]:
        listeners = [self.open(node, user, "::") for _ in ports]
        for listener, port in zip(listeners, ports, strict=True):
            listener.bind(("::", port))
            listener.listen()
        return listeners

    def reached(self, node: str, user: str, address: str, ports: tuple[int, ...] = PORTS) -> tuple[int, ...]:
        return tuple(port for port in ports if not self.open(node, user, address).connect_ex((address, port)))

    def holder(self) -> int:
        return int(Path(table.FILTER_HOLDER.path()).read_text().split()[0])

    def tables(self) -> list[str]:
        return self.network.sh("n1", "nft list tables").split()[2::3]


@pytest.fixture(params=["192.0.2.", "2001:db8::"], ids=["ipv4", "ipv6"])
def site(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    monkeypatch.setattr(declare, "RUN_DIR", str(tmp_path / "run"))
    monkeypatch.setattr(table, "LOG_DIR", str(tmp_path / "log"))
    monkeypatch.setattr(systemd, "RUNTIME_UNIT_DIR", str(tmp_path / "no-systemd"))
    network = BridgedHosts()
    network.add_own_addresses()
    site = Site(network, tmp_path, request.param)
    for node in ("n1", "n2", "n3"):
        network.sh(node, "ip link set lo up")
    # Neighbour discovery can take longer than TIMEOUT.
    for node, address in (("n1", site.n2), ("n1", site.n3), ("n3", site.n2)):
        probe = site.open(node, "root", address)
        probe.settimeout(20)
        probe.connect_ex((address, 9))
    yield site
    site.sockets.close()
    with suppress(FileNotFoundError, ProcessLookupError):
        os.kill(site.holder(), signal.SIGKILL)
    network.close()


def test_only_the_peers_connect_even_after_a_flush(site: Site) -> None:
    site.listen("n1", SERVICE, *PORTS, 3306)
    assert site.reached("n3", "root", site.n1) == PORTS
    site.load_all()
    site.network.sh("n1", "nft flush ruleset")
    assert site.tables() == [TABLE.strip()]
    assert site.reached("n3", "root", site.n1, (*PORTS, 3306)) == (3306,)
    assert site.reached("n2", "root", site.n1) == PORTS


def test_only_the_services_account_uses_a_members_address(site: Site) -> None:
    site.load_all()
    for node in ("n1", "n2", "n3"):
        site.listen(node, SERVICE, *PORTS)
    for address in (site.loopback, site.n1, site.n2):
        assert site.reached("n1", "root", address) == site.reached("n1", SERVICE, address) == PORTS
        assert site.reached("n1", ORDINARY_USER, address) == PORTS[len(MEMBER_PORTS) :]
    assert site.reached("n1", ORDINARY_USER, site.n3) == PORTS


@pytest.mark.parametrize("uses_cookies", [False, True])
def test_another_account_cannot_pose_as_a_stopped_service(site: Site, uses_cookies: bool) -> None:
    site.load_all()
    site.listen("n1", ORDINARY_USER, *MEMBER_PORTS, 11211, 5001, 8773)
    if uses_cookies:
        # An account gets cookies for its own port by filling the backlog.
        site.network.sh("n1", "echo 2 >/proc/sys/net/ipv4/tcp_syncookies")
    assert site.reached("n2", "root", site.n1, (4567, 25672, 11211)) == ()
    assert site.reached("n1", SERVICE, site.loopback, (11211, 5001)) == ()
    assert site.reached("n1", SERVICE, site.n1, (8773,)) == ()
    assert uses_cookies or site.reached("n3", "root", site.n1, (8773,)) == ()
    # The proxy does not use this port on this address.
    assert site.reached("n3", "root", site.n1, (5001,)) == (5001,)


def test_a_host_that_always_sends_cookies_serves_its_peers(site: Site) -> None:
    site.network.sh("n1", "echo 2 >/proc/sys/net/ipv4/tcp_syncookies")
    site.reload("galera")
    site.listen("n1", SERVICE, 4567)
    assert site.reached("n2", "root", site.n1, (4567,)) == (4567,)


def test_the_proxy_answers_as_its_worker_and_after_closing(site: Site) -> None:
    site.reload("haproxy")
    (listener,) = site.listen("n1", "root", 8773)
    client = site.open("n3", "root", site.n1)
    client.connect((site.n1, 8773))
    LIBC.setfsuid(pwd.getpwnam(SERVICE).pw_uid)
    try:
        server, _ = listener.accept()
    finally:
        LIBC.setfsuid(0)
    with server:
        server.sendall(b"answer")
    assert [client.recv(9), client.recv(9)] == [b"answer", b""]


def test_only_root_on_a_peer_sends_reports(site: Site) -> None:
    site.reload("sentinel")
    receivers = {}
    for node, address in (("n1", site.n1), ("n2", site.n2)):
        receivers[node] = site.open(node, "root", address, socket.SOCK_DGRAM)
        receivers[node].bind((address, 5404))
    for node, user, address in (
        ("n3", "root", site.n1),
        ("n1", ORDINARY_USER, site.n1),
        ("n1", ORDINARY_USER, site.n2),
    ):
        with suppress(PermissionError):
            site.open(node, user, address, socket.SOCK_DGRAM).sendto(b"forged", (address, 5404))
    receivers["n1"].sendto(b"real", (site.n2, 5404))
    receivers["n2"].sendto(b"real", (site.n1, 5404))
    assert [receiver.recv(9) for receiver in receivers.values()] == [b"real", b"real"]


def test_another_account_cannot_answer_for_a_stopped_sentinel(site: Site) -> None:
    # The peer uses another port, so that only the rule for the source port can stop the answer.
    peer_address = (site.n2, 20000)
    peer = site.open("n2", "root", site.n2, socket.SOCK_DGRAM)
    peer.bind(peer_address)
    impostor = site.open("n1", ORDINARY_USER, site.n1, socket.SOCK_DGRAM)
    impostor.bind((site.n1, 5404))
    impostor.sendto(b"before", peer_address)
    assert peer.recv(9) == b"before"
    site.reload("sentinel")
    for address in (peer_address, (site.n2, 5404)):
        with pytest.raises(PermissionError):
            impostor.sendto(b"forged", address)


def test_an_outgoing_connection_may_use_a_port_of_the_cli_tools(site: Site) -> None:
    site.reload("rabbitmq")
    site.listen("n3", "root", 80)
    client = site.open("n1", ORDINARY_USER, site.n1)
    client.bind((site.n1, 35672))
    assert client.connect_ex((site.n3, 80)) == 0


def test_a_forwarded_packet_needs_a_members_address(site: Site) -> None:
    site.reload("galera")
    site.listen("n2", SERVICE, 4567, 3306)
    forward = "echo 1 | tee /proc/sys/net/ipv4/ip_forward /proc/sys/net/ipv6/conf/all/forwarding"
    site.network.sh("n1", forward)
    ignore = "echo 0 | tee /proc/sys/net/ipv[46]/conf/*/accept_redirects"
    site.network.sh("n3", f"{ignore}; ip route add {site.n2} via {site.n1}")
    assert site.reached("n3", "root", site.n2, (4567, 3306)) == (3306,)


def test_each_resource_admits_its_own_hosts(site: Site) -> None:
    site.listen("n1", SERVICE, *PORTS)
    site.load_all()
    site.reload("galera", peers=f"n1={site.n1} n2={site.n2} n3={site.n3}")
    site.reload("ndb-mgmd", api_hosts=site.n3)
    assert site.reached("n3", "root", site.n1) == (4444, 4567, 4568, 1186, 2202)
    site.reload("galera")
    site.reload("memcached", packet_filter="false")
    assert site.reached("n3", "root", site.n1) == (1186, 2202, 11211)


def test_the_last_resource_takes_the_table_with_it(site: Site) -> None:
    site.network.sh("n1", "nft add table inet quorate-galera; nft add table inet host")
    site.reload("galera")
    assert site.tables() == ["host", TABLE.strip()]
    site.reload("galera", packet_filter="false")
    assert site.tables() == ["host"]


def test_a_saved_ruleset_loads_and_does_not_bring_back_old_rules(site: Site) -> None:
    saved = site.directory / "nftables.conf"
    site.listen("n1", SERVICE, 4567)
    site.reload("galera")
    site.network.sh("n1", f"nft add table inet host; (echo flush ruleset; nft list ruleset) > {saved}")
    assert "4567" in saved.read_text()
    site.network.sh("n1", f"nft delete table inet host; nft --file {saved}")
    assert site.tables() == [TABLE.strip(), "host"]
    assert site.reached("n3", "root", site.n1, (4567,)) == ()
    site.reload("galera", packet_filter_sources=site.n3)
    site.network.sh("n1", f"nft --file {saved}")
    assert site.reached("n3", "root", site.n1, (4567,)) == (4567,)


def test_a_killed_holder_is_noticed_and_replaced(site: Site) -> None:
    agent = site.reload("galera")
    os.kill(site.holder(), signal.SIGKILL)
    os.waitpid(site.holder(), 0)
    with site.network.on("n1"):
        assert agent.is_filter_outdated()
    site.reload("galera")
    assert site.tables() == [TABLE.strip()]


def test_simultaneous_changes_never_open_a_port(site: Site) -> None:
    site.reload("galera")
    site.listen("n1", SERVICE, *PORTS)
    is_done = threading.Event()

    def count_connections() -> int:
        count = 0
        while not is_done.wait(0.001):
            with site.network.on("n3"), socket.socket(family(site.n1)) as client:
                count += not client.connect_ex((site.n1, 4567))
        return count

    with ThreadPoolExecutor(6) as pool:
        connections = pool.submit(count_connections)
        try:
            list(pool.map(site.reload, ("ndb-mgmd", "rabbitmq", "memcached", "haproxy", "sentinel")))
        finally:
            is_done.set()
    assert connections.result() == 0
    assert site.reached("n3", "root", site.n1) == ()
