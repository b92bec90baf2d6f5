"""The parameters of the HTTP services. Their defaults come from each service's declaration."""

from __future__ import annotations

from quorate.agents.common.parameters import BLOCK_PORT, check_timeout_parameter, log_parameter, port_parameter
from quorate.agents.openstack.stateless import unresponsive_timeout_parameter
from quorate.lib.ocf.declare import Parameter

APACHE_BINARY = "/usr/sbin/apache2"
APACHE_LOG = "/var/log/apache2/error.log"


def health_check(port: int, path: str) -> tuple[Parameter, ...]:
    """Return the parameters that say where and how a service is checked."""
    return (
        Parameter(
            "bind",
            shortdesc="Address",
            longdesc="The IPv4 or IPv6 address of the service. Unless set, the agent finds the address on which the "
            "service listens. The agent passes this value to uWSGI. Configure other servers to match it.",
        ),
        port_parameter(
            "port",
            port,
            "Port",
            "The TCP port of the service. Unless set, the server's configuration takes precedence over the default. "
            "The agent passes this value to uWSGI. Configure other servers to match it.",
        ),
        Parameter(
            "readiness_interval",
            "time",
            "5s",
            shortdesc="Readiness check interval",
            longdesc="How often the sentinel sends the request of the readiness check. "
            "A longer interval saves CPU time, but an instance that cannot work keeps its traffic longer. "
            "It does not delay the detection of a crash.",
            minimum=1,
            maximum=300,
            reloadable=True,
        ),
        Parameter(
            "readiness_timeout",
            "time",
            "4s",
            shortdesc="Readiness check timeout",
            longdesc="An instance that needs longer for the sentinel's check loses its traffic, if a peer is faster.",
            minimum=1,
            maximum=300,
            reloadable=True,
        ),
        unresponsive_timeout_parameter("300s"),
        Parameter(
            "probe_path",
            default=path,
            shortdesc="Health check path",
            longdesc="The path of the monitor's GET request. Unless set, it follows WSGIScriptAlias under Apache. "
            "Redirects are followed on this node and must end at the application.",
            reloadable=True,
        ),
        Parameter(
            "host_header",
            shortdesc="Host header",
            longdesc="The Host header and TLS server name of the health check. Unless set, it is chosen from Apache's "
            "ServerName and Horizon's ALLOWED_HOSTS, or is the address.",
            reloadable=True,
        ),
        Parameter(
            "tls",
            "select",
            "auto",
            choices=("auto", "true", "false"),
            shortdesc="Check over HTTPS",
            longdesc="With auto, the monitor uses the protocol that the service speaks. With true, a service that "
            "speaks plain HTTP is degraded. This parameter never turns the service's own TLS on or off.",
            reloadable=True,
        ),
        Parameter(
            "ca_file",
            shortdesc="CA certificates",
            longdesc="A PEM file against which the monitor verifies the service's certificate, and also its name if "
            "host_header is set. Implies tls=true. A certificate that fails is reported as degraded.",
            reloadable=True,
        ),
        BLOCK_PORT,
    )


def apache_site() -> tuple[Parameter, ...]:
    """Return the parameters of a service that runs only under Apache."""
    return (
        Parameter(
            "binary",
            default=APACHE_BINARY,
            shortdesc="Apache",
            longdesc="The Apache program itself, not its control script.",
        ),
        *_apache_files("config"),
        check_timeout_parameter("10s"),
        log_parameter(APACHE_LOG, "Apache's error log"),
    )


def api(name: str, project: str, binary: str, common: tuple[Parameter, ...]) -> tuple[Parameter, ...]:
    """Return the parameters of the API in unit *name*, with the paths of Debian's packages for *project*.

    *binary* is the default server program. *common* are the parameters that all services of the project have.
    """
    return (
        Parameter(
            "binary",
            default=binary,
            shortdesc="Server program",
            longdesc="uWSGI with its Python 3 plugin, Apache, or the service's standalone binary. The agent knows each "
            "by its file name. For Debian's Apache, it is enough to set unit=apache2.",
        ),
        Parameter(
            "ini",
            default=f"/etc/{project}/{name}-uwsgi.ini",
            shortdesc="uWSGI configuration",
            longdesc="The uWSGI configuration of the service, if it runs under uWSGI.",
        ),
        *common,
        *_apache_files("apache_config"),
        # Allow 10 s, because when a database node dies, writes can block for 6 s and occupy all of the API's workers.
        check_timeout_parameter("10s"),
        log_parameter(f"/var/log/{project}/{name}.log", "The service's log"),
    )


def _apache_files(config: str) -> tuple[Parameter, ...]:
    return (
        Parameter(
            config,
            default="/etc/apache2/apache2.conf",
            shortdesc="Apache configuration",
            longdesc="Apache's main configuration file. Resources under Apache with the same file share one server.",
        ),
        Parameter(
            "envvars",
            default="/etc/apache2/envvars",
            shortdesc="Apache environment file",
            longdesc="The shell file that sets the variables which Apache's configuration uses, if there is one.",
        ),
    )
