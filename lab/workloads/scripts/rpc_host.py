"""An RPC server and client with the installed oslo.messaging, and the settings of an OpenStack service on this machine.

Standard input is the job, as JSON. The program prints the port on which it takes requests, and becomes a daemon. For
each connection, it sends a line break, reads one request and sends one reply, both as a line of JSON. It ends after
the request ``stop`` or SIGUSR1, or when it has had no request for IDLE_TIMEOUT seconds.
"""
# mypy: disable-error-code="import-not-found"

from __future__ import annotations

import contextlib
import hmac
import json
import logging
import os
import signal
import socket
import sys
import time
from typing import Any

IDLE_TIMEOUT = 600
CLEANUP_TIMEOUT = 20
# Nova's rpc_response_timeout. A shorter value would also limit the socket's timeout, and reveal a dead broker sooner.
CALL_TIMEOUT = 60
# A consumer polls for a second at a time.
LAST_POLL = 1.1


class RpcMethods:
    """The methods that the RPC server offers."""

    def __init__(self) -> None:
        self.received: dict[str, list[int]] = {"cast": [], "fanout": []}

    def note(self, context: object, kind: str, number: int) -> None:
        self.received[kind].append(number)

    def echo(self, context: object, number: int) -> int:
        return number


class RpcMessaging:
    """The RPC connections of one host.

    Like nova-compute, a host has one connection for consuming, one connection for replies, and a pool for sending.
    """

    def __init__(self, job: dict[str, str]) -> None:
        import oslo_messaging as messaging  # noqa: PLC0415 (must follow eventlet's monkey patching)
        from oslo_config import cfg  # noqa: PLC0415 (must follow eventlet's monkey patching)

        directories = [path for path in [f"{job['config']}.d"] if os.path.isdir(path)]
        cfg.CONF([], default_config_files=[job["config"]], default_config_dirs=directories)
        self._transport = messaging.get_rpc_transport(cfg.CONF)
        # With the queue manager's stable queue names, this program could take the reply queue of the service whose
        # settings it reads.
        with contextlib.suppress(cfg.NoSuchOptError):
            cfg.CONF.set_override("use_queue_manager", False, "oslo_messaging_rabbit")
            self._transport = messaging.get_rpc_transport(cfg.CONF)
        self._topic = job["topic"]
        self._name = job["name"]
        self.endpoint = RpcMethods()
        target = messaging.Target(self._topic, self._topic)
        self._server = messaging.get_rpc_server(self._transport, target(server=self._name), [self.endpoint])
        self._client = messaging.RPCClient(self._transport, target, timeout=CALL_TIMEOUT)
        self._server.start()

    def exchange(self, number: int, peer: str, done: list[str]) -> None:
        """Send a cast, a fanout and a call, and append to *done* each that has succeeded."""
        self._client.prepare(server=peer).cast({}, "note", kind="cast", number=number)
        done.append("cast")
        self._client.prepare(fanout=True).cast({}, "note", kind="fanout", number=number)
        done.append("fanout")
        reply = self._client.prepare(server=peer).call({}, "echo", number=number)
        if reply != number:
            raise ValueError("the reply belongs to another call")
        done.append("call")

    def remove(self) -> None:
        """Delete the queues and exchanges. oslo.messaging has no public way to do that."""
        driver = self._transport._driver
        queues = [consumer.queue_name for consumer in self._server.listener._poll_style_listener.conn._consumers]
        # A running consumer would declare its queue again after the deletion.
        type(driver._get_connection().connection).consume = lambda *_, **__: time.sleep(CLEANUP_TIMEOUT)
        time.sleep(LAST_POLL)
        channel = driver._get_connection().channel
        for queue in filter(None, [*queues, driver._reply_q]):
            channel.queue_delete(queue)
        for exchange in (self._topic, f"{self._topic}_fanout"):
            channel.exchange_delete(exchange)


class Host:
    """Answers the workload's requests."""

    def __init__(self, job: dict[str, str], eventlet: Any) -> None:
        self._token = job["token"].encode()
        self._eventlet = eventlet
        self._starting = eventlet.spawn(RpcMessaging, job)
        self._idle_timer = eventlet.spawn_after(IDLE_TIMEOUT, self.stop)

    def serve(self, connection: socket.socket) -> None:
        with contextlib.suppress(OSError, ValueError), connection, connection.makefile("rb") as stream:
            connection.settimeout(10)
            connection.sendall(b"\n")
            token, _, request = stream.readline(1000).partition(b" ")
            if hmac.compare_digest(token, self._token):
                self._idle_timer.cancel()
                self._idle_timer = self._eventlet.spawn_after(IDLE_TIMEOUT, self.stop)
                connection.sendall(json.dumps(self._answer(**json.loads(request))).encode() + b"\n")

    def _answer(self, action: str, seconds: float, number: int = 0, peer: str = "") -> dict[str, object]:
        if action == "stop":
            self.stop()
        done: list[str] = []
        try:
            with self._eventlet.Timeout(seconds, TimeoutError()):
                service = self._starting.wait()
                if action == "exchange":
                    # The exchange of messages continues after our timeout, as it would in a service.
                    self._eventlet.spawn(service.exchange, number, peer, done).wait()
                    return {"done": done}
                return {"received": service.endpoint.received}
        except Exception as error:
            # The text of an error can include the transport URL with its password.
            return {"done": done, "error": type(error).__name__}

    def stop(self) -> None:
        try:
            with self._eventlet.Timeout(CLEANUP_TIMEOUT):
                self._starting.wait().remove()
        finally:
            os._exit(0)


def main() -> None:
    job = json.load(sys.stdin)
    listener = socket.create_server((job["address"], 0))
    print(listener.getsockname()[1], flush=True)
    os.environ["EVENTLET_NO_GREENDNS"] = "yes"
    import eventlet  # noqa: PLC0415 (reads EVENTLET_NO_GREENDNS)

    child_pid = os.fork()
    if child_pid:
        os._exit(0)
    os.setsid()
    null = os.open(os.devnull, os.O_RDWR)
    for descriptor in range(3):
        os.dup2(null, descriptor)
    logging.disable()
    # nova-compute and Neutron's agents also monkey-patch with eventlet.
    eventlet.monkey_patch()
    host = Host(job, eventlet)
    signal.signal(signal.SIGUSR1, lambda *_: eventlet.spawn(host.stop))
    # `quorate chaos clean` finds the program by this name.
    with contextlib.suppress(OSError), open("/proc/self/comm", "w") as name:
        name.write(job["process_name"])
    listener = eventlet.greenio.GreenSocket(listener)
    while True:
        eventlet.spawn(host.serve, listener.accept()[0])


if __name__ == "__main__":
    main()
