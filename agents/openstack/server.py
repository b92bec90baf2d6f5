"""The interface between an HTTP service and the program that serves it: uWSGI, Apache, or the service's own binary."""

from __future__ import annotations

from quorate.lib.rc import ERR_INSTALLED, OcfError
from quorate.lib.system import ownership

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.openstack.endpoint import Endpoint
    from quorate.agents.openstack.health import HealthCheck
    from quorate.lib.ocf.declare import Command
    from quorate.lib.ocf.params import Params
    from quorate.lib.ocf.supervised import Processes
    from quorate.lib.system.process import Process


class Application:
    """What a server needs from the declaration of its service. ``HttpService`` describes these attributes."""

    def __init__(
        self,
        name: str,
        *,
        project: str,
        default_unit: str,
        port: int,
        health_path: str,
        url_prefix: str,
        wsgi_scripts: tuple[str, ...],
        apache_config_parameter: str,
        listen_options: tuple[str, str] | None,
        listen_section: str,
        runs_own_command: bool,
    ) -> None:
        self.name = name
        self.project = project
        self.default_unit = default_unit
        self.port = port
        self.health_path = health_path
        self.url_prefix = url_prefix
        self.wsgi_scripts = wsgi_scripts
        self.apache_config_parameter = apache_config_parameter
        self.listen_options = listen_options
        self.listen_section = listen_section
        self.runs_own_command = runs_own_command


class ApplicationServer:
    """The program that serves *application*. The defaults suit a program that belongs to a single resource.

    The recurring monitor of a healthy service does not use this class, so its methods may parse files and run commands.
    """

    # If true, the addresses to block during a start are not known until the server listens.
    may_have_several_sockets = False

    def __init__(self, application: Application, params: Params, processes: Processes, health: HealthCheck) -> None:
        self.application = application
        self.params = params
        self.processes = processes
        self.health = health
        self.context = processes.context
        self.host = processes.host

    def command(self) -> Command:
        """Return the command that runs the server in the foreground."""
        raise NotImplementedError

    def endpoint(self) -> Endpoint:
        """Return the endpoint that the server's configuration describes, or the default one. Never raises."""
        raise NotImplementedError

    def validate(self) -> None:
        """Raise OcfError with the reason if the layout on this host is not supported."""

    def _require_program(self, path: str) -> None:
        if not self.host.files.executable(path):
            raise OcfError(ERR_INSTALLED, f"{path} is not installed on this host (parameter binary)")

    def replaces_unit_command(self) -> bool:
        """Return whether the parameters ask for something other than what the systemd unit would run."""
        return False

    def prepare(self) -> None:
        """Create what :meth:`command` needs."""

    def spawned(self) -> None:
        """Hook called as soon as a start has recorded the main process."""

    def is_own_command(self, argv: list[str]) -> bool:
        """Return whether a process with command line *argv* is this server."""
        return False

    def find_main(self) -> Process | None:
        """Return a server that was started manually or by another agent, recognised by account, port and command."""
        host = self.host
        if self.processes.record():
            # Adopt nothing if a pid file exists. If the process in that file has exited, any remaining listener is an
            # orphaned worker.
            return None
        sockets = {f"socket:[{listener.inode}]" for listener in host.listeners(self.health.endpoint().port)}
        if not sockets:
            return None
        accounts = (0, host.user_id(self.processes.user))
        for process in sorted(ownership.all_processes(host), key=lambda p: (p.start, p.pid)):
            pid = process.pid
            if ownership.runs_as(host, pid, accounts) and sockets.intersection(ownership.open_files(host, pid)):
                argv = ownership.read_proc(host, pid, "cmdline").decode(errors="replace").replace("\0", " ").split()
                if self.is_own_command(argv) and not ownership.claimed_instance(host, pid):
                    return process
        return None

    # --- for a server that several resources share

    def attach(self) -> bool:
        """Register with the server's other resources. Return false if the application is known to be stopped."""
        return True

    def lock_for_start(self) -> None:
        """Keep the other resources from starting or stopping the server until :meth:`spawned`. Raises OcfError."""

    def enable_application(self, main: Process | None, *, was_recorded: bool) -> None:
        """Make the running server *main*, or else the next server, serve the application.

        was_recorded: The resource's pid file already named a live process before this start.
        """

    def is_unrelated(self) -> bool:
        """Return whether the server does not have the application, so that a stop must leave the server alone."""
        return False

    def lock_for_stop(self) -> None:
        """Try to keep the other resources from starting or stopping the server until :meth:`after_stop`."""

    def leave_running(self, main: Process | None) -> bool:
        """Stop only the application if others use the server *main*. Return false if the server must stop."""
        return False

    def after_stop(self) -> None:
        """Clean up after the application has stopped, with or without the server."""
