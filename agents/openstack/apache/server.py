"""A WSGI application in an Apache that other applications may share. :mod:`.sharing` states the rules."""

from __future__ import annotations

from functools import cached_property
from itertools import cycle
from posixpath import basename, normpath

from quorate.agents.openstack.apache import processes as apache_processes
from quorate.agents.openstack.apache.config import Config, Mount
from quorate.agents.openstack.apache.program import Program
from quorate.agents.openstack.apache.sharing import APACHE_RULE, STOPPED_MESSAGE, SharedState
from quorate.agents.openstack.endpoint import Endpoint
from quorate.agents.openstack.health import HealthCheck, bound_addresses, fetch
from quorate.agents.openstack.parameters import APACHE_BINARY, APACHE_LOG
from quorate.agents.openstack.server import ApplicationServer
from quorate.lib.ocf.advice import ToleratedAtStart
from quorate.lib.ocf.daemon import POLL_INTERVAL
from quorate.lib.ocf.declare import Command
from quorate.lib.ocf.termination import terminate
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import ERR_ARGS, ERR_GENERIC, ERR_INSTALLED, OcfError
from quorate.lib.system.addresses import numeric
from quorate.lib.system.process import PidRecord, Process, read_recorded_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.openstack.server import Application
    from quorate.lib.ocf.params import Params
    from quorate.lib.ocf.supervised import Processes

# Seconds for daemon processes to exit. mod_wsgi gives their requests 5 s (shutdown-timeout).
UNLOAD_TIMEOUT = 8.0
# Seconds for Apache to reject a request for a stopped application. Apache rejects the request without loading the
# application.
CONFIRM_TIMEOUT = 12.0
# Seconds for one request to a stopped application. During a reload, the request may reach an old worker and load the
# application there.
ATTEMPT_TIMEOUT = 2.0
# Seconds for a new server to create its workers.
SPAWN_TIMEOUT = 3.0


