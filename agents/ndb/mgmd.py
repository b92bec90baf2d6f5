"""The management node of a MySQL Cluster: holds the configuration, and decides between halves."""

from __future__ import annotations

from quorate.agents.common.clustered import PEERS
from quorate.agents.ndb import config, mgm_client
from quorate.agents.ndb.base import CERTIFICATES, PREFIX, USER, NdbNode
from quorate.agents.ndb.config import Settings
from quorate.lib.ocf.daemon import Command
from quorate.lib.ocf.declare import Action, Parameter
from quorate.lib.probes.tcp import HealthCheckError, TlsVerificationError
from quorate.lib.rc import DEGRADED, ERR_CONFIGURED, OcfError
from quorate.lib.system.deadline import Deadline

DEFAULTS = Settings()


def _size(name: str, default: str, shortdesc: str, longdesc: str) -> Parameter:
    return Parameter(name, default=default, shortdesc=shortdesc, longdesc=f"{longdesc} As NDB reads sizes: 512M, 4G.")


class NdbMgmd(NdbNode):
    name = "ndb-mgmd"
    shortdesc = "Manages the management node of a MySQL Cluster (NDB), one on every node"
    longdesc = (
        "Runs ndb_mgmd on every node, as a plain clone, and writes the cluster's configuration (config.ini) from its "
        "own parameters: one management, one data and one SQL node on each of the peers, whose node ids follow from "
        "their order. The same parameters give the same file everywhere, so nothing has to be agreed on. "
        "Any one management node is enough, and the cluster serves without all of them; they are needed to start its "
        "nodes, and are asked first which half of a cluster may go on. When a parameter of the cluster changes, the "
        "management nodes restart with the new configuration, and then the data nodes, one after the other "
        "(agent ndb-data). The monitor asks in the management protocol."
    )
    parameters = (
        PEERS,
        Parameter(
            "binary",
            default=f"{PREFIX}/ndb_mgmd",
            shortdesc="Management server",
            longdesc="The management server; /usr/sbin/ndb_mgmd with MySQL's own packages.",
        ),
        USER,
        Parameter(
            "port",
            "integer",
            str(DEFAULTS.port),
            shortdesc="Management port",
            unique_group="address",
            minimum=1,
            maximum=65535,
            longdesc="The TCP port that the management nodes listen on, the same on all nodes.",
        ),
        Parameter(
            "datadir",
            default=DEFAULTS.management_folder,
            shortdesc="Folder",
            unique_group="datadir",
            longdesc="Where the management node keeps its configuration and its own files.",
        ),
        Parameter(
            "replicas",
            "integer",
            str(DEFAULTS.replicas),
            shortdesc="Copies of each row",
            minimum=0,
            maximum=config.MOST_REPLICAS,
            longdesc="How many data nodes hold each row (NoOfReplicas); 0 is all of them, up to four. It cannot be "
            "changed once there are data.",
        ),
        _size("data_memory", DEFAULTS.data_memory, "Memory for data", "What each data node has for rows and indexes."),
        _size(
            "transaction_memory",
            DEFAULTS.transaction_memory,
            "Memory for transactions",
            "What each data node has for running transactions and for changes of tables.",
        ),
        Parameter(
            "redo_files",
            "integer",
            str(DEFAULTS.redo_files),
            shortdesc="Redo log files",
            minimum=3,
            maximum=1000,
            longdesc="Size of each data node's redo log, in steps of 64 MB on disk (NoOfFragmentLogFiles). It cannot "
            "be changed once there are data, but by starting each data node with --initial, in turn and by hand.",
        ),
        Parameter(
            "gcp_interval",
            "time",
            f"{DEFAULTS.gcp_interval}ms",
            shortdesc="Time between global checkpoints",
            minimum=0,
            maximum=32,
            longdesc="A commit is in the memory of all data nodes when it is acknowledged, and on their disks with the "
            "next global checkpoint: when all of them lose power at once, the commits of this time are lost. Durable "
            "commits (quorate ndb durable) are not, and wait for three of these: say 50ms for them. It costs a write "
            "to disk as often.",
        ),
        Parameter(
            "heartbeat_interval",
            "time",
            f"{DEFAULTS.heartbeat_interval}ms",
            shortdesc="Time between heartbeats",
            minimum=0,
            maximum=60,
            longdesc="A node that is silent for four of these is given up; one whose connection breaks, at once.",
        ),
        Parameter(
            "arbitration_timeout",
            "time",
            f"{DEFAULTS.arbitration_timeout}ms",
            shortdesc="Patience with the arbitrator",
            minimum=0,
            maximum=60,
            longdesc="How long data nodes that may be half of a cluster wait to be told that they may go on.",
        ),
        Parameter(
            "data_port",
            "integer",
            str(DEFAULTS.data_port),
            shortdesc="Port of the data nodes",
            minimum=1,
            maximum=65535,
            longdesc="The TCP port that the data nodes listen on, the same on all nodes.",
        ),
        Parameter(
            "data_datadir",
            default=DEFAULTS.data_folder,
            shortdesc="Folder of the data nodes",
            longdesc="The data nodes' folder, the same as parameter datadir of the agent ndb-data.",
        ),
        Parameter(
            "options",
            default="",
            shortdesc="More settings of the data nodes",
            longdesc="Lines for all data nodes, as 'Name=Value' separated by blanks: 'NumCPUs=4 ODirect=1'.",
        ),
        Parameter(
            "api_hosts",
            default="",
            shortdesc="Additional hosts for NDB tools",
            longdesc="IPv4 addresses, separated by spaces, that may run NDB API programs such as ndb_restore in "
            "addition to the peers. Each entry adds two API slots. Unless tls is require, every user of these hosts "
            "can read and write all NDB tables. A change causes a rolling restart of the data nodes.",
        ),
        CERTIFICATES,
        Parameter(
            "tls",
            "select",
            DEFAULTS.tls,
            choices=config.TLS,
            shortdesc="Encryption within the cluster",
            longdesc="allow: connections to management nodes are encrypted where both ends have a certificate. "
            "prefer: management and data nodes start only with one. require: every connection is encrypted. From allow "
            "to require go by way of prefer, and restart the SQL nodes in between: each step restarts the data nodes "
            "one after the other, and one that requires TLS is alone among others that have read no certificate yet.",
        ),
        Parameter(
            "log",
            default=DEFAULTS.log,
            shortdesc="Cluster log",
            longdesc="The file that the management node writes the cluster's log to, quoted when a start fails.",
        ),
        Parameter(
            "check_timeout",
            "time",
            "5s",
            shortdesc="Monitor's patience",
            minimum=1,
            maximum=300,
            longdesc="How long the monitor waits for the answer before it calls the management node hung.",
            reloadable=True,
        ),
    )
    actions = (
        Action("start", 60),
        Action("stop", 60),
        Action("monitor", 20, interval=10, depth=0),
        Action("reload-agent", 20),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )
    first = config.MANAGEMENT
    kind = "ndb-mgm-server"
    programs = ("ndb_mgmd",)
    management_parameter = "port"

    def validate(self) -> None:
        super().validate()
        self.configuration()

    def configuration(self) -> str:
        """The text of config.ini. Raises OcfError(ERR_CONFIGURED)."""
        p = self.params
        settings = Settings(
            replicas=p.number("replicas"),
            data_memory=p.text("data_memory"),
            transaction_memory=p.text("transaction_memory"),
            redo_files=p.number("redo_files"),
            gcp_interval=round(p.seconds("gcp_interval") * 1000),
            heartbeat_interval=round(p.seconds("heartbeat_interval") * 1000),
            arbitration_timeout=round(p.seconds("arbitration_timeout") * 1000),
            port=p.number("port"),
            data_port=p.number("data_port"),
            management_folder=p.text("datadir"),
            data_folder=p.text("data_datadir"),
            log=p.text("log"),
            options=p.text("options").split(),
            tls=p.text("tls"),
            api_hosts=p.text("api_hosts").split(),
        )
        try:
            return config.config(self.peers(), settings)
        except ValueError as error:
            raise OcfError(ERR_CONFIGURED, str(error)) from None

    def config_path(self) -> str:
        return f"{self.params.text('datadir')}/config.ini"

    def command(self) -> Command:
        p = self.params
        argv = [
            p.text("binary"),
            "--nodaemon",
            f"--config-file={self.config_path()}",
            # Every start reads the file: nothing older can win over it, and no other management node must be there.
            "--config-cache=0",
            f"--ndb-nodeid={self.own_id()}",
            f"--bind-address={self.address()}",
            *self.tls_options(),
        ]
        return Command(argv, user=p.text("user"), cwd=p.text("datadir"), log=p.text("log"))

    def prepare(self) -> None:
        p = self.params
        for folder in (p.text("datadir"), p.text("log").rpartition("/")[0]):
            self.host.files.make_dir(folder, 0o750, p.text("user"))
        self.host.files.write(self.config_path(), self.configuration().encode(), 0o640, user=p.text("user"))

    def listens_on(self) -> tuple[str, int]:
        return (self.address(), self.params.number("port"))

    def check_health(self, deadline: Deadline) -> None:
        mgm_client.status(self.host, self.listens_on(), "MGM", deadline, self.certificate())

    def diagnose(self, error: HealthCheckError) -> OcfError:
        # A restart would give neither side a better certificate.
        if isinstance(error, TlsVerificationError) and self.context.action != "start":
            return OcfError(DEGRADED, error.detail)
        return super().diagnose(error)
