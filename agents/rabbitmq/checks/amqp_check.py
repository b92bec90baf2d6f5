"""RabbitMQ's readiness check, which is a confirmed test message and a write to its disk."""

from __future__ import annotations

import os
from functools import partial
from typing import TYPE_CHECKING

from pika import spec

from quorate.agents.rabbitmq.checks.route_record import RouteRecord
from quorate.agents.rabbitmq.checks.status_cache import linked_peers, links_among
from quorate.agents.rabbitmq.client_wait import count_clients
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.cluster_status import MIRRORING_REMOVED_IN, PROBE_PREFIX
from quorate.lib.ocf.readiness import ACTION, LocalFault, NoCredentials, Unverified, require_working_disk
from quorate.lib.probes import amqp
from quorate.lib.probes.amqp import Login, QueueType
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_ARGS, OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.disk import DiskProbe
from quorate.lib.system.secret_file import read_private

if TYPE_CHECKING:
    from quorate.lib.ocf.supervised import Processes
    from quorate.lib.system.host import Host


# Seconds for closing a connection.
CLOSE_TIMEOUT = 0.5
# Seconds between two counts of the connections.
COUNT_INTERVAL = 15.0
# Seconds after which a queue that confirms nothing is replaced, once a peer has left.
FAILOVER_TIME = 0.75
# Seconds after which a queue that confirms nothing is replaced, even if no peer has left.
STUCK_TIME = 15.0
# Seconds after which a working queue is replaced, because nothing else repairs its missing replicas.
QUEUE_LIFETIME = 600.0

LOST_ROUTES = "The broker has lost bindings or queues from its tables, so it drops confirmed messages until it restarts"


