"""What is measured, and the HTTP requests with the real HAProxy on loopback addresses."""

from __future__ import annotations

import shutil
import socket
import ssl
import subprocess
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from quorate.agents.common.engine import Engine, Request
from quorate.agents.sentinel.decide.reports import (
    NOT_READY,
    READY,
    InstanceReport,
    Member,
    NodeReport,
    ReadinessVerdict,
    Situation,
    Target,
)
from quorate.agents.sentinel.observe import plans
from quorate.agents.sentinel.observe.listeners import HttpListener, read_listeners
from quorate.agents.sentinel.observe.plans import Planner, http_requests
from quorate.lib.probes import http, tls
from quorate.lib.probes.haproxy import ask
from quorate.lib.probes.tcp import HealthCheckError, TlsVerificationError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost
from tests.support.waiting import until

HAPROXY = shutil.which("haproxy", path="/usr/sbin:/usr/bin")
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
        self.listener = HttpListener("api", (ADDRESS, self.port))

    def fail_on(self, address: str) -> None:
        assert not ask(RealHost(), self.socket, f"add acl {self.directory}/broken {address}", Deadline(time, 10))


@pytest.fixture
def proxy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Proxy]:
    if not HAPROXY:
        pytest.skip("needs haproxy")
    started = Proxy(tmp_path_factory.mktemp("proxy"))
    yield started
    started.process.kill()
    started.process.wait()


def test_only_named_listeners_are_tested_with_and_without_tls(proxy: Proxy) -> None:
    listeners = read_listeners(RealHost(), proxy.socket, Deadline(time, 10))
    assert listeners == [proxy.listener, HttpListener("api", ("127.0.0.11", proxy.port), has_tls=True)]
    for listener in listeners:
        with http_requests(RealHost(), listener, is_proxy=True, scale=50) as send:
            send(Deadline(time, 10))


