"""The sentinels' datagrams, over real UDP sockets on loopback addresses and with a simulated clock."""

from __future__ import annotations

import hmac
import json
import select
import socket
from collections.abc import Iterator

import pytest

from quorate.agents.common.engine import Confirmation, Request
from quorate.agents.sentinel.decide.reports import (
    NOT_READY,
    READY,
    UNKNOWN,
    EscalationStep,
    InstanceReport,
    Lateness,
    MajorityFinding,
    Member,
    NodeReport,
    Penalty,
    ReadinessVerdict,
    StandIn,
    Target,
)
from quorate.agents.sentinel.observe.datagrams import MAX_REASON, Datagram, Stamp, decode, encode
from quorate.agents.sentinel.observe.exchange import (
    COROSYNC_CONF,
    COROSYNC_KEY,
    LIFETIME,
    MAX_BATCH,
    Exchange,
    read_key,
)
from tests.support.fake_host import FakeClock, FakeHost

KEY = b"corosync"
PEERS = {"n1": "127.0.0.1", "n2": "127.0.0.2"}
GOOD = NodeReport(instances={"db": InstanceReport("galera", ReadinessVerdict(READY), ready_at=999.0)})
BAD = NodeReport(
    instances={"db": InstanceReport("galera", ReadinessVerdict(NOT_READY, "hung", is_broken=True), withdrawn=True)}
)
VOTE = MajorityFinding(
    node="n3", service="galera", step=EscalationStep.CUT_OFF, cause="plain", evidence="slow", witnesses=("n1",)
)


class Pair:
    """The exchanges of n1, which receives, and n2."""

    def __init__(self) -> None:
        self.clock = FakeClock()
        self.n1 = Exchange(self.clock, KEY, node="n1", peers=PEERS, port=0)
        self.address = self.n1.socket.getsockname()
        self.n2 = Exchange(self.clock, KEY, node="n2", peers={"unreachable": "::1", **PEERS}, port=self.address[1])
        # It must know the port in order to send.
        self.restart_n1()
        self.greet()

    def restart_n1(self) -> None:
        self.n1.socket.close()
        self.n1 = Exchange(self.clock, KEY, node="n1", peers=PEERS, port=self.address[1])

    def greet(self) -> Datagram:
        """Send a datagram from n1 to n2, and keep its stamp as the echo."""
        self.n1.send(GOOD)
        assert select.select([self.n2.socket], [], [], 60)[0]
        sent = decode(KEY, self.n2.socket.recv(65535, socket.MSG_PEEK), 0)
        self.n2.receive()
        self.echo = sent.stamp
        return sent

    def datagram(self, report: NodeReport, *, key: bytes = KEY, node: str = "n2") -> bytes:
        now = self.clock.monotonic()
        datagram = Datagram(
            node=node,
            stamp=Stamp("run", now),
            echoes={"n1": self.echo},
            report=report,
        )
        return encode(key, datagram, now)

    def deliver(self, *datagrams: bytes) -> dict[str, NodeReport]:
        for datagram in datagrams:
            self.n2.socket.sendto(datagram, self.address)
        assert select.select([self.n1.socket], [], [], 60)[0]
        self.n1.receive()
        return self.n1.reports()


@pytest.fixture
def pair() -> Iterator[Pair]:
    created = Pair()
    yield created
    created.n1.socket.close()
    created.n2.socket.close()


def signed(body: str) -> bytes:
    return hmac.digest(hmac.digest(KEY, b"quorate readiness", "sha256"), body.encode(), "sha256") + body.encode()


def test_reports_arrive_despite_an_unreachable_peer_and_expire(pair: Pair) -> None:
    pair.n2.send(BAD)
    assert pair.deliver() == {"n2": BAD}
    pair.clock.sleep(LIFETIME)
    assert pair.n1.reports() == {"n2": BAD}
    pair.clock.sleep(0.1)
    assert pair.n1.reports() == {}


def test_time_of_a_success_is_converted_to_the_receivers_clock(pair: Pair) -> None:
    report = NodeReport(instances={"db": InstanceReport("galera", ready_at=pair.clock.monotonic() - 1)})
    assert decode(KEY, pair.datagram(report), 70.0).report.instances["db"].ready_at == 69.0


