"""Declaration and OCF actions of the RabbitMQ agent."""

# The depth-0 monitor loads this module, so expensive modules are imported where they are used.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.clustered import Clustered, Diverged
from quorate.agents.common.filtered import PACKET_FILTER_SOURCES, packet_filter_parameter
from quorate.agents.common.state import StateStore
from quorate.agents.rabbitmq.endpoints import local_endpoint
from quorate.agents.rabbitmq.parameters import PARAMETERS
from quorate.agents.rabbitmq.state import RUN, BrokerState
from quorate.lib.ocf.declare import Action, UnitOverride
from quorate.lib.probes.tcp import HealthCheckError, amqp_start
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_GENERIC, ERR_INSTALLED, SUCCESS, OcfError, Rc

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.engine import Engine
    from quorate.agents.common.membership import Membership
    from quorate.agents.common.packet_filter.rules import PortGuard
    from quorate.agents.common.rebuild import Replica
    from quorate.agents.rabbitmq.checks.amqp_check import BrokerReadiness
    from quorate.agents.rabbitmq.server.broker import Broker
    from quorate.agents.rabbitmq.server.cluster_status import Status
    from quorate.lib.ocf.agent import ActionContext
    from quorate.lib.ocf.declare import Command
    from quorate.lib.ocf.params import Params
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.process import Process

# The CLI tools listen on one of these while they run: https://www.rabbitmq.com/docs/networking#ports
CLI_PORTS = range(35672, 35683)
# Seconds between the sentinel's questions whether the broker has lost one of its own processes.
LOSS_INTERVAL = 5.0


