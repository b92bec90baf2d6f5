"""An OpenStack API under uWSGI, as Debian packages it.

Debian's units run an init script from openstack-pkg-tools, which enables TLS if it finds a certificate and reads
``/etc/default/NAME``. The agent asks that script for its command line, so that direct supervision runs the same.
"""

from __future__ import annotations

import shlex
from functools import cached_property

from quorate.agents.openstack.endpoint import Endpoint
from quorate.agents.openstack.oslo_service import service_command
from quorate.agents.openstack.server import ApplicationServer
from quorate.lib.ocf.advice import ToleratedAtStart
from quorate.lib.ocf.declare import Command
from quorate.lib.rc import ERR_ARGS, ERR_GENERIC, ERR_INSTALLED, OcfError
from quorate.lib.system.addresses import ANY_IPV4, split_port, with_port
from quorate.lib.system.process import BASE_PATH
from quorate.lib.system.systemd import Unit

HTTP_OPTIONS = ("http-socket", "http11-socket", "http", "https-socket", "https")


class Uwsgi(ApplicationServer):
    """uWSGI with an HTTP or HTTPS socket."""

    def command(self) -> Command:
        # Make uWSGI exit on SIGTERM. By default, uWSGI reloads on that signal.
        return service_command(self.params, [*self._argv, "--die-on-term"])

    def endpoint(self) -> Endpoint:
        default = Endpoint(
            bind="", port=self.params.number("port"), tls=False, authority="", path=self.application.health_path
        )
        endpoints = self._sockets(self._argv if self._command_is_known else self._unit_argv())
        return min(endpoints, key=lambda endpoint: endpoint.port != default.port, default=default)

    def is_own_command(self, argv: list[str]) -> bool:
        return self.params.text("ini") in argv

    def replaces_unit_command(self) -> bool:
        return self._command_is_known and self._argv != self._packaged_argv

    def validate(self) -> None:
        if not self._command_is_known:
            return
        self._require_program(self._argv[0])
        user = self.params.text("user")
        if self.host.user_id(user) is None:
            raise OcfError(ERR_INSTALLED, f"there is no user {user} on this host")
        if self.host.files.executable(self._script) and not self._packaged_argv and "ini" not in self.params.given:
            # Fail instead of guessing the command line, because a guessed one could start the API without TLS.
            reason = f"'{self._script} show-args' printed no uWSGI command: fix it, or set parameter ini or binary"
            raise OcfError(ERR_GENERIC, reason)
        if _value(self._argv, "--ini") == self.params.text("ini"):
            self.params.require_files(self.host.files, "ini")
        # A missing HTTP socket only causes a warning, because the socket may be set in a file that the ini file
        # includes.
        with ToleratedAtStart(self.context):
            self._validate_socket()

    def _validate_socket(self) -> None:
        if not self._sockets(self._argv):
            raise OcfError(ERR_ARGS, "uWSGI behind a proxy is not supported without an http-socket on a TCP port")
        if self.endpoint().tls:
            return
        directory = f"/etc/{self.application.project}/ssl"
        fix = f"{self.params.text('user')} must be able to read {directory}/private/*.pem and public/*.crt"
        if self.health.requires_tls():
            raise OcfError(ERR_ARGS, f"TLS is required, but uWSGI would serve plain HTTP: {fix}")
        if self.params.text("tls") != "false" and self._may_contain_key(f"{directory}/private"):
            problem = "A TLS key is installed, but uWSGI serves plain HTTP"
            self.context.advise(problem, f"{fix}; or set tls=false")

    @cached_property
    def _command_is_known(self) -> bool:
        """False if a unit runs something other than Debian's init script with its usual environment."""
        if not self.processes.uses_systemd() or self.params.given.keys() & {"binary", "ini"}:
            return True
        properties = ("ExecStart", "Environment", "EnvironmentFiles")
        try:
            unit = Unit(self.host, self.processes.unit).show(self.context.deadline.share(0.2), *properties)
        except OcfError:
            return False
        customised = "UWSGI_" in unit["Environment"] or unit["EnvironmentFiles"].startswith("/etc/")
        return bool(self._packaged_argv) and f"{self._script} " in unit["ExecStart"] and not customised

    def _unit_argv(self) -> list[str]:
        """Return the command line of the systemd unit, or nothing.

        A start needs the listening address from that command line if a proxy uses the same port.
        """
        try:
            unit = Unit(self.host, self.processes.unit).show(self.context.deadline.share(0.2), "ExecStart")
        except OcfError:
            return []
        argv = unit["ExecStart"].partition("argv[]=")[2].partition(" ; ")[0].replace("--ini=", "--ini ").split()
        # uWSGI also accepts the path of its ini file as a plain argument, without the option --ini.
        return [*argv, "--ini", next((word for word in argv if word.endswith(".ini")), "")]

    @property
    def _script(self) -> str:
        return f"/etc/init.d/{self.application.default_unit}"

    @cached_property
    def _packaged_argv(self) -> list[str]:
        """The uWSGI command line of the init script, or nothing if there is no such script."""
        if not self.host.files.executable(self._script):
            return []
        try:
            # Do not run the init script as root, because it searches directories that the service's account controls.
            result = self.host.run(
                [self._script, "show-args"],
                timeout=self.context.deadline.share(0.3).remaining(),
                user=self.params.text("user"),
                env={"PATH": BASE_PATH, "SYSTEMCTL_SKIP_REDIRECT": "1"},
            )
            argv = shlex.split(result.out)
        except (KeyError, OSError, ValueError):
            return []
        return argv if result.rc == 0 and argv and "uwsgi" in argv[0] else []

    @cached_property
    def _argv(self) -> list[str]:
        """The packaged command line, changed as the parameters say."""
        given = self.params.given
        argv = list(self._packaged_argv or self._default_argv())
        argv[0] = given.get("binary", argv[0])
        if "ini" in given and _value(argv, "--ini"):
            argv[argv.index("--ini") + 1] = given["ini"]
        at = _socket_index(argv)
        if at is not None:
            socket, comma, certificate = argv[at].partition(",")
            address, port = split_port(socket)
            port = given.get("port", port)
            if port.isdecimal():
                argv[at] = with_port(given.get("bind", address), int(port)) + comma + certificate
                without = argv[: at - 1] + argv[at + 1 :]
                if any(endpoint.port == int(port) for endpoint in self._sockets(["--ini", _value(argv, "--ini")])):
                    # Omit the socket from the command line, because the ini file opens this port itself, possibly with
                    # TLS.
                    return without
        return argv

    def _default_argv(self) -> list[str]:
        directory = f"/etc/{self.application.project}/ssl"
        identity = [self._first_file(f"{directory}/public", ".crt"), self._first_file(f"{directory}/private", ".pem")]
        socket = with_port(ANY_IPV4, self.application.port)
        listen = ["--https-socket", ",".join([socket, *identity])] if all(identity) else ["--http-socket", socket]
        return [self.params.text("binary"), *listen, "--ini", self.params.text("ini")]

    def _may_contain_key(self, directory: str) -> bool:
        try:
            return any(name.lower().endswith((".pem", ".key")) for name in self.host.files.listdir(directory))
        except OSError:
            # If the directory exists but cannot be listed, for example because only root can read it, assume that it
            # has a key.
            return self.host.files.exists(directory)

    def _first_file(self, directory: str, suffix: str) -> str:
        try:
            names = sorted(self.host.files.listdir(directory))
        except OSError:
            return ""
        return next((f"{directory}/{name}" for name in names if name.lower().endswith(suffix)), "")

    def _sockets(self, argv: list[str]) -> list[Endpoint]:
        """Return the HTTP and HTTPS sockets of a command line and its ini file."""
        settings = [
            word[2:] if "=" in word else f"{word[2:]}={value}"
            for word, value in zip(argv, [*argv[1:], ""], strict=False)
        ]
        try:
            settings += self.host.files.read(_value(argv, "--ini")).decode("utf-8", "replace").splitlines()
        except OSError:
            pass
        options = [(name.strip(), value.strip()) for name, _, value in (setting.partition("=") for setting in settings)]
        shared = {f"={at}": value for at, value in enumerate(v for name, v in options if name == "shared-socket")}
        endpoints = []
        for name, value in options:
            socket = value.partition(",")[0]
            address, port = split_port(shared.get(socket, socket))
            if name in HTTP_OPTIONS and port.isdecimal() and len(port) < 6 and 0 < int(port) < 65536:
                endpoints.append(
                    Endpoint(
                        bind=address or ANY_IPV4,
                        port=int(port),
                        tls="https" in name,
                        authority="",
                        path=self.application.health_path,
                    )
                )
        return endpoints


def _socket_index(argv: list[str]) -> int | None:
    """Return the index of the value of the first option that opens an HTTP or HTTPS socket, if there is one."""
    for index, word in enumerate(argv[:-1]):
        if word[2:] in HTTP_OPTIONS:
            return index + 1
    return None


def _value(argv: list[str], option: str) -> str:
    return argv[argv.index(option) + 1] if option in argv[:-1] else ""