def test_long_reason_is_shortened(pair: Pair) -> None:
    datagram = pair.datagram(
        NodeReport(instances={"db": InstanceReport("galera", ReadinessVerdict(NOT_READY, "x" * 99999))})
    )
    assert decode(KEY, datagram, 0).report.instances["db"].verdict.reason == "x" * MAX_REASON


def test_evidence_and_votes_arrive_unchanged(pair: Pair) -> None:
    now = pair.clock.monotonic()
    confirmation = Confirmation(is_current=True, identity="uuid", task="is a donor", clients_wait=True, detail="A lock")
    member = Member(
        nodes=("n1", "n2"), since=900.0, client_service="sql", test_queue="q", clients=7, confirmation=confirmation
    )
    report = NodeReport(
        instances={"db": InstanceReport("galera", port=3306, writer="n1", scheme="https", member=member)},
        lateness={Target("n3", "galera", Request.CAUSAL_READ, "192.0.2.10"): Lateness(1.5, True, 0.5)},
        hears=frozenset({"n1"}),
        restriction="maintenance",
        votes=(VOTE,),
        penalties=(Penalty(finding=VOTE, length=60.0, until=now + 30, confirmed_at=now),),
        blocks=frozenset({"galera"}),
        pardons=frozenset({"rabbitmq"}),
        holds=frozenset({"192.0.2.10"}),
        stand_ins={"192.0.2.11": StandIn(node="n2", holder="n1")},
        connected=frozenset({1, 2}),
    )
    pair.n2.send(report)
    assert pair.deliver() == {"n2": report}


