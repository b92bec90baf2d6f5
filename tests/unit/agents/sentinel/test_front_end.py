"""The requests through a floating address, with the real HAProxy on loopback addresses."""

from __future__ import annotations

import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.agents.sentinel.decide.addresses import BAD_REQUESTS
from quorate.agents.sentinel.decide.reports import Target
from quorate.agents.sentinel.observe import front_end
from quorate.agents.sentinel.observe.front_end import AddressRequests, Listener, is_answered, read_listeners
from quorate.lib.probes.haproxy import ask
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost
from tests.support.waiting import until

HAPROXY = shutil.which("haproxy", path="/usr/sbin:/usr/bin")
pytestmark = pytest.mark.skipif(not HAPROXY, reason="needs haproxy")
ADDRESS = "127.0.0.10"
CONFIGURATION = """
global
    stats socket {directory}/admin level admin
defaults
    mode http
    timeout client 5s
    timeout server 5s
    timeout connect 1s
listen api
    option socket-stats
    bind 127.0.0.1:{port}
    bind 127.0.0.10:{port} name http
    bind 127.0.0.11:{port} ssl crt {directory}/identity name https
    http-request return status 503 if {{ dst,ipmask(32) -m str -f {directory}/broken }}
    http-request return status 404
listen without-statistics
    bind 127.0.0.12:{port} name http
listen without-local-listener
    option socket-stats
    bind 127.0.0.13:{port} name http
"""


class Proxy:
    def __init__(self, directory: Path) -> None:
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.directory = directory
        self.socket = str(directory / "admin")
        (directory / "broken").touch()
        identity = ["-keyout", directory / "identity.key", "-out", directory / "identity"]
        new_certificate = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        subprocess.run([*new_certificate, "-subj", "/CN=test", *identity], check=True, capture_output=True)
        text = CONFIGURATION.format(directory=directory, port=self.port)
        (directory / "haproxy.cfg").write_text(text.replace("global", "global\n    ssl-load-extra-files key"))
        self.process = subprocess.Popen([HAPROXY, "-q", "-db", "-f", directory / "haproxy.cfg"])
        until(Path(self.socket).exists, 20)
        self.listener = Listener((ADDRESS, self.port))
        self.local = Listener(("127.0.0.1", self.port))

    def fail_on(self, address: str) -> None:
        assert not ask(RealHost(), self.socket, f"add acl {self.directory}/broken {address}", Deadline(time, 10))


@pytest.fixture
def proxy(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Iterator[Proxy]:
    # The load of the test machine must not fail a request.
    monkeypatch.setattr(front_end, "LATE", 10.0)
    monkeypatch.setattr(front_end, "FIRST_BAN", 0.02)
    monkeypatch.setattr(front_end, "UNPROVEN_INTERVAL", 0.01)
    monkeypatch.setattr(front_end, "REQUEST_INTERVAL", 0.01)
    monkeypatch.setattr(front_end, "SHARED_FAILURE_PAUSE", 0.01)
    started = Proxy(tmp_path_factory.mktemp("proxy"))
    yield started
    started.process.kill()
    started.process.wait()


@pytest.fixture
def requests(proxy: Proxy, monkeypatch: pytest.MonkeyPatch) -> Iterator[AddressRequests]:
    sent = []

    def counted(host: RealHost, listener: Listener) -> bool:
        result = is_answered(host, listener)
        sent.append(listener)
        return result

    monkeypatch.setattr(front_end, "is_answered", counted)
    created = AddressRequests(RealHost(), on_failure=lambda: None)

    def send_some() -> None:
        sent.clear()
        until(lambda: sent.count(proxy.listener) > BAD_REQUESTS + 2, 20)

    created.send_some = send_some
    yield created
    created.close()


def test_only_named_listeners_with_a_local_one_are_tested(proxy: Proxy) -> None:
    with_tls = Listener(("127.0.0.11", proxy.port), has_tls=True)
    listeners = read_listeners(RealHost(), proxy.socket, Deadline(time, 10))
    assert listeners == {proxy.listener: proxy.local, with_tls: proxy.local}
    assert all(is_answered(RealHost(), listener) for listener in listeners)


def test_a_server_error_a_refusal_and_silence_fail_a_request(proxy: Proxy, monkeypatch: pytest.MonkeyPatch) -> None:
    proxy.fail_on(ADDRESS)
    assert not is_answered(RealHost(), proxy.listener)
    assert not is_answered(RealHost(), Listener(("127.0.0.99", proxy.port)))
    monkeypatch.setattr(front_end, "LATE", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        assert not is_answered(RealHost(), Listener(silent.getsockname()))


@pytest.mark.parametrize("is_shared", [False, True])
def test_failures_are_compared_and_belong_to_one_holder(
    proxy: Proxy, requests: AddressRequests, is_shared: bool
) -> None:
    requests.update("n3", {proxy.listener: proxy.local})
    requests.send_some()
    assert requests.failures() == {}
    if is_shared:
        proxy.fail_on("127.0.0.1")
    proxy.fail_on(ADDRESS)
    requests.send_some()
    failures = requests.failures()[Target("n3", f"address {ADDRESS}")]
    assert failures.port == proxy.port
    assert failures.through_holder >= BAD_REQUESTS
    assert failures.through_local == (failures.through_holder if is_shared else 0)
    assert failures.has_worked

    requests.update("n2", {proxy.listener: proxy.local})
    requests.send_some()
    ((target, failures),) = requests.failures().items()
    assert target.node == "n2"
    assert not failures.has_worked


def test_an_address_that_has_never_answered_is_held_against_nobody(proxy: Proxy, requests: AddressRequests) -> None:
    proxy.fail_on(ADDRESS)
    requests.update("n3", {proxy.listener: proxy.local})
    requests.send_some()
    assert requests.failures() == {}
