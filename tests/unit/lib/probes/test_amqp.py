"""The AMQP client, against a broker that uses pika's codec."""

from __future__ import annotations

import pytest
from pika import frame, spec

from quorate.lib.probes import amqp
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.system.deadline import Deadline
from tests.support.fake_amqp import REPLIES, FakeAmqpBroker
from tests.support.fake_host import FakeHost

ENDPOINT = ("127.0.0.1", 5672)
DELIVERY = [*REPLIES[spec.Basic.Publish], *REPLIES[spec.Basic.Get]]


class Client:
    def __init__(self) -> None:
        self.host = FakeHost()
        self.broker = FakeAmqpBroker(self.host)

    def deadline(self) -> Deadline:
        return Deadline(self.host.clock, 2)

    def connect(self) -> amqp.Session:
        return amqp.Session(self.host, ENDPOINT, amqp.Login("probe", "sésame", "/nova"), "q", self.deadline())


@pytest.fixture
def client() -> Client:
    return Client()


def test_persistent_messages_go_through_an_exclusive_queue_with_confirms(client: Client) -> None:
    session, broker = client.connect(), client.broker
    session.round_trip(client.deadline())
    session.round_trip(client.deadline())
    session.close(client.deadline())
    start, *rest = broker.received
    assert (start.mechanism, start.response) == ("PLAIN", "\0probe\0sésame".encode())
    assert start.client_properties["capabilities"] == {"authentication_failure_close": True, "connection.blocked": True}
    message = [
        spec.Basic.Publish(routing_key="q"),
        spec.BasicProperties(delivery_mode=2),
        b".",
        spec.Basic.Get(queue="q", no_ack=True),
    ]
    assert rest == [
        spec.Connection.TuneOk(2047, 131072, 0),
        spec.Connection.Open("/nova"),
        spec.Channel.Open(),
        spec.Confirm.Select(),
        spec.Queue.Declare(queue="q", exclusive=True, arguments={"x-queue-type": "classic"}),
        *message,
        *message,
        spec.Connection.Close(200, "", 0, 0),
    ]
    assert broker.connections[0].closed


@pytest.mark.parametrize(
    ("refused", "close"), [(spec.Connection.Open, spec.Connection.Close), (spec.Queue.Declare, spec.Channel.Close)]
)
def test_refusal_has_the_code_and_method(client: Client, refused: type, close: type) -> None:
    client.broker.instead[refused] = [close(403, "ACCESS_REFUSED", 50, 10)]
    with pytest.raises(amqp.Closed) as caught:
        client.connect().round_trip(client.deadline())
    assert (caught.value.code, caught.value.method) == (403, (50, 10))
    assert caught.value.detail == "ACCESS_REFUSED (reply code 403)"
    assert client.broker.connections[0].closed == (refused is spec.Connection.Open)


@pytest.mark.parametrize(
    ("method", "reply"), [(spec.Basic.Publish, spec.Basic.Nack(1)), (spec.Basic.Get, spec.Basic.GetEmpty())]
)
def test_rejected_or_lost_message_is_an_error(client: Client, method: type, reply: object) -> None:
    client.broker.instead[method] = [reply]
    with pytest.raises(HealthCheckError, match="rejected or lost"):
        client.connect().round_trip(client.deadline())


def test_message_without_a_confirm_times_out_and_is_not_sent_again(client: Client) -> None:
    session = client.connect()
    client.broker.instead[spec.Basic.Publish] = [frame.Heartbeat()]
    for _ in range(2):
        with pytest.raises(HealthCheckError) as caught:
            session.round_trip(client.deadline())
        assert caught.value.timed_out
    client.broker.connections[0].reply(spec.Basic.Ack(1))
    session.round_trip(client.deadline())
    assert len(client.broker.all(spec.Basic.Publish)) == 1


def test_alarm_lasts_until_the_broker_unblocks(client: Client) -> None:
    session = client.connect()
    client.broker.instead = {spec.Basic.Publish: [spec.Connection.Blocked("low on disk")], spec.Basic.Get: []}
    for _ in range(2):
        with pytest.raises(amqp.Blocked, match=r"alarm: low on disk$"):
            session.round_trip(client.deadline())
    client.broker.connections[0].reply(spec.Connection.Unblocked(), *DELIVERY)
    session.round_trip(client.deadline())


def test_silent_broker_cannot_prevent_the_close(client: Client) -> None:
    client.broker.instead[spec.Connection.Close] = []
    client.connect().close(client.deadline())
    assert client.broker.connections[0].closed


@pytest.mark.parametrize("reply", [b"HTTP/1.1 400 Bad Request\r\n\r\n", b"AMQP\0\0\x09\x01", b"\x01\0\0\0", bytes(64)])
def test_another_protocol_is_an_error(client: Client, reply: bytes) -> None:
    client.host.serve(ENDPOINT, reply, closes=True)
    with pytest.raises(HealthCheckError):
        client.connect()
