"""Only the console proxies reach the consoles of a hypervisor. ``tests/lab/test_console_filter.py`` adds systemd."""

from __future__ import annotations

import os
import re
import select
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest

from quorate.admin.workstation.nodeconfig.consoles import HOLDER, RULES, UNIT
from quorate.admin.workstation.nodeconfig.render import HYPERVISORS
from tests.support.bridged_hosts import LIBC, BridgedHosts
from tests.support.rendered_files import files

SERVICES = "{galera: {}, rabbitmq: {}, nova-conductor: {}, nova-novncproxy: {}}"
CONTROLLER, HYPERVISOR, OUTSIDER = "n1", "n2", "n3"
ROOT, QEMU, NOVA, NOBODY = 0, 64055, 64060, 65534
SWIFT_PORT = 6200
MIGRATION_PORT = 49152
TIMEOUT = 20


class Hypervisor:
    """Runs the unit's command in a network namespace, and stores its socket as systemd does."""

    def __init__(self, network: BridgedHosts, directory: Path, prefix: str, cleanup: ExitStack) -> None:
        self.network = network
        self.directory = directory
        self.prefix = prefix
        self.cleanup = cleanup
        self.rules = directory / Path(RULES).name
        self.stored: list[int] = []
        self.manager = cleanup.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        self.manager.bind(str(directory / "notify"))
        self.install(CONTROLLER)

    def install(self, controller: str) -> None:
        nodes = f"[{{name: a, address: '{self.prefix}{controller[1]}'}}]"
        rendered = files(HYPERVISORS, nodes=nodes, services=SERVICES)
        for path in (RULES, HOLDER):
            (self.directory / Path(path).name).write_text(rendered[path])
        (command,) = re.findall("ExecStart=/usr/bin/python3 (.*)", rendered[f"/etc/systemd/system/{UNIT}"])
        self.argv = [sys.executable, *command.replace("/etc/quorate", str(self.directory)).split()]

    def start(self) -> bool:
        """Return whether the process became ready."""
        environment = os.environ | {"NOTIFY_SOCKET": self.manager.getsockname()}
        argv = self.argv
        if self.stored:
            argv = ["sh", "-c", 'LISTEN_FDS=1 exec "$@" 3<&0 </dev/null', "sh", *argv]
        stored = self.stored[0] if self.stored else None
        with self.network.on(HYPERVISOR):
            self.process = subprocess.Popen(argv, env=environment, stdin=stored, stdout=subprocess.PIPE)
        self.cleanup.enter_context(self.process)
        self.cleanup.callback(self.process.kill)
        # The pipe becomes readable when the process ends.
        while self.manager in select.select([self.manager, self.process.stdout], [], [], TIMEOUT)[0]:
            message, descriptors, _, _ = socket.recv_fds(self.manager, 100, 1)
            for descriptor in descriptors:
                self.stored.append(descriptor)
                self.cleanup.callback(os.close, descriptor)
            if message == b"READY=1":
                return True
        return False

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def sh(self, script: str) -> str:
        return self.network.sh(HYPERVISOR, script)

    def open(self, host: str, uid: int) -> socket.socket:
        """Return a socket of *uid*. The filter sees the file system uid of its creator."""
        with self.network.on(host):
            LIBC.setfsuid(uid)
            try:
                sock = socket.socket(socket.AF_INET6 if ":" in self.prefix else socket.AF_INET)
            finally:
                LIBC.setfsuid(ROOT)
        sock.settimeout(TIMEOUT)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        return sock

    def admits(self, host: str, port: int = 5900, *, client_uid: int = ROOT, server_uid: int = QEMU) -> bool:
        """Return whether a server on the hypervisor gets a connection from *host*."""
        address = (f"{self.prefix}2", port)
        with self.open(HYPERVISOR, server_uid) as listener, self.open(host, client_uid) as client:
            listener.bind(address)
            listener.listen(1)
            with suppress(ConnectionError):
                client.connect(address)
            # A refused client's socket becomes readable, with the reset.
            readable, _, _ = select.select([listener, client], [], [], TIMEOUT)
            assert readable
            return listener in readable


@pytest.fixture(params=["192.0.2.", "2001:db8::"], ids=["ipv4", "ipv6"])
def hypervisor(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Hypervisor]:
    with closing(BridgedHosts()) as network, ExitStack() as cleanup:
        network.add_own_addresses()
        network.sh(HYPERVISOR, "ip link set lo up")
        host = Hypervisor(network, tmp_path, request.param, cleanup)
        assert host.admits(OUTSIDER)
        assert host.start()
        yield host


def test_there_is_no_filter_without_a_console_proxy() -> None:
    assert RULES not in files(HYPERVISORS, services="{galera: {}, rabbitmq: {}, nova-conductor: {}}")


