"""Who reaches the brokers through a proxy, and what a real HAProxy does with the rendered rules."""

from __future__ import annotations

import re
import select
import shutil
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from quorate.admin.workstation.nodeconfig.amqp_proxy import CONFIGURATION
from quorate.admin.workstation.nodeconfig.render import HYPERVISORS, render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.topology.reader import parse_topology

NOVA = "/etc/nova/nova.conf.d/60-quorate.conf"
HAPROXY = "/etc/haproxy/haproxy.cfg"
NODES = ("n1", "n2", "n3")
EVERYWHERE = "services: {rabbitmq: {}, nova-conductor: {}}\nfrontend: {kind: local}"
ONE_WITHOUT_PROXY = EVERYWHERE.replace("local", "local, on: [n1, n2]")
ONE_WITHOUT_BROKER = EVERYWHERE.replace("rabbitmq: {}", "rabbitmq: {on: [n1]}")
OTHER_AGENT = EVERYWHERE.replace("rabbitmq: {}, ", "") + "\nconfig: {other-services: [rabbitmq]}"
DIRECT = ["192.0.2.1:5671", "192.0.2.2:5671", "192.0.2.3:5671"]
needs_haproxy = pytest.mark.skipif(not shutil.which("haproxy"), reason="haproxy is not installed")


def files(text: str, network: str = "192.0.2.") -> dict[tuple[str, str], str]:
    nodes = ", ".join(f"{{name: {node}, roles: [{node}], address: '{network}{node[1]}'}}" for node in NODES)
    rendered = render(parse_topology(f"nodes: [{nodes}]\nfencing: none\n{text}"), Secrets({}))
    return {(host, file.path): file.content.decode("latin-1") for host, own in rendered.files.items() for file in own}


@pytest.mark.parametrize(
    ("topology", "controller", "hypervisor", "asks_controllers"),
    [
        (EVERYWHERE, ["127.0.0.1:572"], ["127.0.0.1:573"], True),
        (ONE_WITHOUT_PROXY, DIRECT, ["127.0.0.1:573"], False),
        (OTHER_AGENT, DIRECT, DIRECT, False),
    ],
)
def test_routes(topology: str, controller: list[str], hypervisor: list[str], asks_controllers: bool) -> None:
    rendered = files(topology)
    assert re.findall(r"@([\d.:]+)", rendered["n3", NOVA]) == controller
    assert re.findall(r"@([\d.:]+)", rendered[HYPERVISORS, NOVA]) == hypervisor
    assert ("port 574" in rendered.get((HYPERVISORS, CONFIGURATION), "")) == asks_controllers


@pytest.mark.parametrize(
    ("sentinel", "interval", "has_short_heartbeat"),
    [("", 5, True), (", sentinel: {on: [n1, n2]}", 5, True), (", sentinel: {}", 30, False)],
)
def test_a_hypervisor_watches_its_broker_closely_only_where_no_sentinel_does(
    sentinel: str, interval: int, has_short_heartbeat: bool
) -> None:
    rendered = files(EVERYWHERE.replace("rabbitmq: {}", "rabbitmq: {}" + sentinel))
    assert f"port 574 inter {interval}s " in rendered[HYPERVISORS, CONFIGURATION]
    assert ("heartbeat_timeout_threshold" in rendered[HYPERVISORS, NOVA]) == has_short_heartbeat
    assert "heartbeat_timeout_threshold" in rendered["n1", NOVA]


@pytest.mark.parametrize(("ticktime", "milliseconds"), [(15, 30000), (60, 120000)])
def test_the_limit_for_unacknowledged_data_exceeds_the_brokers_own_timeout(ticktime: int, milliseconds: int) -> None:
    rendered = files(f"{EVERYWHERE}\nconfig: {{rabbitmq: {{net_ticktime: {ticktime}}}}}")
    assert f"<<{milliseconds}:32/native>>" in rendered["n1", "/etc/rabbitmq/rabbitmq-env.conf"]


