"""Reach a service's brokers as the service does.

See https://docs.openstack.org/oslo.messaging/latest/reference/transport.html for the URL format.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import parse_qsl, unquote

from quorate.agents.openstack.oslo_config import Options
from quorate.lib.system import ownership
from quorate.lib.system.addresses import split_port
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import TIMED_OUT
from quorate.lib.system.process import BASE_PATH

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

PING_PROGRAM = f"{__file__.rpartition('/')[0]}/rpc_ping.py"
# The share of the action's remaining time for the ping. The database is checked afterwards.
PING_SHARE = 0.7
_TRUE = ("true", "yes", "on", "1")


class Broker(NamedTuple):
    """One host of a transport URL, with its login."""

    host: str
    port: int
    username: str
    password: str


class Transport(NamedTuple):
    """A service's *brokers* and virtual host. *tls* is None, or has ``ca_file``, ``cert_file`` and ``key_file``."""

    brokers: list[Broker]
    vhost: str
    tls: dict[str, str] | None


class Reply(NamedTuple):
    """The result of :func:`ping`. *problem* describes the daemon if *broker_works* is true, and else the brokers."""

    broker_works: bool
    problem: str


def read_transport(options: Options) -> Transport:
    """Return the transport in a service's *options*. Raises ValueError with a reason that does not quote the URL."""
    scheme, _, rest = options.get(("DEFAULT", "transport_url"), "").partition("://")
    if scheme not in ("rabbit", "kombu"):
        raise ValueError("[DEFAULT] transport_url must be set to a rabbit:// URL")
    rest, _, query = rest.partition("?")
    hosts, _, vhost = rest.partition("/")
    rabbit = {name: value for (section, name), value in options.items() if section == "oslo_messaging_rabbit"}
    rabbit.update(parse_qsl(query))
    tls = None
    if rabbit.get("ssl", "").lower() in _TRUE:
        tls = {name: rabbit.get(f"ssl_{name}", "") for name in ("ca_file", "cert_file", "key_file")}
        if rabbit.get("ssl_enforce_hostname_verification", "").lower() in _TRUE:
            tls["verify_name"] = "true"
    return Transport([_broker(host) for host in hosts.split(",")], unquote(vhost) or "/", tls)


def _broker(text: str) -> Broker:
    login, _, location = text.rpartition("@")
    username, _, password = login.partition(":")
    host, port = split_port(location or "localhost")
    # oslo.messaging uses the default port 5672 with TLS too.
    port = port or "5672"
    if not (port.isascii() and port.isdecimal() and 0 < int(port[:6]) < 65536):
        raise ValueError("[DEFAULT] transport_url has an invalid port, or a password that is not URL-encoded")
    return Broker(host, int(port), unquote(username) or "guest", unquote(password) or "guest")


def ping(
    host: Host,
    transport: Transport,
    *,
    queues: list[str],
    user: str,
    broker_timeout: float,
    reply_timeout: float,
    deadline: Deadline,
) -> Reply:
    """Send an RPC ping to each of *queues*, through the first broker that works. Without queues, only log in.

    The ping runs as *user*, because that account may control the configuration, which names TLS keys and the hosts to
    present them to. Each broker gets *broker_timeout* seconds to respond, and the daemon gets *reply_timeout*.
    """
    request = {
        **transport._asdict(),
        "queues": queues,
        "broker_timeout": broker_timeout,
        "reply_timeout": reply_timeout,
    }
    result = host.run(
        [sys.executable, "-I", PING_PROGRAM],
        timeout=deadline.share(PING_SHARE).remaining(),
        user=user,
        env={"PATH": BASE_PATH, "LANG": "C.UTF-8"},
        stdin=json.dumps(request).encode(),
    )
    try:
        broker_works, problem = json.loads(result.out)
    except (TypeError, ValueError):
        cause = "the brokers did not respond in time" if result.rc == TIMED_OUT else result.last_line()
        return Reply(False, f"Cannot check the daemon: {cause}")
    return Reply(bool(broker_works), str(problem))


def is_connected(host: Host, transport: Transport, pids: Iterable[int]) -> bool:
    """Return whether one of the processes *pids* has a TCP connection to the port of a broker."""
    sockets = {name for pid in pids for name in ownership.open_files(host, pid)}
    ports = {broker.port for broker in transport.brokers}
    return any(each.remote[1] in ports and f"socket:[{each.inode}]" in sockets for each in host.tcp_connections())
