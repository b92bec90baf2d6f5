"""The base class of OpenStack daemons that take their work from the message broker.

Such a daemon has no port, and it stays alive when it has lost its queue or its event loop is blocked. Only a message
shows whether it works. :mod:`.liveness` says when a daemon that does not answer is restarted.
"""

# The depth-0 monitor loads this module, so expensive modules are imported where they are used.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.parameters import check_timeout_parameter, log_parameter, supervision_parameters
from quorate.agents.openstack.stateless import (
    UNRESPONSIVE,
    StatelessService,
    project_parameters,
    suspended_worker,
    unresponsive_timeout_parameter,
)
from quorate.lib.ocf.declare import Action, Command, Parameter, UnitOverride
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_ARGS, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.openstack.oslo_config import Options
    from quorate.lib.system.deadline import Deadline

# Seconds between two pings of a starting daemon. Each runs a Python process.
START_POLL_INTERVAL = 0.8
# Seconds after which a start stops waiting for a daemon that is neither answering nor busy. The monitor takes over.
SILENT_START_TIMEOUT = 15.0
# Seconds after which a stop kills a daemon that does not answer, however long the stop's timeout is.
SILENT_STOP_TIMEOUT = 42.0
# Seconds for the ping with which a stop checks whether the daemon answers.
STOP_PING_TIMEOUT = 5.0
# The stop timeout of Nova's daemons. SIGKILL follows after 70% of it, and Nova 34 gives its running tasks 180 s.
# See https://docs.openstack.org/nova/latest/configuration/config.html#DEFAULT.graceful_shutdown_timeout.
NOVA_STOP_TIMEOUT = 280
# Seconds for which a start waits until a daemon that cannot be pinged has finished loading.
LOAD_TIMEOUT = 15.0


class BackendDown(Exception):
    """The daemon cannot be checked, or a restart would not help. The message says why, without credentials."""


