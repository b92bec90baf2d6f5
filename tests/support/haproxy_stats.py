"""Rows of HAProxy's ``show stat``."""

from __future__ import annotations

from quorate.lib.probes.haproxy import BackendServer

NODES = ("n1", "n2", "n3")


def server(backend: str, name: str, status: str = "UP", weight: int = 1, sessions: int = 0) -> BackendServer:
    row = {"# pxname": backend, "svname": name, "status": status, "weight": weight, "scur": sessions}
    return BackendServer({"check_status": "", **{column: str(value) for column, value in row.items()}})
