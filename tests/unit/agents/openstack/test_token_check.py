"""A Keystone is blamed for a rejected token only if the majority accepts it."""

from __future__ import annotations

import re
from collections.abc import Callable

import pytest

from quorate.agents.openstack import shared_tokens
from quorate.agents.openstack.keystone import KeystoneApi
from quorate.lib.ocf.params import Params
from quorate.lib.ocf.readiness import ACTION
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline
from tests.support.calling import context
from tests.support.fake_host import HTTP_OK, FakeClock, FakeCluster, FakeHost, FakeSocket

REJECTED = b"HTTP/1.0 401 Unauthorized\r\n\r\n"
SILENT = b""
Validator = Callable[[str], bytes]


def always(answer: bytes) -> Validator:
    return lambda token: answer


def only(*valid: str) -> Validator:
    return lambda token: HTTP_OK if token.rstrip("=") in valid else REJECTED


class Instance(FakeSocket):
    """A connection to a Keystone that answers a token as *validate* says."""

    def __init__(self, clock: FakeClock, validate: Validator) -> None:
        super().__init__(clock, [])
        self._validate = validate

    def sendall(self, data: bytes, /) -> None:
        token = re.search(rb"X-Subject-Token: (\S+)", data)
        self._pending = self._validate(token[1].decode()) if token else HTTP_OK
        self._closes = bool(self._pending)


class Cloud:
    """The readiness check on n1, its running peers, and the *token* that another API's check holds."""

    def __init__(self, own: Validator, *peers: Validator) -> None:
        cluster = FakeCluster(("n1", "n2", "n3"))
        params = Params(KeystoneApi.parameters, {"port": "5000"})
        self.host = FakeHost("n1", cluster)
        self.host.files.put("/etc/keystone/keystone.conf", "[token]\nprovider = jws\n", 0o640)
        self.serve("127.0.0.1", own)
        for node, validate in zip(("n2", "n3"), peers, strict=False):
            KeystoneApi(context(FakeHost(node, cluster), "monitor", node=node), params).on_running()
            self.serve(node, validate)
        self.token = "token"
        shared_tokens.register(self)
        self._keystone = KeystoneApi(context(self.host, ACTION), params)

    def fresh(self) -> str:
        return self.token

    def ca_file(self) -> str:
        return ""

    def serve(self, address: str, validate: Validator) -> None:
        self.host.sockets[address, 5000] = lambda: Instance(self.host.clock, validate)

    def problem(self) -> str:
        try:
            self._keystone.check_readiness(Deadline(self.host.clock, 1))
        except OcfError as error:
            return error.reason
        return ""


def test_keystone_that_alone_rejects_a_token_is_not_ready() -> None:
    assert "n2, n3 accept" in Cloud(always(REJECTED), always(HTTP_OK), always(HTTP_OK)).problem()


@pytest.mark.parametrize(
    "peers",
    [(REJECTED, REJECTED), (HTTP_OK, REJECTED), (HTTP_OK, SILENT), (HTTP_OK,)],
    ids=["revoked or foreign", "from a faulty peer", "hung peer", "one against one"],
)
def test_keystone_stays_ready_without_a_majority(peers: tuple[bytes, ...]) -> None:
    cloud = Cloud(always(REJECTED), *map(always, peers))
    assert cloud.problem() == ""
    assert ("n2", 5000) in cloud.host.connections


def test_healthy_keystone_asks_no_peer() -> None:
    cloud = Cloud(always(HTTP_OK), always(HTTP_OK), always(HTTP_OK))
    assert cloud.problem() == ""
    assert ("n2", 5000) not in cloud.host.connections


def test_neither_its_own_token_nor_a_silent_peer_returns_a_keystone_to_service() -> None:
    cloud = Cloud(only("own"), always(HTTP_OK), always(HTTP_OK))
    assert "n2, n3 accept" in cloud.problem()
    cloud.token = "own"
    cloud.serve("n3", always(SILENT))
    assert "n2, n3 accept" in cloud.problem()
    cloud.serve("127.0.0.1", always(HTTP_OK))
    assert cloud.problem() == ""


def test_an_old_token_does_not_return_a_keystone_that_rejects_the_new_one() -> None:
    cloud = Cloud(always(REJECTED), always(HTTP_OK), always(HTTP_OK))
    assert "n2, n3 accept" in cloud.problem()
    cloud.serve("127.0.0.1", only(cloud.token))
    cloud.token = "new"
    assert "n2, n3 accept" in cloud.problem()


def test_the_shared_cache_does_not_hide_that_a_keystone_rejects_tokens() -> None:
    cache = {"token"}

    def accept_and_cache(token: str) -> bytes:
        cache.add(token)
        return HTTP_OK

    cloud = Cloud(lambda token: HTTP_OK if token in cache else REJECTED, accept_and_cache, accept_and_cache)
    for _ in range(2):
        assert "n2, n3 accept" in cloud.problem()


def test_keystones_that_refuse_surplus_padding_get_the_token_as_it_is() -> None:
    shown = []

    def strict(token: str) -> bytes:
        shown.append(token)
        return HTTP_OK if token == "token" else REJECTED

    cloud = Cloud(strict, strict, strict)
    assert cloud.problem() == ""
    shown.clear()
    assert cloud.problem() == ""
    assert shown == ["token"]
    cloud.serve("127.0.0.1", always(REJECTED))
    assert "n2, n3 accept" in cloud.problem()
