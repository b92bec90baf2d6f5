"""How the sentinels test a RabbitMQ broker. :mod:`quorate.agents.sentinel.decide.rule` decides on the results.

A mirrored queue waits for every broker, and a quorum queue only for its leader and a majority. So a slow peer delays
the readiness check only with mirrored queues. A request to a queue that the peer leads is delayed with both queue
types.

An alarm blocks the publishers on all brokers, and ``connection.blocked`` does not say which broker has the alarm. So
the sentinel asks the local broker. See https://www.rabbitmq.com/docs/alarms.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from functools import partial
from typing import TYPE_CHECKING

from quorate.agents.common.engine import Confirmation, Engine, Peer, Probe, Request, Send
from quorate.agents.rabbitmq.checks import erl_call, tls_relay
from quorate.agents.rabbitmq.checks.amqp_check import CLOSE_TIMEOUT, read_login
from quorate.agents.rabbitmq.checks.route_record import recorded_queue
from quorate.agents.rabbitmq.server import erlang
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.cluster_status import PROBE_PREFIX
from quorate.lib.ocf.readiness import Unverified
from quorate.lib.probes import amqp
from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection, TlsVerificationError
from quorate.lib.probes.tls import client_context
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from ssl import SSLContext

    from quorate.lib.system.host import Host

EPMD_PORT = 4369
CA_FILE = f"{tls_relay.DIRECTORY}/ca.pem"
ALARM_TIMEOUT = 8.0
ALARM_PAUSE_FACTOR = 3
"""The pause after a query of the alarms, as a multiple of the query's duration. rabbitmqctl needs a second of CPU."""


