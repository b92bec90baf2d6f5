"""MariaDB with Galera: every node a writable master of one replicated database."""

from __future__ import annotations

from quorate.agents.common.absent_peers import AbsentPeers
from quorate.agents.common.clustered import (
    PEERS,
    Clustered,
    absent_node_timeout_parameter,
    disconnection_timeout_parameter,
)
from quorate.agents.galera import suspect_timeout
from quorate.agents.galera.datadir import Data
from quorate.agents.galera.election import GONE, NO_UUID, OUT, RUN, Position, stranded
from quorate.lib.ocf.daemon import Command
from quorate.lib.ocf.declare import Action, Parameter
from quorate.lib.probes import mysql
from quorate.lib.probes.tcp import HealthCheckError, accepts, refuses
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import Process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.recovery import RecoveryState

STATUS = (
    "SHOW GLOBAL STATUS WHERE Variable_name IN"
    " ('wsrep_cluster_status','wsrep_ready','wsrep_local_state_comment','wsrep_cluster_state_uuid')"
)
PEER_TIMEOUT = 1.0
# MariaDB holds write locks on these files in its data directory.
LOCK_FILES = ("aria_log_control", "ibdata1")


class Galera(Clustered):
    name = "galera"
    shortdesc = "Manages a MariaDB Galera cluster, active on every node"
    longdesc = (
        "Runs MariaDB with Galera replication on every node, as a plain (not promotable) clone. The first node to "
        "start a new primary component is elected by the position that its data directory holds: every node publishes "
        "its own, and only the best of all bootstraps; the others join it. A node never bootstraps while another one "
        "runs or bootstraps, nor while one that may have more data has not said what it holds, unless an operator "
        "confirms it with quorate-recover. The data directory is never deleted. The monitor asks "
        "the server for its Galera state over the local socket, as a database user that the server knows by its "
        "system user: no password is needed, and none is kept."
    )
    parameters = (
        PEERS,
        Parameter("binary", default="/usr/sbin/mariadbd", shortdesc="Server program", longdesc="The MariaDB server."),
        Parameter("user", default="mysql", shortdesc="User", longdesc="The system user that the server runs as."),
        Parameter(
            "datadir",
            default="/var/lib/mysql",
            shortdesc="Data directory",
            unique_group="datadir",
            longdesc="The data directory. It must have been initialised (mariadb-install-db).",
        ),
        Parameter(
            "socket",
            default="/run/mysqld/mysqld.sock",
            shortdesc="UNIX socket",
            longdesc="The server's UNIX socket, which the monitor uses.",
        ),
        Parameter(
            "pid_file",
            default="/run/mysqld/mysqld.pid",
            shortdesc="Server's own pid file",
            longdesc="Where the server writes its pid; the agent keeps its own record.",
        ),
        Parameter(
            "port",
            "integer",
            "3306",
            shortdesc="Client port",
            longdesc="The TCP port for clients.",
            unique_group="address",
            minimum=1,
            maximum=65535,
        ),
        Parameter(
            "group_port",
            "integer",
            "4567",
            shortdesc="Group communication port",
            minimum=1,
            maximum=65535,
            longdesc="The TCP port of Galera's group communication, the same on all nodes.",
        ),
        Parameter(
            "monitor_user",
            default="root",
            shortdesc="Database user of the monitor",
            longdesc="A database user that is identified by unix_socket as root.",
        ),
        Parameter(
            "options",
            default="",
            shortdesc="More server options",
            longdesc="Options that are added to the server's command line, separated by blanks. No secrets: a command "
            "line is public.",
        ),
        Parameter(
            "check_timeout",
            "time",
            "5s",
            shortdesc="Monitor's patience",
            minimum=1,
            maximum=300,
            longdesc="How long the monitor waits for the answer before it calls the server hung.",
            reloadable=True,
        ),
        disconnection_timeout_parameter(
            "non_primary_timeout",
            "Patience with a non-primary component",
            "A node outside the primary component is reported as degraded for this long, so that the members "
            "can find each other again, and as failed after it.",
        ),
        suspect_timeout.SILENCE,
        absent_node_timeout_parameter(
            "Opt-in to a forced start. After a total outage, the nodes wait for an absent node that may have newer "
            "transactions. With 0, they wait until it returns or an operator runs quorate-recover. Otherwise they "
            "start without it after this time, which can lose acknowledged writes.",
            default="0",
        ),
        Parameter(
            "log",
            default="/var/log/mysql/error.log",
            shortdesc="Log file",
            longdesc="The server's error log, quoted when a start fails.",
            reloadable=True,
        ),
    )
    actions = (
        Action("start", 300),
        Action("stop", 120),
        # As often beside a sentinel: a node that left the primary component tells its peers by its monitor.
        Action("monitor", 20, interval=10, depth=0, watched_interval=10),
        Action("monitor", 25, interval=60, depth=10),
        Action("notify", 20),
        Action("reload-agent", 20),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )
    # A start that waits for its peers in vain ends as a failure, to make room for theirs: a few of these are part of a
    # recovery, and no reason to keep a member away.
    meta = (("failure-timeout", "120s"), ("migration-threshold", "60"))
    supervisors = ("mysqld_safe", "mariadbd-safe")
    probes_tcp_port = False

    # --- validation

    def validate(self) -> None:
        super().validate()
        datadir = self.params.text("datadir")
        # A state transfer empties the directory first, and may have been interrupted just then.
        if not self.data().initialised and not self.data().joining:
            raise OcfError(ERR_ARGS, f"{datadir} holds no initialised database on this host (parameter datadir)")

    # --- the server

    def command(self) -> Command:
        return self.server_command()

    def server_command(self, *extra: str) -> Command:
        """How the server is started, with the *extra* options that say whom it joins."""
        p = self.params
        peers = self.peers()
        node = self.node()
        argv = [
            p.text("binary"),
            f"--user={p.text('user')}",
            f"--datadir={p.text('datadir')}",
            f"--socket={p.text('socket')}",
            f"--pid-file={p.text('pid_file')}",
            f"--port={p.number('port')}",
            f"--wsrep-node-name={node}",
            f"--wsrep-node-address={peers[node]}:{p.number('group_port')}" if node in peers else "",
            *p.text("options").split(),
            *extra,
        ]
        return Command([word for word in argv if word], user=p.text("user"), log=p.text("log"))

    def prepare(self) -> None:
        for name in ("socket", "pid_file"):
            self.host.files.make_dir(self.params.text(name).rpartition("/")[0], 0o755, self.params.text("user"))

    def listens_on(self) -> tuple[str, int]:
        return ("127.0.0.1", self.params.number("port"))

    def servers_on_data(self) -> list[Process]:
        from quorate.lib.system.ownership import servers_in

        programs = (self.params.text("binary"), "mariadbd", "mysqld")
        return servers_in(self.host, self.params.text("datadir"), programs, self.service_user(), LOCK_FILES)

    def data_users(self) -> list[Process]:
        """Include offline tools such as aria_chk, which prevent a start but are not ours to stop."""
        from quorate.lib.system.ownership import write_lock_holders

        paths = [f"{self.params.text('datadir')}/{name}" for name in LOCK_FILES]
        return self.servers_on_data() or write_lock_holders(self.host, paths)

    def launch(self) -> None:
        from quorate.agents.galera.start import Start

        Start(self).run()

    def data(self) -> Data:
        p = self.params
        return Data(self.host.files, p.text("datadir"), p.text("user"))

    def absent(self) -> AbsentPeers:
        return AbsentPeers(self.host, self.context.instance, self.params.seconds("absent_node_timeout"))

    def recovery(self) -> RecoveryState:
        from quorate.agents.common.recovery import RecoveryState

        return RecoveryState(self.host, self.context.instance, self.node(), self.peers(), self.params.text("datadir"))

    def found_stopped(self) -> None:
        self.recovery().publish()

    # --- what is published

    def publish_position(self, position: Position) -> None:
        self.publish(position.encode())

    def said(self) -> dict[str, Position]:
        """What the nodes say; 'run' of those whose group port does not answer is 'gone'."""
        peers = self.peers()
        said: dict[str, Position] = {}
        for node, text in self.published_states().items():
            position = Position.decode(text)
            if position is None or node not in peers:
                continue
            if position.phase == RUN and not accepts(
                self.host, (peers[node], self.params.number("group_port")), PEER_TIMEOUT
            ):
                position = Position(GONE, position.uuid)
            said[node] = position
        return said

    def on_running(self) -> None:
        try:
            uuid = self.status(self.check_deadline()).get("wsrep_cluster_state_uuid", NO_UUID)
        except HealthCheckError as error:
            raise OcfError(ERR_GENERIC, error.detail) from None
        self.absent().reset()
        self.data().found_running(uuid)
        self.recovery().publish()
        self.publish_position(Position(RUN, uuid))
        self.reload()

    def reload(self) -> None:
        """How long this server waits for a silent member. One that cannot be told serves all the same."""
        if not self.may_change("set evs.suspect_timeout"):
            return
        if refused := self.tell(suspect_timeout.statements(self.params), self.check_deadline()):
            self.log.warning(f"{self.context.action}: the server keeps its own patience with silent members: {refused}")

    def tell(self, ways: tuple[str, ...], deadline: Deadline) -> str:
        """Give the running server one of the statements, the first that it takes; why it took none, else empty."""
        refused = ""
        for statement in ways:
            try:
                self.query(statement, deadline)
                return ""
            except HealthCheckError as error:
                refused = refused or str(error)
        return refused

    # --- servers that leave

    def before_stop(self) -> None:
        self.best_effort("saving the last primary view", self.data().keep_view, 0.1)
        super().before_stop()

    def after_stop(self, *, was_running: bool) -> None:
        # After a start that came to nothing the last server's file is there too, and says nothing of now.
        if was_running:
            from quorate.agents.galera.eviction import Departure

            Departure(self).note()

    def notify(self, event: str, nodes: tuple[str, ...]) -> None:
        from quorate.agents.galera.eviction import Departure

        if event == "post-stop":
            Departure(self).outlive(nodes)
        elif event == "pre-start":
            Departure(self).forgive()

    # --- the monitor

    def sentinel_check(self, deadline: Deadline) -> str:
        """Only whether the server answers: what a state outside the component means is the monitor's to decide."""
        self._healthy = False
        try:
            self.ask(deadline)
        except NotServing:
            return ""
        except HealthCheckError as error:
            return "" if self.diagnose(error).rc == DEGRADED else error.detail
        self._healthy = True
        return ""

    def deep_check(self) -> None:
        from quorate.agents.galera.monitor import inspect

        inspect(self)

    def query(self, statement: str, deadline: Deadline) -> list[list[str]]:
        """The rows that this node's server answers the monitor's user. Raises ProbeError."""
        return mysql.query(self.host, self.params.text("socket"), self.params.text("monitor_user"), statement, deadline)

    def status(self, deadline: Deadline) -> dict[str, str]:
        return {row[0]: row[1] for row in self.query(STATUS, deadline)}

    def ask(self, deadline: Deadline) -> dict[str, str]:
        """The server's status if it serves as a member. Raises ProbeError."""
        status = self.status(deadline)
        component = status.get("wsrep_cluster_status", "")
        if component != "Primary":
            raise (Gone if component == "Disconnected" else NotPrimary)(
                f"the node is outside the primary component ({component or 'wsrep is off'})",
                status.get("wsrep_cluster_state_uuid", NO_UUID),
            )
        if status.get("wsrep_ready") != "ON":
            state = status.get("wsrep_local_state_comment", "unknown")
            raise NotReady(
                f"the server does not take queries yet (Galera state {state})",
                status.get("wsrep_cluster_state_uuid", NO_UUID),
            )
        return status

    def has_left(self) -> bool:
        """Whether the server runs on its own, for good: a member does when it has not got all that it has missed."""
        try:
            self.ask(self.check_deadline())
        except Gone:
            return True
        except HealthCheckError:
            pass
        return False

    def check_health(self, deadline: Deadline) -> None:
        try:
            uuid = self.ask(deadline).get("wsrep_cluster_state_uuid", NO_UUID)
        except NotReady as error:
            self.mark_connected(Position(RUN, error.uuid).encode())
            raise
        self.mark_connected(Position(RUN, uuid).encode())

    def diagnose(self, error: HealthCheckError) -> OcfError:
        if self.context.action == "start":
            return super().diagnose(error)
        if isinstance(error, NotPrimary):
            return self._left_outside(error)
        if isinstance(error, NotReady) or (
            isinstance(error, mysql.SqlError) and error.code in mysql.TOO_MANY_CONNECTIONS
        ):
            return OcfError(DEGRADED, error.detail)
        transfer = [p for p in self.service_processes(self.pid_record()) if p.comm.startswith("wsrep_sst")]
        if error.refused and transfer:
            return OcfError(DEGRADED, "a state transfer is in progress")
        return super().diagnose(error)

    def _left_outside(self, error: NotPrimary) -> OcfError:
        """Say so to the peers, and wait for the members to find each other; not while a peer waits for our data."""
        for_seconds = self.track_disconnection()
        try:
            self.publish_position(Position(OUT, error.uuid))
            said = self.said()
        except OcfError as away:
            self.log.warning(f"{self.context.action}: {away.reason}")
            said = {}
        if stranded(self.node(), said):
            return OcfError(ERR_GENERIC, f"{error.detail}, and a peer waits for what this node's data directory holds")
        if isinstance(error, Gone):
            if self.data().crowded:
                # A server that is started on a full disk leaves files behind beside which none starts any more.
                return OcfError(DEGRADED, f"{error.detail}, and its disk is full")
            return OcfError(ERR_GENERIC, f"{error.detail}: it has left its cluster, and does not come back by itself")
        if self._bereft(said):
            return OcfError(ERR_GENERIC, f"{error.detail}, and the servers of all its peers are dead")
        if for_seconds < self.params.seconds("non_primary_timeout"):
            return OcfError(DEGRADED, f"{error.detail} for {for_seconds:.0f} s")
        return super().diagnose(error)

    def _bereft(self, said: dict[str, Position]) -> bool:
        """Whether all the others ran when they were last heard of, and died: started anew they cannot join this server,
        and without them it never gets back inside. A peer that is only cut off does not refuse a connection."""
        others = {name: address for name, address in self.peers().items() if name != self.node()}
        port = self.params.number("group_port")
        return bool(others) and all(
            name in said and said[name].phase == GONE and refuses(self.host, (address, port), PEER_TIMEOUT)
            for name, address in others.items()
        )


class NotServing(HealthCheckError):
    """The server answers, but serves nobody; *uuid* is that of the cluster whose data it has."""

    def __init__(self, seen: str, uuid: str) -> None:
        super().__init__(seen)
        self.uuid = uuid


class NotPrimary(NotServing):
    """It is outside the primary component."""


class Gone(NotPrimary):
    """It has left its cluster for good, as one does that cannot write what the others have committed."""


class NotReady(NotServing):
    """It is within the primary component, but not ready yet."""
