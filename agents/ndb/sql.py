"""The SQL node of a MySQL Cluster: what the services connect to."""

from __future__ import annotations

from quorate.agents.common.clustered import PEERS
from quorate.agents.ndb import config
from quorate.agents.ndb.base import CERTIFICATES, MANAGEMENT_PORT, PREFIX, USER, NdbNode
from quorate.agents.ndb.mgm_client import STARTED
from quorate.lib.ocf.daemon import RUN_DIR, Command
from quorate.lib.ocf.declare import Action, Parameter
from quorate.lib.probes import mysql
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline

STATUS = "SHOW GLOBAL STATUS LIKE 'Ndb_number_of_ready_data_nodes'"
# The server knows its users, and not the monitor's, or asks it for a password: a restart would change neither.
REFUSED = (1045, 1698)
# Seconds in which a starting server lets nobody in because it has not found the data nodes, or not its tables there.
WAIT_CONNECTED, WAIT_SETUP = 10, 20


class NdbSql(NdbNode):
    name = "ndb-sql"
    starts_after = ("ndb-data",)
    shortdesc = "Manages the SQL node of a MySQL Cluster (NDB), one on every node"
    longdesc = (
        "Runs mysqld with the storage engine ndbcluster on every node, as a plain clone: each serves the same tables, "
        "for reading and writing. The monitor asks the server over its local socket how many data nodes it reaches, "
        "as a database user that needs no password there. A server that reaches none while the cluster is down is "
        "degraded, since it finds the data nodes again by itself; one that stays without them while they serve is "
        "failed."
    )
    parameters = (
        PEERS,
        Parameter(
            "binary",
            default=f"{PREFIX}/mysqld",
            shortdesc="Server program",
            longdesc="A MySQL server with the storage engine ndbcluster; /usr/sbin/mysqld with MySQL's own packages.",
        ),
        USER,
        Parameter(
            "datadir",
            default="/var/lib/mysql-cluster/sql",
            shortdesc="Data directory",
            unique_group="datadir",
            longdesc="The server's own directory. It must have been initialised (mysqld --initialize-insecure).",
        ),
        Parameter(
            "socket",
            default="/run/mysqld/mysqld.sock",
            shortdesc="UNIX socket",
            longdesc="The server's UNIX socket, which the monitor uses.",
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
            "bind",
            default="",
            shortdesc="Address for clients",
            longdesc="The addresses that clients connect to, separated by commas; left out, this node's of the peers. "
            "'*' is every one.",
        ),
        MANAGEMENT_PORT,
        Parameter(
            "monitor_user",
            default="root",
            shortdesc="Database user of the monitor",
            longdesc="A database user that may log in over the socket without a password; best one that is identified "
            "by auth_socket (for any other name than root: AS 'root'), so that it is nobody but root.",
        ),
        CERTIFICATES,
        Parameter(
            "options",
            default="",
            shortdesc="More server options",
            longdesc="Options that are added to the server's command line, separated by blanks. No secrets: a command "
            "line is public.",
        ),
        Parameter(
            "disconnected_timeout",
            "time",
            "30s",
            shortdesc="Patience with a server without data nodes",
            minimum=0,
            maximum=3600,
            longdesc="A server that reaches no data node while some serve is degraded for this long, since it connects "
            "again by itself, and failed after it.",
            reloadable=True,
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
        Parameter(
            "log",
            default="/var/log/mysql/ndb-sql.log",
            shortdesc="Log file",
            longdesc="The server's error log, quoted when a start fails.",
        ),
    )
    actions = (
        Action("start", 300),
        Action("stop", 120),
        Action("monitor", 20, interval=10, depth=0),
        Action("reload-agent", 20),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )
    first = config.SQL
    kind = "ndb-api"
    programs = ("mysqld",)
    lock_files = ("ibdata1",)
    supervisors = ("mysqld_safe",)
    probes_tcp_port = False

    def validate(self) -> None:
        super().validate()
        datadir = self.params.text("datadir")
        if not self.host.files.exists(f"{datadir}/mysql.ibd"):
            raise OcfError(
                ERR_ARGS,
                f"{datadir} holds no initialised database on this host (parameter datadir): "
                "mysqld --initialize-insecure makes one",
            )

    def command(self) -> Command:
        p = self.params
        argv = [
            p.text("binary"),
            # Nothing of this machine's own MySQL or MariaDB: two servers would share a folder or a port.
            "--no-defaults",
            f"--user={p.text('user')}",
            f"--datadir={p.text('datadir')}",
            f"--socket={p.text('socket')}",
            f"--pid-file={p.text('datadir')}/mysqld.pid",
            f"--port={p.number('port')}",
            f"--bind-address={p.text('bind') or self.address()}",
            f"--log-error={p.text('log')}",
            "--mysqlx=OFF",
            "--ndbcluster",
            f"--ndb-connectstring={self.connectstring()}",
            f"--ndb-nodeid={self.own_id()}",
            *self.tls_options(),
            # The server's own patience is 4 minutes, in which Pacemaker would start no data node either.
            f"--ndb-wait-connected={WAIT_CONNECTED}",
            f"--ndb-wait-setup={WAIT_SETUP}",
            "--default-storage-engine=ndbcluster",
            *p.text("options").split(),
        ]
        return Command(argv, user=p.text("user"), log=p.text("log"))

    def prepare(self) -> None:
        for name in ("socket", "log"):
            self.host.files.make_dir(self.params.text(name).rpartition("/")[0], 0o755, self.params.text("user"))

    def listens_on(self) -> tuple[str, int]:
        bind = self.params.text("bind").partition(",")[0]
        return ("127.0.0.1" if bind == "*" else bind or self.address(), self.params.number("port"))

    def check_health(self, deadline: Deadline) -> None:
        p = self.params
        rows = mysql.query(self.host, p.text("socket"), p.text("monitor_user"), STATUS, deadline)
        if not rows:
            raise HealthCheckError("the server runs without the storage engine ndbcluster")
        if rows[0][-1] == "0":
            raise Alone("the server reaches no data node")
        if self.context.action == "monitor" and self.host.files.exists(self._alone_path()):
            self.host.files.remove(self._alone_path())

    def sentinel_check(self, deadline: Deadline) -> str:
        """Only whether the server answers: what it means that it reaches no data node is the monitor's to decide."""
        self._healthy = False
        try:
            self.check_health(deadline)
        except Alone:
            return ""
        except HealthCheckError as error:
            return "" if self.diagnose(error).rc == DEGRADED else error.detail
        self._healthy = True
        return ""

    def diagnose(self, error: HealthCheckError) -> OcfError:
        if isinstance(error, Alone):
            return self._without_data(error)
        if isinstance(error, mysql.SqlError) and error.code in (*mysql.TOO_MANY_CONNECTIONS, *REFUSED):
            return OcfError(DEGRADED, error.detail)
        return super().diagnose(error)

    def _without_data(self, error: HealthCheckError) -> OcfError:
        """Whether a restart can help: it cannot while the cluster is down, and need not as long as the server tries."""
        try:
            states = self.states("NDB", self.check_deadline())
        except HealthCheckError as away:
            return OcfError(DEGRADED, f"{error.detail}, and {away.detail}")
        if not any(state.status == STARTED for state in states.values()):
            self.host.files.remove(self._alone_path())
            return OcfError(DEGRADED, f"{error.detail}: none has started")
        now = self.host.clock.monotonic()
        for_seconds = now - self._alone_since(now)
        if for_seconds < self.params.seconds("disconnected_timeout"):
            return OcfError(
                ERR_GENERIC if self.context.action == "start" else DEGRADED, f"{error.detail} for {for_seconds:.0f} s"
            )
        return OcfError(ERR_GENERIC, f"{error.detail} for {for_seconds:.0f} s, while the cluster serves")

    def _alone_path(self) -> str:
        return f"{RUN_DIR}/{self.context.instance}.alone"

    def _alone_since(self, now: float) -> float:
        """When (on the monotonic clock) the server was first seen without data nodes that serve."""
        try:
            since = float(self.host.files.read(self._alone_path()))
        except (OSError, ValueError):
            since = now + 1
        if since > now:
            since = now
            self.host.files.write(self._alone_path(), b"%.3f\n" % now)
        return since


class Alone(HealthCheckError):
    """The server answers, and reaches no data node."""
