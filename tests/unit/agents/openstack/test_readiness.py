"""The readiness checks of the APIs and the dashboard. tests/lab/test_incidents.py uses the real services."""

from __future__ import annotations

import json
import re

import pytest

from quorate.agents.openstack.api import ApiService
from quorate.agents.openstack.dashboard import Dashboard
from quorate.agents.openstack.endpoint import Endpoint
from quorate.agents.openstack.keystone import Keystone
from quorate.agents.openstack.nova_api import NovaApi
from quorate.agents.openstack.service_token import RETRY_AFTER_ERROR, RETRY_AFTER_REFUSAL, ServiceToken
from quorate.agents.sentinel.readiness import NOT_READY, READY, UNKNOWN
from quorate.agents.sentinel.readiness_checks import assess
from quorate.lib.ocf.params import Params
from quorate.lib.ocf.readiness import ACTION, Unverified
from quorate.lib.rc import DEGRADED, SUCCESS, OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from quorate.lib.system.listeners import Listener
from tests.support.calling import context, run_action
from tests.support.fake_host import HTTP_OK, FakeCluster, FakeHost, FakeSocket
from tests.unit.agents.openstack.test_agents import Machine

KEYSTONE = ("192.0.2.10", 5000)
ACCOUNT = (
    "[keystone_authtoken]\nauth_url = http://192.0.2.10:5000/v3/\nusername = nova\npassword = ses$$ame\n"
    "project_name = service\nuser_domain_name = Services\n"
)
ISSUED = b"HTTP/1.0 201 Created\r\nX-Subject-Token: valid\r\n\r\n"
REJECTED = b'HTTP/1.0 401 Unauthorized\r\nWWW-Authenticate: Keystone uri="http://cloud"\r\n\r\n'
UNAVAILABLE = b"HTTP/1.0 503 Unavailable\r\n\r\n"


class Nova(Machine):
    """A running API. It gives the answer *anonymous* to an invalid token, and *authenticated* to a valid one."""

    def __init__(self) -> None:
        super().__init__(NovaApi, FakeHost("n1", FakeCluster(("n1", "n2"))))
        assert self.act("start") == (SUCCESS, "")
        self.anonymous, self.authenticated = REJECTED, HTTP_OK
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
        nova, tokens = self._nova, re.findall(rb"X-Auth-Token: (\S+)", data)
        nova.tokens += tokens
        self._pending = HTTP_OK if not tokens else nova.authenticated if tokens == [b"valid"] else nova.anonymous
        self._closes = bool(self._pending)


@pytest.fixture
def nova() -> Nova:
    return Nova()


def test_api_gets_a_token_that_no_cache_knows_and_then_a_valid_one(nova: Nova) -> None:
    assert [assess(nova.checked).state for _ in range(2)] == [READY] * 2
    first, valid, second, again = nova.tokens
    assert (first != second, valid, again, nova.logins()) == (True, b"valid", b"valid", 1)


@pytest.mark.parametrize("step", ["anonymous", "authenticated"])
@pytest.mark.parametrize("answer", [UNAVAILABLE, b"", b"garbage\r\n\r\n"], ids=["503", "timeout", "invalid"])
def test_api_without_keystone_or_its_database_is_not_ready(nova: Nova, step: str, answer: bytes) -> None:
    setattr(nova, step, answer)
    assert assess(nova.checked)[::2] == (NOT_READY, "")


def test_expired_token_is_replaced(nova: Nova) -> None:
    nova.authenticated = REJECTED
    assert assess(nova.checked).state == READY
    nova.host.clock.sleep(RETRY_AFTER_ERROR)
    assess(nova.checked)
    assert nova.logins() == 2


def test_another_web_server_is_unverified_and_gets_no_token(nova: Nova) -> None:
    nova.anonymous = b"HTTP/1.0 404 Not Found\r\n\r\n"
    assert (assess(nova.checked).state, nova.logins()) == (UNKNOWN, 0)


def test_another_accounts_program_gets_no_request(nova: Nova) -> None:
    nova.host.listening[nova.port[1]] = [Listener(address="127.0.0.1", uid=1000, inode=1)]
    assert (assess(nova.checked).state, nova.tokens) == (NOT_READY, [])


@pytest.mark.parametrize("peer", [REJECTED, b"HTTP/1.0 404 Not Found\r\n\r\n"], ids=["working", "404"])
def test_no_peer_can_make_an_api_stop(nova: Nova, peer: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    """Regression: another web server on a peer made every instance fail while Keystone was down, and stay stopped."""
    monkeypatch.setattr(ApiService, "_backend_problem", lambda self, **options: "")
    host, nova.anonymous = nova.host, UNAVAILABLE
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
    nova.anonymous = REJECTED
    assert act("monitor") == SUCCESS


@pytest.mark.parametrize(
    ("agent", "response", "expected"),
    [
        (NovaApi, b'401 Unauthorized\r\nWWW-Authenticate: Keystone uri="http://cloud"\r\n\r\n', None),
        (Keystone, b'404 Not Found\r\n\r\n{"error":{"code":404}}', None),
        (Dashboard, b'200 OK\r\n\r\n<form><input name="csrfmiddlewaretoken"></form>', None),
        (Dashboard, b"200 OK\r\n\r\ncsrfmiddlewaretoken Unable to establish connection to keystone</form>", OcfError),
        (NovaApi, b"401 Unauthorized\r\nWWW-Authenticate: Basic\r\n\r\n", Unverified),
        (Keystone, b"404 Not Found\r\n\r\n<h1>Error response</h1>", Unverified),
        (Dashboard, b"200 OK\r\n\r\nIt works!", Unverified),
    ],
)
def test_only_the_applications_own_answer_shows_that_it_works(
    agent: type[ApiService], response: bytes, expected: type | None
) -> None:
    host, endpoint, raised = FakeHost(), Endpoint("", 80, False, "", "/"), None
    host.serve(("127.0.0.1", 80), b"HTTP/1.0 " + response, closes=True)
    try:
        agent.client_requests[0].require_processed(host, "127.0.0.1", endpoint, Deadline(host.clock, 5))
    except OcfError as error:
        raised = type(error)
    assert raised is expected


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
    token, clock = ServiceToken(nova.host, nova.config), nova.host.clock
    for pause, logins in ((0, 1), (delay - 1, 1), (1, 2)):
        clock.sleep(pause)
        assert (token.get(Deadline(clock, 5)), nova.logins()) == ("", logins)


@pytest.mark.parametrize(
    "config",
    [
        "",
        ACCOUNT.replace("password", "#"),
        ACCOUNT.replace(":5000", ":port"),
        ACCOUNT.replace(":5000", ":9"),
        ACCOUNT.replace("http:", "https:") + "cafile = /missing\n",
    ],
    ids=["empty", "no password", "invalid URL", "refused", "no CA file"],
)
def test_unusable_account_gives_no_token(nova: Nova, config: str) -> None:
    nova.host.files.put(nova.config, config)
    assert ServiceToken(nova.host, nova.config).get(Deadline(nova.host.clock, 5)) == ""
