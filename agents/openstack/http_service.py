"""The base class of services that answer HTTP. A subclass is a declaration, from which its metadata is derived."""

# The depth-0 monitor loads this module, so expensive modules are imported where they are used.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.parameters import supervision_parameters
from quorate.agents.openstack import health, parameters
from quorate.agents.openstack.endpoint import Endpoint
from quorate.agents.openstack.stateless import UNRESPONSIVE, StatelessService
from quorate.lib.ocf.daemon import POLL_INTERVAL
from quorate.lib.ocf.declare import RUN_DIR, Action, Command, Parameter, StateFile, UnitOverride
from quorate.lib.probes.tcp import HealthCheckError, TlsVerificationError, WrongParameterError
from quorate.lib.rc import DEGRADED, ERR_GENERIC, NOT_RUNNING, SUCCESS, OcfError, Rc
from quorate.lib.system.addresses import ANY_IPV4, connectable
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import TypeVar

    from quorate.agents.openstack.server import ApplicationServer
    from quorate.lib.ocf.agent import ActionContext
    from quorate.lib.ocf.params import Params
    from quorate.lib.system.port_block import PortBlock
    from quorate.lib.system.process import Process

    ServerType = TypeVar("ServerType", bound=ApplicationServer)

# Seconds for which a starting server may answer with errors. One that is still loading does not answer at all.
BAD_RESPONSE_TIMEOUT = 3.0
# Seconds after which a starting server that neither answers nor uses the CPU counts as hung.
HUNG_START_TIMEOUT = 15.0
# Seconds for one last health check of a starting server that seems to be hung.
CONFIRM_DELAY = 2.0

# With these errors, the server has answered. A restart would not correct a certificate or a parameter, and such a
# mistake usually affects all nodes.
ALIVE_ERRORS = (TlsVerificationError, health.UnexpectedResponseError, WrongParameterError)

ENDPOINT = StateFile(
    "{run}/{id}.endpoint",
    purpose="The address, protocol and path at which the running server last passed a health check. The sentinel also "
    "writes it.",
    lifetime="Until the stop.",
    if_lost="The next check reads them from the server's sockets and configuration.",
)


