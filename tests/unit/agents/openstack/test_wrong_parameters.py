"""A server that answers is alive: a wrong parameter of its check is reported, and stops nothing."""

from __future__ import annotations

import pytest

from quorate.admin.node.status.instance_check import check_instance
from quorate.agents.network.haproxy import Haproxy
from quorate.agents.openstack.keystone import KeystoneApi
from quorate.agents.sentinel.decide.reports import NOT_READY, UNKNOWN
from quorate.agents.sentinel.observe.readiness_checks import assess
from quorate.lib.ocf.params import Params
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS
from tests.support.calling import context, run_action
from tests.support.fake_host import FakeHost, FakeSocket
from tests.support.openstack_node import Machine


class KeystoneSocket(FakeSocket):
    """Answers according to the request. Like uWSGI, it waits for the end of a TLS handshake's "request line"."""

    def sendall(self, data: bytes, /) -> None:
        if b" HTTP/1.0" not in data:
            return
        statuses = {b"/v3": 200, b"/v3/auth/tokens": 401, b"/disabled": 503, b"/private": 403}
        status = 400 if b"Host: wrong" in data else statuses.get(data.split()[1], 404)
        body = {200: b'{"version": {}}', 401: b'{"error": {}}'}.get(status, b"")
        self._pending = b"HTTP/1.0 %d X\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body)


@pytest.fixture
def node() -> Machine:
    node = Machine(KeystoneApi)
    host = node.host
    host.files.put(node.config, "", 0o640)
    host.files.directories.add("/etc/keystone/fernet-keys")
    host.files.put("/etc/keystone/fernet-keys/0")
    host.on_spawn = lambda _: host.sockets.update({node.port: lambda: KeystoneSocket(host.clock, [])})
    return node


def agent(node: Machine, given: dict[str, str]) -> KeystoneApi:
    return KeystoneApi(context(node.host, "status"), Params(KeystoneApi.parameters, given, lenient=True))


@pytest.mark.parametrize(
    "given",
    [
        *({"probe_path": path} for path in ("/helthcheck", "/disabled", "/private", "v3", "/a b")),
        {"host_header": "wrong"},
        {"host_header": "a\r\nX: y"},
        {"host_header": "wrong", "probe_path": "/helthcheck"},
        {"tls": "true"},
        {"ca_file": "/none"},
    ],
    ids=str,
)
def test_a_wrong_parameter_is_named_and_stops_nothing(node: Machine, given: dict[str, str]) -> None:
    assert run_action(KeystoneApi, node.host, "start", given) == (SUCCESS, "")
    rc, reason = run_action(KeystoneApi, node.host, "monitor", given)
    assert rc == DEGRADED
    watched = agent(node, given)
    assert watched.sentinel_check(watched.deadline) == ""
    check = check_instance(agent(node, given))
    assert check.answers
    assert all(name in reason and name in check.problem for name in given)


def test_a_mistyped_path_withdraws_nothing(node: Machine) -> None:
    node.act("start")
    verdict = assess(agent(node, {"probe_path": "/helthcheck"}))
    assert verdict.state == UNKNOWN
    assert "probe_path" in verdict.reason


def test_status_names_a_value_that_was_replaced_by_the_default(node: Machine) -> None:
    node.act("start")
    assert "check_timeout" in check_instance(agent(node, {"check_timeout": "soon"})).problem


def test_a_server_that_refuses_every_request_is_alive_but_not_ready(node: Machine) -> None:
    node.act("start")
    node.host.serve(node.port, b"HTTP/1.0 403 Forbidden\r\n\r\n", closes=True)
    assert node.act("monitor")[0] == DEGRADED
    assert assess(agent(node, {})).state == NOT_READY


def test_a_parameter_does_not_exempt_an_application_that_has_failed(node: Machine) -> None:
    node.act("start")
    node.host.serve(node.port, b"HTTP/1.0 500 Error\r\n\r\n", closes=True)
    rc, reason = node.act("monitor", probe_path="/healthcheck")
    assert rc == DEGRADED
    assert "HTTP status 500" in reason
    assert "Parameter" not in reason


def test_a_mistyped_socket_does_not_stop_haproxy() -> None:
    host = FakeHost()
    given = {"socket": "/run/haproxy/admn.sock"}
    host.files.put("/usr/sbin/haproxy", mode=0o755)
    host.files.put("/etc/haproxy/haproxy.cfg", "global\n  stats socket /run/haproxy/admin.sock level admin\n")
    host.on_spawn = lambda _: host.serve("/run/haproxy/admin.sock", b"admin\n\n", closes=True)
    assert run_action(Haproxy, host, "start", given) == (SUCCESS, "")
    rc, reason = run_action(Haproxy, host, "monitor", given)
    assert rc == DEGRADED
    assert "Parameter socket" in reason
    host.sockets.clear()
    assert run_action(Haproxy, host, "monitor", given)[0] == ERR_GENERIC
