"""The ``ndb-sql`` agent. An SQL node is the MySQL server that clients connect to."""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.clustered import disconnection_timeout_parameter
from quorate.agents.common.parameters import (
    MYSQL_BLOCK_PORT,
    MYSQL_CREDENTIALS,
    MYSQL_OPTIONS,
    MYSQL_READINESS,
    MYSQL_SOCKET,
    MYSQL_USER,
    READINESS_TIMEOUT,
    check_timeout_parameter,
    log_parameter,
    port_parameter,
    supervision_parameters,
)
from quorate.agents.common.sql_monitor import MONITOR_ACTIONS, SqlMonitor, load_pymysql, require_pymysql
from quorate.agents.ndb import config
from quorate.agents.ndb.base import BIN_DIR, CERTIFICATES, MANAGEMENT_PORT, PEERS, NdbNode
from quorate.agents.ndb.client import STARTED
from quorate.agents.ndb.state import SqlNodeStore
from quorate.lib.ocf.declare import Action, Command, Parameter
from quorate.lib.probes import mysql
from quorate.lib.probes.tcp import HealthCheckError, accepts
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_GENERIC, OcfError
from quorate.lib.system.addresses import connectable, numeric
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.engine import Engine
    from quorate.agents.common.sql_waits import Waits
    from quorate.lib.system.port_block import PortBlock

OPTION_FILE = "/etc/mysql/quorate-ndb-sql.cnf"
"""The only option file that the server reads. It need not exist."""
STATUS_QUERY = "SHOW GLOBAL STATUS LIKE 'Ndb_number_of_ready_data_nodes'"
# NDB assigns an epoch only to a transaction that all replicas have committed.
COMMIT_EPOCH_QUERY = "SHOW SESSION STATUS LIKE 'Ndb_last_commit_epoch_session'"
NODE_ID_QUERY = "SHOW GLOBAL STATUS LIKE 'Ndb_cluster_node_id'"
IDLE = "FROM information_schema.processlist WHERE command = 'Sleep' AND host LIKE '%:%' AND time >= {seconds}"
# A connection stays listed in ndbinfo.server_transactions after its commit (MySQL 9.7). So a transaction counts as open
# only if it has operations.
IDLE_CLIENTS_QUERY = (
    f"SELECT id {IDLE} AND id NOT IN (SELECT trx_mysql_thread_id FROM information_schema.innodb_trx)"
    " AND id NOT IN (SELECT mysql_connection_id FROM ndbinfo.server_transactions WHERE count_operations > 0)"
)
# The server repeats the test just before the KILL, because the client may have begun a request since the query.
# The statements are sent together. On a busy host, a round trip between them is long enough for a client to begin one.
KILL_IF_IDLE = (
    f"SET @statement = IFNULL((SELECT CONCAT('KILL CONNECTION ', id) {IDLE} AND id = {{connection}}), 'DO 0');"
    " PREPARE close_client FROM @statement; EXECUTE close_client"
)
# Seconds that a starting server waits for the data nodes, and for schema synchronisation, before accepting clients.
WAIT_CONNECTED = 10
WAIT_SETUP = 20