@pytest.fixture
def resumed(monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """For each TLS handshake, whether it has resumed a session."""
    results = []
    handshake = ssl.SSLObject.do_handshake

    def record(channel: ssl.SSLObject) -> None:
        handshake(channel)
        results.append(channel.session_reused)

    monkeypatch.setattr(ssl.SSLObject, "do_handshake", record)
    return results


def test_only_the_first_request_makes_a_full_handshake(
    proxy: Proxy, resumed: list[bool], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(plans, "HTTP_INTERVAL", 0.0)
    listener = HttpListener("api", ("127.0.0.11", proxy.port), has_tls=True)
    with http_requests(RealHost(), listener, is_proxy=True, scale=50) as send:
        for _ in range(3):
            send(Deadline(time, 10))
    assert resumed == [False, True, True]


@pytest.mark.parametrize(("lifetime", "expected"), [(600.0, [False, True, True]), (0.0, [False, False, False])])
def test_health_checks_resume_a_session_until_it_expires(
    proxy: Proxy, resumed: list[bool], monkeypatch: pytest.MonkeyPatch, lifetime: float, expected: list[bool]
) -> None:
    monkeypatch.setattr(tls, "SESSION_LIFETIME", lifetime)
    for _ in range(3):
        http.request(RealHost(), ("127.0.0.11", proxy.port), "/", Deadline(time, 10), tls=tls.client_context())
    assert resumed == expected


def test_session_of_an_unverified_check_does_not_pass_a_verification(proxy: Proxy) -> None:
    request = partial(http.request, RealHost(), ("127.0.0.11", proxy.port), "/", Deadline(time, 10))
    request(tls=tls.client_context())
    with pytest.raises(TlsVerificationError):
        request(tls=ssl.create_default_context())


def test_proxy_without_a_server_fails_the_next_request_that_is_due(
    proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(plans, "HTTP_INTERVAL", 600.0)
    monkeypatch.setattr(plans, "HTTP_ALLOWANCE", 600.0)
    with http_requests(RealHost(), proxy.listener, is_proxy=True, scale=50) as send:
        send(Deadline(time, 10))
        proxy.fail_on(ADDRESS)
        send(Deadline(time, 10))
    with http_requests(RealHost(), proxy.listener, is_proxy=True, scale=50) as send:
        for _ in range(2):
            with pytest.raises(HealthCheckError, match="503"):
                send(Deadline(time, 10))


def test_connection_that_only_the_kernel_accepts_is_no_answer() -> None:
    with socket.create_server(("127.0.0.1", 0)) as hung:
        requests = http_requests(RealHost(), HttpListener("api", hung.getsockname()), is_proxy=True, scale=50)
        with requests as send, pytest.raises(HealthCheckError) as caught:
            send(Deadline(time, 0.05))
    assert caught.value.timed_out


@pytest.mark.skipif(not shutil.which("memcached"), reason="needs memcached")
def test_cache_gets_fill_a_packet_in_both_directions() -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        endpoint = free.getsockname()
    # A thread counts an answer after sending it, so a second thread could report the statistics before that.
    command = ["memcached", "--threads=1", "-u", "nobody", "-l", endpoint[0], "-p", str(endpoint[1])]
    with subprocess.Popen(command) as memcached:
        try:
            until(lambda: is_listening(endpoint), 20)
            with plans.cache_gets(RealHost(), endpoint, Deadline(time, 10)) as send:
                send(Deadline(time, 10))
                send(Deadline(time, 10))
            with socket.create_connection(endpoint) as connection, connection.makefile() as lines:
                connection.sendall(b"stats\r\nquit\r\n")
                statistics = dict(line.split()[1:3] for line in lines if line.startswith("STAT"))
        finally:
            memcached.kill()
    assert int(statistics["bytes_read"]) > 2 * 1500
    assert int(statistics["bytes_written"]) > 2 * 1500


def is_listening(endpoint: tuple[str, int]) -> bool:
    with socket.socket() as connection:
        return connection.connect_ex(endpoint) == 0


class OneProbe(Engine):
    def probes(self, peer: object) -> dict:
        return {Request.PLAIN: peer}


PEER = {"n2": "192.0.2.2"}


def report(state: str = READY) -> NodeReport:
    database = InstanceReport("galera", ReadinessVerdict(state), member=Member(nodes=("n1", "n2"), since=0.0))
    return NodeReport(
        instances={"db": database, "api": InstanceReport("keystone", ReadinessVerdict(state), port=5000, scheme="http")}
    )


@pytest.mark.parametrize(
    ("current", "silent", "expected"),
    [
        ({"n2": report()}, {}, [True, True]),
        ({"n2": report(NOT_READY)}, {}, [False, False]),
        ({"n2": NodeReport(instances={})}, {}, []),
        ({}, {"n2": report()}, [False, False]),
        ({}, {"n2": NodeReport(instances={})}, [False, False]),
        ({}, {}, [False, False]),
    ],
    ids=["ready", "not ready", "stopped", "silent", "stopped sentinel", "no sentinel"],
)
def test_peer_is_measured_without_its_sentinel_but_only_its_report_makes_a_refusal_count(
    current: dict[str, NodeReport], silent: dict[str, NodeReport], expected: list[bool]
) -> None:
    situation = Situation(now=0.0, node="n1", nodes=("n1", "n2"), reports={"n1": report(), **current}, silent=silent)
    engines = {"galera": OneProbe(nodes=("n1", "n2"))}
    made = dict(Planner(RealHost(), 1).for_members(situation, PEER, engines, stopped={}, expects_answers=True))
    assert list(made) == [Target("n2", "galera"), Target("n2", "keystone")][: len(expected)]
    assert [plan.is_expected for plan in made.values()] == expected


def test_a_node_without_its_member_still_measures_what_its_services_need_from_the_peers():
    class TwoProbes(Engine):
        def probes(self, peer):
            return dict.fromkeys((Request.PLAIN, Request.CAUSAL_READ), print)

    situation = Situation(now=0.0, node="n1", nodes=("n1", "n2"), reports={"n1": report(), "n2": report()})
    stopped = {"galera": TwoProbes(nodes=("n1", "n2"))}
    made = dict(Planner(RealHost(), 1).for_members(situation, PEER, {}, stopped=stopped, expects_answers=True))
    assert list(made) == [Target("n2", "galera", Request.PLAIN), Target("n2", "keystone")]


def test_a_node_without_its_member_does_not_probe_a_port_that_a_ban_blocks():
    engine = OneProbe(nodes=("n1", "n2"))
    engine.probes_as_client = lambda: False
    situation = Situation(now=0.0, node="n1", nodes=("n1", "n2"), reports={"n1": report(), "n2": report()})
    made = Planner(RealHost(), 1).for_members(situation, PEER, {}, stopped={"galera": engine}, expects_answers=True)
    assert list(dict(made)) == [Target("n2", "keystone")]
