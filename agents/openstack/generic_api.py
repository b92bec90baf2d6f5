"""The ``openstack-api`` agent: any OpenStack API that has no agent of its own."""

from __future__ import annotations

from quorate.agents.openstack.api import ApiService
from quorate.agents.openstack.endpoint import Endpoint
from quorate.agents.openstack.generic import ANY_PROJECT, ANY_UNIT, GenericService
from quorate.lib.ocf.declare import Parameter
from quorate.lib.ocf.params import Params
from quorate.lib.rc import ERR_ARGS, OcfError

# Only these programs may be started as root. Apache switches to the account in the site's WSGIDaemonProcess.
APACHE_PROGRAMS = ("/usr/sbin/apache2", "/usr/sbin/httpd")


def _path_problem(text: str) -> str:
    is_encoded = text.isascii() and text.isprintable() and " " not in text
    return "" if is_encoded and "://" not in text else "must be a URL-encoded path, without a host"


def _absolute_path_problem(text: str) -> str:
    return _path_problem(text) if text.startswith("/") else "must begin with '/'"


class OpenstackApi(GenericService, ApiService):
    name = "openstack-api"
    generic_type = name
    project = ANY_PROJECT
    default_unit = ANY_UNIT
    port = 0
    health_path = "/"
    starts_after = ("keystone",)
    start_timeout = 120
    shortdesc = "Manages any OpenStack API that has no agent of its own"
    longdesc = (
        "Runs the API that the parameters project, unit and port describe: under uWSGI, under Apache or standalone. "
        "It is checked like the built-in APIs. The resource's id is the name of the service, so give its backend in "
        "HAProxy the same name. If only a database is down, the service is reported as degraded, not failed."
    )

    @classmethod
    def fact_parameters(cls, inherited: dict[str, Parameter]) -> tuple[Parameter, ...]:
        return (
            inherited["port"].replace(
                required=True,
                longdesc="The TCP port of the service. The agent passes this value to uWSGI. Configure other servers "
                "to match it.",
            ),
            Parameter(
                "health_path",
                default="/",
                check=_absolute_path_problem,
                reloadable=True,
                shortdesc="Path that needs no database",
                longdesc="A path below the application's root that answers with status 2xx, 300 or 401, without "
                "using the database. It is the default of probe_path.",
            ),
            Parameter(
                "protected_path",
                check=_path_problem,
                reloadable=True,
                shortdesc="Path of the readiness check",
                longdesc="A cheap request below the application's root that reads the database, such as "
                "v1/secrets?limit=1. It is sent with a token of the account in [keystone_authtoken]. Without it, an "
                "instance keeps its traffic for as long as health_path answers.",
            ),
            Parameter(
                "wsgi_scripts",
                shortdesc="WSGI scripts under Apache",
                longdesc="Shell patterns, separated by spaces, that match the application's script in Apache's "
                "WSGIScriptAlias, such as */barbican-wsgi-api. It is needed only under Apache.",
            ),
        )

    @classmethod
    def facts_from(cls, params: Params) -> dict[str, object]:
        return {
            "default_binary": params.text("binary"),
            "port": params.number("port"),
            "health_path": params.text("health_path"),
            "protected_path": params.text("protected_path").lstrip("/"),
            "wsgi_scripts": tuple(params.text("wsgi_scripts").split()),
            # Allow a standalone server, without naming its configuration options. The port comes from the parameter,
            # and the address from the server's listening socket.
            "listen_options": ("", ""),
        }

    @classmethod
    def resource_parameters(cls) -> dict[str, str]:
        given = {**cls.common_resource_parameters(), "port": str(cls.port)}
        if cls.default_binary != ApiService.default_binary:
            given["binary"] = cls.default_binary
        if cls.health_path != "/":
            given["health_path"] = cls.health_path
        if cls.protected_path:
            given["protected_path"] = cls.protected_path
        if cls.wsgi_scripts:
            given["wsgi_scripts"] = " ".join(cls.wsgi_scripts)
        return given

    def validate_declaration(self) -> None:
        given = self.params.given
        if self._under_apache():
            if "binary" in given and given["binary"] not in APACHE_PROGRAMS:
                raise OcfError(ERR_ARGS, f"Parameter binary would run as root: use {' or '.join(APACHE_PROGRAMS)}")
            if not self.wsgi_scripts and "probe_path" not in given:
                raise OcfError(ERR_ARGS, "The application cannot be found in Apache: set parameter wsgi_scripts")
        self.require_unprivileged_user()

    def protected_base(self) -> Endpoint:
        checked = self.health.endpoint()
        root = checked.path.removesuffix(self.health_path) if self._under_apache() else "/"
        return Endpoint(bind=checked.bind, port=checked.port, tls=checked.tls, authority=checked.authority, path=root)