def test_forged_foreign_and_old_datagrams_are_ignored(pair: Pair) -> None:
    for datagram in (
        pair.datagram(BAD, key=b"guessed"),
        pair.datagram(GOOD)[:32] + pair.datagram(BAD)[32:],
        pair.datagram(BAD)[32:],
        pair.datagram(BAD, node="n1"),
        pair.datagram(BAD, node="unknown-node"),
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


def test_late_datagram_is_ignored(pair: Pair) -> None:
    late = pair.datagram(BAD)
    pair.clock.sleep(LIFETIME + 1)
    assert pair.deliver(late) == {}
    pair.greet()
    assert pair.deliver(pair.datagram(BAD)) == {"n2": BAD}


def test_outdated_datagram_is_the_last_word_of_a_slow_peer_but_is_not_current(pair: Pair) -> None:
    old = pair.datagram(GOOD)
    pair.deliver(old)
    pair.clock.sleep(LIFETIME + 1)
    assert pair.deliver(pair.datagram(BAD)) == {}
    last = pair.n1.last_received(0)["n2"]
    assert last.datagram.report == BAD
    pair.clock.sleep(LIFETIME + 1)
    pair.deliver(old)
    assert pair.n1.last_received(LIFETIME + 1) == {"n2": last}


def test_restarted_sentinel_is_heard_at_once(pair: Pair) -> None:
    pair.deliver(pair.datagram(GOOD))
    pair.clock.sleep(LIFETIME - 1)
    pair.n2.send(BAD)
    assert pair.deliver() == {"n2": BAD}


def test_datagram_for_an_earlier_sentinel_is_ignored(pair: Pair) -> None:
    pair.restart_n1()
    assert pair.deliver(pair.datagram(BAD)) == {}


def test_replay_does_not_spoil_the_echo(pair: Pair) -> None:
    old = pair.datagram(BAD)
    pair.clock.sleep(1)
    pair.deliver(pair.datagram(GOOD))
    pair.deliver(old)
    assert pair.greet().echoes["n2"].time == pair.clock.monotonic()


def test_version_0_4_is_heard_and_recognised() -> None:
    instance = ["galera", READY, "", "", False, 0.5, 0, "", True, [["n1", "n2", "n3"], 60.0, 0.01, False, None]]
    body = {
        "node": "n2",
        "time": 1.8e9,
        "stamp": ["run", 7.0],
        "echoes": {},
        "instances": {"db": instance},
        "hears": [],
        "connected": [],
        "restriction": "",
        "votes": [{"node": "n3", "step": "stop"}],
    }
    report = decode(KEY, signed(json.dumps(body)), 100).report
    assert report.instances == {"db": InstanceReport("galera", ReadinessVerdict(READY), ready_at=99.5)}
    assert not report.votes
    assert report.is_older_version


def test_datagram_is_compressed_only_for_a_peer_that_can_read_it(pair: Pair) -> None:
    def sent_to_n2() -> bytes:
        pair.n1.send(report)
        assert select.select([pair.n2.socket], [], [], 60)[0]
        return pair.n2.socket.recv(65535)

    services = ("galera", "rabbitmq", "memcached", "keystone", "nova-api", "glance-api", "neutron-api", "dashboard")
    report = NodeReport(
        instances={name: InstanceReport(name, ReadinessVerdict(READY)) for name in services},
        lateness={Target(node, name): Lateness() for node in ("n2", "n3", "n4", "n5") for name in services},
    )
    assert len(sent_to_n2()) > 1500
    pair.deliver(pair.datagram(GOOD))
    compressed = sent_to_n2()
    assert len(compressed) < 1200
    assert decode(KEY, compressed, 0).report == report


def test_version_0_4_gets_no_step_that_it_would_discard(pair: Pair) -> None:
    pair.n1.send(NodeReport(instances=GOOD.instances, votes=(VOTE,)))
    assert select.select([pair.n2.socket], [], [], 60)[0]
    message = json.loads(pair.n2.socket.recv(65535)[32:])
    assert (message["votes"], message["time"]) == ([], 0)
    assert message["instances"]["db"][8:10] == [False, None]


@pytest.mark.parametrize(
    "body",
    [
        "",
        "[]",
        "[" * 5000,
        '{"node": "n2", "time": 0}',
        '{"node": "n2", "stamp": null, "instances": {}}',
        '{"node": "n2", "stamp": ["run", NaN], "instances": {}}',
        '{"node": "n2", "stamp": ["run", ' + "9" * 400 + '], "instances": {}}',
        '{"node": "n2", "stamp": ["run", 0], "instances": []}',
        '{"node": "n2", "stamp": ["run", 0], "instances": {"db": ["galera"]}}',
        '{"node": "n2", "stamp": ["run", 0], "instances": {"db": ["galera", "ready", "", "", false, "soon"]}}',
    ],
    ids=range(10),
)
def test_malformed_datagram_does_not_stop_the_sentinel(pair: Pair, body: str) -> None:
    """Anyone can sign one if Corosync has no key."""
    assert pair.deliver(signed(body)) == {}
    assert pair.deliver(pair.datagram(GOOD)) == {"n2": GOOD}


def test_later_version_may_add_fields_and_states() -> None:
    instance = ["galera", "new", "", "", False, None, 0, 7, False, None, "", None, "new"]
    required = {"hears": [], "connected": [], "restriction": ""}
    body = json.dumps({"node": "n2", "stamp": ["run", 0, "new"], "new": 1, "instances": {"db": instance}, **required})
    assert decode(KEY, signed(body), 0).report.instances == {
        "db": InstanceReport("galera", ReadinessVerdict(UNKNOWN), writer=None)
    }


def test_flood_is_read_in_batches(pair: Pair) -> None:
    assert pair.deliver(*[b"junk"] * MAX_BATCH, pair.datagram(GOOD)) == {}
    while not pair.deliver():
        pass


def test_port_in_use_raises(pair: Pair) -> None:
    with pytest.raises(OSError, match="in use"):
        Exchange(pair.clock, KEY, node="n1", peers=PEERS, port=pair.address[1])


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


def test_stamp_of_a_silent_peer_is_kept_and_no_replay_replaces_it(pair: Pair) -> None:
    recorded = pair.datagram(GOOD)
    pair.n2.send(GOOD)
    stamp = pair.n2.own_stamp()
    pair.deliver()
    pair.clock.sleep(10 * LIFETIME)
    pair.n1.forget("n2")
    pair.deliver(recorded)
    assert pair.n1.stamps() == {"n1": pair.n1.own_stamp(), "n2": stamp}