class NdbSql(NdbNode):
    name = "ndb-sql"
    starts_after = ("ndb-data",)
    other_units = ("mariadb.service", "mysql.service")
    proxy_port = 3307
    shortdesc = "Manages the SQL node of a MySQL Cluster (NDB), one on every node"
    longdesc = (
        "Runs mysqld with the ndbcluster storage engine as an anonymous clone. Every instance can read and write the "
        "same tables. The monitor queries the number of ready data nodes over the local socket. "
        "A server that reaches none is degraded while the data nodes are down, because it reconnects automatically. "
        "It fails if it stays disconnected while they are running, or, at depth 10, if it uses another NDB cluster."
    )
    parameters = (
        PEERS,
        *supervision_parameters("quorate-ndb-sql.service"),
        Parameter(
            "binary",
            default=f"{BIN_DIR}/mysqld",
            shortdesc="Server program",
            longdesc="A MySQL server with the storage engine ndbcluster; /usr/sbin/mysqld with MySQL's own packages.",
        ),
        MYSQL_USER,
        Parameter(
            "datadir",
            default="/var/lib/mysql-cluster/sql",
            shortdesc="Data directory",
            unique_group="datadir",
            longdesc="The SQL node's data directory. It must have been initialised (mysqld --initialize-insecure).",
        ),
        MYSQL_SOCKET,
        port_parameter("port", 3306, "Client port", "The TCP port for clients."),
        Parameter(
            "bind",
            default="",
            shortdesc="Listen address",
            longdesc="Addresses to listen on, separated by commas, or '*' for all. The default is this node's address "
            "in peers.",
        ),
        MANAGEMENT_PORT,
        Parameter(
            "monitor_user",
            default="root",
            shortdesc="Database user for monitoring",
            longdesc="A database account for the system user root. It needs IDENTIFIED WITH auth_socket AS 'root', "
            "or a password in credentials_file.",
        ),
        MYSQL_CREDENTIALS,
        MYSQL_READINESS,
        READINESS_TIMEOUT,
        CERTIFICATES,
        MYSQL_OPTIONS,
        MYSQL_BLOCK_PORT,
        disconnection_timeout_parameter(
            "disconnected_timeout",
            "Time allowed without data nodes",
            "A server that reaches none of the running data nodes is reported as degraded for this long, so that it "
            "can reconnect, and then as failed.",
        ),
        check_timeout_parameter(),
        log_parameter("/var/log/mysql/ndb-sql.log", "The server's error log", reloadable=False),
    )
    actions = (
        Action("start", 300),
        Action("stop", 120),
        Action("monitor", 20, interval=10, depth=0),
        Action("monitor", 25, interval=60, depth=10),
        Action("reload-agent", 20),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )
    readiness_interval = 1.0
    first_node_id = config.FIRST_SQL_ID
    certificate_name = "ndb-api"
    programs = ("mysqld",)
    lock_files = ("ibdata1",)
    wrappers = ("mysqld_safe",)
    probes_tcp_port = False
    blocks_port_during_start = False
    drain_timeout = 6.0

    def validate_service(self) -> None:
        datadir = self.params.text("datadir")
        if not self.host.files.exists(f"{datadir}/mysql.ibd"):
            raise OcfError(
                ERR_ARGS, f"No database in {datadir}: run mysqld --initialize-insecure or fix parameter datadir"
            )
        SqlMonitor(self.host, self.params).validate(self.context, self.check_deadline())

    def command(self) -> Command:
        params = self.params
        argv = [
            params.text("binary"),
            # Ignore the option files of any other MySQL or MariaDB on this host, whose paths and ports would clash.
            f"--defaults-file={OPTION_FILE}" if self.host.files.exists(OPTION_FILE) else "--no-defaults",
            f"--user={params.text('user')}",
            f"--datadir={params.text('datadir')}",
            f"--socket={params.text('socket')}",
            f"--pid-file={params.text('datadir')}/mysqld.pid",
            f"--port={params.number('port')}",
            f"--bind-address={','.join(self._bind_addresses())}",
            f"--log-error={params.text('log')}",
            "--mysqlx=OFF",
            # Never block a host for connection errors. Failed handshakes of HAProxy's check could otherwise block the
            # proxy's address, and with it all of the proxy's clients.
            "--max-connect-errors=4294967295",
            # Do not resolve the clients' names. A DNS server that does not answer would delay logins and fail HAProxy's
            # check.
            "--skip-name-resolve",
            "--ndbcluster",
            f"--ndb-connectstring={self.connectstring()}",
            f"--ndb-nodeid={self.own_id()}",
            *self.tls_options(),
            # MySQL's default waits add up to 4 minutes. Pacemaker could not start the data nodes while this start
            # waits.
            f"--ndb-wait-connected={WAIT_CONNECTED}",
            f"--ndb-wait-setup={WAIT_SETUP}",
            "--default-storage-engine=ndbcluster",
            *params.text("options").split(),
        ]
        return Command(argv, user=params.text("user"), log=params.text("log"))

    def prepare(self) -> None:
        for name in ("socket", "log"):
            self.host.files.make_dir(self.params.text(name).rpartition("/")[0], 0o755, self.params.text("user"))

    def may_delay_start(self) -> bool:
        # The retry of a failed start may always be delayed, because no peer waits for an SQL node in an election.
        return True

    def listens_on(self) -> tuple[str, int]:
        return (connectable(self._bind_addresses()[0]), self.params.number("port"))

    def _bind_addresses(self) -> list[str]:
        return [numeric(address) or address for address in (self.params.text("bind") or self.address()).split(",")]

    def before_stop(self) -> None:
        self.clear_published_state()
        server = self.processes.main()
        if server and not server.stopped:
            # Import PyMySQL now, because the health check before the drain has too little time for that.
            load_pymysql()

    def port_block(self) -> PortBlock:
        from quorate.agents.common.sql_drain import client_port_block

        return client_port_block(self)

    def close_idle_connections(self, deadline: Deadline) -> None:
        from contextlib import suppress

        from quorate.agents.common.sql_drain import TRANSACTION_CACHE_TIME, required_idle_time

        with suppress(HealthCheckError):
            self._close_idle_clients(required_idle_time(deadline), deadline)
        self.host.clock.sleep(TRANSACTION_CACHE_TIME)

    def _close_idle_clients(self, idle_seconds: float, deadline: Deadline) -> None:
        # MySQL computes a connection's idle time from whole seconds. So only a reported time of 2 proves that the
        # connection was idle for a second. A reported time of 1 is accepted only when the drain is about to run out of
        # time.
        seconds = 2 if idle_seconds > 0.5 else 1
        monitor = SqlMonitor(self.host, self.params)
        for (connection,) in monitor.query(IDLE_CLIENTS_QUERY.format(seconds=seconds), deadline):
            statements = KILL_IF_IDLE.format(seconds=seconds, connection=int(connection))
            monitor.query(statements, deadline, multi_statements=True)

    def check_health(self, deadline: Deadline) -> None:
        monitor = SqlMonitor(self.host, self.params, depth_0=self.context.action in MONITOR_ACTIONS)
        self._require_data_nodes(monitor, deadline)

    def _require_data_nodes(self, monitor: SqlMonitor, deadline: Deadline) -> None:
        rows = monitor.query(STATUS_QUERY, deadline)
        if not rows:
            raise HealthCheckError("The ndbcluster storage engine is not enabled in mysqld")
        if rows[0][-1] == "0":
            raise NoDataNodes("SQL node is not connected to any data node")
        if self.context.action == "monitor":
            SqlNodeStore(self.context).reset_no_data_nodes()

    def _require_own_cluster(self) -> None:
        if self._is_in_another_cluster():
            raise OcfError(ERR_GENERIC, "Second cluster: this SQL node uses other data nodes than those of ndb-mgmd")

    def _waits(self) -> Waits:
        from quorate.agents.common.sql_waits import NDB, Waits

        return Waits(SqlMonitor(self.host, self.params), NDB, self.node())

    def blocker(self) -> str:
        require_pymysql()
        from quorate.agents.common.sql_readiness import with_disk_state

        return with_disk_state(self, self._waits().of_clients(self.check_deadline()))

    def deep_check(self) -> None:

        require_pymysql()
        self._require_own_cluster()
        self.monitor_readiness()

    def readiness_module(self) -> str:
        return "quorate.agents.common.sql_readiness"

    def check_readiness(self, deadline: Deadline) -> None:
        from quorate.lib.ocf.readiness import require_module

        require_module(self.readiness_module())
        from quorate.agents.common.sql_readiness import DIAGNOSIS_TIMEOUT, TABLE, WriteWaits, commit_write, explain_wait

        try:
            self._require_data_nodes(SqlMonitor(self.host, self.params), deadline)
            epoch = commit_write(self, COMMIT_EPOCH_QUERY, deadline)
        except NoDataNodes as error:
            raise OcfError(DEGRADED, error.detail) from None
        except WriteWaits as error:
            waits = self._waits()
            try:
                cause = waits.of_write(TABLE, Deadline(self.host.clock, DIAGNOSIS_TIMEOUT))
            except HealthCheckError as failure:
                raise explain_wait(self, error, failure) from None
            raise explain_wait(self, error, cause) from None
        if epoch in ("", "0"):
            raise OcfError(DEGRADED, "A test write did not reach the data nodes: its table must have ENGINE=NDB")

    def serving_peers(self) -> list[str]:
        """Return the other SQL nodes that accept connections. They publish no state."""
        port = self.params.number("port")
        others = {node: address for node, address in self.peers().items() if node != self.node()}
        return [node for node, address in others.items() if accepts(self.host, (address, port), 1.0)]

    def engine(self) -> Engine:
        require_pymysql()
        from quorate.agents.ndb.engine import SqlNodeEngine

        nodes = tuple(self.peers())
        return SqlNodeEngine(self.host, nodes=nodes, port=self.params.number("port"), check_health=self.check_health)

    def _is_in_another_cluster(self) -> bool:
        """Return whether the server is connected to data nodes other than our management nodes' started ones."""
        client = self.management_client()
        monitor = SqlMonitor(self.host, self.params)
        deadline = self.check_deadline()
        try:
            # The server's node id differs from own_id() if the server was started by hand.
            node_id = int(monitor.query(NODE_ID_QUERY, deadline)[0][-1])
            return (
                any(node.status == STARTED for node in client.data_node_statuses(deadline).values())
                and not client.is_api_node_connected(node_id, deadline)
                and monitor.query(STATUS_QUERY, deadline)[0][-1] != "0"
            )
        except (HealthCheckError, IndexError, ValueError):
            return False

    def inspect(self) -> str:
        self.inspect_readiness()
        self._require_own_cluster()
        ready = SqlMonitor(self.host, self.params).query(STATUS_QUERY, self.check_deadline())[0][-1]
        return f"{ready} data nodes ready"

    def sentinel_check(self, deadline: Deadline) -> str:
        """Report only an unresponsive server. The monitor handles one that has lost its data nodes."""
        self.liveness.healthy = False
        try:
            self.check_health(deadline)
        except NoDataNodes:
            return ""
        except HealthCheckError as error:
            return "" if self.diagnose(error).rc == DEGRADED else error.detail
        self.liveness.healthy = True
        return ""

    def diagnose(self, error: HealthCheckError) -> OcfError:
        if isinstance(error, NoDataNodes):
            return self._diagnose_no_data_nodes(error)
        overloaded = isinstance(error, mysql.SqlError) and error.code in mysql.TOO_MANY_CONNECTIONS
        if overloaded or isinstance(error, mysql.LoginRefused):
            return OcfError(DEGRADED, error.detail)
        return self.default_diagnosis(error)

    def _diagnose_no_data_nodes(self, error: HealthCheckError) -> OcfError:
        """Return DEGRADED unless a restart can help: data nodes are running, and the server has not reconnected."""
        try:
            statuses = self.management_client().data_node_statuses(self.check_deadline())
        except HealthCheckError as management_error:
            return OcfError(DEGRADED, f"{error.detail}. {management_error.detail}")
        store = SqlNodeStore(self.context)
        if not any(node.status == STARTED for node in statuses.values()):
            store.reset_no_data_nodes()
            return OcfError(DEGRADED, f"{error.detail}: none has started")
        elapsed = store.track_no_data_nodes()
        if elapsed < self.params.seconds("disconnected_timeout"):
            rc = ERR_GENERIC if self.context.action == "start" else DEGRADED
            return OcfError(rc, f"{error.detail} after {elapsed:.0f} s")
        return OcfError(ERR_GENERIC, f"{error.detail} after {elapsed:.0f} s, although data nodes are running")


class NoDataNodes(HealthCheckError):
    """The server responds, but is not connected to any data node."""
