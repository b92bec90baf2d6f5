"""Rows of HAProxy's ``show stat``."""

from __future__ import annotations

from quorate.lib.probes.haproxy import Server

NODES = ("n1", "n2", "n3")


def server(backend: str, name: str, status: str = "UP", weight: int = 1, sessions: int = 0) -> Server:
    row = {"# pxname": backend, "svname": name, "status": status, "weight": weight, "scur": sessions}
    return Server({"check_status": "", **{column: str(value) for column, value in row.items()}})
