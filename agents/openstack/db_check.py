"""Check the databases that an OpenStack service is configured to use."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING
from urllib.parse import parse_qsl, unquote

from quorate.agents.openstack import oslo_config
from quorate.lib.probes.mysql import TOO_MANY_CONNECTIONS, SqlError
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import OcfError
from quorate.lib.system.addresses import numeric, split_port, with_port
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

# ER_UNKNOWN_COM_ERROR, which Galera returns outside the primary component.
WSREP_NOT_READY = 1047


class InvalidUrlError(ValueError):
    """A URL cannot work, and quoting what SQLAlchemy takes for its host could reveal the password."""


@dataclass(frozen=True)
class DatabaseUrl:
    """One ``[section] connection = mysql+pymysql://user:password@host:port/name`` of a service's configuration.

    *ca_file* is the URL's ``ssl_ca``, or empty without TLS.
    """

    section: str
    user: str
    password: str = field(repr=False)
    host: str
    port: int
    database: str
    ca_file: str = ""

    @property
    def label(self) -> str:
        """A description for exit reasons and logs, without the credentials."""
        return f"the database {self.database} at {with_port(self.host, self.port)} ([{self.section}])"


def parse_url(section: str, url: str) -> DatabaseUrl | None:
    """Parse a MySQL URL as SQLAlchemy does. Return None for another database type or a malformed URL.

    urllib is unsuitable: it ends the host at a '/' or '#' in the password, and its errors quote the input.

    Raises:
        InvalidUrlError: The scheme is incomplete, or the password contains an unescaped '@'.
    """

    scheme, slashes, rest = url.partition("://")
    if not scheme.startswith("mysql"):
        return None
    if not slashes:
        raise InvalidUrlError(f"[{section}] connection is not a URL: it has no '://'")
    login, _, location = rest.rpartition("@")
    user, _, password = login.partition(":")
    if "@" in password:
        if "=" in password.partition("@")[2].partition("?")[2]:
            # The '@' may be in the query of a valid URL, instead of in the password. Skip the URL either way, because
            # quoting it could reveal the password.
            return None
        raise InvalidUrlError(f"the password in [{section}] connection contains an unescaped '@'; write it as %40")
    location, _, database = location.partition("/")
    host, port = split_port(location)
    port = port or "3306"
    if not host or not (port.isascii() and port.isdecimal() and 0 < int(port[:6]) < 65536):
        return None
    database, _, query = database.partition("?")
    ca_file = dict(parse_qsl(query)).get("ssl_ca", "")
    return DatabaseUrl(
        section=section,
        user=unquote(user),
        password=unquote(password),
        host=host,
        port=int(port),
        database=database,
        ca_file=ca_file,
    )


def connections(text: str, sections: tuple[str, ...]) -> list[DatabaseUrl]:
    """Return the MySQL connections in *sections* of *text*, the content of an oslo.config file."""
    options = oslo_config.expand(oslo_config.parse(text))
    # Accept the old option name too. oslo.db still accepts it, and Barbican 15 knows no other.
    options.setdefault(("database", "connection"), options.get(("DEFAULT", "sql_connection"), ""))
    parsed = [parse_url(section, options.get((section, "connection"), "")) for section in sections]
    return [connection for connection in parsed if connection]


def database_problem(host: Host, config: str, sections: tuple[str, ...], timeout: float, *, deep: bool) -> str:
    """Describe the first problem with the databases in file *config*, without credentials. Return "" if there is none.

    With *deep*, log in, run ``SELECT 1``, and also report an unusable configuration file. Otherwise only wait for the
    server's handshake and ignore configuration errors, which cannot explain a hung service. *timeout* is in seconds
    and applies to each name lookup, each step of a handshake, and each whole test query.
    """
    try:
        text = oslo_config.read(host.files, config)
    except OSError as error:
        return (
            "" if not deep else f"its configuration {config} cannot be read: {(error.strerror or str(error)).lower()}"
        )
    try:
        configured = connections(text, sections)
    except InvalidUrlError as error:
        return str(error) if deep else ""
    for connection in configured:
        if "$" in connection.host:
            if deep:
                return f"{connection.label} cannot be checked: set the option that its host refers to in {config}"
            continue
        address = _resolve(host, connection.host, timeout)
        if not address:
            problem = "has a host name that cannot be resolved"
        elif deep:
            _, problem = _run_test_query(host, connection, address, timeout)
        else:
            problem = _handshake_problem(host, (address, connection.port), timeout)
        if problem:
            return f"{connection.label} {problem}"
    return ""


def database_rejection(host: Host, config: str, sections: tuple[str, ...], timeout: float) -> str:
    """Like :func:`database_problem`, but report only too many connections, or Galera's error 1047."""
    try:
        configured = connections(oslo_config.read(host.files, config), sections)
    except (OSError, InvalidUrlError):
        return ""
    for connection in configured:
        if address := _resolve(host, connection.host, timeout):
            code, problem = _run_test_query(host, connection, address, timeout)
            if code in (*TOO_MANY_CONNECTIONS, WSREP_NOT_READY):
                return f"{connection.label} {problem}"
    return ""


def _resolve(host: Host, name: str, timeout: float) -> str:
    """Resolve *name*, preferring IPv4. Return "" on failure or timeout."""
    if address := numeric(name):
        return address
    # Resolve the name with the program getent, because socket.getaddrinfo() has no timeout.
    addresses = [
        line.split()[0] for line in host.run(["getent", "ahosts", name], timeout=timeout).out.splitlines() if line
    ]
    return next((address for address in addresses if ":" not in address), addresses[0] if addresses else "")


def _handshake_problem(host: Host, address: tuple[str, int], timeout: float) -> str:
    try:
        sock = host.connect(address, timeout)
    except OSError as error:
        return f"does not accept connections: {(getattr(error, 'strerror', '') or str(error)).lower()}"
    try:
        sock.settimeout(timeout)
        # HAProxy accepts and then closes the connection if it has no backend.
        return "" if sock.recv(5) else "closed the connection before the MySQL handshake"
    except OSError:
        return f"sent no MySQL handshake within {timeout:.0f} s"
    finally:
        sock.close()


def _run_test_query(host: Host, connection: DatabaseUrl, address: str, timeout: float) -> tuple[int | None, str]:
    """Log in and query within *timeout* seconds. Return the server's error code or None, and the failure or ""."""
    try:
        # A failing depth-0 monitor usually needs only the handshake.
        from quorate.lib.probes import mysql_client, tls  # noqa: PLC0415
    except ImportError:
        return None, "cannot be checked: python3-pymysql is not installed"
    context = None
    if connection.ca_file:
        try:
            # The certificate's host name is not verified, because this connection uses the resolved IP address.
            context = tls.client_context(host.files.read(connection.ca_file))
        except (OSError, ValueError):
            return None, "cannot be checked: its ssl_ca is not a readable PEM certificate file"
    try:
        mysql_client.query(
            host,
            (address, connection.port),
            user=connection.user,
            statement="SELECT 1",
            deadline=Deadline(host.clock, max(1.0, timeout)),
            # The service's own PyMySQL uses this encoding.
            password=connection.password.encode("latin-1"),
            database=connection.database,
            tls=context,
        )
    except SqlError as error:
        return error.code, f"failed the test query: {error.message}"
    except HealthCheckError as error:
        return None, f"failed the test query: {error.detail}"
    except OcfError as error:
        return None, f"cannot be checked: {error.reason}"
    except UnicodeError as error:
        # Report only the exception's type, because its text would quote a part of the password.
        return None, f"cannot be checked: {type(error).__name__}"
    return None, ""
