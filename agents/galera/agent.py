"""The ``galera`` agent: its declaration and OCF actions."""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.clustered import (
    PEERS,
    TRANSFER_WAIT,
    Clustered,
    Diverged,
    disconnection_timeout_parameter,
)
from quorate.agents.common.filtered import PACKET_FILTER_SOURCES, packet_filter_parameter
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
from quorate.agents.galera.client import Disconnected, GaleraClient, NotPrimary, NotReady, NotServing, ReplicationOff
from quorate.agents.galera.state import DIVERGED, NO_UUID, RUN, GaleraState, GaleraStore
from quorate.lib.ocf.declare import WATCH_RECORD, Action, Command, Parameter, UnitOverride
from quorate.lib.probes import mysql
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_GENERIC, NOT_RUNNING, OcfError
from quorate.lib.system.addresses import with_port
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import SIGKILL, Process, age

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.engine import Engine
    from quorate.agents.common.membership import Membership
    from quorate.agents.common.packet_filter.rules import PortGuard
    from quorate.agents.common.rebuild import Replica
    from quorate.agents.common.sql_waits import Waits
    from quorate.agents.galera.client import Component
    from quorate.agents.galera.datadir import Datadir
    from quorate.agents.galera.divergence import Guard
    from quorate.agents.galera.readiness import GaleraReadiness
    from quorate.agents.galera.starting_node import StartingNode
    from quorate.lib.system.port_block import PortBlock

# MariaDB holds write locks on these files in its data directory.
LOCK_FILES = ("aria_log_control", "ibdata1")
# The fraction of a start's remaining time for which a refused login is retried. An incremental state transfer (IST) may
# still deliver the new password.
LOGIN_SHARE = 0.1
# Seconds to wait until a state transfer is on disk.
SYNC_TIMEOUT = 5.0
# Seconds for the SST scripts to exit.
HELPER_TIMEOUT = 5.0
# Seconds for each peer that leaves the primary component before this node. That peer first drains its connections.
TURN_TIMEOUT = 12.0
# How many lines at the end of the error log are searched for the cause of a failed state transfer.
LOG_LINES = 500
# Seconds that a joining server may take to exit after it has given up the join.
EXIT_TIME = 15.0
# A joiner that applies an IST changes a file in the datadir at least once in this many seconds.
IST_WRITE_INTERVAL = 5.0


