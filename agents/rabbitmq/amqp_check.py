"""Whether the broker takes a message and gives it back: one authenticated publish and get, on a queue of this node.

The queue is exclusive to the connection: nothing of it is left, whatever happens.
"""

from __future__ import annotations

import sys

from quorate.agents.openstack.db_check import DIST_PACKAGES
from quorate.lib.probes.tcp import Connection, HealthCheckError
from quorate.lib.rc import ERR_ARGS, OcfError
from quorate.lib.system.secret_file import require_private

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

# Seconds after which a publisher that the broker holds up on purpose need not wait for its message.
HELD_UP = 0.1
RESOURCE_LOCKED = 405


class Login:
    """Who the probe is to the broker."""

    __slots__ = ("password", "username", "vhost")

    def __init__(self, username: str, password: str, vhost: str) -> None:
        self.username = username
        self.password = password
        self.vhost = vhost


class Refused(Exception):
    """The broker knows this login not, or lets it do nothing: no failure of the broker's."""


class HeldUp(Exception):
    """The broker takes no messages, on purpose: somewhere in its cluster memory or disk is short."""


def read_login(host: Host, path: str) -> Login:
    """The login in the file *path*: lines ``username = …``, ``password = …`` and, if it is not '/', ``vhost = …``.

    Raises OcfError: ERR_PERM when others can read it, ERR_ARGS when it cannot be read or lacks one; never its content.
    """
    require_private(host, path, "credentials_file")
    try:
        text = host.files.read_secret(path).decode("utf-8", "replace")
    except OSError as error:
        why = (error.strerror or str(error)).lower()
        raise OcfError(ERR_ARGS, f"{path} cannot be read: {why} (parameter credentials_file)") from None
    values = {}
    for line in text.splitlines():
        key, equals, value = line.partition("=")
        if equals:
            values[key.strip()] = value.strip()
    for name in ("username", "password"):
        if not values.get(name):
            raise OcfError(ERR_ARGS, f"{path} has no line '{name} = ...' (parameter credentials_file)")
    return Login(values["username"], values["password"], values.get("vhost", "/"))


def publish_and_get(port: int, login: Login, queue: str, timeout: float) -> None:
    """Send a message through the broker on this host within *timeout* seconds.

    Raises Refused, HeldUp, or ProbeError with what was seen; ImportError where there is no pika.
    """
    if DIST_PACKAGES not in sys.path:
        sys.path.append(DIST_PACKAGES)
    import signal

    import pika
    from pika import exceptions

    rung: list[bool] = []

    def late(*_: object) -> None:
        rung.append(True)
        raise TimeoutError

    parameters = pika.ConnectionParameters(
        "127.0.0.1",
        port,
        login.vhost,
        pika.PlainCredentials(login.username, login.password),
        connection_attempts=1,
        socket_timeout=timeout + 2,
        stack_timeout=timeout + 2,
        heartbeat=0,
        blocked_connection_timeout=HELD_UP,
    )
    # pika waits for ever for a broker that keeps the connection and does not answer; a signal ends every wait.
    before = signal.signal(signal.SIGALRM, late)
    signal.setitimer(signal.ITIMER_REAL, timeout, 1.0)
    try:
        connection = pika.BlockingConnection(parameters)
        round_trip(connection.channel(), queue, queue.encode())
        try:
            connection.close()
        except (exceptions.AMQPError, OSError):
            # It was served, and the connection ends with this process.
            pass
    except (exceptions.AuthenticationError, exceptions.ProbableAuthenticationError) as error:
        raise Refused(f"the broker refuses the login of {login.username}") from error
    except exceptions.ProbableAccessDeniedError as error:
        raise Refused(f"{login.username} has no access to the virtual host {login.vhost}") from error
    except exceptions.ConnectionBlockedTimeout as error:
        raise HeldUp("publishers are held up by an alarm") from error
    except exceptions.ConnectionClosedByBroker as error:
        raise _closed(error, login) from None
    except exceptions.ChannelClosedByBroker as error:
        raise _closed(error, login) from None
    except (exceptions.AMQPError, OSError) as error:
        # pika may have made an error of its own of what the signal raised.
        if rung:
            raise HealthCheckError(
                f"a message was not taken and given back within {timeout:.0f} s", silent=True
            ) from None
        raise HealthCheckError(f"a message could not be sent: {type(error).__name__}") from None
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)


def _closed(error: Any, login: Login) -> Exception:
    """What it means that the broker closed the channel or the connection with a code and a text."""
    if error.reply_code in (403, 530):
        return Refused(f"{login.username} may not use the probe's queue: {error.reply_text}")
    if error.reply_code == RESOURCE_LOCKED:
        return HealthCheckError("the broker has not come to see yet that the last look's connection has ended")
    return HealthCheckError(f"a message could not be sent: {error.reply_text}")


def round_trip(channel: Any, queue: str, body: bytes) -> None:
    """Declare *queue* on pika's *channel*, publish *body* with a confirmation, and get it. Raises ProbeError."""
    channel.confirm_delivery()
    channel.queue_declare(queue, exclusive=True, auto_delete=True)
    channel.basic_publish("", queue, body, mandatory=True)
    method, _, got = channel.basic_get(queue, auto_ack=True)
    if method is None or got != body:
        raise HealthCheckError("a message was confirmed, and is not in the queue that it was sent to")


def tls_greeting(host: Host, port: int, deadline: Deadline) -> None:
    """A TLS handshake on *port*, and the head of the broker's greeting. Raises ProbeError.

    Whether the certificate is a good one is not asked here: on 127.0.0.1 its name is none of ours.
    """
    import ssl

    from quorate.lib.probes.tcp import AMQP_HEADER
    from quorate.lib.probes.tls import TlsConnection

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    with Connection(host, ("127.0.0.1", port), deadline) as exchange:
        channel = TlsConnection(exchange, context)
        channel.send(AMQP_HEADER)
        if channel.receive(1) != b"\x01":
            raise HealthCheckError(f"{exchange.label} answers over TLS, but not with AMQP's Connection.Start")