class RabbitMQ(Clustered):
    name = "rabbitmq"
    packages = ("rabbitmq-server", "nftables")
    proxy_port = 572
    process_names = ("beam.smp",)
    shortdesc = "Manages a RabbitMQ cluster with replicated queues, active on every node"
    longdesc = (
        "Runs RabbitMQ on every node as one cluster. An existing member starts with its database and reconnects to its "
        "peers. An empty node joins the running cluster. If all nodes are empty, the first peer forms the cluster. "
        "A node that was removed from the cluster joins as a new member. A broker that cannot read its data stays "
        "stopped until quorate-recover rebuilds it. The agent never deletes a data directory. A policy mirrors "
        "classic queues. All nodes must share the Erlang cookie. The monitor checks the AMQP handshake. At depth 10 it "
        "also checks for partitions and alarms, and publishes a test message if credentials_file is set. At depth 20 "
        "it also checks members and queues, and restores the mirroring policy."
    )
    parameters = (
        *PARAMETERS,
        packet_filter_parameter(
            "Admit only the peers to Erlang's ports",
            "If true, only the peers' addresses may use epmd and the distribution ports of the broker and of the CLI "
            "tools. On this node, only root and the broker's account may use the broker's distribution port.",
        ),
        PACKET_FILTER_SOURCES,
    )
    actions = (
        Action("start", 240),
        Action("stop", 120),
        # The interval is the same with a sentinel, because this monitor measures how long a broker has been paused.
        Action("monitor", 20, interval=10, depth=0, watched_interval=10),
        # Pacemaker runs a resource's operations one at a time. It restarts the broker if a first monitor has no result
        # within its timeout plus cluster-delay (60 s), including time spent queued. So the timeouts of the depth-10 and
        # depth-20 monitors add up to 60 s.
        Action("monitor", 25, interval=60, depth=10),
        Action("monitor", 35, interval=300, depth=20),
        Action("reload-agent", 60),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )
    # A start fails on purpose to let Pacemaker start or stop its peers. A few such failures are a normal part of
    # recovery and must not ban the node.
    meta = (("failure-timeout", "300s"), ("migration-threshold", "60"))
    helpers = ("epmd",)
    filter_parameters = ("distribution_port", "user")
    # The CLI tools need epmd during a stop, but Debian's unit is ordered only after epmd.socket.
    unit_override = UnitOverride(
        after="epmd.service",
        refused_variables=(
            "RABBITMQ_CONF_ENV_FILE",
            "RABBITMQ_MNESIA_BASE",
            "RABBITMQ_MNESIA_DIR",
            "RABBITMQ_NODENAME",
            "RABBITMQ_USE_LONGNAME",
        ),
    )
    # Send the AMQP handshake only at every tenth check. RabbitMQ logs a warning for every abandoned handshake, but not
    # for a bare TCP connection.
    full_check_every = 10
    ignores_empty_connections = True
    readiness_interval = 1.0

    def __init__(self, context: ActionContext, params: Params) -> None:
        super().__init__(context, params)
        self._store = StateStore(context)
        self.state = BrokerState(self.host, context.instance, params.text("home"))
        self._broker: Broker | None = None
        self._endpoint: tuple[str, int] | None = None
        self._inspected: Status = {}
        self._readiness: BrokerReadiness | None = None
        self._lost_processes = ""
        self._ask_for_losses_at = 0.0

    @property
    def broker(self) -> Broker:
        if self._broker is None:
            from quorate.agents.rabbitmq.server.broker import Broker

            self._broker = Broker(self.context, self.params, self.state, self.may_change)
        return self._broker

    def validate_service(self) -> None:
        from quorate.agents.rabbitmq.server.broker import ENV_TIMEOUT
        from quorate.agents.rabbitmq.server.layout import require_supported
        from quorate.lib.ocf.advice import advise_if_readable

        if not self.host.files.executable(self.params.text("ctl")):
            raise OcfError(ERR_INSTALLED, f"{self.params.text('ctl')} is not installed on this host (parameter ctl)")
        cookie = f"{self.params.text('home')}/.erlang.cookie"
        if not self.host.files.exists(cookie):
            raise OcfError(ERR_ARGS, f"{cookie} does not exist: install the same cookie on all nodes (parameter home)")
        require_supported(self.host, self.params, self.address_for_peers(), self.deadline.at_most(ENV_TIMEOUT))
        advise_if_readable(self.context, self.params.text("credentials_file"))
        # Check credentials_file only in validate-all. A problem with that file must not prevent a broker that has data
        # from starting.
        if self.context.action == "validate-all" and (path := self.params.text("credentials_file")):
            from quorate.agents.rabbitmq.checks.amqp_check import read_login

            read_login(self.host, path)

    def guards(self) -> list[PortGuard]:
        from quorate.agents.common.packet_filter.rules import PortGuard
        from quorate.agents.rabbitmq.stop import EPMD_PORT

        members = self.admitted_hosts()
        accounts = self.root_and(self.params.text("user"))
        return [
            PortGuard(self.params.number("distribution_port"), members=members, clients=accounts, servers=accounts),
            # Restrict these ports by host only, not by account. Other Erlang programs share epmd, and any of them may
            # have started it.
            *(PortGuard(port, members=members) for port in (EPMD_PORT, *CLI_PORTS)),
        ]

    # --- start and reload

    def command(self) -> Command:
        return self.broker.command()

    def prepare(self) -> None:
        self.host.files.make_dir("/run/rabbitmq", 0o755, self.params.text("user"))

    def extra_directories(self) -> list[str]:
        return [self.broker.env().directory, self.params.text("home")]

    def launch(self) -> None:
        from quorate.agents.rabbitmq.client_wait import defer_start
        from quorate.agents.rabbitmq.election import StartAction
        from quorate.agents.rabbitmq.start import BrokerStart

        self.state.clear_monitor_markers()
        try:
            defer_start(self.broker)
            self.broker.pin_configured_env()
            data = self.broker.data_directory()
            data.require_no_other_database(self.params.text("home"), self.broker.last_database())
            # Normally skip the check of the mirroring policy in an existing cluster, because the check slows the start.
            # But a database that this version has not configured yet may lack the policy, or have it at priority 0.
            policy_unchecked = data.has_data() and not self.state.policy_applied.exists()
            start = BrokerStart(self.broker, self)
            action = start.run()
            if start.still_booting:
                self.log.info("start: the broker is still restoring its queue replicas; the monitor takes over")
                self.state.background_boot.write(f"{self.host.clock.time():.3f}")
                self._store.clear_disconnection()
                self.mark_publish_pending()
                # Publish "run" although the broker is still booting. Peers verify the state "run" over TCP, and so
                # treat the booting broker as paused. They would not verify the state "data".
                self.state.publish(RUN)
                return
            self._configure(with_policies=action is StartAction.FORM or policy_unchecked)
            self.on_running()
        except Exception:
            # The peers must not wait for this node: Pacemaker retries this start only after the peers' starts return.
            self._store.clear()
            raise

    def on_running(self) -> None:
        self.state.clear_election_markers()
        self._store.clear_disconnection()
        self.broker.record_database()
        self.broker.try_synchronise_membership()
        self.state.publish(RUN)
        # If the start returned during the boot, its copy of the feature flags file still exists.
        if self.state.feature_flags.exists():
            self.broker.data_directory().sync_feature_flags(self.state.feature_flags)

    def reload(self) -> None:
        # Delete the cached status, so that the next depth-20 monitor retries any setting that this reload cannot apply.
        self.state.status_cache.remove()
        self._configure(with_policies=True)
        # Learn the names of new peers, and drop the records of removed ones.
        self.broker.try_synchronise_membership()

    def _configure(self, *, with_policies: bool) -> None:
        """Apply the policies if asked to, and record that the database is configured.

        Errors are only logged, because a failure would restart all brokers at once.
        """
        from quorate.agents.rabbitmq.queues import policies

        try:
            problems = policies.apply(self.broker) if with_policies else []
            for problem in problems:
                self.log.warning(f"{self.context.action}: {problem}")
            self.state.policy_applied.write()
        except (OcfError, OSError) as error:
            self.log.warning(f"{self.context.action}: {error}")

    # --- quorate-recover and quorate status

    def replica(self) -> Replica:
        return self.broker.data_directory().replica()

    def serving_peers(self) -> list[str]:
        return self.broker.serving_peers()

    def forget_data(self) -> None:
        self.broker.synchronise_membership()
        self.broker.membership().record_removal(self.node())
        self.state.clear_election_markers()
        self.state.last_database.remove()

    def readiness_module(self) -> str:
        return "quorate.agents.rabbitmq.checks.amqp_check"

    def check_readiness(self, deadline: Deadline) -> None:
        from quorate.lib.ocf.readiness import require_module

        require_module(self.readiness_module())
        from quorate.agents.rabbitmq.checks.amqp_check import BrokerReadiness

        if self._readiness is None:
            self._readiness = BrokerReadiness(self.broker, self.gauges, self.processes)
        try:
            self._readiness.run(deadline)
        except HealthCheckError as error:
            from quorate.agents.rabbitmq.monitor import explain_refusal

            raise explain_refusal(self.broker, error, ask=False) from None

    def end_readiness_checks(self) -> None:
        if self._readiness is not None:
            self._readiness.close()

    def inspect(self) -> str:
        from quorate.lib.ocf.readiness import Unverified

        try:
            self.run_health_check(self.check_deadline())
        except HealthCheckError as error:
            from quorate.agents.rabbitmq.monitor import explain_refusal, judge_boot

            raise judge_boot(self.broker) or explain_refusal(self.broker, error, ask=True) from None
        unverified = None
        try:
            self.inspect_readiness()
        except Unverified as error:
            unverified = error
        finally:
            self.end_readiness_checks()
        members = self._describe_members()
        if unverified:
            raise unverified
        return members

    def inspect_briefly(self) -> str:
        from quorate.agents.rabbitmq.checks.status_cache import StatusCache, read_links

        # An alarm blocks the sentinel's test message, and a partition invalidates the monitor's cached status.
        links = read_links(self.host, self.params.number("distribution_port"), self.broker.other_peers().values())
        cache = StatusCache(self.state.status_cache, self.host.clock, links)
        cache.load()
        self._inspected = cache.status
        return self._describe_members()

    def _describe_members(self) -> str:
        """Return how many members are running. Raises OcfError for a partition or an alarm."""
        from quorate.agents.rabbitmq.server import cluster_status

        status = self._cluster_status()
        if problems := cluster_status.service_problems(status):
            raise OcfError(DEGRADED, "; ".join(problems))
        running = cluster_status.string_list(status.get("running_nodes"))
        return f"{len(running)} of {len(cluster_status.members_of(status))} members running"

    def _cluster_status(self) -> Status:
        self._inspected = self._inspected or self.broker.control().mapping("cluster_status")
        return self._inspected

    def membership(self) -> Membership:
        from quorate.agents.common.membership import Membership
        from quorate.agents.rabbitmq.server.cluster_status import string_list

        running = string_list(self._cluster_status().get("running_nodes"))
        return Membership("", [node for node in self.peers() if self.broker.name_of(node) in running])

    def require_not_diverged(self) -> None:
        from quorate.agents.rabbitmq.server.datadir import DataDirectory

        last = self.broker.last_database()
        if last and DataDirectory(self.host, last, self.params.text("user")).is_separate():
            raise Diverged(ERR_GENERIC, "Its broker has formed a second cluster, and may have accepted messages there")

    def missing_safeguard(self) -> str:
        from quorate.agents.rabbitmq.server import erlang

        if problem := self.filter_problem():
            return problem
        return erlang.injection_problem(self.broker.control()) if self.params.flag("inject_code") else ""

    def unreplicated_queues(self) -> str:
        """Describe the queues that have too few replicas.

        To save CPU time, only the running broker whose name sorts first lists the queues. The others return "".
        """
        from quorate.agents.rabbitmq.queues.queue_check import unreplicated_queues
        from quorate.agents.rabbitmq.server.cluster_status import string_list

        status = self._cluster_status()
        is_first = self.broker.name() == min(string_list(status.get("running_nodes")), default="")
        return unreplicated_queues(self.broker, status, self.deadline.within(10)) if is_first else ""

    # --- the sentinels

    def engine(self) -> Engine:
        from quorate.lib.ocf.readiness import require_module

        require_module(self.readiness_module())
        from quorate.agents.rabbitmq.engine import BrokerEngine

        return BrokerEngine(self.broker, self.gauges)

    def remaining_cause(self) -> str:
        from quorate.agents.rabbitmq.checks.disk_limit import expected_disk_alarm

        return expected_disk_alarm(self.broker)

    def data_path(self) -> str:
        return self.broker.env().directory

    # --- stop

    def before_stop(self) -> None:
        from quorate.agents.rabbitmq.client_wait import record_stop

        # Clear the node state first, so that brokers that stop together do not wait for each other.
        self.clear_published_state()
        main = self.processes.main()
        record_stop(self.broker, has_failed=main is None or main.stopped or self.state.failed.exists())
        # A minority broker must stop at once: whatever it confirms now is lost when it rejoins.
        if not self.state.minority.exists():
            from quorate.agents.rabbitmq.stop import wait_for_replicas

            wait_for_replicas(self.broker, self.processes.record())

    def servers_on_data(self) -> list[Process]:
        return self.broker.find_processes()

    def helpers_in_use(self) -> bool:
        from quorate.agents.rabbitmq.stop import is_epmd_in_use

        return is_epmd_in_use(self.host, self.deadline)

    def after_stop(self, *, was_running: bool) -> None:
        from quorate.agents.rabbitmq.stop import clean_up

        clean_up(self.broker)

    # --- monitor

    def listens_on(self) -> tuple[str, int]:
        # Reuse the endpoint only in a recurring monitor. During any other action, the broker may still open its
        # listeners.
        if self._endpoint is None or not self.context.recurring:
            self._endpoint = local_endpoint(self.context, self.params)
        return self._endpoint

    def check_health(self, deadline: Deadline) -> None:
        amqp_start(self.host, self.listens_on(), deadline)

    def diagnose(self, error: HealthCheckError) -> OcfError:
        diagnosis = self.default_diagnosis(error)
        if diagnosis.rc == DEGRADED and self.context.probe:
            # Record a disconnection, so that the next successful monitor publishes that the broker is running.
            self._store.track_disconnection()
        return diagnosis

    def sentinel_check(self, deadline: Deadline) -> str:
        problem = self.check_liveness(deadline)
        if deadline.passed():
            # The check has timed out, so the broker is not paused: a paused broker refuses a connection at once. There
            # is also no time left for another check.
            return problem
        if problem:
            return "" if self.broker.is_paused() else problem
        if self._lost_processes or self.host.clock.monotonic() >= self._ask_for_losses_at:
            from quorate.agents.rabbitmq.checks import lost_processes

            self._lost_processes = lost_processes.describe(self.broker, "sentinel")
            self._ask_for_losses_at = self.host.clock.monotonic() + LOSS_INTERVAL
        return self._lost_processes

    def needs_monitor(self) -> bool:
        # A real monitor has to run to clear these markers.
        pending = self.state.last_write.exists() or self.state.failed.exists()
        return pending or self._may_be_separate()

    def _may_be_separate(self) -> bool:
        return self.state.lists_minority(len(self.params.text("peers").split()))

    def monitor(self, depth: int) -> Rc:
        if self.context.probe and self.state.membership.exists():
            # Probes precede all starts, so a removed node learns of its removal even if no other broker may start.
            self.broker.try_synchronise_membership()
        try:
            rc = self.monitor_member(depth)
            # Check for a partition in the depth-0 monitor too. The deep monitors always check for one, but run less
            # often.
            if rc == SUCCESS and depth < 10 and self._may_be_separate():
                from quorate.agents.rabbitmq.checks.partitions import fail_if_separate

                fail_if_separate(self.broker)
        except OcfError as error:
            if error.rc == DEGRADED:
                self._clear_failed()
                raise
            raise self._handle_failure(error) from None
        if rc == SUCCESS:
            self._clear_failed()
            self.state.clear_election_markers()
            if self._store.is_disconnected():
                from quorate.agents.rabbitmq.queues.queue_check import repair_mirrors_after_pause

                paused_for = self._store.track_disconnection()
                self.state.closed.remove()
                self._store.mark_connected(RUN)
                self.log.info(f"monitor: broker resumed after being paused for {paused_for:.0f} s")
                repair_mirrors_after_pause(self.broker)
        return rc

    def _handle_failure(self, error: OcfError) -> OcfError:
        """Record a failed monitor and return the error to report, which is OCF_DEGRADED if the broker needs time."""
        from quorate.agents.rabbitmq.monitor import Drained, judge_failure

        error = judge_failure(self.broker, self._store, error)
        if error.rc == DEGRADED:
            self._clear_failed()
            if isinstance(error, Drained):
                # Do not save a last write time for a drained broker. It is still a member, so its database stays
                # current.
                return error
        elif self.context.recurring:
            # Publish before touching the data directory: a hung disk may be the cause of the failure.
            try:
                self.state.publish_failed()
            except (OSError, OcfError) as publish_error:
                self.log.warning(f"monitor: cannot publish the failed state: {publish_error}")
        # Save the time of the last write now. An isolated broker may write again much later, when its peers return, and
        # would then appear to be newest. The drawback is that a broker that resumes and dies before the next monitor
        # appears older than it is.
        self.broker.record_last_write()
        return error

    def _clear_failed(self) -> None:
        try:
            self.state.clear_failed()
        except OcfError as error:
            # The next monitor tries again.
            self.log.warning(f"monitor: {error.reason}")

    def deep_check(self) -> None:
        from quorate.agents.rabbitmq.checks.deep_monitor import TIME_SHARE, DeepMonitor
        from quorate.agents.rabbitmq.client_wait import record_connections
        from quorate.lib.ocf.readiness import preload

        preload(self.readiness_module())
        record_connections(self.broker)
        # The broker serves clients, so clear the markers of the last election even if the deep checks find a problem.
        self.state.clear_election_markers()
        self.deadline = self.deadline.share(TIME_SHARE)
        self.broker.try_synchronise_membership()
        monitor = DeepMonitor(self.broker, processes=self.processes, check_readiness=self.check_readiness)
        try:
            monitor.run()
        finally:
            self.end_readiness_checks()
