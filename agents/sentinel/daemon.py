"""The sentinel's event loop, which serves the control socket and the metrics, and follows the watch records.

:mod:`.watch` and :mod:`.traffic_loop` do their work in other threads.
"""

from __future__ import annotations

import asyncio
import gc
import json
import os
import traceback
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from quorate.agents.sentinel import server
from quorate.agents.sentinel.background import LogOnce
from quorate.agents.sentinel.instances import Instances
from quorate.agents.sentinel.observe.capacity import Capacity
from quorate.agents.sentinel.options import Options
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.agents.sentinel.server import SocketInUseError
from quorate.agents.sentinel.traffic_loop import TrafficLoop
from quorate.agents.sentinel.watch.settled_checks import SettledChecks
from quorate.agents.sentinel.watch.watches import Watches
from quorate.lib.ocf import Log
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.watch_records import is_valid_name
from quorate.lib.system import libraries
from quorate.lib.system.attributes import ENVIRONMENT

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

TICK_INTERVAL = 1.0
"""Seconds between two scans of the pid files, the record directory and the socket."""
STATUS_VERSION = 1
USAGE = (
    "error: expected ping, status, samples, clear-history, port|withdrawn PORT, outage|ban|pardon AGENT, "
    "peers NODE=ADDRESS..., or ready|watch|forget ID"
)