class BrokerReadiness:
    """Checks *broker* over one connection, because RabbitMQ logs each new one. The results go to *gauges*.

    The check declares its own queue, which this broker leads. The sentinel's queue is replicated like OpenStack's
    queues, so a slow mirror delays it. Any other caller uses an exclusive queue, because a monitor must not restart
    this broker for a slow peer.
    RabbitMQ does not store a transient queue's messages, which is why the disk is checked separately.

    Only the sentinel's queue has a route (see :mod:`quorate.lib.probes.amqp`). A route is tested once more before it is
    replaced, also after a reconnect or the sentinel's restart. Once it is lost, every check fails until the broker's
    Erlang VM, the main one of *processes*, has restarted.
    """

    def __init__(
        self,
        broker: Broker,
        gauges: dict[str, float],
        processes: Processes,
    ) -> None:
        self._broker = broker
        self._gauges = gauges
        self._disk = DiskProbe(broker.env().directory)
        self._is_sentinel = broker.context.action == ACTION
        self._session: amqp.AmqpSession | None = None
        self._route = RouteRecord(broker.state.route, processes)
        self._last_working_queue = ""
        self._count_at = 0.0
        self._user = ""
        # The TCP connections to the peer brokers: _links at the last count, and _working_links when the test queue was
        # declared or last worked.
        self._links: set[str] = set()
        self._working_links: set[str] = set()
        self._late_since: float | None = None
        self._renew_at = 0.0

    def run(self, deadline: Deadline) -> None:
        """See :meth:`Daemon.check_readiness`."""
        if not self._broker.may_change("send a test message"):
            raise Unverified("Messages are not verified while the resource is unmanaged")
        self._count_members()
        if self._route.is_lost():
            raise LocalFault(LOST_ROUTES)
        # Each step gets a minimum of time, so that a slow step does not make the next step time out.
        at_least = deadline.length / 2
        # A monitor does not test the disk. If the disks of all nodes stalled, no monitor could exit, and Pacemaker
        # would restart every broker.
        if self._broker.context.action != "monitor":
            require_working_disk(self._disk, max(deadline.remaining(), at_least))
        self._send_message(Deadline(deadline.clock, max(deadline.remaining(), at_least)))

    def close(self, timeout: float = CLOSE_TIMEOUT) -> None:
        """Close the connection, but keep the route. Wait at most *timeout* seconds for the broker."""
        if self._session is not None:
            self._session.close(Deadline(self._broker.host.clock, timeout))
            self._session = None
            self._late_since = None
            self._record_alarm(False)

    def _record_alarm(self, is_blocked: bool) -> None:
        self._gauges["rabbitmq_alarm"] = int(is_blocked)

    def _count_members(self) -> None:
        broker = self._broker
        now = self._broker.host.clock.monotonic()
        if now >= self._count_at:
            connections = broker.host.tcp_connections()
            links = links_among(connections, broker.params.number("distribution_port"), broker.other_peers().values())
            self._links = set(links)
            connected = linked_peers(links)
            self._gauges.update(rabbitmq_members=len(broker.peers()), rabbitmq_connected_members=1 + len(connected))
            self._gauges["rabbitmq_connections"] = count_clients(broker, connections)
            self._count_at = now + COUNT_INTERVAL

    def _send_message(self, deadline: Deadline) -> None:
        path = self._broker.params.text("credentials_file")
        if not path:
            raise NoCredentials("Messages are not verified: set parameter credentials_file")
        try:
            self._round_trip(path, deadline)
        except amqp.Unrouted:
            self._route.record_loss()
            self.close()
            raise LocalFault(LOST_ROUTES) from None
        except amqp.Blocked as error:
            self._late_since = None
            raise OcfError(DEGRADED, error.detail) from None
        except amqp.Closed as error:
            self.close()
            raise _explain(error, self._user) from None
        except HealthCheckError as error:
            if error.timed_out:
                if self._session is not None and self._late_since is None:
                    self._late_since = deadline.clock.monotonic()
                detail = error.detail
                if self._session is not None and self._is_sentinel:
                    detail = f"the broker or a replica of its queue did not answer within {deadline.length:.1f} s"
                raise HealthCheckError(f"No test message was confirmed: {detail}", timed_out=True) from None
            self.close()
            raise
        self._record_alarm(False)
        self._late_since = None
        self._working_links = self._links

    def _round_trip(self, credentials_file: str, deadline: Deadline) -> None:
        """Get a message through the current queue, or through a new one. Raises HealthCheckError or Unverified."""
        if self._session is None and self._is_sentinel and self._route.is_from_running_broker():
            self._session = self._connect(self._login(credentials_file), self._route.queue, deadline, is_declared=True)
            # Replace the earlier test queue at the next opportunity, because another broker may be its leader by now.
            self._renew_at = 0.0
        if self._session is not None:
            is_delivered = self._try_current_queue(self._session, deadline)
            if is_delivered:
                self._last_working_queue = self._route.queue
                if deadline.clock.monotonic() < self._renew_at:
                    return
            self._session.delete_route()
            self.close(timeout=CLOSE_TIMEOUT if is_delivered else 0)
        queue = f"{PROBE_PREFIX}{self._broker.node()}-{os.urandom(6).hex()}"
        self._session = self._connect(self._login(credentials_file), queue, deadline, is_declared=False)
        self._renew_at = deadline.clock.monotonic() + QUEUE_LIFETIME
        if self._is_sentinel:
            self._route.record_declaration(queue)
        self._session.round_trip(deadline)
        self._last_working_queue = queue

    def _try_current_queue(self, session: amqp.AmqpSession, deadline: Deadline) -> bool:
        """Make a round trip. Return False if the queue is gone, stuck, or old and failing. Raises HealthCheckError.

        A queue that is only slow is kept, because declaring another one would wait for the same peer.
        """
        while True:
            now = deadline.clock.monotonic()
            has_lost_peer = bool(self._working_links - self._links)
            is_overdue = self._late_since is not None and now - self._late_since >= STUCK_TIME
            is_old = now >= self._renew_at
            try:
                session.round_trip(deadline.within(FAILOVER_TIME))
                return True
            except amqp.Blocked:
                self._late_since = None
                if deadline.passed():
                    raise
            except amqp.Unrouted:
                raise
            except HealthCheckError as error:
                if _is_route_deleted(error) or (is_old and not error.timed_out):
                    return False
                if not error.timed_out or deadline.passed():
                    raise
                if (has_lost_peer or is_overdue or is_old) and not session.suspects_route:
                    return False
                self._count_at = now
                self._count_members()

    def _connect(self, login: Login, queue: str, deadline: Deadline, *, is_declared: bool) -> amqp.AmqpSession:
        broker = self._broker
        self._user = login.username
        self._working_links = self._links
        previous = self._route.queue
        return amqp.AmqpSession(
            broker.host,
            broker.endpoint(),
            login,
            queue=queue,
            deadline=deadline,
            choose_type=partial(self._queue_type, login),
            on_alarm=self._record_alarm,
            is_declared=is_declared,
            incomplete_route="" if previous == self._last_working_queue else previous,
        )

    def _queue_type(self, login: Login, major_version: int) -> QueueType:
        if not self._is_sentinel:
            return QueueType.EXCLUSIVE
        if login.queue_type:
            return login.queue_type
        if major_version >= MIRRORING_REMOVED_IN[0] or self._broker.params.text("default_queue_type") == "quorum":
            return QueueType.QUORUM
        return QueueType.CLASSIC

    def _login(self, path: str) -> Login:
        try:
            return read_login(self._broker.host, path)
        except OcfError as error:
            raise Unverified(f"Messages are not verified: {error.reason}") from None


