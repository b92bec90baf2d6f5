"""The ``ndb-mgmd`` agent. A management node distributes the configuration and arbitrates network partitions."""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.filtered import PACKET_FILTER_SOURCES, packet_filter_parameter
from quorate.agents.common.parameters import (
    MYSQL_USER,
    check_timeout_parameter,
    log_parameter,
    parse_peers,
    port_parameter,
    supervision_parameters,
)
from quorate.agents.ndb import client, config
from quorate.agents.ndb.base import BIN_DIR, CERTIFICATES, PEERS, NdbNode
from quorate.agents.ndb.config import NdbSettings
from quorate.lib.ocf.declare import Action, Command, Parameter, ServiceFile
from quorate.lib.ocf.params import Params
from quorate.lib.probes.tcp import HealthCheckError, TlsVerificationError
from quorate.lib.rc import DEGRADED, ERR_CONFIGURED, OcfError
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.packet_filter.rules import PortGuard

DEFAULTS = NdbSettings()

CONFIG_INI = ServiceFile(
    "{datadir}/config.ini",
    purpose="The cluster configuration that the management node reads.",
    lifetime="Each start replaces it.",
    if_lost="The next start writes it again, with the default gcp_interval unless the CIB states one.",
)


def _size(name: str, default: str, shortdesc: str, longdesc: str) -> Parameter:
    return Parameter(name, default=default, shortdesc=shortdesc, longdesc=f"{longdesc} For example 512M or 4G.")


def configuration(params: Params, kept_gcp_interval: int | None = None) -> str:
    """Return the content of config.ini for the parameters of ndb-mgmd. Raises OcfError(ERR_CONFIGURED).

    *kept_gcp_interval* is in milliseconds, and overrides the parameter.
    """
    settings = NdbSettings(
        replicas=params.number("replicas"),
        data_memory=params.text("data_memory"),
        transaction_memory=params.text("transaction_memory"),
        redo_files=params.number("redo_files"),
        gcp_interval=kept_gcp_interval or round(params.seconds("gcp_interval") * 1000),
        heartbeat_interval=round(params.seconds("heartbeat_interval") * 1000),
        arbitration_timeout=round(params.seconds("arbitration_timeout") * 1000),
        port=params.number("port"),
        data_port=params.number("data_port"),
        management_dir=params.text("datadir"),
        data_dir=params.text("data_datadir"),
        log=params.text("log"),
        options=params.text("options").split(),
        tls=params.text("tls"),
        api_hosts=params.text("api_hosts").split(),
    )
    try:
        return config.render(parse_peers(params.text("peers")), settings)
    except ValueError as error:
        raise OcfError(ERR_CONFIGURED, str(error)) from None