class Sentinel:
    """The daemon. Call :meth:`open`, :meth:`serve` and :meth:`close` in that order.

    Args:
        load: Returns the agent class for an agent name.
        path: Search path for Pacemaker's tools.
    """

    def __init__(
        self,
        host: Host,
        log: Log,
        load: Callable[[str], type[Agent]],
        *,
        options: Options,
        path: str = ENVIRONMENT["PATH"],
    ) -> None:
        self._host = host
        self._log = log
        self._log_once = LogOnce(log.error)
        self._options = options
        self._socket = f"{options.run_dir}/sentinel.sock"
        self._since = host.clock.time()
        self._loop = asyncio.new_event_loop()
        self._loop.set_exception_handler(self._on_loop_error)
        self._cluster = cluster = Cluster(path)
        self._instances = instances = Instances(host, log, load=load, cluster=cluster)
        self._traffic = TrafficLoop(host, log, instances=instances, cluster=cluster, options=options)
        self._watches = Watches(
            host, log, cluster, instances=instances, options=options, post=self._loop.call_soon_threadsafe
        )
        self._control: asyncio.Task[None] | None = None
        self._metrics: asyncio.Task[None] | None = None
        self._socket_id = (0, 0)
        self._failed = False

    # --- lifecycle

    def open(self) -> None:
        """Create the runtime directories and listen. Raises OSError, or SocketInUseError if another sentinel runs."""
        self._open_control_socket()
        if self._options.metrics_port:
            self._open_metrics_port()

    def _open_metrics_port(self) -> None:
        """Serve the metrics. An error is only logged, because the detection of failures does not depend on them."""
        port, capacity = self._options.metrics_port, Capacity(self._host, self._log, self._instances.create_agent)
        try:
            # Neither a sentinel without metrics nor the build of the manual pages needs prometheus_client.
            from quorate.agents.sentinel.metrics import Metrics  # noqa: PLC0415

            listener = server.listen_tcp(self._options.metrics_address, port)
        except ImportError as error:
            self._log.error(f"Metrics disabled: {libraries.explain(error) or error}")
            return
        except OSError as error:
            self._log.error(f"Metrics disabled: cannot listen on port {port}: {error.strerror}")
            return

        def page() -> str:
            backup = self._instances.configuration.settings.last_backup
            return Metrics(
                status=self._document(),
                report_counts={instance: history.reports for instance, history in self._watches.histories.items()},
                readings=[*capacity.readings(self._watches.records()), *backup],
            ).render()

        self._metrics = self._loop.create_task(
            server.serve(listener, server.has_http_headers, partial(server.http, page=page))
        )

    def request_stop(self, *_: object) -> None:
        """Make :meth:`serve` return. Safe to use as a signal handler."""
        self._loop.call_soon_threadsafe(self._loop.stop)

    def serve(self) -> int:
        """Run the event loop until shutdown and return the exit status."""
        SettledChecks(self._host, self._log, self._cluster, self._watches.leases).start(self._instances.configuration)
        if self._options.peers:
            self._traffic.lost_nodes.start()
        self._watches.scan()
        self._traffic.start()
        # Objects created during startup are permanent, so exclude them from garbage collection.
        gc.collect()
        gc.freeze()
        self._loop.call_soon(self._tick)
        self._loop.run_forever()
        return 1 if self._failed else 0

    def close(self) -> None:
        """Remove firewall rules, health leases and the control socket."""
        self._watches.close()
        self._traffic.close()
        self._instances.close()
        if _identity(self._socket) == self._socket_id:
            self._host.files.remove(self._socket)

    def _tick(self) -> None:
        self._loop.call_later(TICK_INTERVAL, self._tick)
        self._watches.stalls.expect_tick(TICK_INTERVAL)
        if self._socket_id != _identity(self._socket):
            self._restore_socket()
        elif self._traffic.is_alive():
            self._watches.leases.grant(self._options.instance, TICK_INTERVAL)
        self._watches.scan()

    def _on_loop_error(self, _: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        details = "".join(traceback.format_exception(error)) if error else context["message"]
        self._log_once(f"Unexpected error in the event loop\n{details}")

    # --- runtime directory and control socket

    def _open_control_socket(self) -> None:
        self._host.files.make_dir(self._options.run_dir, 0o700)
        listener = server.listen_unix(self._socket)
        self._watches.open()
        self._socket_id = _identity(self._socket)
        self._control = self._loop.create_task(server.serve(listener, server.has_line, self._handle_request))

    def _restore_socket(self) -> None:
        """Recreate the control socket after it or its directory was deleted. Shut down if another sentinel owns it."""
        try:
            previous = self._control
            self._open_control_socket()
            if previous is not None:
                previous.cancel()
            self._log.warning(f"{self._socket} was deleted and has been recreated")
        except SocketInUseError:
            self._log.error(f"Exiting: another sentinel is listening on {self._socket}")
            self.request_stop()
            self._failed = True
        except OSError as error:
            self._log_once(f"{self._socket} was deleted and cannot be recreated: {error.strerror}")

    # --- control requests

    def _handle_request(self, request: bytes) -> bytes:
        words = request.split(b"\n", 1)[0].decode("ascii").split(" ") if request.isascii() else []
        return f"{self._answer(words) or 'ok'}\n".encode()

    def _answer(self, words: list[str]) -> str | None:
        """Return the reply to the request that consists of *words*, or None for "ok"."""
        instances, traffic = self._instances, self._traffic
        match words:
            case ["ping"]:
                # Fail the ping if the traffic loop has exited, so that Pacemaker restarts the sentinel.
                return "pong" if traffic.is_alive() else "error: the traffic loop has exited"
            case ["status" | "samples" as kind]:
                return json.dumps(self._document() if kind == "status" else traffic.recording(), separators=(",", ":"))
            case ["watch" | "forget", instance] if not is_valid_name(instance):
                return "error: invalid resource id"
            case ["watch", _]:
                self._watches.reload()
            case ["forget", instance]:
                is_sick = instances.is_sick(instance)
                self._watches.forget(instance)
                return "ok sick" if is_sick else None
            case ["peers", *pairs] if all(all(pair.partition("=")) for pair in pairs):
                return self._set_peers(dict(pair.split("=", 1) for pair in pairs))
            case _:
                return self._answer_about_traffic(words)
        return None

    def _answer_about_traffic(self, words: list[str]) -> str | None:
        instances, traffic = self._instances, self._traffic
        match words:
            case ["clear-history"]:
                traffic.clear_history()
            case ["ban", service]:
                return traffic.ban_state(service)
            case ["pardon", service]:
                traffic.pardon(service)
            case ["port", port] if port.isdecimal():
                return "withdrawn" if self._cluster.known_node in instances.withdrawn_nodes(int(port[:6])) else None
            case ["withdrawn", port] if port.isdecimal():
                return " ".join(["nodes", *instances.withdrawn_nodes(int(port[:6]))])
            case ["ready", instance]:
                return "yes" if instances.is_ready(instance) else "no"
            case ["outage", agent]:
                return f"outage {service}" if (service := instances.outage(agent)) else None
            case _:
                return USAGE
        return None

    def _set_peers(self, peers: dict[str, str]) -> str | None:
        """Replace the peers, or return an error, after which the agent restarts the daemon."""
        if bool(peers) != bool(self._options.peers):
            return "error: the options for peers apply only at a start"
        try:
            self._traffic.set_peers(peers)
        except (OSError, ValueError) as error:
            return f"error: {error}"
        if peers:
            self._log.info(f"The peers are now {', '.join(peers)}")
        return None

    def _document(self) -> dict[str, Any]:
        return {
            "version": STATUS_VERSION,
            "pid": os.getpid(),
            "node": self._cluster.known_node,
            "since": round(self._since, 3),
            **self._watches.document(),
            "readiness": self._instances.document(),
            "majority": self._traffic.document(),
        }


def _identity(path: str) -> tuple[int, int]:
    try:
        info = os.lstat(path)
    except OSError:
        return (0, 0)
    return info.st_dev, info.st_ino
