"""Parameters that several agents share."""

from __future__ import annotations

from quorate.lib.ocf.declare import Parameter
from quorate.lib.rc import ERR_CONFIGURED, OcfError
from quorate.lib.system.addresses import ANY_IPV4, ANY_IPV6, parse_host

CERTIFICATE_DAYS = Parameter(
    "certificate_days",
    "integer",
    "30",
    shortdesc="Certificate expiry warning in days",
    longdesc="quorate status warns if a certificate of this resource expires within this many days. It always warns "
    "during the last 30 days.",
    minimum=1,
    maximum=3650,
    reloadable=True,
)
MYSQL_USER = Parameter("user", default="mysql", shortdesc="User", longdesc="The system user that the server runs as.")
MYSQL_SOCKET = Parameter(
    "socket",
    default="/run/mysqld/mysqld.sock",
    shortdesc="UNIX socket",
    longdesc="The server's UNIX socket, which the monitor connects to.",
)
MYSQL_CREDENTIALS = Parameter(
    "credentials_file",
    default="",
    shortdesc="Monitor credentials file",
    longdesc="An option file such as /root/.my.cnf, readable only by root and its group. Its [client] group has the "
    "monitor's password and optionally a user, which replaces monitor_user. Not needed with socket authentication. "
    "A running server that refuses the login is reported as degraded, and is not restarted.",
    reloadable=True,
)
MYSQL_READINESS = Parameter(
    "readiness_file",
    default="/etc/quorate/readiness.cnf",
    shortdesc="Credentials of the readiness check",
    longdesc="An option file, readable only by root, with the user and password of an unprivileged account that may "
    "write to the table quorate_readiness.writes. 'quorate config render' creates both. Without them the agent "
    "works, but nothing verifies that the server accepts writes.",
    reloadable=True,
)
READINESS_TIMEOUT = Parameter(
    "readiness_timeout",
    "time",
    "2s",
    shortdesc="Readiness check timeout",
    longdesc="How long the sentinel waits for a test write. An instance loses its clients if two in a row fail while "
    "another instance is ready.",
    minimum=1,
    maximum=60,
    reloadable=True,
)
MYSQL_OPTIONS = Parameter(
    "options",
    default="",
    shortdesc="Additional server options",
    longdesc="Command-line options for the server, separated by spaces. Do not put secrets here: every local user "
    "can read a command line.",
)
MYSQL_BLOCK_PORT = Parameter(
    "block_port",
    "boolean",
    "true",
    shortdesc="Move clients away before a stop",
    longdesc="Before a stop, reject new connections to the client port with iptables, and close each open one "
    "between two transactions. Otherwise the stopping server fails its clients' statements with error 1047 or 1053. "
    "Without iptables they can reconnect to this server, and still get those errors.",
    reloadable=True,
)
BLOCK_PORT = Parameter(
    "block_port",
    "boolean",
    "true",
    reloadable=True,
    shortdesc="Reject clients during start and stop",
    longdesc="The service opens its port before it can respond. If true, an iptables rule rejects new connections "
    "from other hosts during start and stop, so that clients fail over at once instead of waiting. This has no "
    "effect if iptables is not installed.",
)


def supervision_parameters(unit: str) -> tuple[Parameter, Parameter]:
    """Declare ``supervisor`` and ``unit``, with the default *unit*."""
    return (
        Parameter(
            "supervisor",
            "select",
            "auto",
            choices=("auto", "systemd", "direct"),
            shortdesc="How the service is run",
            longdesc="'systemd' runs the service in its unit, with that unit's limits and sandboxing. With 'direct', "
            "the agent starts the process itself. 'auto' selects systemd if it is the host's init system.",
        ),
        Parameter(
            "unit",
            default=unit,
            shortdesc="systemd unit",
            longdesc="The systemd service to use. Disable it, but do not mask it. If it is already running, it is "
            "adopted without a restart. A runtime drop-in disables its Restart= setting.",
        ),
    )


def port_parameter(name: str, default: int, shortdesc: str, longdesc: str) -> Parameter:
    """Declare a TCP port. The one named ``port`` is the service's own, so it must be unique among resources."""
    return Parameter(
        name,
        "integer",
        str(default),
        shortdesc=shortdesc,
        longdesc=longdesc,
        unique_group="address" if name == "port" else "",
        minimum=1,
        maximum=65535,
    )


def check_timeout_parameter(
    default: str = "5s", longdesc: str = "How long the monitor waits for a response before it reports a failure."
) -> Parameter:
    """Declare ``check_timeout``, the time limit of one health check."""
    return Parameter(
        "check_timeout",
        "time",
        default,
        shortdesc="Health check timeout",
        longdesc=longdesc,
        minimum=1,
        maximum=300,
        reloadable=True,
    )


def log_parameter(default: str, what: str, *, reloadable: bool = True) -> Parameter:
    """Declare ``log``. *what* begins its description, e.g. "Apache's error log"."""
    longdesc = f"{what}. Its last lines are reported if a start fails."
    return Parameter("log", default=default, shortdesc="Log file", longdesc=longdesc, reloadable=reloadable)


def parse_peers(text: str) -> dict[str, str]:
    """Parse the ``peers`` parameter into ``{node: address}``, keeping its order. Raises OcfError(ERR_CONFIGURED)."""
    peers: dict[str, str] = {}
    for pair in text.split():
        name, equals, address = pair.partition("=")
        if not (name and equals and address):
            raise OcfError(ERR_CONFIGURED, f"Parameter peers must contain name=address pairs, not '{pair}'")
        if name in peers:
            raise OcfError(ERR_CONFIGURED, f"Parameter peers lists {name} twice")
        try:
            peers[name] = parse_host(address)
        except ValueError as error:
            raise OcfError(ERR_CONFIGURED, f"Parameter peers has an invalid address for {name}: {error}") from None
        if peers[name] in (ANY_IPV4, ANY_IPV6):
            raise OcfError(ERR_CONFIGURED, f"Parameter peers needs the address of {name}, not the wildcard {address}")
    return peers
