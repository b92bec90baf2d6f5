"""The data node of a MySQL Cluster: holds the rows, in memory and on disk."""

from __future__ import annotations

from quorate.agents.common.clustered import PEERS, Clustered, absent_node_timeout_parameter
from quorate.agents.ndb import config
from quorate.agents.ndb.base import CERTIFICATES, MANAGEMENT_PORT, PREFIX, USER, NdbNode, Unmanaged
from quorate.agents.ndb.mgm_client import AWAY, STARTED, State
from quorate.lib.ocf.daemon import Command
from quorate.lib.ocf.declare import Action, Parameter
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_CONFIGURED, OcfError
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.absent_peers import AbsentPeers
    from quorate.agents.common.recovery import RecoveryState

# Just after its own start a management node has not heard of anybody: 0.35 s were seen.
SECOND_LOOK = 0.5


class NdbData(NdbNode):
    name = "ndb-data"
    starts_after = ("ndb-mgmd",)
    shortdesc = "Manages the data node of a MySQL Cluster (NDB), one on every node"
    longdesc = (
        "Runs ndbmtd on every node, as a plain clone. A node whose peers serve joins them, however long it takes to "
        "be brought up to date within the start's timeout. After a total outage the nodes say what their directories "
        "hold, and start together; without a node that stays away they start as soon as their system files prove that "
        "it holds nothing newer, and otherwise when an operator "
        "confirms it with quorate-recover; always with quorum. A directory without data joins, or forms a new "
        "cluster when all are without. Nothing is ever deleted, and --initial is never given. The monitor asks the "
        "management nodes, and takes their being away for no failure."
    )
    parameters = (
        PEERS,
        Parameter(
            "binary",
            default=f"{PREFIX}/ndbmtd",
            shortdesc="Data node program",
            longdesc="The data node program; /usr/sbin/ndbmtd with MySQL's own packages. When it is changed, the data "
            "nodes start again one after the other.",
            reloadable=True,
        ),
        USER,
        MANAGEMENT_PORT,
        Parameter(
            "port",
            "integer",
            str(config.DATA_PORT),
            shortdesc="Port of the data nodes",
            unique_group="address",
            minimum=1,
            maximum=65535,
            longdesc="The TCP port that the data nodes listen on, as parameter data_port of the agent ndb-mgmd says.",
        ),
        Parameter(
            "datadir",
            default=config.DATA_FOLDER,
            shortdesc="Data directory",
            unique_group="datadir",
            longdesc="The data node's folder, as parameter data_datadir of the agent ndb-mgmd says.",
        ),
        Parameter(
            "replicas",
            "integer",
            "0",
            shortdesc="Copies of each row",
            minimum=0,
            maximum=config.MOST_REPLICAS,
            longdesc="How many data nodes hold each row, as for the agent ndb-mgmd.",
        ),
        absent_node_timeout_parameter(
            "Opt-in to a forced start. After a total outage, the nodes wait for an absent node that may have newer "
            "transactions. With 0, they wait until it returns or an operator runs quorate-recover. Otherwise they "
            "start without it after this time, which can lose acknowledged writes.",
            default="0",
        ),
        CERTIFICATES,
        Parameter(
            "certificate_days",
            "integer",
            "14",
            shortdesc="Days before a certificate's end",
            longdesc="So many days before one of this machine's certificates for the cluster expires the monitor at "
            "check level 10 begins to say so. With an expired one a node that has failed cannot come back.",
            minimum=1,
            maximum=3650,
            reloadable=True,
        ),
        Parameter(
            "options",
            default="",
            shortdesc="More options",
            longdesc="Options that are added to the program's command line, separated by blanks. No secrets: a command "
            "line is public. When they are changed, the data nodes start again one after the other.",
            reloadable=True,
        ),
        Parameter(
            "check_timeout",
            "time",
            "5s",
            shortdesc="Monitor's patience",
            minimum=1,
            maximum=300,
            longdesc="How long the monitor waits until a management node sees the data node, before it is failed.",
            reloadable=True,
        ),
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
    # A start that waits for its peers in vain ends as a failure, to make room for theirs: a few of these are part of a
    # recovery, and no reason to keep a node away.
    meta = (("failure-timeout", "120s"), ("migration-threshold", "60"))
    first = config.DATA
    kind = "ndb-data-node"
    programs = ("ndbd", "ndbmtd")
    probes_tcp_port = False

    # --- validation

    def validate(self) -> None:
        super().validate()
        self.groups()

    def groups(self) -> tuple[tuple[str, ...], ...]:
        """The nodes that hold the same rows, group by group. Raises OcfError(ERR_CONFIGURED)."""
        try:
            return config.groups(self.peers(), self.params.number("replicas"))
        except ValueError as error:
            raise OcfError(ERR_CONFIGURED, str(error)) from None

    # --- the data node

    def command(self) -> Command:
        return self.node_command(())

    def node_command(self, without: tuple[str, ...]) -> Command:
        """How the data node is started; it does not wait for the nodes in *without*."""
        p = self.params
        peers = list(self.peers())
        ids = ",".join(str(config.node_id(self.first, peers, node)) for node in without)
        argv = [
            p.text("binary"),
            "--foreground",
            f"--ndb-connectstring={self.connectstring()}",
            f"--ndb-nodeid={self.own_id()}",
            f"--nowait-nodes={ids}" if ids else "",
            *self.tls_options(),
            *p.text("options").split(),
        ]
        return Command([word for word in argv if word], user=p.text("user"), cwd=p.text("datadir"))

    def prepare(self) -> None:
        self.host.files.make_dir(self.params.text("datadir"), 0o750, self.params.text("user"))

    def listens_on(self) -> tuple[str, int]:
        return (self.address(), self.params.number("port"))

    def launch(self) -> None:
        from quorate.agents.ndb.start import Start

        try:
            Start(self).run()
        except Exception:
            # Its peers shall not wait for a node that Pacemaker starts again only when their own starts have ended.
            self.clear_node_state()
            raise

    def absent(self) -> AbsentPeers:
        from quorate.agents.common.absent_peers import AbsentPeers

        return AbsentPeers(self.host, self.context.instance, self.params.seconds("absent_node_timeout"))

    def recovery(self) -> RecoveryState:
        from quorate.agents.common.recovery import RecoveryState

        return RecoveryState(self.host, self.context.instance, self.node(), self.peers(), self.params.text("datadir"))

    def found_stopped(self) -> None:
        self.recovery().publish()

    # --- what is published

    def on_running(self) -> None:
        from quorate.agents.ndb.start import found_running

        found_running(self)

    # --- the stop

    def before_stop(self) -> None:
        # The word goes first: data nodes that stop at the same time must know it of each other.
        Clustered.before_stop(self)
        from quorate.agents.ndb.stop import leave

        leave(self)

    # --- the monitor

    def state(self, deadline: Deadline) -> State:
        """What the management nodes say of this node: the best that any of them does. Raises Unmanaged."""
        own = self.own_id()
        state = State("UNKNOWN")
        for states in self.opinions("NDB", deadline):
            state = states.get(own, state)
            # One that is cut off, or has only just started, says of everybody that it has no contact.
            if state.status not in AWAY:
                break
        return state

    def check_health(self, deadline: Deadline) -> None:
        while True:
            state = self.state(deadline)
            if state.status == STARTED:
                return
            if state.status not in AWAY:
                raise Starting(f"the data node is not up yet ({state})", state)
            unseen = Unseen(f"no management node sees the data node ({state})", state)
            if self.context.action == "start":
                raise unseen
            left = deadline.remaining()
            # To the end: a management node that knows nobody yet is silent about this one, in a short look as well.
            self.host.clock.sleep(max(0.0, min(left, SECOND_LOOK)))
            if left <= SECOND_LOOK:
                raise unseen

    def diagnose(self, error: HealthCheckError) -> OcfError:
        # The cluster serves without management nodes, and a start takes its time: a restart would only begin it anew.
        if self.context.action != "start" and isinstance(error, (Starting, Unmanaged)):
            return OcfError(DEGRADED, error.detail)
        return super().diagnose(error)

    def deep_check(self) -> None:
        from quorate.agents.ndb import certificates, rolling_restart

        rolling_restart.inspect(self)
        certificates.inspect(self)


class Unseen(HealthCheckError):
    """No management node has contact with the data node; *state* is what they say."""

    def __init__(self, seen: str, state: State) -> None:
        super().__init__(seen)
        self.state = state


class Starting(Unseen):
    """The data node is in its start phases."""