def test_the_controllers_further_addresses_are_admitted() -> None:
    rules = files(
        HYPERVISORS,
        services=SERVICES.replace("galera: {}", "galera: {parameters: {packet_filter_sources: '2001:db8::7'}}"),
        frontend="{kind: virtual-ip, addresses: {public: 192.0.2.10/24}}",
    )[RULES]
    assert "ip saddr { 192.0.2.1, 192.0.2.10, 192.0.2.2, 192.0.2.3 } return" in rules
    assert "ip6 saddr { 2001:db8::7 } return" in rules


@pytest.mark.root
def test_only_a_controller_reaches_a_console_even_after_a_flush(hypervisor: Hypervisor) -> None:
    hypervisor.sh("nft flush ruleset")
    for port in (5900, 6199, 6200, 9999):
        assert not hypervisor.admits(OUTSIDER, port)
        assert hypervisor.admits(CONTROLLER, port)


@pytest.mark.root
def test_an_ordinary_local_account_reaches_no_console(hypervisor: Hypervisor) -> None:
    for port in (5900, 6200):
        assert not hypervisor.admits(HYPERVISOR, port, client_uid=NOBODY)
        assert not hypervisor.admits(HYPERVISOR, port, client_uid=QEMU)
        assert hypervisor.admits(HYPERVISOR, port, client_uid=ROOT)
        assert hypervisor.admits(HYPERVISOR, port, client_uid=NOVA)


@pytest.mark.root
def test_other_services_and_migrations_are_not_filtered(hypervisor: Hypervisor) -> None:
    assert hypervisor.admits(OUTSIDER, SWIFT_PORT, server_uid=NOBODY)
    assert hypervisor.admits(HYPERVISOR, SWIFT_PORT, server_uid=NOBODY, client_uid=NOBODY)
    assert hypervisor.admits(OUTSIDER, MIGRATION_PORT)


@pytest.mark.root
@pytest.mark.parametrize("port", [6000, 7000])
def test_an_outgoing_connection_of_qemu_is_not_taken_for_a_console(hypervisor: Hypervisor, port: int) -> None:
    """A host with a wide ``ip_local_port_range`` can give such a port to the connection to an instance's disk."""
    with hypervisor.open(OUTSIDER, ROOT) as storage, hypervisor.open(HYPERVISOR, QEMU) as qemu:
        storage.bind(("", 3260))
        storage.listen()
        qemu.bind(("", port))
        qemu.connect((f"{hypervisor.prefix}3", 3260))
        with storage.accept()[0] as connection:
            connection.sendall(b"block")
            assert qemu.recv(9) == b"block"


@pytest.mark.root
def test_the_rules_outlive_their_process_and_a_restart_replaces_them(hypervisor: Hypervisor) -> None:
    assert not hypervisor.admits(OUTSIDER, 6200)
    hypervisor.kill()
    hypervisor.sh("nft flush ruleset")
    assert not hypervisor.admits(OUTSIDER)
    hypervisor.install(controller=OUTSIDER)
    assert hypervisor.start()
    assert "elements = { 6200 " in hypervisor.sh("nft list ruleset")
    assert hypervisor.admits(OUTSIDER)
    assert not hypervisor.admits(CONTROLLER)
    assert not hypervisor.admits(CONTROLLER, 6201)


@pytest.mark.root
def test_a_restart_with_bad_rules_keeps_the_old_ones(hypervisor: Hypervisor) -> None:
    hypervisor.kill()
    hypervisor.rules.write_text("no rule\n")
    assert not hypervisor.start()
    assert not hypervisor.admits(OUTSIDER)
    assert hypervisor.admits(CONTROLLER)


@pytest.mark.root
def test_a_restart_ignores_answers_that_a_killed_process_has_not_read(hypervisor: Hypervisor) -> None:
    hypervisor.kill()
    # A netlink header alone, which the kernel acknowledges, with NLM_F_REQUEST and NLM_F_ACK.
    header = (16).to_bytes(4, sys.byteorder) + bytes(2) + (5).to_bytes(2, sys.byteorder) + bytes(8)
    os.write(hypervisor.stored[0], header)
    assert hypervisor.start()
    assert not hypervisor.admits(OUTSIDER)


@pytest.mark.root
def test_a_saved_ruleset_loads_and_does_not_bring_back_old_rules(hypervisor: Hypervisor) -> None:
    saved = hypervisor.directory / "nftables.conf"
    assert not hypervisor.admits(OUTSIDER, 6200)
    hypervisor.sh(f"nft add table inet host; (echo flush ruleset; nft list ruleset) > {saved}")
    hypervisor.kill()
    hypervisor.install(controller=OUTSIDER)
    assert hypervisor.start()
    hypervisor.sh(f"nft delete table inet host; nft --file {saved}")
    assert hypervisor.sh("nft list tables").split()[2::3] == ["quorate_consoles", "host"]
    assert hypervisor.admits(OUTSIDER)
    assert not hypervisor.admits(CONTROLLER)
