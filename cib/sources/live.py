"""Read the CIB of a running cluster."""

from __future__ import annotations

from quorate.lib.cluster.gateway import Gateway
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.errors import Unavailable

QUERY = ("cibadmin", "--query")
TIMEOUT = 30
"""Seconds allowed for the query, which can hang when the cluster is down."""
_COMMAND_NOT_FOUND = 127


def query(cluster: Gateway) -> str:
    """Return the live CIB as XML, including its status section. Raises Unavailable if the query fails."""
    try:
        result = cluster.run(QUERY, timeout=TIMEOUT)
    except Unreachable as error:
        raise Unavailable(f"cannot query the CIB: {error}") from None
    if result.rc == _COMMAND_NOT_FOUND:
        raise Unavailable(f"{cluster.node}: cibadmin is not installed; name a cluster node with --host")
    if result.rc:
        raise Unavailable(
            f"{cluster.node}: cannot query the CIB: {result.summary()}; "
            "check that Pacemaker is running there, or name a cluster node with --host"
        )
    # Any other output would be read as a topology, and a topology can name files on this machine.
    if not result.out.lstrip().startswith("<"):
        raise Unavailable(f"{cluster.node}: cannot query the CIB: cibadmin did not print XML")
    return result.out
