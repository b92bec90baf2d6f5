"""Faults in a node's network namespace. They use the host's programs, so they also work while the node hangs."""

from __future__ import annotations

import json
import sys
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial

from quorate.lab.guard.container import Container
from quorate.lab.guard.mechanism import Mechanism, Watch, run, undo_with

_HIDDEN_NAME = "removed-{}"
_RESERVED_PORTS = "/proc/sys/net/ipv4/ip_local_reserved_ports"
_TAKE_A_PORT = "import socket; socket.socket().bind(('', 0))"


def _run_in(container: Container, *argv: str, stdin: str = "") -> str:
    return run("nsenter", f"--target={container.init}", "--net", *argv, stdin=stdin)


@dataclass(frozen=True)
class LimitBandwidth(Mechanism):
    """Let the node send at most *kilobits* per second through *interface*."""

    interface: str
    kilobits: float

    def cause(self, container: Container, undo: ExitStack) -> Watch:
        inside = partial(_run_in, container)
        place = ("dev", self.interface, "root")
        inside(
            "tc", "qdisc", "add", *place, "tbf", "rate", f"{self.kilobits:g}kbit", "burst", "4kb", "latency", "400ms"
        )
        undo_with(undo, inside, "tc", "qdisc", "del", *place)

        def queues() -> list[dict[str, int]]:
            listed = json.loads(inside("tc", "-json", "-statistics", "qdisc", "show", *place))
            return [queue for queue in listed if queue["kind"] == "tbf"]

        return Watch(has_effect=lambda: any(queue["overlimits"] for queue in queues()), remains=lambda: bool(queues()))


@dataclass(frozen=True)
class RemoveInterface(Mechanism):
    """Make *interface* disappear with its addresses and routes, as ifdown does with a bond or a VLAN.

    Like ifup, the undo restores only the node's own *address* and its default route.
    """

    interface: str
    address: str

    def cause(self, container: Container, undo: ExitStack) -> Watch:
        ip = partial(_run_in, container, "ip")
        hidden = _HIDDEN_NAME.format(self.interface)
        (link,) = json.loads(ip("-json", "address", "show", "dev", self.interface))
        (prefix,) = (entry["prefixlen"] for entry in link["addr_info"] if entry["local"] == self.address)
        for route in json.loads(ip("-json", "route", "show", "default", "dev", self.interface)):
            undo_with(undo, ip, "route", "replace", "default", "via", route["gateway"], "dev", self.interface)
        undo_with(undo, ip, "link", "set", "dev", self.interface, "up")
        undo_with(undo, ip, "address", "replace", f"{self.address}/{prefix}", "brd", "+", "dev", self.interface)
        ip("link", "set", "dev", self.interface, "down")
        ip("link", "set", "dev", self.interface, "name", hidden)
        undo_with(undo, ip, "link", "set", "dev", hidden, "name", self.interface)
        ip("address", "flush", "dev", hidden)

        def is_missing() -> bool:
            return self.interface not in ip("-brief", "address", "show", "up", "to", self.address)

        return Watch(has_effect=is_missing, remains=is_missing)


@dataclass(frozen=True)
class ReservePorts(Mechanism):
    """Reserve all ephemeral ports, so that the node can open no connection. Existing and incoming connections work."""

    def cause(self, container: Container, undo: ExitStack) -> Watch:
        inside = partial(_run_in, container)
        before = inside("cat", _RESERVED_PORTS)
        inside("tee", _RESERVED_PORTS, stdin="1-65535\n")
        undo_with(undo, partial(inside, "tee", _RESERVED_PORTS, stdin=before or "\n"))

        def has_no_port() -> bool:
            try:
                inside(sys.executable, "-ISc", _TAKE_A_PORT)
            except OSError:
                return inside("cat", _RESERVED_PORTS) != before
            return False

        return Watch(has_effect=has_no_port, remains=has_no_port)