class NdbMgmd(NdbNode):
    name = "ndb-mgmd"
    packages = ("nftables",)
    shortdesc = "Manages the management node of a MySQL Cluster (NDB), one on every node"
    longdesc = (
        "Runs ndb_mgmd as an anonymous clone, and generates config.ini from the resource's parameters. Each peer gets "
        "one management node, one data node and one SQL node, with node ids in the order of the peers. One management "
        "node is needed to start other nodes and is the preferred arbitrator, but a running cluster keeps working "
        "without any. A parameter change restarts the management nodes, after which ndb-data performs a rolling "
        "restart of the data nodes. The monitor sends a status request over the management protocol."
    )
    parameters = (
        PEERS,
        *supervision_parameters("quorate-ndb-mgmd.service"),
        Parameter(
            "binary",
            default=f"{BIN_DIR}/ndb_mgmd",
            shortdesc="Management server",
            longdesc="The management server; /usr/sbin/ndb_mgmd with MySQL's own packages.",
        ),
        MYSQL_USER,
        port_parameter("port", DEFAULTS.port, "Management port", "The TCP port of ndb_mgmd, the same on all nodes."),
        Parameter(
            "datadir",
            default=DEFAULTS.management_dir,
            shortdesc="Data directory",
            unique_group="datadir",
            longdesc="The management node's DataDir, where config.ini is written.",
        ),
        Parameter(
            "replicas",
            "integer",
            str(DEFAULTS.replicas),
            shortdesc="Number of replicas",
            minimum=0,
            maximum=config.MAX_REPLICAS,
            longdesc="How many data nodes store each row (NoOfReplicas). 0 selects the highest possible number, up "
            "to four. It cannot be changed once the cluster has data.",
        ),
        _size("data_memory", DEFAULTS.data_memory, "Data memory", "DataMemory per data node, for rows and indexes."),
        _size(
            "transaction_memory",
            DEFAULTS.transaction_memory,
            "Transaction memory",
            "TransactionMemory per data node, for open transactions and schema changes.",
        ),
        Parameter(
            "redo_files",
            "integer",
            str(DEFAULTS.redo_files),
            shortdesc="Redo log files",
            minimum=3,
            maximum=1000,
            longdesc="Size of each data node's redo log, in units of 64 MB (NoOfFragmentLogFiles). Changing it later "
            "requires quorate-recover --rebuild on one data node after the other.",
        ),
        Parameter(
            "gcp_interval",
            "time",
            f"{DEFAULTS.gcp_interval}ms",
            shortdesc="Time between global checkpoints",
            minimum=0,
            maximum=32,
            longdesc="TimeBetweenGlobalCheckpoints. A failure of the whole cluster loses the commits since the last "
            "checkpoint. A durable commit waits for three of them, and so needs 50ms. NDB can count 2^31 checkpoints, "
            "which last 68 years at 1s and 3.4 years at 50ms. If this is not set, a node that has run before keeps "
            "its previous value.",
        ),
        Parameter(
            "heartbeat_interval",
            "time",
            f"{DEFAULTS.heartbeat_interval}ms",
            shortdesc="Time between heartbeats",
            minimum=0,
            maximum=60,
            longdesc="HeartbeatIntervalDbDb and HeartbeatIntervalDbApi. A node is declared dead after four intervals "
            "without a heartbeat, or at once if its connection closes.",
        ),
        Parameter(
            "arbitration_timeout",
            "time",
            f"{DEFAULTS.arbitration_timeout}ms",
            shortdesc="Arbitration timeout",
            minimum=0,
            maximum=60,
            longdesc="How long data nodes wait for the arbitrator after a network partition (ArbitrationTimeout).",
        ),
        port_parameter("data_port", DEFAULTS.data_port, "Data node port", "The TCP port (ServerPort) of data nodes."),
        Parameter(
            "data_datadir",
            default=DEFAULTS.data_dir,
            shortdesc="Data node directory",
            longdesc="The data nodes' DataDir. Must match parameter datadir of the ndb-data resource.",
        ),
        Parameter(
            "options",
            default="",
            shortdesc="Additional data node settings",
            longdesc="Settings for [ndbd default], separated by spaces, for example 'NumCPUs=4 ODirect=1'.",
        ),
        Parameter(
            "api_hosts",
            default="",
            shortdesc="Additional hosts for NDB tools",
            longdesc="IP addresses, separated by spaces, that may run NDB API programs such as ndb_restore in "
            "addition to the peers. Each entry adds two API slots. Unless tls is require, every user of these hosts "
            "can read and write all NDB tables. A change causes a rolling restart of the data nodes.",
        ),
        packet_filter_parameter(
            "Admit only the peers to NDB's ports",
            "If true, only the peers' addresses and api_hosts may use port and data_port, and on this node only root "
            "and user. The data and SQL nodes must run as that user too. The management node does not start without "
            "the filter.",
        ),
        PACKET_FILTER_SOURCES,
        CERTIFICATES,
        Parameter(
            "tls",
            "select",
            DEFAULTS.tls,
            choices=config.TLS_MODES,
            shortdesc="Encryption within the cluster",
            longdesc="allow: connections to management nodes are encrypted where both ends have a certificate. "
            "prefer: management and data nodes need a certificate to start. require: every connection is encrypted. "
            "To move from allow to require, set prefer first and restart the SQL nodes. Each change causes a rolling "
            "restart, and a data node that requires TLS cannot connect to nodes that have not loaded a certificate.",
        ),
        log_parameter(DEFAULTS.log, "The NDB cluster log", reloadable=False),
        check_timeout_parameter(),
    )
    actions = (
        Action("start", 60),
        Action("stop", 60),
        Action("monitor", 20, interval=10, depth=0),
        Action("reload-agent", 20),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )
    first_node_id = config.FIRST_MANAGEMENT_ID
    certificate_name = "ndb-mgm-server"
    programs = ("ndb_mgmd",)
    management_parameter = "port"
    needs_filter = True
    filter_parameters = ("port", "data_port", "api_hosts", "user")

    def validate_service(self) -> None:
        configuration(self.params)

    def guards(self) -> list[PortGuard]:
        from quorate.agents.common.packet_filter.rules import PortGuard

        members = self.admitted_hosts(*self.params.text("api_hosts").split())
        accounts = self.root_and(self.params.text("user"))
        ports = (self.params.number("port"), self.params.number("data_port"))
        return [PortGuard(port, members=members, clients=accounts, servers=accounts) for port in ports]

    def config_path(self) -> str:
        return CONFIG_INI.path(datadir=self.params.text("datadir"))

    def command(self) -> Command:
        params = self.params
        argv = [
            params.text("binary"),
            "--nodaemon",
            f"--config-file={self.config_path()}",
            # Disable ndb_mgmd's configuration cache, so that an old configuration cannot override config.ini, and no
            # other ndb_mgmd has to be up.
            "--config-cache=0",
            f"--ndb-nodeid={self.own_id()}",
            f"--bind-address={self.address()}",
            *self.tls_options(),
        ]
        return Command(argv, user=params.text("user"), cwd=params.text("datadir"), log=params.text("log"))

    def prepare(self) -> None:
        params = self.params
        for directory in (params.text("datadir"), params.text("log").rpartition("/")[0]):
            self.host.files.make_dir(directory, 0o750, params.text("user"))
        content = configuration(params, self._kept_gcp_interval())
        self.host.files.write(self.config_path(), content.encode(), 0o640, user=params.text("user"))

    def _kept_gcp_interval(self) -> int | None:
        """Return the previous start's ``gcp_interval``, if the CIB sets none and that value is not the default.

        The default of 0.3.0 was 50 ms. With the present default, each durable commit of such a cluster would take 3 s.
        """
        if config.stated_gcp_interval(self.params.given) is not None:
            return None
        try:
            previous = config.gcp_interval_in(self.host.files.read(self.config_path()).decode(errors="replace"))
        except OSError:
            return None
        if previous is None or previous == DEFAULTS.gcp_interval:
            return None
        self.context.log.warning(f"start: keeping the previous gcp_interval of {previous}ms; set it in the CIB")
        return previous

    def may_delay_start(self) -> bool:
        # The retry of a failed start may always be delayed, because no peer waits for a management node in an election.
        return True

    def listens_on(self) -> tuple[str, int]:
        return (self.address(), self.params.number("port"))

    def check_health(self, deadline: Deadline) -> None:
        client.status(self.sessions(), self.listens_on(), "MGM", deadline, self.certificate())

    def diagnose(self, error: HealthCheckError) -> OcfError:
        # Report a TLS error as DEGRADED, because a restart does not fix a certificate.
        if isinstance(error, TlsVerificationError) and self.context.action != "start":
            return OcfError(DEGRADED, error.detail)
        return self.default_diagnosis(error)