def _is_route_deleted(error: HealthCheckError) -> bool:
    """Return whether *error* shows that the test queue's route was deleted, which is not a fault of the broker.

    The queue expires during a long alarm, and an operator can delete any part of the route. But a queue that is missing
    for Basic.Get may also mean that the broker has lost the queue's record. The next message shows which.
    """
    return isinstance(error, amqp.Closed) and error.code == spec.NOT_FOUND and error.method != spec.Basic.Get.INDEX


def _explain(error: amqp.Closed, user: str) -> OcfError:
    if error.is_about_account:
        # The broker has refused only the check's account. Clients with other accounts may still work, so the result is
        # unknown.
        fix = f"correct the account in credentials_file, or repair the user {user} with rabbitmqctl"
        return Unverified(f"Messages are not verified: {fix}; {error.detail}")
    if error.code == spec.INTERNAL_ERROR and error.method == spec.Connection.Open.INDEX:
        # RabbitMQ has given up restarting the virtual host (rabbit_reader:is_vhost_alive).
        return LocalFault(f"A virtual host is down on this broker: {error.detail}")
    if error.code == spec.NOT_FOUND and error.method == spec.Exchange.Declare.INDEX:
        # The missing exchange is amqp.BUILT_IN_EXCHANGE, the only one that the check declares passively. Nothing
        # creates it again, so every later check fails too, and the loss need not be recorded.
        return LocalFault(f"The broker has lost exchanges from its tables: {error.detail}")
    return OcfError(DEGRADED, f"The broker refused a test message: {error.detail}")


def read_login(host: Host, path: str) -> Login:
    """Parse a file with the lines ``username = ...``, ``password = ...`` and optionally ``vhost`` and ``queue_type``.

    Raises OcfError, without quoting the file: ERR_PERM if others can change it, ERR_ARGS if it is unusable.
    """
    text = read_private(host, path, "credentials_file").decode("utf-8", "replace")
    values = {}
    for line in text.splitlines():
        key, equals, value = line.partition("=")
        if equals:
            values[key.strip()] = value.strip()
    for name in ("username", "password"):
        if not values.get(name):
            raise OcfError(ERR_ARGS, f"{path} has no line '{name} = ...' (parameter credentials_file)")
    kind = values.get("queue_type")
    if kind not in (None, QueueType.CLASSIC, QueueType.QUORUM):
        raise OcfError(ERR_ARGS, f"queue_type in {path} must be classic or quorum (parameter credentials_file)")
    return Login(values["username"], values["password"], values.get("vhost", "/"), QueueType(kind) if kind else None)