class HttpService(StatelessService):
    """A stateless HTTP service that is active on every node. A subclass chooses its server.

    Attributes:
        default_unit: The name of Debian's systemd unit, without the suffix.
        port: The default TCP port.
        health_path: The default path of the health check.
        health_text: Text by which the application's own page is recognised after a redirect.
        also_healthy: Status codes other than 2xx that show a working application.
        url_prefix: The part of *health_path* that depends on where Apache mounts the application.
        wsgi_scripts: Shell patterns that identify the application's script in a ``WSGIScriptAlias``.
        apache_config_parameter: The name of the parameter that holds the path of Apache's configuration.
        listen_options: The options for the address and port of the standalone binary, if there is one.
        listen_section: The section of the configuration that has those options.
        runs_own_command: Whether the standalone binary replaces the command of the default unit.
        start_timeout: Seconds, which must allow for a busy host.
    """

    default_unit: str
    port: int
    health_path: str
    health_text = b""
    also_healthy: tuple[int, ...] = ()
    url_prefix = ""
    wsgi_scripts: tuple[str, ...] = ()
    start_timeout = 90
    apache_config_parameter = "config"
    listen_options: tuple[str, str] | None = None
    listen_section = "DEFAULT"
    runs_own_command = False

    # Send a full request only at every fifth check, because the service logs every request, and Horizon needs 9 ms to
    # render its login page.
    full_check_every = 5
    ignores_empty_connections = True
    process_markers = (ENDPOINT, UNRESPONSIVE)

    _server: ApplicationServer | None = None
    # When the current series of bad responses during a start began, on the monotonic clock.
    _bad_responses_since: float | None = None
    # The sizes of the log files, in bytes, before a start or a request.
    _log_sizes: dict[str, int] | None = None

    def __init_subclass__(cls) -> None:
        if "port" not in cls.__dict__:
            return
        cls.parameters = (
            *supervision_parameters(f"{cls.default_unit}.service"),
            *cls.server_parameters(),
            *parameters.health_check(cls.port, cls.health_path),
        )
        cls.actions = (
            Action("start", cls.start_timeout),
            Action("stop", 30),
            Action("monitor", 20, interval=10, depth=0),
            Action("monitor", 30, interval=30, depth=10, watched_interval=120),
            Action("reload-agent", 20),
            Action("validate-all", 10),
            Action("meta-data", 5),
        )

    def __init__(self, context: ActionContext, params: Params) -> None:
        super().__init__(context, params)
        self.readiness_interval = params.seconds("readiness_interval")
        self.health = health.HealthCheck(
            self.processes,
            params,
            path=self._marker(ENDPOINT),
            configured=self._configured_endpoint,
            text=self.health_text,
            also_healthy=self.also_healthy,
        )

    # --- hooks for subclasses

    @classmethod
    def server_parameters(cls) -> tuple[Parameter, ...]:
        """Return the parameters that describe the server."""
        return parameters.apache_site()

    def server_class(self) -> type[ApplicationServer]:
        """Return the kind of server that the parameters select."""
        raise NotImplementedError

    def check_before_launch(self) -> None:
        """Raise OcfError if this instance would give its clients wrong answers."""

    def check_consistency(self) -> None:
        """Raise OcfError if this instance disagrees with its peers. The depth-10 monitor and the status call this."""

    def on_stopped(self) -> None:
        """Clear the node attributes that :meth:`on_running` or :meth:`check_consistency` has published."""

    # --- the server

    @property
    def server(self) -> ApplicationServer:
        """The program that serves this resource."""
        if self._server is None:
            self._server = self.create_server(self.server_class())
        return self._server

    def create_server(self, kind: type[ServerType]) -> ServerType:
        """Return a server of the given *kind* for this resource."""
        from quorate.agents.openstack.server import Application

        application = Application(
            self.name,
            project=self.project,
            default_unit=self.default_unit,
            port=self.port,
            health_path=self.health_path,
            url_prefix=self.url_prefix,
            wsgi_scripts=self.wsgi_scripts,
            apache_config_parameter=self.apache_config_parameter,
            listen_options=self.listen_options,
            listen_section=self.listen_section,
            runs_own_command=self.runs_own_command,
        )
        return kind(application, self.params, self.processes, self.health)

    def _configured_endpoint(self, reread: bool) -> Endpoint:
        if reread:
            self._server = None
        return self.server.endpoint()

    def command(self) -> Command:
        return self.server.command()

    def validate(self) -> None:
        self.validate_server()

    def validate_server(self) -> None:
        """Raise OcfError unless the health check's parameters, the supervisor and the server can be used."""
        self.health.validate()
        if self.uses_systemd() and self.server.replaces_unit_command():
            self.processes.unit_override = UnitOverride()
        self.validate_supervisor()
        self.server.validate()

    def _adopt_server(self) -> Process | None:
        """Record a running server in the pid file, even if the agent did not start it. Return its main process."""
        main = self.server.find_main()
        if main is None or self.belongs_to_another(main) or self.processes.main():
            return main
        # Unregister, because the sentinel may still watch a previous server process.
        self.registration.unregister()
        is_adopted = self.context.action != "stop" and self.adopt_unit() is not None
        if not is_adopted:
            self.processes.adopt(main, "it serves this resource")
        return main

    def monitor(self, depth: int) -> Rc:
        if self.context.probe or not self.processes.main():
            may_be_running = self.server.attach()
            if not may_be_running:
                return NOT_RUNNING
            self._adopt_server()
        rc = self.monitor_service(0)
        if rc == SUCCESS:
            self.note_answer()
            if depth >= 10:
                self.run_with_timeout(self.deep_check)
        return rc

    # --- start

    def start(self) -> None:
        """Adopt or launch the server, and wait until the application answers. ``validate()`` has passed already."""
        self._skip_logged_lines()
        self.server.lock_for_start()
        # Other resources may be running a shared Apache already. The application then starts inside that server.
        was_recorded = self.processes.main() is not None
        self.server.enable_application(self._adopt_server(), was_recorded=was_recorded)
        try:
            self.registration.unregister()
            if self.adopt_running():
                self.log.info("start: the service is running already")
                self._wait_until_serving()
                self.processes.mark_started()
                self.announce_running()
            else:
                self._launch_server()
                self.registration.register()
        except (OcfError, OSError) as error:
            raise self.record_failed_start(error) from None
        self.record_successful_start()

    def _launch_server(self) -> None:
        self.clear_leftovers()
        self.startup.require_free_port(self.listens_on())
        self.check_before_launch()
        with self.startup.preparing_files():
            if not self.uses_systemd():
                self.server.prepare()
        # Block the port during the start, because the server listens long before the application has loaded. A rejected
        # client tries another node at once.
        with self.startup.port_blocked(self.port_block(), enabled=self.params.flag("block_port")):
            self.spawn(self.server.command())
            self.startup.block_port_once_listening(self.listens_on())
            self._wait_until_serving()
            self.on_running()
        self.startup.finish()

    def _wait_until_serving(self) -> None:
        """Wait until the health check passes, or fails for a cause that a restart cannot remove. Raises OcfError."""
        self.server.spawned()
        for _ in self.deadline.polls(POLL_INTERVAL):
            self.require_main_process()
            try:
                self.run_health_check(self.check_deadline())
                return
            except HealthCheckError as error:
                if self.diagnose(error).rc == DEGRADED:
                    return
                self._fail_if_broken_or_hung(error)
                problem = error.detail
        raise self.not_ready_error(self.deadline, problem)

    def _fail_if_broken_or_hung(self, error: HealthCheckError) -> None:
        """Raise OcfError if a starting server that fails its health check with *error* will not become ready.

        Pacemaker recovers no other resource while a start runs, so waiting for the timeout prolongs other outages.
        """
        from quorate.lib.system.overload import is_idle

        now = self.host.clock.monotonic()
        if isinstance(error, health.BadResponseError):
            # uWSGI and Apache keep running if the application cannot be loaded, and answer with status 500.
            if self._bad_responses_since is None:
                self._bad_responses_since = now
            if now - self._bad_responses_since <= BAD_RESPONSE_TIMEOUT:
                return
            problem = error.detail
        else:
            self._bad_responses_since = None
            if self.deadline.elapsed() < HUNG_START_TIMEOUT or not is_idle(self.host, self.processes.members()):
                return
            try:
                # Check once more before failing, because the server may be idle only because it has just finished
                # loading.
                self.check_health(self.deadline.within(CONFIRM_DELAY))
                return
            except HealthCheckError as again:
                problem = f"Hung while loading: {again.detail}"
        # crm_mon truncates the exit reason, so the cause comes first.
        cause = self.logged_error()
        raise OcfError(ERR_GENERIC, f"Application error: {cause}; {problem}" if cause else problem)

    def _skip_logged_lines(self) -> None:
        """Make :meth:`boot_log` return only what is logged from now on."""
        self._log_sizes = {path: self.host.files.size(path) for path in (*self._log_files(), self.command().log)}

    def _log_files(self) -> list[str]:
        """Return the logs in the directories of the service's log and the server's, except Apache's access logs."""
        files = self.host.files
        paths = []
        for directory in sorted({path.rpartition("/")[0] for path in (self.params.text("log"), self.command().log)}):
            try:
                names = sorted(files.listdir(directory))
            except OSError:
                continue
            paths += [f"{directory}/{name}" for name in names if name.endswith("log") and "access" not in name]
        return paths

    def boot_log(self, lines: int) -> list[str]:
        """Include the other logs that the service has open: oslo.log names its file after the WSGI script."""
        from quorate.lib.ocf.log_excerpt import is_about_a_request
        from quorate.lib.system.ownership import open_files

        in_use = {path for process in self.processes.members() for path in open_files(self.host, process.pid)}
        own = self.command().log
        paths = [*(path for path in self._log_files() if path in in_use and path != own), own]
        sizes = self._log_sizes or {}
        logged = (line for path in paths for line in self.host.files.tail(path, lines, sizes.get(path, 0)))
        return [line for line in logged if not is_about_a_request(line)]

    # --- stop

    def leave_server_running(self) -> bool:
        if self.server.is_unrelated():
            return True
        self.server.lock_for_stop()
        return self.server.leave_running(self._adopt_server())

    def after_stop(self, *, was_running: bool) -> None:
        try:
            self.server.after_stop()
        finally:
            self._withdraw_attribute()
        self.on_stopped()

    # --- the health check

    def listens_on(self) -> tuple[str, int]:
        endpoint = self.health.endpoint()
        return connectable(endpoint.bind or ANY_IPV4), endpoint.port

    def port_block(self) -> PortBlock:
        from quorate.lib.system.port_block import PortBlock

        endpoint = self.health.endpoint()
        bind = "" if self.server.may_have_several_sockets else endpoint.bind
        return PortBlock(
            self.host, self.log, self.context.instance, port=endpoint.port, bind=bind, lifetime=self.context.timeout
        )

    def check_health(self, deadline: Deadline) -> None:
        self.health.run(deadline)

    def diagnose(self, error: HealthCheckError) -> OcfError:
        if isinstance(error, ALIVE_ERRORS):
            self.note_answer()
            return OcfError(DEGRADED, error.detail)
        if error.refused:
            return OcfError(ERR_GENERIC, error.detail)
        # An application that has never answered correctly may have failed to load. It then gives server errors until it
        # is restarted, so restart it even if all nodes have that problem.
        has_worked = self.host.files.exists(self._marker(ENDPOINT))
        if self.context.action == "start" or (isinstance(error, health.BadResponseError) and not has_worked):
            if cause := self._database_failure(error):
                return OcfError(DEGRADED, f"Not restarted, because {cause}; {error.detail}")
            return OcfError(ERR_GENERIC, error.detail)
        return self.judge_unresponsive(error.detail, answers=isinstance(error, health.BadResponseError))

    def _database_failure(self, error: HealthCheckError) -> str:
        """Describe a database failure that explains why the application has not loaded, or return ""."""
        return ""

    # --- readiness

    def check_readiness(self, deadline: Deadline) -> None:
        self._require_expected_answer(deadline)

    def _require_expected_answer(self, deadline: Deadline) -> None:
        """Run the health check. Raises as :meth:`check_readiness` does, with Unverified for a wrong parameter."""
        try:
            self.require_health(deadline)
        except health.UnexpectedResponseError as error:
            raise OcfError(DEGRADED, error.detail) from None

    def inspect_briefly(self) -> str:
        self._require_expected_answer(self.check_deadline())
        self.check_consistency()
        return ""

    def inspect(self) -> str:
        try:
            # Run the health check too, because the readiness check does not verify the server's certificate.
            self._require_expected_answer(self.check_deadline())
            self.inspect_readiness()
        except OcfError as error:
            # Log in to the database only after a failure, to explain it. A successful request has already used the
            # database.
            if problem := self._backend_problem(deep=True):
                raise OcfError(DEGRADED, f"The API responds, but {problem}; {error.reason}") from None
            raise
        self.check_consistency()
        return ""

    def deep_check(self) -> None:
        """Check readiness, and log in to the database. The login also finds wrong credentials in the configuration."""
        from quorate.lib.ocf import sentinel_client

        failure = None
        # Prefer the sentinel's result: the sentinel has a token, whereas this process would have to log in.
        request = f"ready {self.context.instance}"
        if not self.context.recurring or sentinel_client.ask(self.host, request, RUN_DIR) != "yes":
            from quorate.lib.ocf.readiness import preload

            preload(self.readiness_module())
            try:
                self.monitor_readiness()
            except OcfError as error:
                failure = error
        if problem := self._backend_problem(deep=True):
            raise OcfError(DEGRADED, f"The API responds, but {problem}")
        if failure:
            raise failure
        self.check_consistency()
