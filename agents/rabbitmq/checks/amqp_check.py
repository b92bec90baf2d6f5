"""RabbitMQ's readiness check, which is a confirmed test message and a write to its disk."""

from __future__ import annotations

import os
from functools import partial
from typing import TYPE_CHECKING

from pika import spec

from quorate.agents.rabbitmq.checks.status_cache import read_links
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.cluster_status import MIRRORING_REMOVED_IN, PROBE_PREFIX
from quorate.lib.ocf.readiness import ACTION, LocalFault, Unverified, require_working_disk
from quorate.lib.probes import amqp
from quorate.lib.probes.amqp import Login, QueueType
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_ARGS, OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.disk import DiskProbe
from quorate.lib.system.secret_file import read_private

if TYPE_CHECKING:
    from quorate.agents.rabbitmq.server.broker import MayChange
    from quorate.lib.system.host import Host


# Seconds for closing a connection.
CLOSE_TIMEOUT = 0.5
# Seconds between two counts of the peers, which read all of /proc/net/tcp.
COUNT_INTERVAL = 15.0
# Seconds after which a queue that confirms nothing is replaced, once a peer has left.
FAILOVER_TIME = 0.75
# Seconds after which such a queue is replaced in any case.
STUCK_TIME = 15.0
# Seconds after which a working queue is replaced, because nothing else repairs its missing replicas.
QUEUE_LIFETIME = 600.0


class ReadinessCheck:
    """Checks *broker* over one connection, because RabbitMQ logs each new one. The results go to *gauges*.

    Each connection has a new queue, which this broker leads. The sentinel's is replicated like OpenStack's, so a slow
    mirror delays it. Any other is exclusive, because a monitor must not restart this broker for a slow peer.
    RabbitMQ does not store a transient queue's messages, which is why the disk is checked separately.
    """

    def __init__(self, broker: Broker, may_change: MayChange, gauges: dict[str, float]) -> None:
        self._broker = broker
        self._may_change = may_change
        self._gauges = gauges
        self._disk = DiskProbe(broker.env().directory)
        self._session: amqp.Session | None = None
        self._count_at = 0.0
        self._user = ""
        # The links to the peers: at the last count, and when the queue was declared or last worked.
        self._links: set[str] = set()
        self._working_links: set[str] = set()
        self._late_since: float | None = None
        self._renew_at = 0.0

    def run(self, deadline: Deadline) -> None:
        """See :meth:`Daemon.check_readiness`."""
        if not self._may_change("send a test message"):
            raise Unverified("Messages are not verified while the resource is unmanaged")
        self._count_members()
        # Each step gets time of its own, so that it is not blamed for the slowness of the one before.
        at_least = deadline.length / 2
        # A monitor could not exit during a stall that all nodes share, and its timeout would restart every broker.
        if self._broker.context.action != "monitor":
            require_working_disk(self._disk, max(deadline.remaining(), at_least))
        self._send_message(Deadline(deadline.clock, max(deadline.remaining(), at_least)))

    def close(self, timeout: float = CLOSE_TIMEOUT) -> None:
        """Close the connection, which deletes the queue. Wait at most *timeout* seconds for the broker."""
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
            links = read_links(broker.host, broker.params.number("distribution_port"), broker.other_peers().values())
            self._links = set(links)
            connected = {link.split()[1].partition(":")[0] for link in links}
            self._gauges.update(rabbitmq_members=len(broker.peers()), rabbitmq_connected_members=1 + len(connected))
            self._count_at = now + COUNT_INTERVAL

    def _send_message(self, deadline: Deadline) -> None:
        path = self._broker.params.text("credentials_file")
        if not path:
            raise Unverified("Messages are not verified: set parameter credentials_file")
        try:
            is_delivered = False
            if self._session is not None:
                is_delivered = self._try_current_queue(self._session, deadline)
            if not is_delivered:
                self.close(timeout=0)
                self._session = self._connect(self._login(path), deadline)
                self._session.round_trip(deadline)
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
                if self._session is not None and self._broker.context.action == ACTION:
                    detail = f"the broker or a replica of its queue did not answer within {deadline.length:.1f} s"
                raise HealthCheckError(f"No test message was confirmed: {detail}", timed_out=True) from None
            self.close()
            raise
        self._record_alarm(False)
        self._late_since = None
        self._working_links = self._links
        if deadline.clock.monotonic() >= self._renew_at:
            self.close()

    def _try_current_queue(self, session: amqp.Session, deadline: Deadline) -> bool:
        """Make a round trip. Return False if the queue is gone or stuck. Raises HealthCheckError.

        A queue that is only slow is kept, because declaring another one would wait for the same peer.
        """
        while True:
            now = deadline.clock.monotonic()
            has_lost_peer = bool(self._working_links - self._links)
            is_overdue = self._late_since is not None and now - self._late_since >= STUCK_TIME
            try:
                session.round_trip(deadline.within(FAILOVER_TIME))
                return True
            except amqp.Blocked:
                self._late_since = None
                if deadline.passed():
                    raise
            except HealthCheckError as error:
                # The queue expires during a long alarm.
                if isinstance(error, amqp.Closed) and error.code == spec.NOT_FOUND:
                    return False
                if not error.timed_out or deadline.passed():
                    raise
                if has_lost_peer or is_overdue:
                    return False
                self._count_at = now
                self._count_members()

    def _connect(self, login: Login, deadline: Deadline) -> amqp.Session:
        broker = self._broker
        self._user = login.username
        self._working_links = self._links
        self._renew_at = deadline.clock.monotonic() + QUEUE_LIFETIME
        return amqp.Session(
            broker.host,
            broker.endpoint(),
            login,
            queue=f"{PROBE_PREFIX}{broker.node()}-{os.urandom(6).hex()}",
            deadline=deadline,
            choose_type=partial(self._queue_type, login),
            on_alarm=self._record_alarm,
        )

    def _queue_type(self, login: Login, major_version: int) -> QueueType:
        if self._broker.context.action != ACTION:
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


def _explain(error: amqp.Closed, user: str) -> OcfError:
    if error.code in (spec.ACCESS_REFUSED, spec.NOT_ALLOWED):
        # Clients may have other accounts.
        fix = f"correct the account in credentials_file, or repair the user {user} with rabbitmqctl"
        return Unverified(f"Messages are not verified: {fix}; {error.detail}")
    if error.code == spec.INTERNAL_ERROR and error.refuses_vhost:
        # RabbitMQ has given up restarting it (rabbit_reader:is_vhost_alive).
        return LocalFault(f"A virtual host is down on this broker: {error.detail}")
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