class RpcService(StatelessService):
    """A daemon that uses oslo.messaging. A subclass is a declaration, from which its metadata is derived.

    Attributes, besides those in :mod:`.oslo_service`:
        config_name: The configuration file, if it is not ``PROJECT.conf``.
        topic: The daemon's RPC topic, or "" if it has no RPC server and so cannot be pinged.
        uses_broker_when_idle: Whether a daemon without a topic always has a connection to a broker.
        needs_worker: Whether a daemon without that connection always has a child process with its own name.
        default_options: The command line options that the daemon needs besides its configuration file.
        stop_timeout: Seconds. The daemon first completes the requests that it has accepted.
    """

    default_unit: str
    default_binary: str
    default_file = ""
    config_name = ""
    database_sections: tuple[str, ...] = ("database",)
    uses_broker = True
    topic = ""
    uses_broker_when_idle = True
    needs_worker = True
    default_options = ""
    stop_timeout = 60
    probes_tcp_port = False
    process_markers = (UNRESPONSIVE,)

    actions: tuple[Action, ...] = (
        Action("start", 180),
        Action("stop", stop_timeout),
        Action("monitor", 20, interval=10, depth=0),
        Action("monitor", 60, interval=30, depth=10, watched_interval=45),
        Action("reload-agent", 20),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )

    def __init_subclass__(cls) -> None:
        stop = Action("stop", cls.stop_timeout)
        cls.actions = tuple(stop if action.name == "stop" else action for action in cls.actions)
        cls.default_unit = cls.__dict__.get("default_unit", cls.name)
        cls.default_binary = cls.__dict__.get("default_binary", f"/usr/bin/{cls.default_unit}")
        check = cls.describe_deep_check()
        cls.longdesc += (
            f" The depth-0 monitor checks the main process. At depth 10 it {check}. While the broker or the database "
            "is down, the daemon is reported as degraded and is not restarted."
        )
        cls.parameters = (
            *supervision_parameters(f"{cls.default_unit}.service"),
            Parameter(
                "binary",
                default=cls.default_binary,
                shortdesc="Daemon",
                longdesc="The program to run. If binary, config or options is set and unit is not, the agent's command "
                "replaces that of the default unit.",
            ),
            *project_parameters(cls.project, cls.config_name),
            Parameter(
                "options",
                default=cls.default_options,
                shortdesc="Additional options",
                longdesc="Command-line options for the daemon, separated by spaces. Do not put secrets here.",
            ),
            check_timeout_parameter("10s", "How long the depth-10 monitor waits for the reply to a ping."),
            unresponsive_timeout_parameter(
                "120s",
                "It must also exceed the time that the daemon needs to notice a dead broker "
                "(heartbeat_timeout_threshold, 60 s by default) and to reconnect.",
            ),
            log_parameter(f"/var/log/{cls.project}/{cls.default_unit}.log", "The daemon's log"),
        )

    @classmethod
    def describe_deep_check(cls) -> str:
        """Return what the depth-10 monitor does, for the metadata."""
        if cls.topic:
            return "sends an RPC ping to this host's queue. Set rpc_ping_enabled=true, or each ping logs an error"
        if cls.uses_broker_when_idle:
            return "verifies that the daemon is connected to a broker, because it has no RPC server to ping"
        if not cls.needs_worker:
            return "verifies that no process is suspended, and that the database works"
        return "verifies that it has a worker process and that none is suspended"

    # --- configuration

    def options(self) -> Options:
        """Read the daemon's configuration. Raises OcfError(ERR_ARGS)."""
        from quorate.agents.openstack import oslo_config

        path = self.params.text("config")
        try:
            return oslo_config.load(self.host.files, path)
        except OSError as error:
            raise OcfError(ERR_ARGS, f"Cannot read {path} (parameter config): {error.strerror or error}") from None

    def rpc_host(self, options: Options) -> str:
        """Return the name under which the daemon is known to its clients."""
        return options.get(("DEFAULT", "host")) or self.host.files.read("/proc/sys/kernel/hostname").decode().strip()

    def queues(self, options: Options) -> list[str]:
        """Return the queues that only this instance consumes from. On the bare topic, any node could answer."""
        return [f"{self.topic}.{self.rpc_host(options)}"] if self.topic else []

    def command(self) -> Command:
        from quorate.agents.openstack import oslo_service

        return oslo_service.binary_command(self.host, self.params, *self.params.text("options").split())

    def replaces_unit_command(self) -> bool:
        """Return whether the parameters ask for something other than what the systemd unit would run."""
        return bool(self.params.given.keys() & {"binary", "config", "options"}) and "unit" not in self.params.given

    def validate(self) -> None:
        from quorate.agents.openstack import oslo_service
        from quorate.lib.ocf.advice import ToleratedAtStart

        self.validate_declaration()
        if self.replaces_unit_command():
            self.processes.unit_override = UnitOverride()
        self.validate_program()
        oslo_service.validate_config(self.context, self.params, is_passed=not self.runs_unit_command())
        # An unusable transport_url only causes a warning, because the daemon may use another transport or another
        # configuration file. The monitor then cannot ping the daemon.
        with ToleratedAtStart(self.context):
            self._require_transport()
        self.validate_service()

    def _require_transport(self) -> None:
        from quorate.agents.openstack.transport import read_transport

        if not self.uses_broker:
            return
        try:
            read_transport(self.options())
        except ValueError as error:
            raise OcfError(ERR_ARGS, f"{error}: see {self.params.text('config')}") from None

    def known_secrets(self) -> list[str]:
        from quorate.agents.openstack import oslo_service

        return oslo_service.known_secrets(self.host, self.params)

    def _backend_problem(self, *, deep: bool) -> str:
        from quorate.agents.openstack import oslo_service

        return oslo_service.backend_problem(self.host, self.params, self.database_sections, self.deadline, deep=deep)

    # --- stop

    def terminate(self, deadline: Deadline) -> None:
        """Wait long only for a daemon that works, because Pacemaker recovers no other resource meanwhile."""
        from quorate.lib.ocf.termination import GRACEFUL_SHARE

        kill_at = deadline.share(GRACEFUL_SHARE)
        if kill_at.remaining() > SILENT_STOP_TIMEOUT:
            early = deadline.within(SILENT_STOP_TIMEOUT)
            is_working = self.processes.best_effort("pinging the daemon", self._is_working)
            if not is_working:
                kill_at = early
        self.terminate_processes(deadline, kill_at=kill_at)

    def _is_working(self) -> bool:
        if not self.processes.main() or self.host.files.exists(self._marker(UNRESPONSIVE)):
            return False
        try:
            return not self._problem(self.deadline.within(STOP_PING_TIMEOUT))
        except BackendDown:
            return False

    # --- health checks

    def check_health(self, deadline: Deadline) -> None:
        """Do nothing. At depth 0, the caller has checked that the main process exists and is not suspended."""

    def startup_problem(self) -> str:
        from quorate.lib.system.overload import is_busy, is_idle

        # If the daemon has no RPC topic, broker connection or worker to check, wait until it uses no more CPU.
        # Otherwise the start would succeed before the daemon has read its configuration, and perhaps exited.
        has_sign_of_life = self.topic or self.uses_broker_when_idle or self.needs_worker
        must_wait = not has_sign_of_life and self.deadline.elapsed() < LOAD_TIMEOUT
        is_loading = must_wait and not is_idle(self.host, self.processes.members())
        self.require_main_process()
        if is_loading:
            return "The daemon is still loading"
        try:
            problem = self._problem()
        except BackendDown as error:
            # Let the start succeed, because the daemon retries the back end by itself. Failed starts would reach
            # migration-threshold during the back end's outage.
            self.log.warning(f"start: cannot verify that the daemon works: {error}")
            return ""
        if not problem:
            return ""
        waited = self.deadline.elapsed()
        if waited > SILENT_START_TIMEOUT and not is_busy(self.host, self.processes.members()):
            # Let the start succeed without an answer. The daemon may still be retrying a back end, and Pacemaker
            # recovers no other resource while this start runs.
            self._write_unresponsive(None, self.logged_error())
            self.log.warning(f"start: leaving the daemon to the depth-10 monitor: {problem}")
            return ""
        self.host.clock.sleep(self.deadline.at_most(START_POLL_INTERVAL))
        return problem

    def deep_check(self) -> None:
        try:
            problem = self._problem()
        except BackendDown as error:
            verdict = self.judge_unresponsive(str(error), "it cannot be pinged")
            raise (OcfError(DEGRADED, str(error)) if verdict.rc == DEGRADED else verdict) from None
        if not problem:
            self.note_answer()
        try:
            database_problem = self.run_with_timeout(lambda: self._backend_problem(deep=True))
        except OcfError as error:
            database_problem = error.reason
        if problem:
            raise self.judge_unresponsive(self._with_start_error(problem), database_problem)
        if database_problem:
            raise OcfError(DEGRADED, f"The daemon is running, but {database_problem}")

    def inspect(self) -> str:
        try:
            if problem := self._problem():
                raise HealthCheckError(self._with_start_error(problem))
        except BackendDown as error:
            raise OcfError(DEGRADED, str(error)) from None
        if database := self._backend_problem(deep=True):
            raise OcfError(DEGRADED, f"The daemon is running, but {database}")
        return ""

    def inspect_briefly(self) -> str:
        try:
            if problem := self._problem():
                raise HealthCheckError(problem)
        except BackendDown as error:
            raise OcfError(DEGRADED, str(error)) from None
        return ""

    def _with_start_error(self, problem: str) -> str:
        _, error = self._read_unresponsive()
        return f"Logged at its start: {error}; {problem}" if error else problem

    def _problem(self, deadline: Deadline | None = None) -> str:
        """Return why the daemon is not working although a broker is, or "". Raises BackendDown."""
        return self._check_workers_and_broker(deadline)

    def _check_workers_and_broker(self, deadline: Deadline | None) -> str:
        from quorate.agents.openstack import oslo_service, transport

        main = self.processes.main()
        processes = self.processes.members()
        if suspended := suspended_worker(processes):
            return suspended
        if not self.topic and not self.uses_broker_when_idle:
            # Count only children with the main process's name as workers, because the daemon also runs other programs
            # while it starts.
            workers = [
                process for process in processes if main and (process.parent, process.comm) == (main.pid, main.comm)
            ]
            return "" if workers or not self.needs_worker else "No worker process"
        try:
            options = self.options()
            brokers = transport.read_transport(options)
        except (OcfError, ValueError) as error:
            raise BackendDown(f"Cannot check the daemon: {error}") from None
        reply = transport.ping(
            self.host,
            brokers,
            queues=self.queues(options),
            user=self.service_user(),
            broker_timeout=oslo_service.BACKEND_TIMEOUT,
            reply_timeout=self.params.seconds("check_timeout"),
            deadline=deadline or self.deadline,
        )
        if not reply.broker_works:
            raise BackendDown(reply.problem)
        if not self.topic and not transport.is_connected(self.host, brokers, [process.pid for process in processes]):
            return "No connection to a broker"
        return reply.problem
