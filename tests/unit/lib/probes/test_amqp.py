"""Test messages and their deadlines, with pika and a fake broker."""

from __future__ import annotations

from contextlib import ExitStack, suppress

import pytest
from pika import frame, spec
from pika.amqp_object import Method

from quorate.lib.probes import amqp
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.system.deadline import Deadline
from tests.support.fake_amqp import REPLIES, RETURNED, FakeAmqpBroker
from tests.support.fake_host import FakeHost

ENDPOINT = ("127.0.0.1", 5672)
DELIVERY = [*REPLIES[spec.Basic.Publish], *REPLIES[spec.Basic.Get]]


class Client:
    def __init__(self) -> None:
        self.host = FakeHost()
        self.broker = FakeAmqpBroker(self.host)

    def deadline(self) -> Deadline:
        return Deadline(self.host.clock, 2)

    def connect(self, kind: amqp.QueueType = amqp.QueueType.EXCLUSIVE) -> amqp.AmqpSession:
        login = amqp.Login("probe", "sésame", "/nova")
        return amqp.AmqpSession(
            self.host, ENDPOINT, login, queue="q", deadline=self.deadline(), choose_type=lambda _: kind
        )


@pytest.fixture
def client() -> Client:
    return Client()


def test_persistent_messages_go_through_an_exclusive_queue_with_confirms(client: Client) -> None:
    session, broker = client.connect(), client.broker
    session.round_trip(client.deadline())
    session.round_trip(client.deadline())
    session.close(client.deadline())
    start, *rest = broker.received
    assert start.mechanism == "PLAIN"
    assert start.response == "\0probe\0sésame".encode()
    assert start.client_properties["connection_name"] == "quorate readiness"
    message = [
        spec.Basic.Publish(routing_key="q"),
        spec.BasicProperties(delivery_mode=2),
        b".",
        spec.Basic.Get(queue="q", no_ack=True),
    ]
    assert rest == [
        spec.Connection.TuneOk(2047, 131072, 0),
        spec.Connection.Open("/nova", insist=True),
        spec.Channel.Open(),
        spec.Confirm.Select(nowait=True),
        spec.Queue.Declare(queue="q", exclusive=True, arguments={"x-queue-type": "classic"}),
        *message,
        *message,
        spec.Channel.Close(200, "Normal shutdown", 0, 0),
        spec.Connection.Close(200, "Normal shutdown", 0, 0),
    ]
    assert broker.connections[0].closed


def test_route_is_declared_from_the_queue_backwards_and_outlasts_the_session(client: Client) -> None:
    session = client.connect(amqp.QueueType.QUORUM)
    session.round_trip(client.deadline())
    session.close(client.deadline())

    def exchange(kind: str) -> spec.Exchange.Declare:
        arguments = {"alternate-exchange": f"q.{kind}"}
        return spec.Exchange.Declare(0, f"q.{kind}", kind, auto_delete=True, nowait=True, arguments=arguments)

    assert client.broker.received[5:-2] == [
        spec.Exchange.Declare(exchange="amq.topic", passive=True, nowait=True, arguments={}),
        spec.Queue.Declare(queue="q", durable=True, arguments={"x-queue-type": "quorum", "x-expires": 120000}),
        exchange("fanout"),
        spec.Queue.Bind(queue="q", exchange="q.fanout", routing_key="q", nowait=True, arguments={}),
        exchange("topic"),
        spec.Exchange.Bind(destination="q.fanout", source="q.topic", routing_key="q", arguments={}),
        spec.Basic.Publish(exchange="q.topic", routing_key="q", mandatory=True),
        spec.BasicProperties(delivery_mode=2),
        b".",
        spec.Basic.Get(queue="q", no_ack=True),
    ]


def test_message_is_unrouted_only_if_it_returns_again_after_a_binding(client: Client) -> None:
    session, broker = client.connect(amqp.QueueType.CLASSIC), client.broker
    session.round_trip(client.deadline())
    broker.lose_bindings()
    broker.received.clear()
    with pytest.raises(amqp.Unrouted):
        session.round_trip(client.deadline())
    methods = [type(each) for each in broker.received if isinstance(each, Method)]
    assert methods == [spec.Basic.Publish, spec.Exchange.Bind, spec.Basic.Publish]


def test_single_returns_do_not_add_up(client: Client) -> None:
    session, broker = client.connect(amqp.QueueType.CLASSIC), client.broker
    for _ in range(2):
        broker.instead[spec.Basic.Publish] = []
        with pytest.raises(HealthCheckError):
            session.round_trip(client.deadline())
        broker.instead.clear()
        broker.connections[0].reply(*RETURNED)
        session.round_trip(client.deadline())
        assert not session.suspects_route
    assert len(broker.all(spec.Basic.Get)) == 2


@pytest.mark.parametrize(
    ("refused", "close"), [(spec.Connection.Open, spec.Connection.Close), (spec.Queue.Declare, spec.Channel.Close)]
)
def test_refusal_has_the_reply_code(client: Client, refused: type, close: type) -> None:
    client.broker.instead[refused] = [close(403, "ACCESS_REFUSED", 50, 10)]
    with pytest.raises(amqp.Closed) as caught:
        client.connect().round_trip(client.deadline())
    assert caught.value.code == 403
    assert caught.value.method == spec.Queue.Declare.INDEX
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


@pytest.mark.parametrize("unanswered", REPLIES)
def test_broker_that_freezes_at_any_point_costs_one_deadline(client: Client, unanswered: type) -> None:
    client.broker.instead[unanswered] = []
    deadline = client.deadline()
    with suppress(HealthCheckError), ExitStack() as cleanup:
        session = client.connect(amqp.QueueType.CLASSIC)
        cleanup.callback(session.close, deadline)
        session.round_trip(deadline)
    assert client.host.clock.monotonic() == pytest.approx(deadline.end)
    assert client.broker.connections[0].closed


def test_trickling_broker_cannot_extend_the_deadline(client: Client) -> None:
    session = client.connect()
    client.broker.read_delay = 0.5
    deadline = client.deadline()
    with pytest.raises(HealthCheckError) as caught:
        session.round_trip(deadline)
    assert caught.value.timed_out
    assert client.host.clock.monotonic() == pytest.approx(deadline.end)


def test_frames_of_a_message_are_written_together(client: Client) -> None:
    """Otherwise TCP would delay each check by 40 ms."""
    session = client.connect(amqp.QueueType.CLASSIC)
    session.round_trip(client.deadline())
    client.broker.writes = 0
    session.round_trip(client.deadline())
    assert client.broker.writes == 2


def test_endless_frame_is_not_buffered(client: Client) -> None:
    client.host.serve(ENDPOINT, b"\x01" * 2 * spec.FRAME_MAX_SIZE)
    with pytest.raises(HealthCheckError, match="invalid AMQP frame"):
        client.connect()
