"""Query and configure the local MariaDB server over its UNIX socket."""

from __future__ import annotations

from quorate.agents.common.state import parse_integer
from quorate.agents.galera.state import NO_UUID
from quorate.lib.probes.mysql import SqlError
from quorate.lib.probes.tcp import HealthCheckError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.sql_monitor import SqlMonitor
    from quorate.lib.system.deadline import Deadline

STATUS_QUERY = (
    "SHOW GLOBAL STATUS WHERE Variable_name IN"
    " ('wsrep_cluster_status','wsrep_ready','wsrep_local_state_comment','wsrep_cluster_state_uuid',"
    "'wsrep_cluster_size','wsrep_cluster_conf_id','wsrep_gcomm_uuid','wsrep_local_state','wsrep_replicated',"
    "'wsrep_last_committed')"
)
SETTINGS_QUERY = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('wsrep_on','wsrep_provider')"
# TCP clients without an open transaction that have been idle for a number of milliseconds.
IDLE_CLIENTS_QUERY = (
    "SELECT id, query_id FROM information_schema.processlist WHERE command = 'Sleep' AND host LIKE '%:%'"
    " AND time_ms > {idle} AND id NOT IN (SELECT trx_mysql_thread_id FROM information_schema.innodb_trx)"
)
# The server repeats the test just before the KILL, because the client may have begun a request since the query.
KILL_IF_IDLE = (
    "BEGIN NOT ATOMIC IF EXISTS (SELECT 1 FROM information_schema.processlist WHERE id = {connection}"
    " AND query_id = {last_query} AND command = 'Sleep' AND time_ms > {idle})"
    " THEN KILL CONNECTION {connection}; END IF; END"
)
DISABLED = "Galera is disabled: set wsrep_on=ON and wsrep_provider in the MariaDB configuration"
UNKNOWN_THREAD = 1094
# Keepalives per evs.suspect_timeout. With a timeout of 2 s, one keepalive is still sent in time if the host stalls for
# 1.5 s.
KEEPALIVES_PER_TIMEOUT = 5
# The shortest evs.keepalive_period that Galera accepts, in seconds.
MIN_KEEPALIVE_PERIOD = 0.1


class NotServing(HealthCheckError):
    """The server responds, but rejects application queries. *uuid* is its cluster state UUID."""

    def __init__(self, detail: str, uuid: str) -> None:
        super().__init__(detail)
        self.uuid = uuid


class NotPrimary(NotServing):
    """The server reports that it is outside the primary component. *last_committed* is its seqno, if known.

    A joiner whose first view was non-primary keeps reporting that until it has applied its IST (MariaDB 11.8).
    """

    def __init__(self, detail: str, uuid: str, last_committed: int | None = None) -> None:
        super().__init__(detail, uuid)
        self.last_committed = last_committed


class Disconnected(NotPrimary):
    """The server has left the cluster until it is restarted, e.g. because it could not apply a write set."""


class NotReady(NotServing):
    """The server is in the primary component, but ``wsrep_ready`` is off."""


class ReplicationOff(NotServing):
    """The server accepts writes without replicating them: ``wsrep_on`` is off, or it has no provider."""


class Component:
    """The primary component of a serving node.

    Attributes:
        uuid: The cluster state UUID.
        size: The number of members, or 0 if the server does not report it.
        view: Identifies the current membership as this server process sees it.
        is_first_view: Whether the membership has not changed since this server was bootstrapped.
        state, state_name: This server's ``wsrep_local_state``, such as 4 and "Synced".
        replicated: The number of write sets that this server has sent to the component.
    """

    __slots__ = ("is_first_view", "replicated", "size", "state", "state_name", "uuid", "view")

    def __init__(self, status: dict[str, str]) -> None:
        self.uuid = status.get("wsrep_cluster_state_uuid", NO_UUID)
        self.size = parse_integer(status.get("wsrep_cluster_size", "")) or 0
        self.view = f"{status.get('wsrep_gcomm_uuid')}:{status.get('wsrep_cluster_conf_id')}"
        self.is_first_view = status.get("wsrep_cluster_conf_id") == "1"
        self.state = parse_integer(status.get("wsrep_local_state", "")) or 0
        self.state_name = status.get("wsrep_local_state_comment", "")
        self.replicated = parse_integer(status.get("wsrep_replicated", "")) or 0


