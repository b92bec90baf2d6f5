"""The sentinels' datagrams, over real UDP sockets on loopback addresses and with a simulated clock."""

from __future__ import annotations

import hmac
import select
from collections.abc import Iterator

import pytest

from quorate.agents.sentinel.decide.readiness import NOT_READY, READY, UNKNOWN, Report, Verdict
from quorate.agents.sentinel.observe.exchange import (
    COROSYNC_CONF,
    COROSYNC_KEY,
    LIFETIME,
    MAX_BATCH,
    MAX_CLOCK_OFFSET,
    MAX_REASON,
    Exchange,
    decode,
    encode,
    read_key,
)
from tests.support.fake_host import FakeClock, FakeHost

KEY = b"corosync"
PEERS = {"n1": "127.0.0.1", "n2": "127.0.0.2"}
GOOD = {"db": Report("galera", Verdict(READY), ready_at=999.0)}
BAD = {"db": Report("galera", Verdict(NOT_READY, "hung", "disk"), withdrawn=True)}


class Pair:
    """The exchanges of n1, which receives, and n2."""

    def __init__(self) -> None:
        self.clock = FakeClock()
        self.n1 = Exchange(self.clock, KEY, "n1", PEERS, 0)
        self.address = self.n1.socket.getsockname()
        self.n2 = Exchange(self.clock, KEY, "n2", {"unreachable": "::1", **PEERS}, self.address[1])

    def datagram(self, reports: dict[str, Report], *, key: bytes = KEY, node: str = "n2", offset: float = 0) -> bytes:
        return encode(key, node, reports, self.clock.monotonic(), self.clock.time() + offset)

    def deliver(self, *datagrams: bytes) -> dict[str, dict[str, Report]]:
        for datagram in datagrams:
            self.n2.socket.sendto(datagram, self.address)
        assert select.select([self.n1.socket], [], [], 60)[0]
        self.n1.receive()
        return self.n1.reports()


@pytest.fixture
def pair() -> Iterator[Pair]:
    created = Pair()
    with created.n1.socket, created.n2.socket:
        yield created


def signed(body: str) -> bytes:
    return hmac.digest(hmac.digest(KEY, b"quorate readiness", "sha256"), body.encode(), "sha256") + body.encode()


def test_reports_arrive_despite_an_unreachable_peer_and_expire(pair: Pair) -> None:
    pair.n2.send(BAD)
    assert pair.deliver() == {"n2": BAD}
    pair.clock.sleep(LIFETIME)
    assert pair.n1.reports() == {"n2": BAD}
    pair.clock.sleep(0.1)
    assert pair.n1.reports() == {}


def test_time_of_a_success_is_converted_to_the_receivers_clock() -> None:
    assert decode(KEY, encode(KEY, "n2", GOOD, 1000.0, 5.0), 70.0)[2]["db"].ready_at == 69.0


def test_long_reason_is_shortened() -> None:
    datagram = encode(KEY, "n2", {"db": Report("galera", Verdict(NOT_READY, "x" * 99999))}, 0, 0)
    assert decode(KEY, datagram, 0)[2]["db"].verdict.reason == "x" * MAX_REASON


def test_forged_foreign_and_old_datagrams_are_ignored(pair: Pair) -> None:
    for datagram in (
        pair.datagram(BAD, key=b"guessed"),
        pair.datagram(BAD).replace(b"hung", b"gnuh"),
        pair.datagram(BAD)[32:],
        pair.datagram(BAD, node="n1"),
        pair.datagram(BAD, node="stranger"),
        pair.datagram(BAD, offset=-MAX_CLOCK_OFFSET),
        pair.datagram(BAD, offset=MAX_CLOCK_OFFSET),
        b"",
    ):
        assert pair.deliver(datagram) == {}


def test_replay_neither_replaces_nor_prolongs_a_report(pair: Pair) -> None:
    old = pair.datagram(BAD)
    pair.clock.sleep(1)
    new = pair.datagram(GOOD)
    assert pair.deliver(new) == pair.deliver(old) == {"n2": GOOD}
    pair.clock.sleep(LIFETIME - 1)
    pair.deliver(new)
    pair.clock.sleep(2)
    assert pair.n1.reports() == {}


def test_peer_whose_clock_was_set_back_is_heard_again(pair: Pair) -> None:
    pair.deliver(pair.datagram(GOOD))
    pair.clock.sleep(LIFETIME + 1)
    assert pair.deliver(pair.datagram(BAD, offset=-60)) == {"n2": BAD}


@pytest.mark.parametrize(
    "body",
    [
        "",
        "[]",
        "[" * 5000,
        '{"node": "n2", "time": 0}',
        '{"node": "n2", "time": null, "instances": {}}',
        '{"node": "n2", "time": NaN, "instances": {}}',
        '{"node": "n2", "time": ' + "9" * 400 + ', "instances": {}}',
        '{"node": "n2", "time": 0, "instances": []}',
        '{"node": "n2", "time": 0, "instances": {"db": ["galera"]}}',
        '{"node": "n2", "time": 0, "instances": {"db": ["galera", "ready", "", "", false, "soon"]}}',
    ],
    ids=range(10),
)
def test_malformed_datagram_does_not_stop_the_sentinel(pair: Pair, body: str) -> None:
    """Anyone can sign one if Corosync has no key."""
    assert pair.deliver(signed(body)) == {}
    assert pair.deliver(pair.datagram(GOOD)) == {"n2": GOOD}


def test_later_version_may_add_fields_and_states() -> None:
    body = '{"node": "n2", "time": 0, "new": 1, "instances": {"db": ["galera", "new", "", "", false, null, 0, 7]}}'
    assert decode(KEY, signed(body), 0)[2] == {"db": Report("galera", Verdict(UNKNOWN), writer=None)}


def test_flood_is_read_in_batches(pair: Pair) -> None:
    assert pair.deliver(*[b"junk"] * MAX_BATCH, pair.datagram(GOOD)) == {}
    while not pair.deliver():
        pass


def test_port_in_use_raises(pair: Pair) -> None:
    with pytest.raises(OSError, match="in use"):
        Exchange(pair.clock, KEY, "n1", PEERS, pair.address[1])


@pytest.mark.parametrize(
    ("totem", "expected"),
    [
        ("# keyfile: /etc/cluster.key", b"default"),
        ("keyfile: /etc/cluster.key", b"elsewhere"),
        ("key: in line ", b"in line"),
        ("keyfile:/etc/cluster.key\n\tkey: in line", b"elsewhere"),
    ],
)
def test_key_is_the_one_that_corosync_uses(totem: str, expected: bytes) -> None:
    """Regression: with the option keyfile or key, the reports were signed with an empty key."""
    files = FakeHost().files
    files.put("/etc/cluster.key", "elsewhere")
    files.put(COROSYNC_KEY, "default")
    files.put(COROSYNC_CONF, f"totem {{\n\t{totem}\n}}\n")
    assert read_key(files) == expected


def test_missing_keyfile_is_not_an_empty_key() -> None:
    files = FakeHost().files
    assert read_key(files) == b""
    files.put(COROSYNC_CONF, "totem {\n keyfile: /etc/cluster.key\n}\n")
    with pytest.raises(FileNotFoundError):
        read_key(files)
