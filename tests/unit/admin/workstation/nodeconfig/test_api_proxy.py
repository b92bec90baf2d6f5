"""How a real HAProxy with the rendered configuration shares the requests to an API."""

from __future__ import annotations

import shutil
import socket
import ssl
import subprocess
import threading
import time
from collections import Counter
from contextlib import ExitStack, closing, suppress
from http import HTTPStatus
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from queue import Queue

import pytest

from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.agents.sentinel.observe.listeners import read_listeners
from quorate.cib.topology.reader import parse_topology
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost
from tests.support.waiting import until

TOPOLOGY = """
nodes: [{name: n1, address: 192.0.2.1}, {name: n2, address: 192.0.2.2}, {name: n3, address: 192.0.2.3}]
fencing: none
tls: sst
services: {keystone: {}}
frontend: {kind: virtual-ip, addresses: {public: 192.0.2.10/24}, ports: {keystone: 5000}}
"""
WITH_SENTINELS = TOPOLOGY.replace("keystone: {}", "keystone: {}, sentinel: {}")
NETWORK = "127.57.3."
LOOPBACK = f"{NETWORK}9"
PORT = 5000
REQUESTS = 600
BUSY_SECONDS = 1.5


class NameOfNode(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(HTTPStatus.OK)
        self.end_headers()
        with suppress(ConnectionError):
            self.wfile.write(f"n{self.connection.getsockname()[0][-1]}".encode())


def start_api(node: str, stack: ExitStack, handler: type[BaseHTTPRequestHandler] = NameOfNode) -> None:
    server = stack.enter_context(ThreadingHTTPServer((f"{NETWORK}{node[1]}", PORT), handler))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.shutdown)


