"""The ``ndb-data`` agent: its declaration and OCF actions. Data nodes store the rows, in memory and on disk."""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.clustered import TRANSFER_WAIT, Diverged, Joining
from quorate.agents.common.parameters import (
    CERTIFICATE_DAYS,
    MYSQL_USER,
    check_timeout_parameter,
    port_parameter,
    supervision_parameters,
)
from quorate.agents.ndb import config
from quorate.agents.ndb.base import BIN_DIR, CERTIFICATES, MANAGEMENT_PORT, PEERS, NdbNode
from quorate.agents.ndb.client import NOT_CONNECTED, STARTED, ManagementUnavailable
from quorate.agents.ndb.state import RUN, DataNodeStore
from quorate.agents.ndb.sysfile import GCI_TOLERANCE
from quorate.lib.ocf.declare import Action, Command, Parameter
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_CONFIGURED, ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.engine import Engine
    from quorate.agents.common.membership import Membership
    from quorate.agents.common.rebuild import Replica
    from quorate.lib.system.disk import DiskProbe

# Seconds between status requests. A management node that had just started saw no data nodes for 0.35 s.
STATUS_RETRY_INTERVAL = 0.5
# Fraction of the stop timeout for a graceful stop. The rest is for signals.
GRACEFUL_STOP_SHARE = 0.5
# Seconds for which one readiness check waits for the disk.
DISK_TIMEOUT = 1.6


class StillStarting(HealthCheckError):
    """The data node is connected to a management node, but has not completed its start phases."""


class RestartingAgain(StillStarting):
    """The previous node restart failed, so waiting may not help."""


class SecondCluster(HealthCheckError):
    """The data node accepts writes that a larger cluster does not receive."""


