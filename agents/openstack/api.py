"""The base class of OpenStack APIs, which distinguishes a failed service from a failed database."""

# The depth-0 monitor loads this module, so expensive modules are imported where they are used.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.openstack import health, parameters
from quorate.agents.openstack.http_service import HttpService
from quorate.agents.openstack.stateless import project_parameters
from quorate.lib.ocf.declare import PID_FILE, RUN_DIR, Parameter
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_ARGS, OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import PidRecord, Process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.openstack.endpoint import Endpoint
    from quorate.agents.openstack.server import ApplicationServer
    from quorate.agents.openstack.service_token import ServiceToken

APACHE_NAMES = ("apache", "httpd")


class ApiService(HttpService):
    """An API that runs under uWSGI, under Apache or standalone. Parameters ``binary`` and ``unit`` select the server.

    Attributes, besides those in :mod:`.oslo_service`:
        protected_path: What the readiness check reads with a token, relative to the path of the health check.
        config_name: The configuration file, if it is not ``PROJECT.conf``.
    """

    default_binary = "/usr/bin/uwsgi_python3"
    default_file = ""
    database_sections: tuple[str, ...] = ("database",)
    uses_broker = True
    protected_path = ""
    config_name = ""

    health_text = b'"version'
    # These statuses also show a working API: 300 for a list of versions, 401 for a path that needs a token, and 429 for
    # a rate limit.
    also_healthy = (300, 401, 429)
    # A stop waits longer for an API's open requests, because uWSGI aborts those that remain. A Nova server whose
    # creation is aborted stays in the state BUILD.
    drain_timeout = 10.0
    apache_config_parameter = "apache_config"

    _token: ServiceToken | None = None

    @classmethod
    def runs_under_uwsgi(cls) -> bool:
        return "uwsgi" in cls.default_binary

    @classmethod
    def server_parameters(cls) -> tuple[Parameter, ...]:
        common = project_parameters(cls.project, cls.config_name)
        return parameters.api(cls.default_unit, cls.project, cls.default_binary, common)

    def server_class(self) -> type[ApplicationServer]:
        if self._under_apache():
            from quorate.agents.openstack.apache.server import Apache

            return Apache
        if "uwsgi" in self._program():
            from quorate.agents.openstack.uwsgi import Uwsgi

            return Uwsgi
        from quorate.agents.openstack.standalone import Standalone

        return Standalone

    def _program(self) -> str:
        return self.params.text("binary").rpartition("/")[2]

    def _under_apache(self) -> bool:
        named = any(name.startswith(APACHE_NAMES) for name in (self._program(), self.params.text("unit")))
        return named or "apache_config" in self.params.given

    def unit_name(self) -> str:
        if self._under_apache() and "unit" not in self.params.given:
            return "httpd.service" if self._program() == "httpd" else "apache2.service"
        return self.params.text("unit")

    def belongs_to_another(self, main: Process) -> bool:
        """Return whether only another resource has recorded *main*. No server but Apache can be shared."""
        files = self.host.files
        owners = []
        if self._under_apache() or not files.exists(RUN_DIR):
            return False
        record = PidRecord(main.pid, main.start).encode()
        for name in files.listdir(RUN_DIR):
            instance = name.rpartition(".")[0]
            path = f"{RUN_DIR}/{name}"
            try:
                if path == PID_FILE.path(instance) and files.read(path) == record:
                    owners.append(instance)
            except OSError:
                continue
        # A server at this resource's port is not another resource's, so that a renamed resource can still adopt its
        # server.
        return bool(owners) and self.context.instance not in owners and not self._describes(main)

    def _describes(self, main: Process) -> bool:
        installed = self.host.files.exists(self.params.text("config"))
        return installed and bool(health.bound_addresses(self.host, main.pid, self.health.endpoint().port))

    def service_user(self) -> str:
        return "root" if self._under_apache() else self.params.text("user")

    def validate(self) -> None:
        from quorate.agents.openstack import oslo_service
        from quorate.lib.ocf.advice import ToleratedAtStart

        self.validate_declaration()
        # An Apache site for this API only causes a warning, because that Apache may not be running. If it is running,
        # the start fails because the port is in use.
        with ToleratedAtStart(self.context):
            self._require_no_apache_site()
        self.validate_server()
        oslo_service.validate_config(self.context, self.params, is_passed=not self.runs_unit_command())

    def _require_no_apache_site(self) -> None:
        from quorate.agents.openstack.apache.server import Apache

        if not self._under_apache() and self.params.number("port") in self.create_server(Apache).application_ports():
            raise OcfError(
                ERR_ARGS, f"Apache is configured to serve {self.name}: set unit=apache2, or disable that site"
            )

    def known_secrets(self) -> list[str]:
        from quorate.agents.openstack import oslo_service

        return oslo_service.known_secrets(self.host, self.params)

    def _backend_problem(self, *, deep: bool) -> str:
        from quorate.agents.openstack import oslo_service

        return oslo_service.backend_problem(self.host, self.params, self.database_sections, self.deadline, deep=deep)

    def _database_failure(self, error: HealthCheckError) -> str:
        return self._backend_problem(deep=False) or self._database_rejection(error)

    def _database_rejection(self, error: HealthCheckError) -> str:
        """Describe a database that is up but rejects clients, or return "".

        The API is not restarted for this cause, because its failed starts would soon reach ``migration-threshold``.
        """
        # Check the database only after an error response. After a timeout, too little of the monitor's time is left for
        # a login.
        if not isinstance(error, health.BadResponseError):
            return ""
        from quorate.agents.openstack import oslo_service
        from quorate.agents.openstack.db_check import database_rejection

        timeout = self.deadline.at_most(oslo_service.BACKEND_TIMEOUT)
        return database_rejection(self.host, self.params.text("config"), self.database_sections, timeout)

    def readiness_module(self) -> str:
        return "quorate.agents.openstack.service_token" if self.protected_path else ""

    def check_readiness(self, deadline: Deadline) -> None:
        from quorate.lib.ocf.readiness import Unverified, require_module

        if not self.protected_path:
            self._require_expected_answer(deadline)
            return
        try:
            require_module(self.readiness_module())
            self._check_as_client(deadline)
        except OcfError as error:
            # The authenticated request shares the health check's parameters. Run the health check to see if one of them
            # is wrong.
            try:
                self._require_expected_answer(deadline)
            except HealthCheckError:
                if isinstance(error, Unverified):
                    raise
            raise

    def expire_cached_readiness(self) -> None:
        # Renew the token now, so that all instances notice an outage of Keystone together. Otherwise the first instance
        # to renew its token would look faulty.
        if self._token:
            self._token.renew_early()

    def _check_as_client(self, deadline: Deadline) -> None:
        from quorate.agents.openstack.service_token import ServiceToken
        from quorate.lib.ocf.readiness import ACTION

        self._token = self._token or ServiceToken(self.host, self.params.text("config"))
        # Try a second time with a new token, because the first token may have been revoked.
        for _ in range(2):
            if self.context.action == ACTION:
                # Give the login its own deadline. Keystone hashes a password slowly by design, and that time must not
                # count against this API.
                token = self._token.get(Deadline(deadline.clock, self.params.seconds("check_timeout")))
                deadline = Deadline(deadline.clock, deadline.length)
            else:
                token = self._token.get(deadline)
            if self._accepts(token, deadline):
                return
            self._token.discard()
        raise OcfError(DEGRADED, "It rejects a token that Keystone has just issued")

    def protected_base(self) -> Endpoint:
        """Return the endpoint to whose path ``protected_path`` is relative."""
        return self.health.endpoint()

    def _accepts(self, token: str, deadline: Deadline) -> bool:
        from quorate.agents.openstack.client_check import accepts_token

        # Another account's program must neither pass this check nor get a token.
        self.processes.require_own_listener(self.listens_on())
        endpoint = self.protected_base()
        return accepts_token(
            self.host, self.listens_on()[0], endpoint, path=self.protected_path, token=token, deadline=deadline
        )