def start_busy_api_with_tls(node: str, directory: Path, stack: ExitStack) -> None:
    """As in uWSGI, the kernel accepts a connection at once, but the TLS handshake waits for a worker."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "api.crt", directory / "api.crt.key")

    class Busy(NameOfNode):
        def setup(self) -> None:
            time.sleep(BUSY_SECONDS)
            self.request = context.wrap_socket(self.request, server_side=True)
            super().setup()

        def finish(self) -> None:
            super().finish()
            self.request.close()

    start_api(node, stack, Busy)


def start_proxy(directory: Path, stack: ExitStack, topology: str = TOPOLOGY) -> None:
    files = render(parse_topology(topology), Secrets({})).files["n1"]
    text = next(file.content.decode() for file in files if file.path == "/etc/haproxy/haproxy.cfg")
    text = text.replace("192.0.2.", NETWORK).replace("127.0.0.1", LOOPBACK).replace("/run/haproxy", str(directory))
    (directory / "haproxy.cfg").write_text(text)
    proxy = stack.enter_context(subprocess.Popen(["haproxy", "-db", "-f", directory / "haproxy.cfg"]))
    stack.callback(proxy.kill)


def wait_for_state(directory: Path, node: str, state: str) -> None:
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        with suppress(OSError), socket.socket(socket.AF_UNIX) as admin:
            admin.connect(str(directory / "admin.sock"))
            admin.sendall(b"show stat\n")
            with admin.makefile() as rows:
                if any(row.startswith(f"keystone,{node},") and f",{state}," in row for row in rows):
                    return
        time.sleep(0.1)
    pytest.fail(f"HAProxy has not marked {node} as {state}")


def answering_node(address: str = f"{NETWORK}10", path: str = "/v3") -> str:
    with closing(HTTPConnection(address, PORT, timeout=10)) as connection:
        connection.request("GET", path)
        return connection.getresponse().read().decode()


@pytest.mark.skipif(not shutil.which("haproxy"), reason="haproxy is not installed")
@pytest.mark.root
@pytest.mark.slow
@pytest.mark.parametrize("topology", [TOPOLOGY, WITH_SENTINELS], ids=["without-sentinels", "with-sentinels"])
def test_a_returning_api_gets_few_requests_unless_it_is_the_only_one(
    tmp_path_factory: pytest.TempPathFactory, topology: str
) -> None:
    directory = tmp_path_factory.mktemp("api")
    with ExitStack() as stack, ExitStack() as peers:
        start_api("n1", peers)
        start_api("n2", peers)
        start_proxy(directory, stack, topology)
        wait_for_state(directory, "n3", "DOWN")
        start_api("n3", stack)
        wait_for_state(directory, "n3", "UP")

        shares = Counter(answering_node() for _ in range(REQUESTS))
        assert shares["n3"] < REQUESTS / 6, shares
        assert any(answering_node() == "n3" for _ in range(10 * REQUESTS))

        peers.close()
        assert {answering_node() for _ in range(REQUESTS)} == {"n3"}


@pytest.mark.skipif(not shutil.which("haproxy"), reason="haproxy is not installed")
@pytest.mark.root
def test_an_api_whose_requests_wait_gets_few_more(tmp_path_factory: pytest.TempPathFactory) -> None:
    arrived = Queue()
    may_answer = threading.Event()

    class StuckOnN3(NameOfNode):
        def do_GET(self) -> None:
            if self.path == "/v3/users":
                address = self.connection.getsockname()[0]
                arrived.put(f"n{address[-1]}")
                if address.endswith("3"):
                    may_answer.wait(60)
            super().do_GET()

    directory = tmp_path_factory.mktemp("api")
    shares = Counter()
    with ExitStack() as stack:
        for node in ("n1", "n2", "n3"):
            start_api(node, stack, StuckOnN3)
        stack.callback(may_answer.set)
        start_proxy(directory, stack, WITH_SENTINELS)
        wait_for_state(directory, "n3", "UP")
        for _ in range(REQUESTS):
            connection = stack.enter_context(closing(HTTPConnection(f"{NETWORK}10", PORT, timeout=10)))
            connection.request("GET", "/v3/users")
            node = arrived.get(timeout=10)
            shares[node] += 1
            if node != "n3":
                connection.getresponse().read()
    assert 0 < shares["n3"] < 10, shares


@pytest.mark.skipif(not shutil.which("haproxy"), reason="haproxy is not installed")
@pytest.mark.root
def test_a_read_is_repeated_on_another_instance(tmp_path_factory: pytest.TempPathFactory) -> None:
    class Fails(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(HTTPStatus.INTERNAL_SERVER_ERROR if self.path == "/v3/users" else HTTPStatus.OK)
            self.end_headers()

    directory = tmp_path_factory.mktemp("api")
    with ExitStack() as stack:
        start_api("n1", stack)
        start_api("n2", stack)
        start_api("n3", stack, Fails)
        start_proxy(directory, stack, WITH_SENTINELS)
        wait_for_state(directory, "n3", "UP")
        assert {answering_node(path="/v3/users") for _ in range(REQUESTS)} == {"n1", "n2"}


@pytest.mark.skipif(not shutil.which("haproxy"), reason="haproxy is not installed")
@pytest.mark.root
@pytest.mark.parametrize("sentinel", ["", ", sentinel: {}"], ids=["without-sentinels", "with-sentinels"])
def test_a_request_waits_for_a_busy_api_with_tls(tmp_path_factory: pytest.TempPathFactory, sentinel: str) -> None:
    directory = tmp_path_factory.mktemp("api")
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout api.crt.key -out api.crt"
    names = ("-subj", "/CN=api", "-addext", "subjectAltName=DNS:n1,DNS:n2,DNS:n3")
    subprocess.run([*request.split(), *names], cwd=directory, check=True, capture_output=True)
    services = f"keystone: {{parameters: {{ca_file: {directory}/api.crt}}}}{sentinel}"
    topology = TOPOLOGY.replace("keystone: {}", services).replace("ports:", f"certificate: {directory}/api.crt, ports:")
    with ExitStack() as stack:
        for node in ("n1", "n2", "n3"):
            start_busy_api_with_tls(node, directory, stack)
        start_proxy(directory, stack, topology)
        wait_for_state(directory, "unchecked:n1", "no check")
        assert answering_node(LOOPBACK) in ("n1", "n2", "n3")


@pytest.mark.skipif(not shutil.which("haproxy"), reason="haproxy is not installed")
@pytest.mark.root
def test_only_reads_and_logins_are_repeated_after_an_error(tmp_path_factory: pytest.TempPathFactory) -> None:
    attempts: Counter[str] = Counter()

    class FailsAfterItsWork(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            is_check = self.path.rstrip("/") in ("", "/v3", "/healthcheck")
            if not is_check:
                attempts[f"{self.command} {self.path}"] += 1
            self.send_response(HTTPStatus.OK if is_check else HTTPStatus.INTERNAL_SERVER_ERROR)
            self.end_headers()

        do_POST = do_PUT = do_PATCH = do_DELETE = do_GET

    repeated = {"GET /v3/users", "POST /v3/auth/tokens"}
    once = {"DELETE /v3/users/1", "DELETE /v3/auth/tokens", "PUT /v3/users/1", "PATCH /v3/users/1", "POST /v3/users"}
    directory = tmp_path_factory.mktemp("api")
    with ExitStack() as stack:
        for node in ("n1", "n2", "n3"):
            start_api(node, stack, FailsAfterItsWork)
        start_proxy(directory, stack)
        wait_for_state(directory, "n3", "UP")
        for request in repeated | once:
            with closing(HTTPConnection(f"{NETWORK}10", PORT, timeout=10)) as connection:
                connection.request(*request.split())
                assert connection.getresponse().status == HTTPStatus.INTERNAL_SERVER_ERROR
    assert attempts == {**dict.fromkeys(repeated, 4), **dict.fromkeys(once, 1)}


@pytest.mark.skipif(not shutil.which("haproxy"), reason="haproxy is not installed")
@pytest.mark.root
def test_a_client_cannot_switch_to_http_2(tmp_path_factory: pytest.TempPathFactory) -> None:
    directory = tmp_path_factory.mktemp("api")
    with ExitStack() as stack:
        start_api("n3", stack)
        start_proxy(directory, stack)
        wait_for_state(directory, "n3", "UP")
        with socket.create_connection((f"{NETWORK}10", PORT), timeout=10) as client:
            empty_settings = b"\0\0\0\4\0\0\0\0\0"
            client.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + empty_settings)
            assert client.recv(8) in (b"HTTP/1.1", b"")


def test_the_sentinel_finds_the_listeners_of_the_floating_addresses(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    directory = tmp_path_factory.mktemp("proxy")
    topology = TOPOLOGY.replace("{keystone: {}}", "{keystone: {}, dashboard: {}}")
    with ExitStack() as stack:
        start_proxy(directory, stack, topology)
        until((directory / "admin.sock").exists, 20)
        listeners = read_listeners(RealHost(), str(directory / "admin.sock"), Deadline(time, 10))
    assert {listener.service: listener.endpoint for listener in listeners} == {
        "keystone": (f"{NETWORK}10", PORT),
        "dashboard": (f"{NETWORK}10", 8080),
    }