class GaleraClient:
    """Runs Galera's status queries and commands through *monitor*."""

    def __init__(self, monitor: SqlMonitor) -> None:
        self._monitor = monitor

    def variables(self, query: str, deadline: Deadline) -> dict[str, str]:
        """Run a *query* that returns name and value columns. Raises HealthCheckError."""
        return {row[0]: row[1] for row in self._monitor.query(query, deadline)}

    def cluster_uuid(self, deadline: Deadline) -> str:
        """Return the cluster state UUID, whatever the server's state. Raises HealthCheckError."""
        return self.variables(STATUS_QUERY, deadline).get("wsrep_cluster_state_uuid", NO_UUID)

    def require_serving(self, deadline: Deadline) -> Component:
        """Return the server's primary component. Raises NotServing, or HealthCheckError if the query fails."""
        status = self.variables(STATUS_QUERY, deadline)
        uuid = status.get("wsrep_cluster_state_uuid", NO_UUID)
        component = status.get("wsrep_cluster_status", "")
        # With wsrep_on=OFF, MariaDB hides the provider's variables, but still reports Primary and ready.
        if "wsrep_local_state_comment" not in status:
            settings = self.variables(SETTINGS_QUERY, deadline)
            if settings.get("wsrep_on") == "OFF" or settings.get("wsrep_provider") in ("", "none"):
                raise ReplicationOff(DISABLED, uuid)
        if component != "Primary":
            error_type = Disconnected if component == "Disconnected" else NotPrimary
            seqno = parse_integer(status.get("wsrep_last_committed", ""))
            raise error_type(f"Node is outside the primary component ({component or 'wsrep is off'})", uuid, seqno)
        if status.get("wsrep_ready") != "ON":
            state = status.get("wsrep_local_state_comment", "unknown")
            raise NotReady(f"Server is not ready for queries (wsrep_ready is OFF, state {state})", uuid)
        return Component(status)

    def view_seqno(self, deadline: Deadline) -> int:
        """Return the seqno of the last change of the membership. Raises HealthCheckError."""
        rows = self._monitor.query("SELECT view_seqno FROM mysql.wsrep_cluster", deadline)
        seqno = parse_integer(rows[0][0]) if len(rows) == 1 else None
        if seqno is None:
            raise HealthCheckError("mysql.wsrep_cluster does not have the current view")
        return seqno

    def problem(self, deadline: Deadline) -> HealthCheckError | None:
        """Return the error of :meth:`require_serving`, if any."""
        try:
            self.require_serving(deadline)
        except HealthCheckError as error:
            return error
        return None

    def set_suspect_timeout(self, seconds: float, deadline: Deadline) -> None:
        """Set ``evs.suspect_timeout`` and the periods that depend on it. Raises HealthCheckError.

        When a member is killed, all commits block for this time (Galera's default is 5 s), even though its connections
        are closed, and then for up to one ``evs.join_retrans_period`` (1 s).

        A timeout of 1 s caused false evictions and outages of several seconds, because a joiner sends only one
        keepalive per second until it is up. Host stalls a little shorter than the timeout also caused false evictions.
        Galera detects a
        stall of 1.5 s or more, and then suspects no member.
        """
        period = max(seconds / KEEPALIVES_PER_TIMEOUT, MIN_KEEPALIVE_PERIOD)
        settings = {"keepalive_period": period, "join_retrans_period": period, "suspect_timeout": seconds}
        options = ";".join(f"evs.{name}=PT{value:.3f}S" for name, value in settings.items())
        variables = ", ".join(f"GLOBAL wsrep_provider_evs_{name}={value:.3f}" for name, value in settings.items())
        self._set_provider_options(options, variables, deadline)

    def close_idle_clients(self, idle_seconds: float, deadline: Deadline) -> None:
        """Close the client connections that have been idle for the given time, outside a transaction.

        Raises HealthCheckError.
        """
        idle = round(1000 * idle_seconds)
        for connection, last_query in self._monitor.query(IDLE_CLIENTS_QUERY.format(idle=idle), deadline):
            statement = KILL_IF_IDLE.format(connection=int(connection), last_query=int(last_query), idle=idle)
            try:
                self._monitor.query(statement, deadline)
            except SqlError as error:
                if error.code != UNKNOWN_THREAD:
                    raise

    def evict(self, member: str, deadline: Deadline) -> None:
        """Evict the member with this UUID. An empty one clears the evict list. Raises HealthCheckError."""
        self._set_provider_options(f"evs.evict={member}", f"GLOBAL wsrep_provider_evs_evict='{member}'", deadline)

    def _set_provider_options(self, options: str, variables: str, deadline: Deadline) -> None:
        """Try both syntaxes: MariaDB 11.8 has one variable per option, and rejects ``wsrep_provider_options``."""
        errors = []
        for statement in (f"SET GLOBAL wsrep_provider_options='{options}'", f"SET {variables}"):
            try:
                self._monitor.query(statement, deadline)
                return
            except HealthCheckError as error:
                errors.append(error)
        raise errors[0]