class BrokerEngine(Engine):
    """The readiness check of the local *broker* keeps *gauges* current. They show whether any broker has an alarm."""

    def __init__(self, broker: Broker, gauges: Mapping[str, float]) -> None:
        number = broker.params.number
        super().__init__(
            nodes=tuple(broker.peers()),
            # The other replication port is epmd's. A broker asks epmd before it connects again, and would wait 7 s for
            # a dead node.
            replication_ports=(number("distribution_port"), EPMD_PORT),
            client_ports=tuple(filter(None, (number("port"), number("tls_port")))),
            serves_hypervisors=True,
            # After a broker has restored thousands of replicas, its first test message can take ten seconds.
            longest_catch_up=30.0,
        )
        self._broker = broker
        self._gauges = gauges
        self._alarmed: frozenset[str] = frozenset()
        self._ask_at = 0.0
        self._asker: threading.Thread | None = None
        self._lock = threading.Lock()

    def probes(self, peer: Peer) -> Mapping[Request, Probe]:
        params = self._broker.params
        probes: dict[Request, Probe] = {Request.ALARM: lambda _: nullcontext(partial(self._require_no_alarm, peer))}
        if self.probes_as_client():
            probes[Request.PLAIN] = partial(self._round_trips, peer)
        else:
            # Probe only the distribution port instead of logging in. The password must not be sent to a peer whose
            # certificate cannot be verified.
            endpoint = (peer.address, params.number("distribution_port"))
            probes[Request.PLAIN] = lambda _: nullcontext(partial(probe_vm, self._broker.host, endpoint))
        if params.text("credentials_file") and peer.test_queue:
            probes[Request.LED_QUEUE] = partial(self._queue_requests, peer)
        return probes

    def probes_as_client(self) -> bool:
        params = self._broker.params
        can_verify = not params.number("tls_port") or self._broker.host.files.exists(CA_FILE)
        return bool(params.text("credentials_file")) and can_verify

    def test_queue(self) -> str:
        return recorded_queue(self._broker.state.route)

    def clients(self) -> int:
        return int(self._gauges.get("rabbitmq_connections", 0))

    def confirm(self, deadline: Deadline) -> Confirmation:
        broker = self._broker
        try:
            ProbeConnection(broker.host, broker.endpoint(), deadline).close()
        except HealthCheckError as error:
            if not error.refused:
                raise
            state = broker.state
            is_booting = state.is_booting() or state.background_boot.exists() or state.joining.exists()
            return Confirmation(is_current=False, task="is booting and restoring its replicas" if is_booting else "")
        if broker.state.minority.exists():
            return Confirmation(is_current=False)
        has_mirrors = broker.params.text("mirror") != "none" and not broker.data_directory().needs_rabbitmq_4()
        if not broker.params.flag("inject_code"):
            # Check only that the Erlang VM responds. list_queues cannot be used, because it asks each queue's leader,
            # which may be the sick broker.
            probe_vm(broker.host, broker.endpoint("distribution_port"), deadline)
            return Confirmation(is_current=not has_mirrors)
        facts = self._evaluate("confirm", deadline, f'"{PROBE_PREFIX}"')
        return Confirmation(is_current="behind" not in facts, clients_wait="waiting" in facts)

    @contextmanager
    def _round_trips(self, peer: Peer, deadline: Deadline) -> Iterator[Send]:
        number = self._broker.params.number
        tls = (
            client_context(self._broker.host.files.read_secret(CA_FILE), check_name=True)
            if number("tls_port")
            else None
        )
        with self._client((peer.address, number("tls_port") or number("port")), deadline, tls) as client:
            yield client.ping

    @contextmanager
    def _queue_requests(self, peer: Peer, deadline: Deadline) -> Iterator[Send]:
        try:
            with self._client(self._broker.endpoint(), deadline) as client:
                yield partial(client.ask_queue, peer.test_queue)
        except HealthCheckError as error:
            if error.timed_out:
                raise
            # The local broker has failed, or the peer has just replaced its queue.
            raise Unverified(error.detail) from None

    @contextmanager
    def _client(
        self, endpoint: tuple[str, int], deadline: Deadline, tls: SSLContext | None = None
    ) -> Iterator[amqp.Client]:
        host = self._broker.host
        login = read_login(host, self._broker.params.text("credentials_file"))
        try:
            client = amqp.Client(host, endpoint, login, deadline, tls)
            try:
                yield client
            finally:
                client.close(Deadline(host.clock, CLOSE_TIMEOUT))
        except TlsVerificationError as error:
            raise Unverified(error.detail) from None
        except amqp.Closed as error:
            if error.is_about_account:
                raise Unverified(error.detail) from None
            raise

    def _require_no_alarm(self, peer: Peer, deadline: Deadline) -> None:
        """Raise HealthCheckError if *peer* is known to have an alarm. This never waits for the local broker."""
        if not self._gauges.get("rabbitmq_alarm"):
            self._alarmed = frozenset()
            return
        with self._lock:
            if deadline.clock.monotonic() >= self._ask_at and not (self._asker and self._asker.is_alive()):
                self._asker = threading.Thread(target=self._read_alarms, name="rabbitmq alarms", daemon=True)
                self._asker.start()
        if peer.node in self._alarmed:
            raise HealthCheckError(f"The broker on {peer.node} has an alarm", timed_out=True)

    def _read_alarms(self) -> None:
        broker = self._broker
        clock = broker.host.clock
        started = clock.monotonic()
        deadline = Deadline(clock, ALARM_TIMEOUT)
        names: list[str] = []
        with suppress(OcfError, OSError):
            if broker.params.flag("inject_code"):
                names = self._evaluate("read_alarms", deadline)
            elif isinstance(alarms := broker.control(deadline).mapping("status").get("alarms"), list):
                names = [str(alarm.get("node")) for alarm in alarms if isinstance(alarm, dict)]
        self._alarmed = frozenset(node for node in self.nodes if broker.name_of(node) in names)
        self._ask_at = clock.monotonic() + max(0.5, ALARM_PAUSE_FACTOR * (clock.monotonic() - started))

    def _evaluate(self, script: str, deadline: Deadline, *arguments: str) -> list[str]:
        """Run *script* in the local broker, and return the items of its answer. Raises OcfError."""
        code = erlang.call(script, *arguments)
        # Do not fall back to rabbitmqctl if erl_call fails. A broker that is too busy for erl_call must not get that
        # extra load.
        if erl_call.is_usable(self._broker):
            output = erl_call.evaluate(self._broker, code, caller=f"quorate-{script}", timeout=deadline.remaining())
        else:
            output = self._broker.control(deadline).text("eval", code)
        if answer := re.search(r"answer=(.*);", output):
            return answer[1].split(",")
        raise Unverified(f"The broker has not answered {script}.erl")


def probe_vm(host: Host, endpoint: tuple[str, int], deadline: Deadline) -> None:
    """Check that the Erlang VM at the distribution *endpoint* closes an empty connection. Raises HealthCheckError.

    The kernel accepts a connection for a hung process too, but does not close it. This is the same with TLS.
    """
    with ProbeConnection(host, endpoint, deadline) as connection:
        try:
            connection.finish_sending()
            connection.receive(1)
        except HealthCheckError as error:
            if error.timed_out:
                raise
