"""Ask the local HAProxy where it accepts HTTP requests. The proxy on an address's holder binds the same endpoints."""

from __future__ import annotations

import csv
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.lib.probes.haproxy import ask
from quorate.lib.system.addresses import numeric, split_port
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

_LISTENER_TYPE = "3"
"""See https://docs.haproxy.org/2.6/management.html#9.1."""


@dataclass(frozen=True)
class HttpListener:
    """Where a *service* accepts HTTP requests. The *endpoint* is an IP address and a port."""

    service: str
    endpoint: tuple[str, int]
    has_tls: bool = False


def read_listeners(host: Host, socket: str, deadline: Deadline) -> list[HttpListener]:
    """Return the listeners that are named ``http`` or ``https``. Raises HealthCheckError.

    HAProxy shows only the listeners of proxies that have ``option socket-stats``.
    """
    listeners = []
    for row in csv.DictReader(ask(host, socket, "show stat", deadline).splitlines()):
        address, port = split_port(row.get("addr") or "")
        if row.get("type") == _LISTENER_TYPE and row["svname"] in ("http", "https") and numeric(address):
            listeners.append(HttpListener(row["# pxname"], (numeric(address), int(port)), row["svname"] == "https"))
    return listeners