class NdbData(NdbNode):
    name = "ndb-data"
    starts_after = ("ndb-mgmd",)
    shortdesc = "Manages the data node of a MySQL Cluster (NDB), one on every node"
    longdesc = (
        "Runs ndbmtd as an anonymous clone. A node joins running peers, and may catch up after its start has returned. "
        "After a total outage, the nodes publish their last global checkpoint and start together, provided that "
        "Pacemaker has quorum. They start without an absent node only if their system files prove that it has no "
        "newer data, or an operator confirms it with quorate-recover. A new cluster is created only if all nodes are "
        "empty. The agent never deletes or moves data and never passes --initial: a node that cannot use its files "
        "stays stopped until an operator rebuilds it with quorate-recover. The monitor queries the management nodes, "
        "and reports degraded, not failed, if none responds."
    )
    parameters = (
        PEERS,
        *supervision_parameters("quorate-ndb-data.service"),
        Parameter(
            "binary",
            default=f"{BIN_DIR}/ndbmtd",
            shortdesc="Data node program",
            longdesc="The data node program; /usr/sbin/ndbmtd with MySQL's own packages. A change causes a rolling "
            "restart.",
            reloadable=True,
        ),
        MYSQL_USER,
        MANAGEMENT_PORT,
        port_parameter("port", config.DATA_PORT, "Data node port", "Must match parameter data_port of ndb-mgmd."),
        Parameter(
            "datadir",
            default=config.DATA_DIR,
            shortdesc="Data directory",
            unique_group="datadir",
            longdesc="The data node's DataDir. Must match parameter data_datadir of ndb-mgmd.",
        ),
        Parameter(
            "replicas",
            "integer",
            "0",
            shortdesc="Number of replicas",
            minimum=0,
            maximum=config.MAX_REPLICAS,
            longdesc="How many data nodes store each row. Must match parameter replicas of ndb-mgmd.",
        ),
        TRANSFER_WAIT,
        CERTIFICATES,
        CERTIFICATE_DAYS,
        Parameter(
            "options",
            default="",
            shortdesc="Additional options",
            longdesc="Command-line options for the data node, separated by spaces. Do not put secrets here: every "
            "local user can read a command line. A change causes a rolling restart. The agent overrides --initial, "
            "--initial-start, --nowait-nodes and --ndb-connectstring, here and in option files.",
            reloadable=True,
        ),
        check_timeout_parameter(longdesc="The monitor fails if no management node sees the data node for this long."),
    )
    actions = (
        Action("start", 600),
        Action("stop", 120),
        Action("monitor", 20, interval=10, depth=0),
        Action("monitor", 30, interval=60, depth=10),
        Action("reload-agent", 20),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )
    # A start fails deliberately when Pacemaker must first recover a peer. Such failures must not ban the node.
    meta = (("failure-timeout", "660s"), ("migration-threshold", "60"))
    first_node_id = config.FIRST_DATA_ID
    certificate_name = "ndb-data-node"
    programs = ("ndbd", "ndbmtd")
    probes_tcp_port = False
    readiness_interval = 1.0
    _disk: DiskProbe | None = None

    def store(self) -> DataNodeStore:
        return DataNodeStore(self.context, self.params)

    def validate_service(self) -> None:
        self.groups()

    def groups(self) -> tuple[tuple[str, ...], ...]:
        """Return the node names in each node group. Raises OcfError(ERR_CONFIGURED)."""
        try:
            return config.groups(self.peers(), self.params.number("replicas"))
        except ValueError as error:
            raise OcfError(ERR_CONFIGURED, str(error)) from None

    # --- start

    def command(self) -> Command:
        params = self.params
        argv = [
            params.text("binary"),
            *params.text("options").split(),
            # Turn off --initial, which would erase the data. The last occurrence of an option counts, and overrides
            # my.cnf.
            "--skip-initial",
            "--skip-initial-start",
            config.NOWAIT_NODES,
            "--foreground",
            f"--ndb-connectstring={self.connectstring()}",
            f"--ndb-nodeid={self.own_id()}",
            *self.tls_options(),
        ]
        return Command(argv, user=params.text("user"), cwd=params.text("datadir"))

    def prepare(self) -> None:
        self.host.files.make_dir(self.params.text("datadir"), 0o750, self.params.text("user"))

    def listens_on(self) -> tuple[str, int]:
        return (self.address(), self.params.number("port"))

    def launch(self) -> None:
        from quorate.agents.ndb.start import DataNodeStart

        store = self.store()
        try:
            DataNodeStart(
                self.params,
                store=store,
                client=self.management_client(),
                daemon=self,
                own_id=self.own_id(),
                groups=self.groups(),
            ).run()
        except Exception:
            # Peers must not wait for this node: Pacemaker retries this start only after the peers' starts return.
            store.clear()
            raise

    def boot_log(self, lines: int) -> list[str]:
        """Return the error log's entry for the current process, which is the only place that says why it exited."""
        from quorate.agents.ndb.error_log import read_error

        pid = self.processes.pid()
        error = read_error(self.host.files, self.params.text("datadir"), self.own_id(), pid).text if pid else ""
        return [f"ERROR -- {error}"] if error else []

    def on_running(self) -> None:
        self.store().publish_running()

    # --- rebuild

    def replica(self) -> Replica:
        from quorate.agents.common.rebuild import Replica

        path = f"{self.params.text('datadir').rstrip('/')}/ndb_{self.own_id()}_fs"
        return Replica(self.params.text("user"), [path] if self.host.files.exists(path) else [], path)

    def serving_peers(self) -> list[str]:
        """Return the other started data nodes, or none unless they include a node of every node group."""
        try:
            started = [node for node in self._started(self.check_deadline()) if node != self.node()]
        except HealthCheckError as error:
            raise OcfError(ERR_GENERIC, error.detail) from None
        return started if all(set(group).intersection(started) for group in self.groups()) else []

    def forget_data(self) -> None:
        self.store().forget_failed_restart()
        self.store().recovery().publish()

    # --- stop

    def before_stop(self) -> None:
        # Clear this node's published state first, so that data nodes that stop together do not take each other for
        # running.
        self.store().clear()
        from quorate.agents.ndb.stop import stop_gracefully

        deadline = self.deadline.share(GRACEFUL_STOP_SHARE)
        try:
            record = self.processes.record()
            if record and self.processes.main():
                # A node restart that this stop interrupts must not count as a failed restart.
                self.store().forget_restart()
                # Skip the graceful stop if this node belongs to a second, smaller cluster. NDB would refuse to stop the
                # last node of that cluster, which would go on accepting writes.
                if not self._find_larger_cluster(self.check_deadline()):
                    stop_gracefully(self.context, self.management_client(), self.own_id(), record, deadline)
        except Exception as error:
            # A stop must also work with invalid parameters or without management nodes.
            self.log.info(f"stop: graceful stop failed; using signals instead: {error}")

    # --- monitor

    def found_stopped(self) -> None:
        self.store().recovery().publish()

    def check_health(self, deadline: Deadline) -> None:
        own_id = self.own_id()
        client = self.management_client()
        while True:
            node = client.data_node_status(own_id, deadline)
            if node.status == STARTED:
                if others := self._find_larger_cluster(deadline):
                    raise SecondCluster(f"Second cluster: this data node runs apart from {', '.join(others)}")
                return
            if node.status not in NOT_CONNECTED:
                if cause := self.store().failed_restart():
                    raise RestartingAgain(f"Node restart failed and is being retried: {cause}")
                raise StillStarting(f"Data node has not finished starting ({node})")
            not_connected = HealthCheckError(f"Data node is not connected to any management node ({node})")
            if self.context.action == "start":
                raise not_connected
            remaining = deadline.remaining()
            # Use up even a short deadline, so that the sentinel treats this as a timeout and not as a definite failure.
            self.host.clock.sleep(max(0.0, min(remaining, STATUS_RETRY_INTERVAL)))
            if remaining <= STATUS_RETRY_INTERVAL:
                raise not_connected

    def check_readiness(self, deadline: Deadline) -> None:
        """For the sentinel, check the disk too.

        NDB does not remove a node whose disk hangs, and no commit becomes durable meanwhile.
        """
        from quorate.lib.ocf.readiness import ACTION, Unverified, require_working_disk
        from quorate.lib.system.disk import DiskProbe

        if self.context.action != ACTION:
            self.require_health(deadline)
            return
        self._disk = self._disk or DiskProbe(self.params.text("datadir"))
        require_working_disk(self._disk, DISK_TIMEOUT)
        try:
            self.check_health(deadline)
        except HealthCheckError as error:
            # Report the readiness as unknown, and leave the failure to the monitor. With any other result, the
            # sentinels would count this node as able to replace a peer.
            raise Unverified(error.detail) from None

    def engine(self) -> Engine:
        from quorate.agents.common.sql_monitor import require_pymysql

        require_pymysql()
        from quorate.agents.ndb.engine import DataNodeEngine

        return DataNodeEngine(
            # With one replica, NDB shuts down when it loses any data node.
            nodes=tuple(self.peers()) if all(len(group) > 1 for group in self.groups()) else (),
            port=self.params.number("port"),
            has_started=self._has_started,
            processes=self.processes,
        )

    def _has_started(self, deadline: Deadline) -> bool:
        try:
            self.check_health(deadline)
        except StillStarting:
            return False
        return True

    def _started(self, deadline: Deadline) -> list[str]:
        """Return the nodes whose data node is started. Raises ManagementUnavailable."""
        statuses = self.management_client().data_node_statuses(deadline)
        names = config.names_by_id(self.first_node_id, self.peers())
        return [node for number, node in names.items() if number in statuses and statuses[number].status == STARTED]

    def _members(self) -> list[str]:
        """Return the nodes that took part in this node's last global checkpoint, or none if that is unknown."""
        last = self.store().checkpoints()
        return [node for node, gci in last.items() if gci >= max(last.values()) - GCI_TOLERANCE]

    def _find_larger_cluster(self, deadline: Deadline) -> list[str]:
        """Return the started data nodes outside this node's cluster, if they outnumber the nodes inside.

        Raises HealthCheckError. The management nodes show every data node as started, whichever cluster it belongs to.
        """
        total = len(self.peers())
        if total < 3 or not 0 < 2 * len(self._members()) < total:
            return []
        started = self._started(deadline)
        # A node takes part in checkpoints before it is started, so read the members after the statuses.
        members = self._members()
        others = [node for node in started if node not in members]
        return others if 0 < len(members) < len(others) else []

    def diagnose(self, error: HealthCheckError) -> OcfError:
        # A restart would not help: the cluster works without management nodes, and a slow start would only begin again.
        if self.context.action != "start" and isinstance(error, (StillStarting, ManagementUnavailable)):
            return OcfError(DEGRADED, error.detail)
        return self.default_diagnosis(error)

    def inspect(self) -> str:
        try:
            self.inspect_readiness()
        except SecondCluster as error:
            raise Diverged(ERR_GENERIC, error.detail) from None
        except RestartingAgain as error:
            raise OcfError(DEGRADED, error.detail) from None
        except StillStarting as error:
            raise Joining(error.detail) from None
        statuses = self.management_client().data_node_statuses(self.check_deadline()).values()
        return f"{sum(status.status == STARTED for status in statuses)} of {len(statuses)} data nodes started"

    def membership(self) -> Membership | None:
        from quorate.agents.common.membership import Membership

        # Leave the cluster's identity empty, because NDB has no cluster id.
        return Membership("", self._members()) if self.node() in self._started(self.check_deadline()) else None

    def require_not_diverged(self) -> None:
        from quorate.agents.ndb.election import divergence

        if self.processes.main():
            return
        store = self.store()
        running = {node: state for node, state in store.node_states().items() if state.phase == RUN}
        if store.checkpoints() and (cause := divergence(self.node(), store.position(), running)):
            raise Diverged(ERR_GENERIC, cause)

    def deep_check(self) -> None:
        from quorate.agents.ndb.monitor import check_restart_due

        try:
            client = self.management_client()
            restart_due = check_restart_due(client, self.store(), self.params, self.log, self.check_deadline())
        except (HealthCheckError, OcfError) as error:
            self.log.info(f"monitor: cannot check for configuration changes: {error}")
            restart_due = False
        if restart_due and self.may_change("restart the data node for its new configuration"):
            raise OcfError(ERR_GENERIC, "Rolling restart: this data node must restart to apply a configuration change")
