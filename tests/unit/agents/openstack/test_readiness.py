"""The readiness checks of the APIs and the dashboard. tests/lab/test_incidents.py uses the real services."""

from __future__ import annotations

import json
import re

import pytest

from quorate.agents.openstack.dashboard import Dashboard
from quorate.agents.openstack.keystone import OWN_PADDING, KeystoneApi
from quorate.agents.openstack.nova_api import NovaApi
from quorate.agents.openstack.service_token import RENEW_AFTER, RETRY_AFTER_ERROR, RETRY_AFTER_REFUSAL, ServiceToken
from quorate.agents.sentinel.decide.reports import NOT_READY, READY, UNKNOWN
from quorate.agents.sentinel.observe.readiness_checks import assess
from quorate.lib.ocf.params import Params
from quorate.lib.ocf.readiness import ACTION
from quorate.lib.rc import DEGRADED, SUCCESS, OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from quorate.lib.system.listeners import ListeningSocket
from tests.support.calling import context, run_action
from tests.support.fake_host import HTTP_OK, FakeCluster, FakeHost, FakeSocket
from tests.support.openstack_node import Machine

KEYSTONE = ("192.0.2.10", 5000)
ACCOUNT = (
    "[keystone_authtoken]\nauth_url = http://192.0.2.10:5000/v3/\nusername = nova\npassword = ses$$ame\n"
    "project_name = service\nuser_domain_name = Services\n"
)
ISSUED = (
    b"HTTP/1.0 201 Created\r\nX-Subject-Token: valid\r\n\r\n"
    b'{"token": {"issued_at": "2020-01-01T00:00:00.000000Z", "expires_at": "2020-01-01T01:00:00.000000Z"}}'
)
REJECTED = b'HTTP/1.0 401 Unauthorized\r\nWWW-Authenticate: Keystone uri="http://cloud"\r\n\r\n'
UNAVAILABLE = b"HTTP/1.0 503 Unavailable\r\n\r\n"


class Nova(Machine):
    """A running API. It gives the answer *authenticated* to a request with a token."""

    def __init__(self) -> None:
        super().__init__(NovaApi, FakeHost("n1", FakeCluster(("n1", "n2"))))
        assert self.act("start") == (SUCCESS, "")
        self.authenticated = HTTP_OK
        self.tokens: list[bytes] = []
        self.host.files.put(self.config, ACCOUNT, 0o640)
        self.host.serve(KEYSTONE, ISSUED, closes=True)
        self.host.sockets[self.port] = lambda: Api(self)
        self.checked = NovaApi(context(self.host, ACTION), Params(NovaApi.parameters, {}))

    def logins(self) -> int:
        return self.host.connections.count(KEYSTONE)


class Api(FakeSocket):
    def __init__(self, nova: Nova) -> None:
        super().__init__(nova.host.clock, [])
        self._nova = nova

    def sendall(self, data: bytes, /) -> None:
        nova = self._nova
        tokens = re.findall(rb"X-Auth-Token: (\S+)", data)
        nova.tokens += tokens
        self._pending = nova.authenticated if tokens else HTTP_OK
        self._closes = bool(self._pending)


@pytest.fixture
def nova() -> Nova:
    return Nova()


def test_token_is_exchanged_every_minute_and_replaced_before_it_expires(nova: Nova) -> None:
    for pause in (0, 5, RENEW_AFTER, 3000):
        nova.host.clock.sleep(pause)
        assert assess(nova.checked).state == READY
    sent = b"".join(connection.sent for connection in nova.host.opened)
    assert re.findall(rb'"methods": \["(\w+)', sent) == [b"password", b"token", b"password"]
    assert nova.tokens == [b"valid"] * 4


@pytest.mark.parametrize(
    ("answer", "state"),
    [
        *((answer, NOT_READY) for answer in (UNAVAILABLE, REJECTED, b"", b"garbage\r\n\r\n")),
        (b"HTTP/1.0 404 Not Found\r\n\r\n", UNKNOWN),
        (b"HTTP/1.0 403 Forbidden\r\nX-Openstack-Request-Id: req-1\r\n\r\n", READY),
    ],
)
def test_answer_to_a_valid_token(nova: Nova, answer: bytes, state: str) -> None:
    nova.authenticated = answer
    verdict = assess(nova.checked)
    assert verdict.state == state
    assert not verdict.is_broken


