"""RabbitMQ: one cluster over all nodes, with replicated queues."""

from __future__ import annotations

from quorate.agents.common.clustered import Clustered
from quorate.agents.rabbitmq.parameters import PARAMETERS
from quorate.lib.ocf.daemon import RUN_DIR, Command
from quorate.lib.ocf.declare import Action
from quorate.lib.probes.tcp import Connection, HealthCheckError, accepts, amqp_start, tcp_check
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_INSTALLED, SUCCESS, OcfError, Rc
from quorate.lib.system import process as processes
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.absent_peers import AbsentPeers
    from quorate.agents.rabbitmq.ctl import Control
    from quorate.agents.rabbitmq.datadir import DataDirectory
    from quorate.agents.rabbitmq.environment import NodeEnv
    from quorate.agents.rabbitmq.membership import Membership
    from quorate.lib.system.process import PidRecord, Process

PEER_TIMEOUT = 1.0
ENV_TIMEOUT = 10.0
# Seconds that must remain of a stop to update the membership record: every command involved may time out.
MEMBERSHIP_TIME = 45.0
# Where Erlang machines on a node find each other.
EPMD_PORT = 4369
# https://www.erlang.org/doc/apps/erts/erl_dist_protocol.html#get-all-registered-names-from-epmd
EPMD_NAMES_REQUEST = b"\x00\x01n"


