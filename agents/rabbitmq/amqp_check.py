"""AMQP checks of the deep monitor: an authenticated publish and get, and a handshake over TLS."""

from __future__ import annotations

from quorate.lib.probes.tcp import Connection, HealthCheckError
from quorate.lib.rc import ERR_ARGS, OcfError
from quorate.lib.system import site_packages
from quorate.lib.system.secret_file import read_private

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

# Seconds to wait after the broker has sent connection.blocked.
BLOCKED_TIMEOUT = 0.1
ACCESS_REFUSED, RESOURCE_LOCKED, NOT_ALLOWED = 403, 405, 530


class Login:
    """The monitor's AMQP credentials."""

    __slots__ = ("password", "username", "vhost")

    def __init__(self, username: str, password: str, vhost: str) -> None:
        self.username = username
        self.password = password
        self.vhost = vhost


class AccessRefused(Exception):
    """The broker rejected the credentials or denied a permission. The broker itself is healthy."""


class PublisherBlocked(Exception):
    """A memory or disk alarm somewhere in the cluster is blocking publishers."""


def read_login(host: Host, path: str) -> Login:
    """Parse a file with the lines ``username = ...``, ``password = ...`` and optionally ``vhost = ...``.

    Raises OcfError, without quoting the file: ERR_PERM if others can read it, ERR_ARGS if it is unusable.
    """
    text = read_private(host, path, "credentials_file").decode("utf-8", "replace")
    values = {}
    for line in text.splitlines():
        key, equals, value = line.partition("=")
        if equals:
            values[key.strip()] = value.strip()
    for name in ("username", "password"):
        if not values.get(name):
            raise OcfError(ERR_ARGS, f"{path} has no line '{name} = ...' (parameter credentials_file)")
    return Login(values["username"], values["password"], values.get("vhost", "/"))


def publish_and_get(endpoint: tuple[str, int], login: Login, queue: str, timeout: float) -> None:
    """Send a test message through the local broker within *timeout* seconds. Uses SIGALRM.

    Raises AccessRefused, PublisherBlocked, HealthCheckError, or ImportError if pika is not installed.
    """
    site_packages.enable()
    import signal

    import pika
    from pika import exceptions

    alarms: list[bool] = []

    def on_alarm(*_: object) -> None:
        alarms.append(True)
        raise TimeoutError

    parameters = pika.ConnectionParameters(
        *endpoint,
        login.vhost,
        pika.PlainCredentials(login.username, login.password),
        connection_attempts=1,
        socket_timeout=timeout + 2,
        stack_timeout=timeout + 2,
        heartbeat=0,
        blocked_connection_timeout=BLOCKED_TIMEOUT,
    )
    # pika has no timeout for a broker that stays connected but does not respond.
    previous_handler = signal.signal(signal.SIGALRM, on_alarm)
    signal.setitimer(signal.ITIMER_REAL, timeout, 1.0)
    try:
        connection = pika.BlockingConnection(parameters)
        round_trip(connection.channel(), queue, queue.encode())
        try:
            connection.close()
        except (exceptions.AMQPError, OSError):
            # The check has succeeded, and the connection closes when this process exits.
            pass
    except (exceptions.AuthenticationError, exceptions.ProbableAuthenticationError) as error:
        raise AccessRefused(f"Login refused for user {login.username} (parameter credentials_file)") from error
    except exceptions.ProbableAccessDeniedError as error:
        raise AccessRefused(f"User {login.username} has no access to virtual host {login.vhost}") from error
    except exceptions.ConnectionBlockedTimeout as error:
        raise PublisherBlocked("Publishers are blocked by a memory or disk alarm") from error
    except (exceptions.ConnectionClosedByBroker, exceptions.ChannelClosedByBroker) as error:
        raise _classify_close(error, login) from None
    except (exceptions.AMQPError, OSError) as error:
        # pika may have wrapped the signal handler's TimeoutError.
        if alarms:
            raise HealthCheckError(f"Test message timed out after {timeout:.0f} s", timed_out=True) from None
        raise HealthCheckError(f"Cannot publish a test message: {type(error).__name__}") from None
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous_handler)


def _classify_close(error: Any, login: Login) -> Exception:
    """Translate the reply code with which the broker closed the channel or connection."""
    if error.reply_code in (ACCESS_REFUSED, NOT_ALLOWED):
        return AccessRefused(f"User {login.username} may not use the test queue: {error.reply_text}")
    if error.reply_code == RESOURCE_LOCKED:
        return HealthCheckError("Test queue is still locked by the previous monitor's closed connection")
    return HealthCheckError(f"Cannot publish a test message: {error.reply_text}")


def round_trip(channel: Any, queue: str, body: bytes) -> None:
    """Declare an exclusive *queue* on a pika *channel*, publish *body* and get it back. Raises HealthCheckError."""
    channel.confirm_delivery()
    channel.queue_declare(queue, exclusive=True, auto_delete=True)
    channel.basic_publish("", queue, body, mandatory=True)
    method, _, received = channel.basic_get(queue, auto_ack=True)
    if method is None or received != body:
        raise HealthCheckError("Test message was confirmed but is not in the queue")


def tls_handshake(host: Host, endpoint: tuple[str, int], deadline: Deadline) -> None:
    """Check that *endpoint* answers with AMQP's Connection.Start over TLS. Raises HealthCheckError.

    The certificate is not verified, because it need not be issued for that address.
    """
    import ssl

    from quorate.lib.probes.tcp import AMQP_HEADER
    from quorate.lib.probes.tls import TlsConnection

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    with Connection(host, endpoint, deadline) as connection:
        channel = TlsConnection(connection, context)
        channel.send(AMQP_HEADER)
        if channel.receive(1) != b"\x01":
            raise HealthCheckError(f"{connection.label} answers over TLS, but not with AMQP Connection.Start")