def test_keystone_validates_the_token_of_another_check_and_needs_its_keys(nova: Nova) -> None:
    host = nova.host
    keystone = KeystoneApi(context(host, ACTION), Params(KeystoneApi.parameters, {"port": "5000"}))
    host.files.put("/etc/keystone/keystone.conf", "", 0o640)
    host.files.directories.add("/etc/keystone/fernet-keys")
    host.files.put("/etc/keystone/fernet-keys/0")
    host.sockets["127.0.0.1", 5000] = lambda: Api(nova)
    assert assess(keystone).state == READY
    assert nova.tokens == []
    assess(nova.checked)
    nova.authenticated = UNAVAILABLE
    assert assess(keystone).state == NOT_READY
    nova.authenticated = REJECTED
    nova.tokens = []
    assert [assess(keystone).state for _ in range(2)] == [READY] * 2
    # Each spelling is tried only once.
    assert nova.tokens == [f"valid{OWN_PADDING}".encode(), b"valid"]
    host.files.remove("/etc/keystone/fernet-keys/0")
    assert "no Fernet keys" in assess(keystone).reason


def test_dashboard_needs_the_keystone_in_its_settings() -> None:
    host = FakeHost()
    host.serve(("127.0.0.1", 80), HTTP_OK, closes=True)
    host.files.put("/etc/openstack-dashboard/local_settings.py", 'OPENSTACK_KEYSTONE_URL = "http://192.0.2.10:5000/v3"')
    dashboard = Dashboard(context(host, ACTION), Params(Dashboard.parameters, {}))
    assert assess(dashboard).state == NOT_READY
    host.serve(KEYSTONE)
    assert assess(dashboard).state == READY


@pytest.mark.parametrize("settings", ["", 'OPENSTACK_KEYSTONE_URL = os.environ["KEYSTONE"]'])
def test_dashboard_says_when_it_cannot_check_keystone(settings: str) -> None:
    host = FakeHost()
    host.serve(("127.0.0.1", 80), HTTP_OK, closes=True)
    host.files.put("/etc/openstack-dashboard/local_settings.py", settings)
    verdict = assess(Dashboard(context(host, ACTION), Params(Dashboard.parameters, {})))
    assert verdict.state == UNKNOWN
    assert "OPENSTACK_KEYSTONE_URL" in verdict.reason


def test_another_accounts_program_gets_no_request(nova: Nova) -> None:
    nova.host.listening[nova.port[1]] = [ListeningSocket(address="127.0.0.1", uid=1000, inode=1)]
    assert assess(nova.checked).state == NOT_READY
    assert nova.tokens == []


@pytest.mark.parametrize("peer", [REJECTED, b"HTTP/1.0 404 Not Found\r\n\r\n"], ids=["working", "404"])
def test_no_peer_can_make_an_api_stop(nova: Nova, peer: bytes) -> None:
    """Regression: another web server on a peer made every instance fail while Keystone was down, and stay stopped."""
    host = nova.host
    nova.authenticated = UNAVAILABLE
    host.commands["crm_resource"] = Result(0, "n1\nn2\n", "")
    host.serve(("n2", nova.port[1]), peer, closes=True)
    host.on_spawn = lambda process: host.sockets.update({nova.port: lambda: Api(nova)})

    def act(action: str) -> int:
        return run_action(NovaApi, host, action, {}, depth=10, timeout=30, node="n1")[0]

    assert [act("monitor") for _ in range(3)] == [DEGRADED] * 3
    assert act("stop") == SUCCESS
    del host.sockets[nova.port]
    assert act("start") == SUCCESS
    assert ("n2", nova.port[1]) not in host.connections
    nova.authenticated = HTTP_OK
    assert act("monitor") == SUCCESS


# --- the service's token


@pytest.mark.parametrize(
    "config", [ACCOUNT, ACCOUNT.replace("]\n", "]\nauth_section = Login\n[login]\n")], ids=["direct", "auth_section"]
)
def test_token_is_requested_with_the_services_own_account(nova: Nova, config: str) -> None:
    nova.host.files.put(nova.config, config)
    assert ServiceToken(nova.host, nova.config).get(Deadline(nova.host.clock, 5)) == "valid"
    head, _, body = nova.host.opened[-1].sent.partition(b"\r\n\r\n")
    assert head.startswith(b"POST /v3/auth/tokens?nocatalog ")
    auth = json.loads(body)["auth"]
    assert auth["identity"]["password"]["user"] == {
        "name": "nova",
        "password": "ses$ame",
        "domain": {"name": "Services"},
    }
    assert auth["scope"] == {"project": {"name": "service", "domain": {"id": "default"}}}