class Galera(Clustered):
    """MariaDB Galera Cluster, writable on every node."""

    name = "galera"
    packages = ("mariadb-server", "mariadb-backup", "galera-4", "rsync", "nftables")
    proxy_port = 3307
    process_names = ("mariadbd", "mysqld")
    shortdesc = "Manages a MariaDB Galera cluster, active on every node"
    longdesc = (
        "Runs MariaDB with Galera replication as an anonymous (not promotable) clone. If no primary component exists, "
        "every node publishes its UUID and seqno, the most advanced node bootstraps, and the others join it. A node "
        "never bootstraps while another is running or bootstrapping. It also waits for any absent node that may have "
        "newer data, unless an operator overrides this with quorate-recover. A long state transfer continues "
        "after the start has returned. A server that cannot start keeps its data until an operator rebuilds it. "
        "The monitor queries the wsrep status over the local socket with unix_socket authentication, or "
        "with the password in credentials_file. At depth 10 it also "
        "commits a write with the account in readiness_file."
    )
    parameters = (
        PEERS,
        *supervision_parameters("mariadb.service"),
        Parameter("binary", default="/usr/sbin/mariadbd", shortdesc="Server program", longdesc="The MariaDB server."),
        MYSQL_USER,
        Parameter(
            "datadir",
            default="/var/lib/mysql",
            shortdesc="Data directory",
            unique_group="datadir",
            longdesc="The data directory. It must have been initialised (mariadb-install-db).",
        ),
        MYSQL_SOCKET,
        Parameter(
            "pid_file",
            default="/run/mysqld/mysqld.pid",
            shortdesc="Server pid file",
            longdesc="The server's --pid-file. The agent tracks the process in a separate file.",
        ),
        port_parameter("port", 3306, "Client port", "The TCP port for clients."),
        port_parameter("group_port", 4567, "Group communication port", "Galera's TCP port, the same on all nodes."),
        packet_filter_parameter(
            "Admit only the peers to Galera's ports",
            "If true, only the peers' addresses may use the group, IST and SST ports, and on this node only root and "
            "the server's account. The server does not start without the filter.",
        ),
        PACKET_FILTER_SOURCES,
        Parameter(
            "monitor_user",
            default="root",
            shortdesc="Database user for monitoring",
            longdesc="A database account for the system user root. It needs unix_socket authentication, or a password "
            "in credentials_file.",
        ),
        MYSQL_CREDENTIALS,
        MYSQL_READINESS,
        READINESS_TIMEOUT,
        MYSQL_OPTIONS,
        MYSQL_BLOCK_PORT,
        check_timeout_parameter(),
        disconnection_timeout_parameter(
            "non_primary_timeout",
            "Time allowed outside the primary component",
            "A non-primary node is reported as degraded for this long, so that it can reconnect, and then as failed.",
        ),
        Parameter(
            "suspect_timeout",
            "time",
            "0",
            shortdesc="Galera's evs.suspect_timeout",
            minimum=0,
            maximum=60,
            longdesc="How long the cluster waits for an unresponsive member before dropping it. Commits block during "
            "this time. With 0, the server's own configuration (5 s by default) applies from its next start. With a "
            "value as short as 2 s, one slow member can cost the healthy ones their primary component.",
            reloadable=True,
        ),
        TRANSFER_WAIT,
        Parameter(
            "transfer_stall_timeout",
            "time",
            "10m",
            shortdesc="Time allowed without progress in a state transfer",
            minimum=10,
            maximum=86400,
            longdesc="The monitor fails if an SST or IST changes no file in the data directory for this long.",
            reloadable=True,
        ),
        log_parameter("/var/log/mysql/error.log", "The server's error log"),
    )
    actions = (
        Action("start", 300),
        Action("stop", 120),
        # Use the 10 s interval even if a sentinel runs, because only the monitor publishes that a node is non-primary.
        Action("monitor", 20, interval=10, depth=0, watched_interval=10),
        Action("monitor", 25, interval=60, depth=10),
        Action("notify", 20),
        Action("reload-agent", 20),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )
    # A start fails deliberately when Pacemaker must first recover a peer. Such failures must not ban the node.
    meta = (("failure-timeout", "360s"), ("migration-threshold", "60"))
    # The unit's own command runs galera_recovery, whose start position would override the election's. A bootstrap
    # option that was left in MYSQLD_OPTS must not apply either.
    unit_override = UnitOverride(arguments="$MYSQLD_OPTS --skip-wsrep-new-cluster")
    wrappers = ("mysqld_safe", "mariadbd-safe")
    # Without its own TLS, Galera lets anyone join. wsrep_allowlist covers neither the SST port nor local accounts.
    needs_filter = True
    filter_parameters = ("group_port", "user")
    probes_tcp_port = False
    blocks_port_during_start = False
    drain_timeout = 6.0
    readiness_interval = 1.0
    _readiness: GaleraReadiness | None = None
    _login_deadline: Deadline | None = None
    # Whether this action has started the server itself, after an election.
    _launched = False

    def store(self) -> GaleraStore:
        return GaleraStore(self.context, self.params)

    def client(self) -> GaleraClient:
        return GaleraClient(SqlMonitor(self.host, self.params))

    def _monitor_client(self) -> GaleraClient:
        """Return a SQL client for code that also runs in the depth-0 monitor, which must not import PyMySQL."""
        return GaleraClient(SqlMonitor(self.host, self.params, depth_0=self.context.action in MONITOR_ACTIONS))

    def datadir(self) -> Datadir:
        from quorate.agents.galera.datadir import Datadir

        return Datadir(self.host.files, self.params.text("datadir"), self.params.text("user"))

    def guard(self) -> Guard:
        from quorate.agents.galera.divergence import Guard

        return Guard(self.context, self.store(), self.datadir())

    def guards(self) -> list[PortGuard]:
        from quorate.agents.common.packet_filter.rules import PortGuard
        from quorate.agents.galera.layout import replication_ports, server_options

        members = self.admitted_hosts()
        # Root may connect to the replication ports too, because the agent checks whether its peers listen.
        accounts = self.root_and(self.params.text("user"))
        options = server_options(self.host, self.params, self.deadline)
        ports = replication_ports(options, self.params.number("group_port"))
        return [PortGuard(port, members=members, clients=accounts, servers=accounts) for port in ports]

    def validate_service(self) -> None:
        datadir = self.datadir()
        # Accept a missing database during an unfinished join, because an interrupted SST can leave the data directory
        # empty.
        if not datadir.initialised and not datadir.joining:
            raise OcfError(ERR_ARGS, f"No database in {datadir.path}: run mariadb-install-db or fix parameter datadir")
        if address := self.address_for_peers():
            from quorate.agents.galera.layout import require_reachable, server_options

            options = server_options(self.host, self.params, self.deadline)
            require_reachable(options, address, self.params.number("group_port"))
        SqlMonitor(self.host, self.params).validate(self.context, self.check_deadline())

    # --- start

    def command(self) -> Command:
        """Return the server's command line, to which a start appends the bootstrap or join options."""
        params = self.params
        peers = self.peers()
        node = self.node()
        argv = [
            params.text("binary"),
            f"--user={params.text('user')}",
            f"--datadir={params.text('datadir')}",
            f"--socket={params.text('socket')}",
            f"--pid-file={params.text('pid_file')}",
            f"--port={params.number('port')}",
            f"--wsrep-node-name={node}",
            f"--wsrep-node-address={with_port(peers[node], params.number('group_port'))}" if node in peers else "",
            *params.text("options").split(),
        ]
        return Command([arg for arg in argv if arg], user=params.text("user"), log=params.text("log"))

    def prepare(self) -> None:
        for name in ("socket", "pid_file"):
            self.host.files.make_dir(self.params.text(name).rpartition("/")[0], 0o755, self.params.text("user"))

    def listens_on(self) -> tuple[str, int]:
        from quorate.agents.galera.layout import client_address, server_options

        return (client_address(server_options(self.host, self.params, self.deadline)), self.params.number("port"))

    def servers_on_data(self) -> list[Process]:
        from quorate.lib.system.ownership import servers_in

        programs = (self.params.text("binary"), "mariadbd", "mysqld")
        return servers_in(self.host, self.params.text("datadir"), programs, self.service_user(), LOCK_FILES)

    def data_users(self) -> list[Process]:
        """Include offline tools such as aria_chk, which prevent a start but are not ours to stop."""
        from quorate.lib.system.ownership import write_lock_holders

        paths = [f"{self.params.text('datadir')}/{name}" for name in LOCK_FILES]
        return self.servers_on_data() or write_lock_holders(self.host, paths)

    def starting_node(self) -> StartingNode:
        from quorate.agents.galera.starting_node import StartingNode

        return StartingNode(self, self.store(), self.datadir(), self.command())

    def launch(self) -> None:
        from quorate.agents.galera.start import GaleraStart

        self._launched = True
        GaleraStart(self.starting_node(), self.client()).run()

    def on_running(self) -> None:
        try:
            uuid = self._monitor_client().cluster_uuid(self.check_deadline())
        except HealthCheckError as error:
            raise OcfError(ERR_GENERIC, error.detail) from None
        store = self.store()
        store.forget_failed_starts()
        if self.datadir().joining:
            self._sync_datadir()
        self.datadir().mark_running(uuid)
        store.recovery().mark_running()
        store.publish(GaleraState(RUN, uuid).encode())
        self.reload()

    def _sync_datadir(self) -> None:
        """Flush the files of an SST. mariabackup does not flush them, so a power loss would leave them empty."""
        argv = ["sync", "--file-system", "--", self.params.text("datadir")]
        # If sync times out, the kernel still finishes writing the files to disk.
        result = self.host.run(argv, timeout=self.deadline.at_most(SYNC_TIMEOUT), user=self.params.text("user"))
        if result.rc:
            self.log.warning(f"{self.context.action}: cannot sync the data directory: {result.last_line()}")

    def reload(self) -> None:
        """Apply ``suspect_timeout``. A failure is only logged, because the server still works."""
        if self.may_change("set evs.suspect_timeout") and (seconds := self.params.seconds("suspect_timeout")):
            try:
                self._monitor_client().set_suspect_timeout(seconds, self.check_deadline())
            except HealthCheckError as error:
                self.log.warning(f"{self.context.action}: cannot set evs.suspect_timeout: {error}")

    def after_reload(self) -> None:
        # Publish the changed list of peers, because quorate-recover reads that list from this node's report after an
        # outage.
        self.processes.best_effort("publishing the peers", self.store().recovery().publish)

    # --- rebuild

    def replica(self) -> Replica:
        from quorate.agents.common.rebuild import Replica
        from quorate.agents.galera.layout import engine_files, server_options

        datadir = self.datadir()
        options = server_options(self.host, self.params, self.deadline)
        if not options:
            raise OcfError(ERR_GENERIC, "'mariadbd --print-defaults' does not show where the data is: correct my.cnf")
        paths = dict.fromkeys([*datadir.entries(), *engine_files(self.host, options, datadir.path)])
        return Replica(self.params.text("user"), list(paths), datadir.path)

    def serving_peers(self) -> list[str]:
        states = self.store().node_states()
        running = {name: state.uuid for name, state in states.items() if name != self.node() and state.phase == RUN}
        return sorted(running) if len(set(running.values())) == 1 else []

    def forget_data(self) -> None:
        self.datadir().reset()
        self.store().forget_failed_starts()
        self.store().recovery().publish()

    # --- stop and notify

    def before_stop(self) -> None:
        self.processes.best_effort("saving the last primary view", self.datadir().save_view, 0.1)
        self.clear_published_state()
        server = self.processes.main()
        if server and not server.stopped:
            # Import PyMySQL now, because the health check before the drain has too little time for that.
            load_pymysql()
        if self.datadir().joining and self.processes.record():
            from quorate.agents.galera.transfer import record_failure

            if main := self.processes.main():
                if not self._has_left_while_joining(main):
                    return
                # The hung joiner ignores SIGTERM, and has no data to flush.
                self.host.kill(main.pid, SIGKILL)
            record_failure(self.store(), self.host.files.tail(self.params.text("log"), LOG_LINES))

    def terminate(self, deadline: Deadline) -> None:
        self.processes.best_effort("waiting for the peers to stop", self._await_turn, share=0.3)
        super().terminate(deadline)

    def _await_turn(self) -> None:
        """Wait until the peers that are also stopping, and have a lower name, have left the component.

        If two members leave within one change of the view, the remaining member can lose the primary component.
        """
        if self.context.action != "stop" or not self.processes.main():
            return
        store = self.store()
        states = store.published()
        if not any(state.startswith(RUN) for node, state in states.items() if node != self.node()):
            return
        # A stop begins by clearing the node's state.
        earlier = [node for node in store.peers() if node < self.node() and node not in states]
        for _ in self.deadline.within(TURN_TIMEOUT * len(earlier)).polls(0.2):
            if not any(map(store.group_port_accepts, earlier)):
                return
        self.log.warning(f"stop: continuing although the server on {' or '.join(earlier)} has not stopped yet")

    def end_transfers(self, deadline: Deadline) -> None:
        from quorate.agents.galera.transfer import end_helpers

        if (main := self.processes.main()) and not main.stopped:
            until = Deadline(self.host.clock, min(HELPER_TIMEOUT, deadline.remaining() / 3))
            self.processes.best_effort("ending the SST", lambda: end_helpers(self.host, main, self.processes, until))

    def port_block(self) -> PortBlock:
        from quorate.agents.common.sql_drain import client_port_block

        return client_port_block(self)

    def close_idle_connections(self, deadline: Deadline) -> None:
        from contextlib import suppress

        from quorate.agents.common.sql_drain import TRANSACTION_CACHE_TIME, required_idle_time

        with suppress(HealthCheckError):
            self.client().close_idle_clients(required_idle_time(deadline), deadline)
        self.host.clock.sleep(TRANSACTION_CACHE_TIME)

    def after_stop(self, *, was_running: bool) -> None:
        # Report a crash only if a server was running. Otherwise any gvwstate.dat is left over from an earlier crash.
        if was_running:
            from quorate.agents.galera.eviction import report_crash

            report_crash(self.store(), self.datadir(), self.log)

    def notify(self, event: str, nodes: tuple[str, ...]) -> None:
        from quorate.agents.galera.eviction import Evictor

        evictor = Evictor(self.context, self.store(), self.datadir(), self.client())
        if event == "post-stop":
            from quorate.agents.galera.transfer import publish_donor_error

            evictor.after_peers_stopped(nodes)
            path = self.datadir().path
            self.processes.best_effort(
                "publishing a donor's error", lambda: publish_donor_error(self.host, self.store(), path)
            )
        elif event == "pre-start":
            evictor.before_peer_starts()
        elif event == "post-start":
            self._monitor_and_report()

    def _monitor_and_report(self) -> None:
        """Run the depth-0 monitor of a started instance, and report a failure with ``crm_resource --fail``.

        With ``notify=true``, Pacemaker begins the recurring monitors after the post-start notification, and a peer's
        failed start aborts the transition in between. While Pacemaker retries that start, no other monitor runs.
        """
        # Skip an instance whose own start has failed. Pacemaker notifies it too, and a new failure would replace the
        # start's exit reason.
        if not self.host.files.exists(self._marker(WATCH_RECORD)):
            return
        try:
            failure = "The server is not running" if self.monitor(0) == NOT_RUNNING else ""
        except OcfError as error:
            failure = "" if error.rc == DEGRADED else error.reason
        if failure:
            self.log.warning(f"notify: {failure}; reporting a failure")
            argv = ["crm_resource", "--fail", "--resource", self.context.instance, "--node", self.node()]
            result = self.host.run(argv, timeout=self.deadline.at_most(10))
            if result.rc:
                self.log.warning(f"notify: crm_resource --fail did not succeed: {result.last_line()}")

    # --- monitor

    def found_stopped(self) -> None:
        self.store().recovery().publish()

    def require_not_diverged(self) -> None:
        # Test only whether the divergence marker exists. That is one stat call, which keeps the monitor cheap.
        if self.host.files.exists(DIVERGED.path(datadir=self.params.text("datadir").rstrip("/"))):
            raise self.guard().error(self.datadir().divergence())

    def _require_replicating(self, deadline: Deadline) -> Component:
        """Like ``require_serving``, but raise Diverged if the server may have writes that were not replicated."""
        self.require_not_diverged()
        try:
            return self._monitor_client().require_serving(deadline)
        except ReplicationOff as error:
            if self._launched:
                # The server was just started with replication off, so its configuration is wrong. No client has used it
                # yet, so its data has not diverged.
                self.abort_start()
                raise OcfError(ERR_GENERIC, error.detail) from None
            self._record_replication_off()
            raise

    def _record_replication_off(self) -> None:
        """Mark the data as diverged and raise Diverged, unless the server has never had a peer."""
        from quorate.agents.galera.divergence import REPLICATION_OFF

        if len(self.peers()) > 1 and self.datadir().last_cluster() != NO_UUID:
            self.guard().record(REPLICATION_OFF)

    def _is_minority(self, component: Component) -> bool:
        return 0 < 2 * component.size <= len(self.peers())

    def check_health(self, deadline: Deadline) -> None:
        try:
            component = self._require_replicating(deadline)
        except NotReady as error:
            self.store().mark_connected(GaleraState(RUN, error.uuid).encode())
            raise
        except mysql.LoginRefused as error:
            if self.context.action == "start":
                self._login_deadline = self._login_deadline or self.deadline.share(LOGIN_SHARE)
                if self._login_deadline.passed():
                    raise OcfError(ERR_ARGS, error.detail) from None
            raise
        if self._is_minority(component):
            if self._launched:
                self.store().accept(component.view)
            else:
                self.guard().check_minority(component, self._monitor_client(), deadline)
        self.store().mark_connected(GaleraState(RUN, component.uuid).encode())

    def sentinel_check(self, deadline: Deadline) -> str:
        """Report only a server that is unresponsive or has diverged. The monitor handles the other problems."""
        self.liveness.healthy = False
        try:
            component = self._require_replicating(deadline)
        except Diverged as error:
            return error.reason
        except NotServing:
            return ""
        except HealthCheckError as error:
            return "" if self.datadir().joining or self.diagnose(error).rc == DEGRADED else error.detail
        # If the primary component is a minority, let the real monitor run. Only the monitor checks whether the peers
        # run in another component.
        self.liveness.healthy = not self._is_minority(component)
        return ""

    def readiness_module(self) -> str:
        return "quorate.agents.galera.readiness"

    def check_readiness(self, deadline: Deadline) -> None:
        self.require_not_diverged()
        try:
            self._ready_component(deadline)
        except Diverged:
            # Record the divergence now. The sentinel skips health checks while the readiness check passes, so
            # replication may be on again before the next health check.
            self._record_replication_off()
            raise

    def _ready_component(self, deadline: Deadline) -> Component:
        from quorate.lib.ocf.readiness import require_module

        require_module(self.readiness_module())
        from quorate.agents.galera.readiness import GaleraReadiness

        self._readiness = self._readiness or GaleraReadiness(self, self.client(), self._waits())
        return self._readiness.run(deadline)

    def _waits(self) -> Waits:
        from quorate.agents.common.sql_waits import MARIADB, Waits

        return Waits(SqlMonitor(self.host, self.params), MARIADB, self.node())

    def engine(self) -> Engine:
        require_pymysql()
        from quorate.agents.galera.engine import GaleraEngine
        from quorate.agents.galera.eviction import Evictor

        return GaleraEngine(
            self.host,
            nodes=tuple(self.peers()),
            port=self.params.number("port"),
            group_port=self.params.number("group_port"),
            client=self.client(),
            waits=self._waits(),
            datadir=self.datadir(),
            evictor=Evictor(self.context, self.store(), self.datadir(), self.client()),
        )

    def blocker(self) -> str:
        require_pymysql()
        from quorate.agents.common.sql_readiness import with_disk_state

        return with_disk_state(self, self._waits().of_clients(self.check_deadline()))

    def deep_check(self) -> None:
        from quorate.agents.galera.monitor import deep_check

        require_pymysql()
        self.monitor_readiness()
        deep_check(self.client(), self.store(), self.log, self.check_deadline())

    def inspect(self) -> str:
        from quorate.agents.galera.monitor import describe_joiner

        self.require_not_diverged()
        try:
            component = self._ready_component(self.check_deadline())
            return f"{component.state_name}, Primary of {component.size}"
        except HealthCheckError as error:
            if self.datadir().joining and not isinstance(error, mysql.LoginRefused):
                raise describe_joiner(self.store()) from None
            raise

    def inspect_briefly(self) -> str:
        component = self.client().require_serving(self.check_deadline())
        return f"{component.state_name}, Primary of {component.size}"

    def membership(self) -> Membership | None:
        from quorate.agents.common.membership import Membership

        uuid = self.client().require_serving(self.check_deadline()).uuid
        datadir = self.datadir()
        return Membership(uuid, datadir.members(), datadir.member())

    def diagnose(self, error: HealthCheckError) -> OcfError:
        if self.context.action == "start":
            return self.default_diagnosis(error)
        if isinstance(error, NotPrimary) and not self._is_applying_ist(error):
            from quorate.agents.galera.monitor import diagnose_non_primary

            timeout = self.params.seconds("non_primary_timeout")
            return diagnose_non_primary(error, self.store(), self.datadir(), log=self.log, timeout=timeout)
        overloaded = isinstance(error, mysql.SqlError) and error.code in mysql.TOO_MANY_CONNECTIONS
        if overloaded or isinstance(error, (NotReady, mysql.LoginRefused)):
            return OcfError(DEGRADED, error.detail)
        return self._diagnose_transfer(error) or self.default_diagnosis(error)

    def _is_applying_ist(self, error: NotPrimary) -> bool:
        """Return whether the server is a joiner that still writes data, although it reports a non-primary status."""
        if isinstance(error, Disconnected) or not self.datadir().joining:
            return False
        main = self.processes.main()
        return main is not None and self._idle_time(main) < IST_WRITE_INTERVAL

    def _idle_time(self, main: Process) -> float:
        """Return the seconds for which the joiner *main* has changed no file."""
        return min(age(self.host, main), self.host.clock.time() - self.datadir().last_change())

    def _has_left_while_joining(self, main: Process) -> bool:
        """Return whether the joiner *main* has closed its connection to the cluster, and has failed to exit.

        After a failed SST, two threads of Galera 26.4 can abort at once and wait for each other.
        """
        if self._idle_time(main) < EXIT_TIME or self.datadir().members():
            return False
        return self.store().group_port_refuses(self.node())

    def _diagnose_transfer(self, error: HealthCheckError) -> OcfError | None:
        """Return the monitor's result if the server is receiving a state transfer, and otherwise None."""
        from quorate.agents.galera.monitor import TRANSFER_IN_PROGRESS, follow_transfer

        datadir = self.datadir()
        if datadir.joining and (main := self.processes.main()):
            if self._has_left_while_joining(main):
                return OcfError(ERR_GENERIC, "State transfer cannot finish: the server has left the cluster, but hangs")
            timeout = self.params.seconds("transfer_stall_timeout")
            return follow_transfer(self.store(), datadir, self.log, idle=self._idle_time(main), timeout=timeout)
        # Recognise a state transfer by its SST script too, because a server that this agent did not start has no join
        # marker.
        if error.refused and any(process.comm.startswith("wsrep_sst") for process in self.processes.members()):
            return OcfError(DEGRADED, TRANSFER_IN_PROGRESS)
        return None
