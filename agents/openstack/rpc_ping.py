"""A program that pings oslo.messaging RPC servers. :func:`quorate.agents.openstack.transport.ping` runs it.

It reads a JSON request on standard input, and prints ``[BROKER_WORKS, PROBLEM]``. It uses pika, because importing
oslo.messaging takes ten times as much CPU, and its timeouts do not tell a dead broker from a dead daemon. The message
format is that of ``AMQPDriverBase._send()`` in oslo_messaging/_drivers/amqpdriver.py.
"""

from __future__ import annotations

import json
import os
import signal
import ssl
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import pika
from pika import exceptions


@contextmanager
def _within(seconds: float) -> Iterator[None]:
    """Raise TimeoutError after *seconds*. pika has no timeout for a broker that is connected but does not respond."""

    def interrupt(*_: object) -> None:
        raise TimeoutError

    signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(signal.ITIMER_REAL, seconds, 0.5)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


def _connect(request: dict[str, Any], host: str, port: int, *, username: str, password: str) -> Any:
    options = None
    if (tls := request["tls"]) is not None:
        # Like oslo.messaging, verify the certificate only if a CA is configured, and the name only on request.
        context = ssl.create_default_context(cafile=tls["ca_file"] or None)
        context.check_hostname = bool(tls["ca_file"] and tls.get("verify_name"))
        context.verify_mode = ssl.CERT_REQUIRED if tls["ca_file"] else ssl.CERT_NONE
        if tls["cert_file"]:
            context.load_cert_chain(tls["cert_file"], tls["key_file"] or None)
        options = pika.SSLOptions(context, host)
    credentials = pika.PlainCredentials(username, password)
    return pika.BlockingConnection(
        pika.ConnectionParameters(
            host,
            port,
            virtual_host=request["vhost"],
            credentials=credentials,
            ssl_options=options,
            heartbeat=0,
            blocked_connection_timeout=0.1,
        )
    )


def _ping(connection: Any, request: dict[str, Any]) -> str:
    """Return which queue has no working consumer, or "". Raises pika's errors and OSError if the broker fails."""
    broker_timeout = request["broker_timeout"]
    reply_timeout = request["reply_timeout"]
    reply_queue = f"quorate-ping-{os.urandom(8).hex()}"
    pending: dict[str, str] = {}

    def on_reply(_channel: object, _method: object, _properties: object, body: bytes) -> None:
        # An error such as NoSuchMethod also shows that the daemon is consuming.
        pending.pop(json.loads(json.loads(body)["oslo.message"]).get("_msg_id"), None)

    with _within(broker_timeout):
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare(reply_queue, exclusive=True, auto_delete=True)
        channel.basic_consume(reply_queue, on_reply, auto_ack=True)
    # The ping expires, so that a daemon that returns later does not answer into a deleted queue.
    properties = pika.BasicProperties("application/json", "utf-8", expiration=str(round(reply_timeout * 1000)))
    for queue in request["queues"]:
        identifier = os.urandom(16).hex()
        pending[identifier] = queue
        call = {"method": "oslo_rpc_server_ping", "args": {}, "_reply_q": reply_queue}
        call |= {"_msg_id": identifier, "_unique_id": identifier}
        body = json.dumps({"oslo.version": "2.0", "oslo.message": json.dumps(call)})
        try:
            with _within(broker_timeout):
                channel.basic_publish("", queue, body, properties, mandatory=True)
        except exceptions.UnroutableError:
            return f"The daemon's queue {queue} does not exist"
    deadline = time.monotonic() + reply_timeout
    while pending and time.monotonic() < deadline:
        connection.process_data_events(max(0.0, deadline - time.monotonic()))
    if not pending:
        return ""
    with _within(broker_timeout):
        # Check that the broker still answers. If it has hung, the missing reply is inconclusive.
        channel.queue_declare(reply_queue, passive=True)
    return f"No reply to RPC pings on queue {min(pending.values())}"


def _describe(error: Exception) -> str:
    # Do not quote a connection error, because its text can contain the login.
    if isinstance(error, (exceptions.AuthenticationError, exceptions.ProbableAuthenticationError)):
        return "refuses the login in transport_url"
    if isinstance(error, exceptions.ConnectionBlockedTimeout):
        return "blocks publishers because of a memory or disk alarm"
    if isinstance(error, (exceptions.ChannelClosedByBroker, exceptions.ConnectionClosedByBroker)):
        return f"returned error {error.reply_code}"
    return "does not respond" if isinstance(error, TimeoutError) else f"is unusable ({type(error).__name__})"


def main() -> None:
    """Try the brokers in turn, and print the result as soon as one has worked."""
    request = json.load(sys.stdin)
    failures = []
    for host, port, username, password in request["brokers"]:
        try:
            with _within(request["broker_timeout"]):
                connection = _connect(request, host, port, username=username, password=password)
            problem = _ping(connection, request) if request["queues"] else ""
        except Exception as error:  # pika also raises classes that are not derived from AMQPError
            failures.append(f"{host} {_describe(error)}")
            continue
        print(json.dumps([True, problem]), flush=True)
        with suppress(Exception), _within(1):
            connection.close()
        return
    print(json.dumps([False, f"No broker is available: {'; '.join(failures)}"]), flush=True)


if __name__ == "__main__":
    main()