class RabbitMQ(Clustered):
    name = "rabbitmq"
    shortdesc = "Manages a RabbitMQ cluster with replicated queues, active on every node"
    longdesc = (
        "Runs RabbitMQ on every node and keeps all of them in one cluster. A node that was a member before starts with "
        "its data and finds its peers again; a fresh node joins the cluster that runs; when every node is fresh, the "
        "first of the peers forms the cluster and the others join it. After a total outage a node that stays away for "
        "too long (parameter patience) is forgotten, and joins anew when it comes back. No data is ever deleted: where "
        "a node begins anew, its data directory is moved aside. A policy mirrors the "
        "classic queues over the nodes. All nodes must share the Erlang cookie. The monitor reads the broker's AMQP "
        "greeting; at check level 10 it asks the broker for partitions and alarms, and sends it a message if it has a "
        "login; at level 20 it judges members, queues and certificates, and puts changed policies right."
    )
    parameters = PARAMETERS
    actions = (
        Action("start", 240),
        Action("stop", 120),
        # As often beside a sentinel: how long a broker has paused is known from its monitor.
        Action("monitor", 20, interval=10, depth=0, watched_interval=10),
        # Pacemaker runs one operation of a resource at a time. A first monitor that has no result after its timeout and
        # cluster-delay (60 s), the wait for the others included, is lost to it: it restarts the broker. Hence both
        # together take no longer than that.
        Action("monitor", 25, interval=60, depth=10),
        Action("monitor", 35, interval=300, depth=20),
        Action("reload-agent", 60),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )
    # A start that waits for its peers in vain ends as a failure, to make room for theirs: a few of these are part of a
    # recovery, and no reason to keep a member away.
    meta = (("failure-timeout", "120s"), ("migration-threshold", "60"))
    helpers = ("epmd",)
    # The broker warns in its log of every greeting that comes to nothing; of a bare connection it says nothing.
    full_check_every = 10

    _node_env: NodeEnv | None = None
    _data_path_unknown = False
    _membership: Membership | None = None

    # --- validation

    def validate(self) -> None:
        super().validate()
        if not self.host.files.executable(self.params.text("ctl")):
            raise OcfError(ERR_INSTALLED, f"{self.params.text('ctl')} is not installed on this host (parameter ctl)")
        cookie = f"{self.params.text('home')}/.erlang.cookie"
        if not self.host.files.exists(cookie):
            raise OcfError(ERR_ARGS, f"{cookie} does not exist on this host: the nodes must share one (parameter home)")
        if self.context.action == "validate-all":
            self._validate_secrets()

    def _validate_secrets(self) -> None:
        # Only here: a broker that has data does not stay down for lack of them.
        if self.params.text("credentials_file"):
            from quorate.agents.rabbitmq.amqp_check import read_login

            read_login(self.host, self.params.text("credentials_file"))
        if self.params.text("definitions"):
            from quorate.agents.rabbitmq import definitions

            definitions.require(self)

    # --- the broker

    def broker(self, node: str) -> str:
        """The Erlang name of *node*'s broker."""
        return self.node_env().name if node == self.node() else self.membership().name_of(node)

    def node_env(self) -> NodeEnv:
        """The name and directory that the broker was started with, or else those that are configured."""
        from quorate.agents.rabbitmq.environment import NodeEnv

        if self._node_env is None:
            try:
                self._node_env = NodeEnv.decode(self.host.files.read(self._node_env_path()))
            except (OSError, ValueError):
                self._node_env = self._configured_env()
        return self._node_env

    def _configured_env(self) -> NodeEnv:
        from quorate.agents.rabbitmq.environment import resolve

        return resolve(self.host, self.params, self.node(), self.deadline.at_most(ENV_TIMEOUT))

    def _node_env_path(self) -> str:
        return f"{RUN_DIR}/{self.context.instance}.node-env"

    def data_path(self) -> str:
        return self.node_env().directory

    def data_directory(self) -> DataDirectory:
        from quorate.agents.rabbitmq.datadir import DataDirectory

        return DataDirectory(self.host, self.node_env(), self.params.text("user"))

    def membership(self) -> Membership:
        from quorate.agents.rabbitmq.membership import Membership

        if self._membership is None:
            path, attribute = self.state_path("membership"), f"{self.attribute()}-membership"
            self._membership = Membership(self.host, path, attribute, self.peers(), self.node(), self.node_env().name)
        return self._membership

    def synchronise_membership(self) -> None:
        """Exchange the membership record with the peers. Raises OcfError."""
        # This file exists from a start until the broker serves. A booting broker may copy a peer's outdated members.
        booting = self.host.files.exists(self.state_path("outlived"))
        try:
            self.membership().synchronise(None if booting else self.data_directory().members())
        except OSError as error:
            self.log.warning(f"{self.context.action}: cannot store the membership record: {error}")

    def _try_to_synchronise_membership(self) -> None:
        try:
            self.synchronise_membership()
        except Exception as error:
            # Neither a stop nor a monitor may fail because of this.
            self.log.warning(f"{self.context.action}: cannot update the membership record: {error}")

    def environment(self) -> dict[str, str]:
        return {
            "HOME": self.params.text("home"),
            "RABBITMQ_NODENAME": self.broker(self.node()),
            "RABBITMQ_NODE_PORT": str(self.params.number("port")),
            "RABBITMQ_DIST_PORT": str(self.params.number("distribution_port")),
            "RABBITMQ_PID_FILE": f"/run/rabbitmq/{self.context.instance}.pid",
            # Makes the start script become the virtual machine instead of staying its parent: one pid to know.
            "RUNNING_UNDER_SYSTEMD": "true",
        }

    def command(self) -> Command:
        return self.broker_command(())

    def broker_command(self, join: tuple[str, ...], *, alone: bool = False) -> Command:
        """How the broker is started; *join* are the nodes whose cluster a fresh one becomes a member of.

        One that is *alone* cannot hope to hear from others what it does not know.
        """
        from quorate.agents.rabbitmq import code_preload
        from quorate.agents.rabbitmq.in_doubt import undecided

        env = {**self.environment(), "ERL_AFLAGS": code_preload.flags()}
        if join:
            names = ",".join(f"'{self.broker(node)}'" for node in join)
            env["RABBITMQ_SERVER_START_ARGS"] = f"-rabbit cluster_nodes {{[{names}],disc}}"
        p = self.params
        prefix, _, hostname = self.node_env().name.partition("@")
        log = p.text("log").replace("{nodename}", prefix).replace("{node}", hostname)
        argv = [p.text("binary"), "-rabbit", "cluster_partition_handling", p.text("partition_handling")]
        argv += undecided(alone=alone)
        return Command(argv, user=p.text("user"), env=env, cwd=p.text("home"), log=log)

    def prepare(self) -> None:
        self.host.files.make_dir("/run/rabbitmq", 0o755, self.params.text("user"))

    def listens_on(self) -> tuple[str, int]:
        return ("127.0.0.1", self.params.number("port"))

    def check_health(self, deadline: Deadline) -> None:
        amqp_start(self.host, ("127.0.0.1", self.params.number("port")), deadline)

    def diagnose(self, error: HealthCheckError) -> OcfError:
        # One that begins is not up before it answers, and a quick look of the sentinel says nothing of silence yet.
        patient = self.deadline.length >= self.params.seconds("check_timeout")
        if error.timed_out and patient and self.context.action != "start":
            from quorate.agents.rabbitmq.overload import work_at_greeting

            busy = work_at_greeting(self)
            if busy:
                if self.context.probe:
                    # Its peers are told that it runs when it answers.
                    self.track_disconnection()
                return OcfError(DEGRADED, f"{error.detail}, but {busy}")
        return super().diagnose(error)

    def sentinel_check(self, deadline: Deadline) -> str:
        seen = super().sentinel_check(deadline)
        if deadline.passed():
            # Silence is no refusal, and to ask on would make this look a late one.
            return seen
        return "" if seen and self.paused() else seen

    def is_healthy(self) -> bool:
        # After a pause its monitor forgets when it had ended.
        marks = (self.state_path("ended"), self.failed_path())
        return super().is_healthy() and not any(self.host.files.exists(mark) for mark in marks)

    def state_of(self, address: str) -> str:
        """What a broker that came up does at *address*: RUN, PAUSED, or nothing if it is dead or out of reach."""
        from quorate.agents.rabbitmq.election import PAUSED

        answer = tcp_check(self.host, (address, self.params.number("port")), PEER_TIMEOUT)
        if answer is not False:
            return "run" if answer else ""
        # Where the Erlang machine below the broker lives and lets no client in, it waits because it does not see the
        # majority of its cluster, and goes on by itself when it does.
        return PAUSED if accepts(self.host, (address, self.params.number("distribution_port")), PEER_TIMEOUT) else ""

    def paused(self) -> bool:
        """Whether this node's broker waits for the majority of its cluster."""
        from quorate.agents.rabbitmq.election import PAUSED

        return self.state_of("127.0.0.1") == PAUSED

    # --- the start

    def launch(self) -> None:
        from quorate.agents.rabbitmq.start import Start

        self._forget_findings()
        try:
            self._node_env, self._membership = self._configured_env(), None
            self.host.files.write(self._node_env_path(), self._node_env.encode())
            self.data_directory().require_no_other_database(self.params.text("home"))
            # An existing cluster has its policy, and checking it slows the start. But a database that this version has
            # not configured yet may lack the policy, or have it at priority 0.
            unchecked = self.data_directory().has_data() and not self.host.files.exists(self.state_path("policy"))
            self._try_to_apply(queues=Start(self).run().action == "form" or unchecked)
            self.on_running()
        except Exception:
            # Its peers shall not wait for a broker that Pacemaker starts again only when their own starts have ended.
            self.clear_node_state()
            raise

    def _try_to_apply(self, *, queues: bool = True) -> None:
        """As :meth:`_apply`, but a broker that serves is not ended over it: the monitor of level 20 tries again."""
        try:
            self._apply(queues=queues)
            self.host.files.write(self.state_path("policy"), b"")
        except (OcfError, OSError) as error:
            self.log.warning(f"{self.context.action}: {error}")

    def state_path(self, what: str) -> str:
        """A file in which the agent remembers *what*, beside the data that it is about."""
        return f"{self.params.text('home')}/quorate-{self.context.instance}.{what}"

    def logged(self, lines: int) -> list[str]:
        """The last lines that the broker has logged since it was started."""
        log = self.command().log
        return self.host.files.tail(log, lines, self._log_offsets.get(log, 0))

    def absent(self) -> AbsentPeers:
        from quorate.agents.common.absent_peers import AbsentPeers

        return AbsentPeers(self.host, self.context.instance, self.params.seconds("absent_node_timeout"))

    def note_end(self) -> None:
        """Remember when the data were written last, now that the broker does not serve: later starts write there too.

        That stands until a broker serves again.
        """
        path = self.state_path("ended")
        if not self.ended():
            try:
                self.host.files.write(path, b"%.3f" % self.host.files.newest(self.data_path()))
            except (OSError, OcfError) as error:
                self.log.warning(f"{self.context.action}: {path} cannot be written: {error}")

    def ended(self) -> float:
        """What :meth:`note_end` wrote down (s since the epoch); 0 for a node that could not."""
        try:
            ended = float(self.host.files.read(self.state_path("ended")))
        except (OSError, ValueError):
            return 0.0
        return ended if 0 < ended < float("inf") else 0.0

    def _forget_end(self) -> None:
        """The broker serves: what was written down when the last one ended says nothing any more."""
        for what in ("ended", "outlived", "claims", "room"):
            self.host.files.remove(self.state_path(what))

    def set_data_aside(self) -> None:
        """Begin anew, and keep what there was for the operator."""
        directory = self.data_directory()
        if directory.has_data():
            aside = directory.set_aside(directory.path)
            self.log.warning(f"start: this node's data directory was moved to {aside}")

    def end_broker(self) -> None:
        """End what was started, as a stop does."""
        self._terminate(self.pid_record())

    def reload(self) -> None:
        """Definitions, policy and default queue type follow their parameters while the broker runs."""
        from quorate.agents.rabbitmq.status_cache import Known

        # What cannot be done now is tried again by the next deep monitor.
        Known(self).forget()
        # Not a failure either: Pacemaker would restart the brokers of all nodes at once.
        self._try_to_apply()

    def vhosts(self) -> list[str]:
        """The virtual hosts that the parameters about queues are for."""
        return self.params.text("vhosts").split()

    def _apply(self, *, queues: bool) -> None:
        from quorate.agents.rabbitmq import definitions
        from quorate.agents.rabbitmq import queues as rabbitmq_queues

        control = self.control()
        # The definitions first: virtual hosts may come from them.
        complaints = definitions.apply(self, control)
        if queues:
            complaints += rabbitmq_queues.apply(self, control)
        for complaint in complaints:
            self.log.warning(f"{self.context.action}: {complaint}")

    # --- what is published

    def on_running(self) -> None:

        self._forget_end()
        self.host.files.remove(self.disconnected_path())
        self.absent().reset()
        self._try_to_synchronise_membership()
        self.publish("run")

    # --- the stop

    def before_stop(self) -> None:
        # The word goes first: brokers that stop at the same time shall not wait for each other.
        super().before_stop()
        if self.host.files.exists(self.yields_path()):
            # What it confirms from now on is lost when it joins the others.
            return
        from quorate.agents.rabbitmq.stop import wait

        wait(self)

    def _terminate(self, record: PidRecord | None, deadline: Deadline | None = None) -> None:
        # One that was held by a signal would go on for a moment with the tables that it had: another that boots just
        # then takes them for the cluster's, and what was confirmed meanwhile is lost.
        held = processes.read_recorded_process(self.host, record) if record else None
        if held and held.stopped:
            self.log.warning(f"{self.context.action}: {processes.describe([held])} is held stopped, and killed")
            self.host.kill(held.pid, processes.SIGKILL)
        super()._terminate(record, deadline)

    def servers_on_data(self) -> list[Process]:
        from quorate.lib.system import ownership

        host = self.host
        machines = ownership.running_programs(host, ("beam.smp", "beam"), self.service_user())
        brokers = [p for p in machines if b"\0-s\0rabbit\0boot\0" in ownership.read_proc(host, p.pid, "cmdline")]
        if all(ownership.claimed_instance(host, p.pid) == self.context.instance for p in brokers):
            # The usual case must not depend on the configuration being readable.
            return [p for p in brokers if ownership.in_our_pid_namespace(host, p.pid)]
        if self._data_path_unknown:
            return []
        try:
            directory, log_name = self.data_path(), f"/{self.broker(self.node())}.log"
        except (OcfError, OSError, ValueError) as error:
            # Do not try again: a stop polls this method, and each attempt may take until its timeout.
            self._data_path_unknown = True
            self.log.warning(f"Cannot check for a manually started broker: {error}")
            return []

        def writes_our_log(pid: int) -> bool:
            paths = ownership.open_files(host, pid)
            return ownership.in_our_pid_namespace(host, pid) and any(log_name in path for path in paths)

        # A paused broker, or one after stop_app, has closed its data files.
        return [p for p in brokers if ownership.has_open_file_in(host, p.pid, directory) or writes_our_log(p.pid)]

    def helpers_in_use(self) -> bool:
        """Return whether another Erlang node is, or may be, registered with epmd."""
        deadline = Deadline(self.host.clock, self.deadline.at_most(PEER_TIMEOUT))
        try:
            with Connection(self.host, ("127.0.0.1", EPMD_PORT), deadline) as exchange:
                exchange.send(EPMD_NAMES_REQUEST)
                # Four bytes of port number, then one line per node.
                exchange.exactly(5)
        except HealthCheckError as error:
            return error.timed_out
        return True

    def after_stop(self, *, was_running: bool) -> None:
        if self.deadline.remaining() > MEMBERSHIP_TIME and self.host.files.exists(self.state_path("membership")):
            self._try_to_synchronise_membership()
        self.host.files.remove(self._node_env_path())
        self._forget_findings()
        for name in ("port", "distribution_port"):
            port = self.params.number(name)
            if accepts(self.host, ("127.0.0.1", port), PEER_TIMEOUT):
                self.log.warning(f"stop: nothing of this resource is left, and a stranger serves port {port} ({name})")
        if accepts(self.host, ("127.0.0.1", EPMD_PORT), PEER_TIMEOUT):
            # Every program in Erlang may use it, and the next broker does.
            self.log.info(
                f"stop: nothing of this resource is left; port {EPMD_PORT} is served by another program's epmd"
            )

    # --- the monitor

    def monitor(self, depth: int) -> Rc:
        if self.context.probe and self.host.files.exists(self.state_path("membership")):
            # Probes precede all starts, so a removed node learns of its removal even if no other broker may start.
            self._try_to_synchronise_membership()
        try:
            rc = super().monitor(depth)
        except OcfError as error:
            if error.rc == DEGRADED:
                self._take_back()
                raise
            pausing = self._pausing()
            if pausing:
                self._take_back()
            elif self.context.recurring:
                from quorate.agents.rabbitmq.boot_blockers import tell_failed

                # Before anything else: its disk may be what it waits for.
                tell_failed(self)
            # A broker that is cut off from the others may wait a long time, and write when they come back. (One that
            # goes on, and dies before the next monitor, counts as older than it is.)
            self.note_end()
            raise pausing or error from None
        if rc == SUCCESS:
            self._take_back()
            self._forget_end()
            if self.host.files.exists(self.disconnected_path()):
                from quorate.agents.rabbitmq.monitor import after_pause

                waited = self.track_disconnection()
                self.mark_connected("run")
                # RabbitMQ pauses whoever does not see most of the others: that side yields.
                self.log.info(f"monitor: the broker, which had lost most of the others, goes on after {waited:.0f} s")
                after_pause(self)
        return rc

    def _take_back(self) -> None:
        """The broker is well, or excused: it is no longer said to have failed."""
        if self.host.files.exists(self.failed_path()):
            from quorate.agents.rabbitmq.boot_blockers import tell_well

            tell_well(self)

    def _pausing(self) -> OcfError | None:
        """What to say of a broker that has paused, and still has time to go on by itself.

        To restart it would cost what it confirms from the moment in which it goes on: it is the only one that has it.
        """
        from quorate.agents.rabbitmq.election import PAUSED

        if not self.paused():
            return None
        peers = self.peers()
        # A broker that boots looks the same.
        waiting = 1 + sum(self.state_of(address) == PAUSED for name, address in peers.items() if name != self.node())
        patience = self.params.seconds("pause_timeout") * (2 if 2 * waiting > len(peers) else 1)
        outside = self.track_disconnection()
        if outside >= patience:
            return None
        return OcfError(DEGRADED, f"the broker has paused, and lets no client in, for {outside:.0f} s")

    def deep_check(self) -> None:
        # Not the members that are away: their own node reports that, and this one serves as before.
        from quorate.agents.rabbitmq.monitor import inspect

        self._try_to_synchronise_membership()
        inspect(self, self.context.depth)

    def unserved_path(self) -> str:
        """Exists after a monitor that got no answer, or no message back, and holds its level and which it was."""
        return f"{RUN_DIR}/{self.context.instance}.unserved"

    def yields_path(self) -> str:
        """Exists once a monitor has found that the majority goes on without this node's broker."""
        return f"{RUN_DIR}/{self.context.instance}.yields"

    def failed_path(self) -> str:
        """Exists while the others are told that this node's broker has failed."""
        return f"{RUN_DIR}/{self.context.instance}.failed"

    def _forget_findings(self) -> None:
        for path in (self.unserved_path(), self.yields_path(), self.failed_path()):
            self.host.files.remove(path)

    def control(self, deadline: Deadline | None = None) -> Control:
        """The broker's command line tools, bounded by the action's deadline or another one."""
        from quorate.agents.rabbitmq.ctl import Control
        from quorate.agents.rabbitmq.in_doubt import undecided

        # What is told to a stopped broker's data reads them as the broker would.
        environment = {**self.environment(), "ERL_AFLAGS": " ".join(undecided(alone=True))}
        return Control(
            self.host, deadline or self.deadline, self.params.text("ctl"), environment, self.params.text("user")
        )
