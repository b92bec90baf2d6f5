"""Hypervisors that use the real oslo.messaging. This program runs in a container of the lab's node image.

The first line of standard input is the job, as JSON. The end of the input ends the program.
Each line of output is a JSON list: the kind of an event, and its values.
"""
# mypy: disable-error-code="import-not-found"

from __future__ import annotations

import json
import logging
import math
import os
import resource
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import Any

import amqp
import kombu.exceptions
import oslo_messaging as messaging
from oslo_config import cfg
from oslo_messaging._drivers.amqpdriver import ReplyWaiters
from oslo_messaging._drivers.impl_rabbit import Connection
from oslo_messaging._metrics.client import oslo_messaging_metrics

_CA_FILE = "/tmp/ca.pem"
_BROKER_ERRORS = (messaging.MessagingException, kombu.exceptions.KombuError, amqp.AMQPError, OSError)


def emit(*event: object) -> None:
    os.write(1, json.dumps(event).encode() + b"\n")


class ErrorLog(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        emit("error", record.getMessage()[:300])


class Hypervisor:
    """An RPC server and client with a transport of their own. It probes like ``service.Hypervisor``."""

    def __init__(self, job: dict[str, Any], number: int) -> None:
        self._job = job
        self._number = number
        conf = cfg.ConfigOpts()
        # oslo.messaging registers these only in the global configuration.
        conf.register_opts(oslo_messaging_metrics, "oslo_messaging_metrics")
        options = {**job["options"], "hostname": f"hv{number}", "processname": "nova-compute"}
        if job["ca"]:
            options["ssl_ca_file"] = _CA_FILE
        with tempfile.NamedTemporaryFile("w") as file:
            print("[oslo_messaging_rabbit]", *map("=".join, options.items()), sep="\n", file=file, flush=True)
            conf([], default_config_files=[file.name], default_config_dirs=[])
        transport = messaging.get_rpc_transport(conf, job["urls"][str(number)])
        target = messaging.Target("nova", "compute", server=f"hv{number}")
        self._server = messaging.get_rpc_server(transport, target, [self], executor="threading")
        # A call that gets no answer must end before the next one is due.
        timeout = 0.9 * len(job["urls"]) / job["rate"]
        self._client = messaging.RPCClient(transport, messaging.Target("nova", "conductor"), timeout=timeout)

    def probe(self, context: object, **arguments: object) -> object:
        return arguments

    def announce(self, context: object, token: str) -> None:
        emit("cast", self._number, token)

    def run(self, turn: int) -> None:
        """Make the calls of ``calls.Schedule`` that belong to the host at the index *turn*."""
        hosts, rate = len(self._job["urls"]), self._job["rate"]
        time.sleep(turn / rate)
        self._server.start()
        cycle = 0
        while True:
            # After a blocked call, make the latest call that is due, and skip the earlier ones.
            cycle = max(cycle + 1, math.floor((time.monotonic() * rate - turn) / hosts))
            due = (cycle * hosts + turn) / rate
            time.sleep(max(0, due - time.monotonic()))
            try:
                self._client.call({}, "probe", number=self._number, due=due)
            except messaging.MessagingTimeout:
                pass
            except _BROKER_ERRORS as error:
                logging.error("a call failed: %s", error)


def report_lag() -> None:
    while True:
        due = time.monotonic() + 0.5
        time.sleep(0.5)
        emit("lag", time.monotonic() - due)


def main() -> None:
    # Each thread that waits for the interpreter lock wakes once in this time. With 400 threads, the default of 5 ms
    # leaves no CPU time for anything else once they have fallen behind.
    sys.setswitchinterval(0.5)
    threading.excepthook = lambda failure: emit("defect", repr(failure.exc_value)[:300])
    logging.basicConfig(level=logging.ERROR, handlers=[ErrorLog()])
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))
    job = json.loads(sys.stdin.readline())
    Path(_CA_FILE).write_text(job["ca"], encoding="ascii")
    hypervisors = {number: Hypervisor(job, number) for number in map(int, job["urls"])}
    deliver = ReplyWaiters.put

    def observe(waiters: object, msg_id: str, reply: dict[str, Any]) -> None:
        """Record a reply even after the probe's short timeout, because Nova would still be waiting for it."""
        if result := reply.get("result"):
            emit("answer", result["number"], result["due"], time.monotonic())
        deliver(waiters, msg_id, reply)

    ReplyWaiters.put = observe
    # A call's timeout also limits its socket. The probe's short one would reveal a dead broker sooner than Nova's 60 s.
    set_timeout = Connection.set_transport_socket_timeout
    Connection.set_transport_socket_timeout = lambda connection, timeout=None: set_timeout(connection)
    threading.Thread(target=report_lag, daemon=True).start()
    for index, hypervisor in enumerate(hypervisors.values()):
        threading.Thread(target=hypervisor.run, args=(index,), daemon=True).start()
    sys.stdin.read()
    os._exit(0)  # An orderly shutdown would wait for the brokers.


if __name__ == "__main__":
    main()
