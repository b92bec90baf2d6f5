"""A broker's failover and return hold up neither the clients that declare their queues nor Pacemaker."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from pika.exceptions import AMQPError

from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from tests.support.lab.queues import channel
from tests.support.lab.release import needs_mirrors

pytestmark = pytest.mark.stage("incidents")

DELETED = "deleted_fanout_1"
KEPT = "kept_fanout_1"
CLASSIC = {"x-queue-type": "classic", "x-expires": 60_000}


@pytest.fixture
def unmirrored(lab: Lab) -> Iterator[None]:
    lab.exec("n1", ["rabbitmqctl", "set_policy", "unmirrored", f"^({DELETED}|{KEPT})$", '{"max-length":100}'])
    yield
    lab.exec("n1", ["rabbitmqctl", "clear_policy", "unmirrored"])


@needs_mirrors
@pytest.mark.usefixtures("unmirrored")
def test_the_consumer_of_a_deleted_queue_is_cancelled_and_can_declare_it_again(lab: Lab) -> None:
    client = channel(lab, "n1")
    received: list[bytes] = []

    def subscribe(queue: str) -> None:
        client.queue_declare(queue, arguments=CLASSIC)
        client.basic_consume(queue, lambda *message: received.append(message[-1]), auto_ack=True, consumer_tag=queue)

    def cancelled() -> list[str]:
        client.connection.sleep(0.2)
        return ["the consumer is still subscribed"] * (DELETED in client.consumer_tags)

    def undelivered() -> list[str]:
        client.connection.sleep(0.2)
        return [f"{queue} has delivered nothing" for queue in (DELETED, KEPT) if queue.encode() not in received]

    try:
        # An ordinary deletion must not harm the next queue of that name.
        client.queue_declare(KEPT, arguments=CLASSIC)
        client.queue_delete(KEPT)
        subscribe(KEPT)
        subscribe(DELETED)
        # Surviving brokers delete a dead broker's queues like this, even those that were already declared again.
        record = f'{{rabbit_queue, rabbit_misc:r(<<"/">>, queue, <<"{DELETED}">>)}}'
        lab.exec("n2", ["rabbitmqctl", "eval", f"mnesia:transaction(fun() -> mnesia:delete({record}) end)."])
        lab.wait_for(cancelled, 20)
        subscribe(DELETED)
        client.connection.sleep(2)
        for queue in (DELETED, KEPT):
            client.basic_publish("", queue, queue.encode())
        lab.wait_for(undelivered, 30)
        assert sorted(received) == [DELETED.encode(), KEPT.encode()]
    finally:
        for queue in (DELETED, KEPT):
            client.queue_delete(queue)
        client.connection.close()


@needs_mirrors
@pytest.mark.usefixtures("unmirrored")
def test_a_declaration_sleeps_until_the_dead_queue_is_gone_and_ends_with_its_client(lab: Lab) -> None:
    def evaluate(code: str) -> str:
        prefix = f'Name = rabbit_misc:r(<<"/">>, queue, <<"{DELETED}">>)'
        return lab.exec("n1", ["rabbitmqctl", "eval", f"{prefix}, {code}."]).out

    def wait_for_sleepers(count: int) -> None:
        code = "[process_info(Each, current_function) || Each <- rabbit_channel:list_local()]"
        lab.wait_for(lambda: [f"not {count} asleep"] * (evaluate(code).count("quorate_failover") != count), 20)

    patient = channel(lab, "n1")
    leaving = channel(lab, "n1")
    dead = 'amqqueue:new(Name, spawn(fun() -> ok end), false, false, none, [], <<"/">>, #{}, rabbit_classic_queue)'
    evaluate(f"mnesia:dirty_write(rabbit_queue, amqqueue:set_state({dead}, live))")
    with ThreadPoolExecutor() as pool:
        try:
            first, second = (pool.submit(each.queue_declare, DELETED, arguments=CLASSIC) for each in (patient, leaving))
            wait_for_sleepers(2)
            vars(leaving.connection)["_impl"]._transport._sock.shutdown(socket.SHUT_RDWR)
            wait_for_sleepers(1)
            assert isinstance(second.exception(10), AMQPError)
        finally:
            evaluate("mnesia:dirty_delete(rabbit_queue, Name)")
        assert first.result(20).method.queue == DELETED
    patient.queue_delete(DELETED)
    patient.connection.close()


@needs_mirrors
def test_the_replicas_of_an_idle_queue_do_no_work(lab: Lab) -> None:
    client = channel(lab, "n1")
    client.queue_declare(KEPT, arguments=CLASSIC)
    client.basic_publish("", KEPT, b"then nothing more")
    code = f"""
        {{ok, Queue}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"/">>, queue, <<"{KEPT}">>)),
        Work = fun() -> [rpc:call(node(Gm), erlang, process_info, [Gm, reductions])
            || {{Gm, _}} <- amqqueue:get_gm_pids(Queue)] end,
        timer:sleep(1000), Before = Work(), timer:sleep(1000), {{length(Before), Before =:= Work()}}."""
    try:
        assert lab.exec("n1", ["rabbitmqctl", "eval", code]).out.strip() == "{3,true}"
    finally:
        client.queue_delete(KEPT)
        client.connection.close()


def test_a_broker_ends_a_connection_whose_data_stays_unacknowledged(lab: Lab) -> None:
    client = channel(lab, "n1")
    code = """lists:usort([Milliseconds || Port <- erlang:ports(), {ok, {_, Own}} <- [catch inet:sockname(Port)],
        lists:member(Own, [5671, 5672]), {ok, _} <- [inet:peername(Port)],
        {ok, [{raw, _, _, <<Milliseconds:32/native>>}]} <- [inet:getopts(Port, [{raw, 6, 18, 4}])]])."""
    try:
        assert lab.exec("n1", ["rabbitmqctl", "eval", code]).out.strip() == "[30000]"
    finally:
        client.connection.close()


def test_pacemaker_recovers_other_resources_while_a_broker_boots_slowly(lab: Lab) -> None:
    def pid(node: str, program: str) -> str:
        return lab.exec(node, ["pgrep", "-xo", program], check=False).out

    def is_booting() -> bool:
        return not lab.exec("n2", ["test", "-e", "/run/quorate/rabbitmq.background-boot"], check=False).rc

    # A booting broker can copy this table, but its recovery of the bindings then waits for the lock.
    hold = "mnesia:read_lock_table(rabbit_semi_durable_route), timer:sleep(240000)"
    spawn = f"register(held, spawn(fun() -> mnesia:transaction(fun() -> {hold} end) end))."
    lab.exec("n1", ["rabbitmqctl", "eval", spawn])
    try:
        lab.exec("n2", ["pkill", "-KILL", "-x", "beam.smp"])
        lab.wait_for(lambda: ["no degraded monitor"] * ("restoring its queue" not in str(lab.health().failures)), 120)
        broker = pid("n2", "beam.smp")
        cache = pid("n3", "memcached")
        lab.exec("n3", ["pkill", "-KILL", "-x", "memcached"])
        lab.wait_for(lambda: ["memcached was not recovered"] * (pid("n3", "memcached") in ("", cache)), 30)
        assert is_booting()
        assert "wait until it has joined" in lab.exec("n2", ["quorate-status", "--timeout", "30"], check=False).out
    finally:
        lab.exec("n1", ["rabbitmqctl", "eval", "exit(whereis(held), kill)."])
    lab.wait_for(lambda: ["no monitor has seen the broker serve"] * is_booting(), 90)
    assert pid("n2", "beam.smp") == broker
    lab.cleanup()
    health.wait_serving(lab)