@needs_haproxy
@pytest.mark.parametrize("topology", [EVERYWHERE, ONE_WITHOUT_PROXY, ONE_WITHOUT_BROKER, EVERYWHERE + "\ntls: sst"])
def test_haproxy_accepts_each_layout_with_ipv6(topology: str, tmp_path: Path) -> None:
    rendered = files(topology, "2001:db8::")
    for text in (rendered["n2", HAPROXY], rendered[HYPERVISORS, CONFIGURATION]):
        assert f"[2001:db8::1]:{5672 if 'tls' in topology else 5671} " in text
        (tmp_path / "cfg").write_text(text)
        subprocess.run(["haproxy", "-c", "-dW", "-f", tmp_path / "cfg"], check=True)


class Cloud:
    """The proxies of three controllers and a hypervisor on loopback addresses. A broker only sends its node's name."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory = directory
        self._stack = stack
        self.proxies: dict[str, subprocess.Popen[bytes]] = {}
        rendered = files(EVERYWHERE)
        for node in NODES:
            listener = stack.enter_context(socket.create_server((f"127.57.2.{node[1]}", 5672)))
            stack.callback(listener.shutdown, socket.SHUT_RDWR)
            threading.Thread(target=self._serve, args=(listener, node), daemon=True).start()
        for node in NODES:
            self._start(node, rendered[node, HAPROXY].replace("127.0.0.1", f"127.57.2.{node[1]}"))
        self._start("n9", rendered[HYPERVISORS, CONFIGURATION].replace("127.0.0.1:573", "127.57.2.9:572"))

    def _serve(self, listener: socket.socket, node: str) -> None:
        with suppress(OSError), ExitStack() as connections:
            while True:
                connection = connections.enter_context(listener.accept()[0])
                with suppress(ConnectionError):
                    connection.send(node.encode())

    def _start(self, node: str, text: str) -> None:
        path = self._directory / node
        path.write_text(text.replace("192.0.2.", "127.57.2.").replace("/run/haproxy/admin", str(path)))
        self.proxies[node] = self._stack.enter_context(subprocess.Popen(["haproxy", "-db", "-f", path]))
        self._stack.callback(self.proxies[node].kill)

    def connect(self, proxy: str = "n9") -> tuple[socket.socket, str]:
        connection = self._stack.enter_context(socket.create_connection((f"127.57.2.{proxy[1]}", 572), 10))
        return connection, connection.recv(2).decode()

    def set_weight(self, broker: str, weight: int) -> None:
        for node in NODES:
            with socket.socket(socket.AF_UNIX) as admin:
                admin.connect(f"{self._directory / node}.sock")
                admin.send(f"set server rabbitmq/{broker} weight {weight}\n".encode())
                assert admin.recv(99) == b"\n"


@pytest.fixture
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cloud]:
    with ExitStack() as stack:
        started = Cloud(tmp_path_factory.mktemp("amqp"), stack)
        time.sleep(7)
        yield started


def is_closed(connection: socket.socket, seconds: float) -> bool:
    return bool(select.select([connection], [], [], seconds)[0])


@needs_haproxy
@pytest.mark.root
@pytest.mark.slow
def test_a_hypervisor_leaves_a_withdrawn_or_frozen_broker(cloud: Cloud) -> None:
    assert tuple(cloud.connect(node)[1] for node in NODES) == NODES
    first, preferred = cloud.connect()
    peer, last = (node for node in NODES if node != preferred)
    cloud.set_weight(peer, 0)
    cloud.set_weight(preferred, 0)
    assert not is_closed(first, 9), "overload would spread to the last broker"
    moved, broker = cloud.connect()
    assert broker == cloud.connect(preferred)[1] == last
    cloud.set_weight(peer, 1)
    assert is_closed(first, 20)

    cloud.set_weight(preferred, 1)
    assert not is_closed(moved, 9), "a return must disturb no connection"
    assert cloud.connect()[1] == preferred
    cloud.proxies[last].send_signal(signal.SIGSTOP)
    assert is_closed(moved, 20)

    for node in NODES:
        cloud.proxies[node].kill()
    time.sleep(9)
    assert cloud.connect()[1] in NODES
