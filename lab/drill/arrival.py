"""Prove that the requests to a URL arrive at this cluster, without sending a password or creating anything.

An address is no proof, because two sites may use the same private network. Ids and tokens are no proof either, because
a copy of a cloud shares its ids and tokens with the original. So a node must see something that is unique to this run.
"""

from __future__ import annotations

import secrets
import socket
import time
from http.client import HTTPException

from quorate.lab.cluster.clients import Endpoint
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.workloads.base import Refused
from quorate.lab.workloads.http import Http
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed
from quorate.lib.scripts import read_script
from quorate.lib.system.deadline import Deadline

_TIMEOUT = 30.0
LOG_DELAY = 5.0
"""Seconds after which a server has logged a request that it has answered."""


def arrives(cluster: ClusterUnderTest, endpoint: Endpoint) -> bool:
    """Return whether a node sees a connection to the HTTP *endpoint*, or logs a request. Raises Failed.

    The log is the evidence if NAT or an external load balancer is in between.
    """
    try:
        return _sees_connection(cluster, endpoint) or _logs_request(cluster, endpoint)
    except (Refused, OSError, HTTPException) as error:
        raise Failed(f"{endpoint.address}:{endpoint.port} does not answer: {error}. Check clouds.yaml") from None


def _sees_connection(cluster: ClusterUnderTest, endpoint: Endpoint) -> bool:
    if endpoint.forwarded:
        return False
    nodes = cluster.running()
    with socket.create_connection(endpoint.target(0), _TIMEOUT) as connection:
        server, client = (f"[{host}]:{port}" for host, port, *_ in (connection.getpeername(), connection.getsockname()))
        argv = ["ss", "-Htna", "src", server, "dst", client]
        return any(call_each(lambda node: cluster.exec(node, argv).out.strip(), nodes).values())


def _logs_request(cluster: ClusterUnderTest, endpoint: Endpoint) -> bool:
    marker = secrets.token_hex(16)
    Http(endpoint.port).request(endpoint, "GET", f"/root/?{cluster.prefix}{marker}", _TIMEOUT)
    # sudo logs this command, so the search pattern must not match the command's own log line.
    argv = ["sh", "-c", read_script(__name__, "search_logs.sh"), "sh", f"[{marker[0]}]{marker[1:]}"]
    nodes = cluster.running()

    def is_logged() -> bool:
        return 0 in call_each(lambda node: cluster.exec(node, argv, check=False).rc, nodes).values()

    # A slow search may have begun before the line was written, so search once more after the delay.
    return any(is_logged() for _ in Deadline(time, LOG_DELAY).polls(1)) or is_logged()