class Apache(ApplicationServer):
    """Apache with mod_wsgi."""

    may_have_several_sockets = True

    def __init__(self, application: Application, params: Params, processes: Processes, health: HealthCheck) -> None:
        super().__init__(application, params, processes, health)
        given = self.params.given
        instance = self.context.instance
        httpd = self.params.text("unit").startswith("httpd")
        binary = given.get("binary", "/usr/sbin/httpd" if httpd else APACHE_BINARY)
        config = normpath(given.get(self.application.apache_config_parameter, apache_processes.default_config(binary)))
        self.program = Program(self.host, instance, binary=binary, config=config, envvars=self.params.text("envvars"))
        self._shared = SharedState(self.host, instance, config)
        # Whether a stop has found that the server has exited, is suspended or does not answer.
        self._has_failed = False

    # --- configuration

    @cached_property
    def _config(self) -> Config:
        installed = self.host.files.exists(self.program.config)
        variables = self.program.variables(self.context.deadline) if installed else {}
        return Config(self.host.files, self.program.config, variables)

    @cached_property
    def _mounts(self) -> list[Mount]:
        return self._config.mounts_of(self.application.wsgi_scripts)

    def _has_other_applications(self) -> bool:
        return len(self._mounts) < len(self._config.mounts)

    def _is_shared(self) -> bool:
        return self._has_other_applications() or bool(self._config.other_sites())

    def unmanaged_applications(self) -> list[str]:
        """Name the scripts and sites that belong to no resource. This is empty until the first probe or start."""
        if not self._shared.has_scripts():
            return []
        scripts = {mount.script for mount in self._config.mounts} - self._shared.managed_scripts()
        return sorted(scripts) + self._config.other_sites()

    def _is_configured(self) -> bool:
        """Return whether Apache serves the application. With probe_path, the operator says that it does."""
        return bool(self._mounts) or ("probe_path" in self.params.given and not self._has_other_applications())

    def application_ports(self) -> set[int]:
        """Return the ports on which Apache is configured to serve the application."""
        return {port for mount in self._mounts for _, port, _ in self._config.sockets(mount)}

    def choose_host(self, server_names: list[str]) -> str:
        """Return the Host header for a virtual host with *server_names*, or "" to send the address."""
        return server_names[0] if server_names else ""

    def endpoint(self) -> Endpoint:
        wanted = self.params.number("port")
        path = self.application.health_path.removeprefix(self.application.url_prefix)
        endpoints = [
            Endpoint(
                bind=numeric(address),
                port=port,
                tls=tls,
                authority=self.choose_host(mount.virtual_host.names),
                path=mount.prefix + path,
            )
            for mount in self._mounts
            for address, port, tls in self._config.sockets(mount)
            if port == wanted or "port" not in self.params.given
        ]
        if not endpoints:
            path = self._mounts[0].prefix + path if self._mounts else self.application.health_path
            return Endpoint(
                bind="", port=wanted, tls=self._config.uses_tls(wanted), authority=self.choose_host([]), path=path
            )
        return max(
            endpoints,
            key=lambda endpoint: (
                endpoint.tls and self.health.requires_tls(),
                endpoint.port == wanted,
                endpoint.port == 443,
            ),
        )

    def validate(self) -> None:
        path = self.program.config
        parameter = self.application.apache_config_parameter
        self._require_program(self.program.binary)
        self.params.require_files(self.host.files, *self.params.given.keys() & {"envvars"})
        if not self.host.files.exists(path):
            raise OcfError(ERR_ARGS, f"{path} does not exist on this host (parameter {parameter})")
        unit = self.processes.unit.removesuffix(".service")
        default = path == apache_processes.default_config(self.program.binary)
        if self.processes.uses_systemd() and ("@" in unit if default else "unit" not in self.params.given):
            raise OcfError(ERR_ARGS, f"Unit {unit} does not read {path}: set both unit and {parameter}")
        if not self._is_configured():
            raise OcfError(
                ERR_INSTALLED, f"Apache has no WSGIScriptAlias for {self.application.name}: enable its site in {path}"
            )
        if not self._mounts:
            return
        endpoint = self.health.endpoint()
        # Refuse a port on which Apache does not listen. The start would otherwise reload Apache in vain, which disturbs
        # the other applications.
        if all(port != endpoint.port for _, port in self._config.listens):
            raise OcfError(ERR_ARGS, f"Apache has no Listen directive for port {endpoint.port} (parameter port)")
        with ToleratedAtStart(self.context):
            self._validate_modules(endpoint.port)
        if self._is_shared():
            self._advise_on_sharing()

    def _validate_modules(self, port: int) -> None:
        if "wsgi" not in self._config.modules:
            raise OcfError(ERR_INSTALLED, f"mod_wsgi is not loaded in {self.program.config}")
        if self.health.requires_tls() and not self._config.uses_tls(port):
            raise OcfError(ERR_ARGS, f"TLS is required, but Apache has no 'SSLEngine on' for port {port}")

    def _advise_on_sharing(self) -> None:
        config = self._config
        context = self.context
        others = {config.process_group(mount) for mount in config.mounts if mount not in self._mounts}
        if common := (self._groups() & others) - {""}:
            problem = f"A stop of {context.instance} restarts another application in WSGI process group {min(common)}"
            context.advise(problem, "give each application its own WSGIDaemonProcess")
        if not self._rule_path():
            problem = f"A stop of {context.instance} also stops the other applications in Apache"
            context.advise(problem, "load mod_alias, and include conf-enabled/*.conf or conf.d/*.conf")

    def _groups(self) -> set[str]:
        return set(map(self._config.process_group, self._mounts))

    def _rule_path(self) -> str:
        """Return the path for the Apache rule that rejects requests to stopped applications.

        Return "" if this Apache could not load the rule.
        """
        if "alias" not in self._config.modules:
            return ""
        directories = [d for d in self._config.drop_in_directories if basename(d) in ("conf-enabled", "conf.d")]
        return APACHE_RULE.path(conf_dir=directories[0]) if directories else ""

    def _install_rule(self) -> bool:
        """Write the Apache rule that rejects requests to stopped applications, and return whether the rule has changed.

        After a change, Apache needs a start or a reload.
        """
        files = self.host.files
        path = self._rule_path()
        if not path or (files.exists(path) and files.read(path) == self._shared.rule()):
            return False
        files.write(path, self._shared.rule(), 0o644)
        return True

    # --- start and monitor

    def command(self) -> Command:
        return Command(self.program.argv("-DFOREGROUND"), log=self.params.given.get("log", APACHE_LOG))

    def find_main(self) -> Process | None:
        for record in (self.processes.record(), *self._shared.other_users().values()):
            if record and (main := read_recorded_process(self.host, record)):
                return main
        return next(iter(apache_processes.main_processes(self.host, self.program.binary, self.program.config)), None)

    def _register(self) -> None:
        # If the site is no longer in Apache's configuration files, keep the scripts that were registered earlier,
        # because the running server still serves them.
        if self._mounts:
            self._shared.register(mount.script for mount in self._mounts)

    def attach(self) -> bool:
        self.processes.best_effort("registering with Apache's other resources", self._register)
        return not self._shared.is_marked() and not self.is_unrelated()

    def is_unrelated(self) -> bool:
        return not self.processes.record() and not self._is_configured()

    def lock_for_start(self) -> None:
        is_locked = self._shared.lock(self.context.deadline.share(0.5))
        if not is_locked:
            raise OcfError(ERR_GENERIC, "Timed out waiting for another resource to start or stop Apache")
        self._register()

    def enable_application(self, main: Process | None, *, was_recorded: bool) -> None:
        if main is None:
            if self._is_shared() and self._rule_path():
                self._shared.mark_non_users()
                self._install_rule()
        elif not was_recorded:
            self._reload_application(main)
        self._shared.unmark()

    def _reload_application(self, main: Process) -> None:
        """Make a stopped or newly configured application read its current code and settings."""
        ports = {port for _, port in self._config.listens if bound_addresses(self.host, main.pid, port)}
        # If Apache listens on no port at all, it is still starting, so its configuration is current.
        is_current = not ports or self.health.endpoint().port in ports
        if is_current and self._shared.is_marked():
            is_current = self._unload(main) or not self._shared.was_loaded()
        if not is_current:
            self.context.log.warning("start: reloading Apache, because the application has no daemon process in it")
            self.program.reload(main.pid, self.context.deadline)

    def prepare(self) -> None:
        self.program.make_directories(self.context.deadline)
        self.program.remove_stale_pid_file(self.context.deadline)

    def spawned(self) -> None:
        self._shared.unlock()

    # --- stop

    def lock_for_stop(self) -> None:
        # Continue without the lock after a timeout, which means that another resource is busy stopping a hung Apache.
        self._shared.lock(self.context.deadline.share(0.4))
        self._register()

    def leave_running(self, main: Process | None) -> bool:
        if main is None:
            self._has_failed = self.processes.record() is not None
            return False
        self._has_failed = main.stopped
        users = ", ".join([*self._shared.other_users(), *self.unmanaged_applications()])
        if not users or main.stopped:
            return False
        self._shared.mark()
        # Unload the application first, because requests for a hung application may occupy all of Apache's workers.
        self._unload(main)
        has_new_rule = self._install_rule()
        if has_new_rule:
            self.program.reload(main.pid, self.context.deadline)
        if not self._rejects_requests(main):
            self.context.log.warning(f"stop: Apache does not reject requests, so it also stops for {users}")
            if self._has_failed:
                # A graceful stop would wait for the hung workers, and leave no time to start a new server.
                terminate(self.host, self.processes.members, main=0, deadline=self.context.deadline, graceful_share=0)
            return False
        self.context.log.info(f"stop: Apache keeps running for {users}")
        return True

    def _unload(self, main: Process) -> bool:
        """Terminate the application's daemon processes, and return whether it runs in no other process.

        Apache needs up to a second to replace a daemon process, so a group can have none after a stop or a crash.
        """
        groups = self._groups()
        daemons = apache_processes.daemon_processes(self.host, main, list(self._config.daemons), groups)

        def remaining() -> list[Process]:
            return [p for p in daemons or () if read_recorded_process(self.host, PidRecord(p.pid, p.start))]

        terminate(
            self.host, remaining, main=0, deadline=self.context.deadline.within(UNLOAD_TIMEOUT), graceful_share=0.75
        )
        return daemons is not None and bool(groups) and "" not in groups

    def _rejects_requests(self, main: Process) -> bool:
        """Wait until Apache answers a request for the stopped application with the rule's message."""
        deadline = self.context.deadline.share(0.4).within(CONFIRM_TIMEOUT)
        # The health check's endpoint misses the application if one of its parameters is wrong. That mistake must not
        # stop a shared server, so the configured endpoint is tried too.
        endpoints = cycle((self.health.endpoint(), self.endpoint()))
        # Count Apache as failed until it has answered, because the stop's timeout may interrupt this loop.
        self._has_failed = True
        for _ in deadline.polls(POLL_INTERVAL):
            if deadline.passed():
                break
            attempt = deadline.within(ATTEMPT_TIMEOUT)
            try:
                response = fetch(self.host, main.pid, next(endpoints), attempt, expect=STOPPED_MESSAGE.encode())[1]
            except HealthCheckError:
                continue
            self._has_failed = False
            if response.matched:
                return True
        return False

    def after_stop(self) -> None:
        is_needed = not self._shared.other_users() and bool(self.unmanaged_applications())
        if not self.find_main():
            self._shared.unmark(everyone=True)
            if is_needed and self._has_failed and self._rule_path():
                self._start_for_unmanaged()
        if is_needed:
            self.processes.supervisor.hand_back(self.context.deadline)
        self._shared.unlock()

    def _start_for_unmanaged(self) -> None:
        """Start a new Apache in place of a failed one, for the applications that belong to no resource.

        Nothing else would restart Apache: our drop-in disables systemd's restart, and Pacemaker may start no resource
        here.
        """
        self.context.log.warning(f"stop: starting Apache again for {', '.join(self.unmanaged_applications())}")
        self._shared.mark_everyone()
        self._install_rule()
        if not self.processes.uses_systemd():
            self.prepare()
        pid = self.processes.supervisor.spawn(self.command(), self.context.deadline)
        # The next action recognises the server only once it has workers.
        for _ in self.context.deadline.within(SPAWN_TIMEOUT).polls(POLL_INTERVAL):
            if not pid or self.find_main():
                return