@pytest.mark.parametrize(("answer", "delay"), [(REJECTED, RETRY_AFTER_REFUSAL), (UNAVAILABLE, RETRY_AFTER_ERROR)])
def test_failed_login_is_not_repeated_soon(nova: Nova, answer: bytes, delay: float) -> None:
    nova.host.serve(KEYSTONE, answer, closes=True)
    token = ServiceToken(nova.host, nova.config)
    clock = nova.host.clock
    for pause, logins in ((0, 1), (delay - 1, 1), (1, 2)):
        clock.sleep(pause)
        with pytest.raises(OcfError, match="fails for nova"):
            token.get(Deadline(clock, 5))
        assert nova.logins() == logins


@pytest.mark.parametrize(
    "config",
    [
        "",
        ACCOUNT.replace("password", "#"),
        ACCOUNT.replace(":5000", ":port"),
        ACCOUNT.replace("http:", "https:") + "cafile = /missing\n",
    ],
    ids=["empty", "no password", "invalid URL", "no CA file"],
)
def test_unusable_account_is_unknown(nova: Nova, config: str) -> None:
    nova.host.files.put(nova.config, config)
    assert assess(nova.checked).state == UNKNOWN
    nova.host.serve(nova.port)
    assert assess(nova.checked).state == NOT_READY


def test_cached_token_does_not_hide_that_keystone_is_out_of_reach(nova: Nova) -> None:
    assert assess(nova.checked).state == READY
    del nova.host.sockets[KEYSTONE]
    assert "Login to Keystone fails" in assess(nova.checked).reason


def test_cached_token_is_no_evidence_against_a_failing_peer(nova: Nova) -> None:
    assess(nova.checked)
    nova.host.serve(KEYSTONE, UNAVAILABLE, closes=True)
    assert assess(nova.checked).state == READY
    nova.checked.expire_cached_readiness()
    assert assess(nova.checked).state == NOT_READY


def test_password_goes_to_no_proxy_and_follows_no_redirect(nova: Nova, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", "http://192.0.2.66:3128")
    nova.host.serve(KEYSTONE, b"HTTP/1.0 307 Moved\r\nLocation: http://192.0.2.66/\r\n\r\n", closes=True)
    nova.host.connections.clear()
    with pytest.raises(OcfError, match="HTTP status 307"):
        ServiceToken(nova.host, nova.config).get(Deadline(nova.host.clock, 5))
    assert nova.host.connections == [KEYSTONE]


def test_trickling_keystone_cannot_extend_the_deadline(nova: Nova) -> None:
    clock = nova.host.clock

    class Trickle(FakeSocket):
        def recv(self, size: int, /) -> bytes:
            clock.sleep(0.5)
            return super().recv(1)

    nova.host.sockets[KEYSTONE] = lambda: Trickle(clock, [ISSUED])
    deadline = Deadline(clock, 5)
    with pytest.raises(OcfError, match="did not answer"):
        ServiceToken(nova.host, nova.config).get(deadline)
    assert clock.monotonic() == pytest.approx(deadline.end)


def test_revoked_token_is_replaced_with_the_password(nova: Nova) -> None:
    assess(nova.checked)
    answers = [REJECTED, ISSUED]
    nova.host.sockets[KEYSTONE] = lambda: FakeSocket(nova.host.clock, [answers.pop(0)], closes=True)
    nova.host.clock.sleep(RENEW_AFTER)
    assert assess(nova.checked).state == READY
    assert not answers


@pytest.mark.parametrize("body", [b"<html>", b"{}", b'{"token": {}}'])
def test_response_without_a_token_is_unverified(nova: Nova, body: bytes) -> None:
    nova.host.serve(KEYSTONE, b"HTTP/1.0 201 Created\r\n\r\n" + body, closes=True)
    assert "cannot log in" in assess(nova.checked).reason
