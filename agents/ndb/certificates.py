"""Certificates of a MySQL Cluster's nodes that are about to expire.

Connections outlive them, so that nothing is to be seen until a node fails: then it cannot come back. Those of data
nodes live for some four months unless somebody asked for more.
"""

from __future__ import annotations

from quorate.lib.rc import DEGRADED, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.ndb.data import NdbData

KINDS = ("ndb-mgm-server", "ndb-data-node", "ndb-api")
DAY = 86400


def inspect(agent: NdbData) -> None:
    """Raise OcfError(DEGRADED) if one of this machine's certificates expires within the days that are allowed."""
    folder, days = agent.params.text("certificates"), agent.params.number("certificate_days")
    paths = [path for kind in KINDS if agent.host.files.exists(path := f"{folder}/{kind}-cert")]
    ending = [path for path in paths if _ends(agent, path, days)]
    if ending:
        raise OcfError(
            DEGRADED,
            f"{' and '.join(ending)} will expire within {days} days, or has: make a new one, and restart what uses it",
        )


def _ends(agent: NdbData, path: str, days: int) -> bool:
    try:
        certificate = agent.host.files.read(path)
    except OSError as error:
        agent.log.info(f"monitor: {path} cannot be checked: {error.strerror}")
        return False
    argv = ["openssl", "x509", "-noout", "-checkend", str(days * DAY)]
    result = agent.host.run(
        argv, timeout=agent.deadline.at_most(5.0), user=agent.params.text("user"), stdin=certificate
    )
    if result.rc and "will expire" not in result.out:
        agent.log.info(f"monitor: {path} cannot be checked: {result.last_line()}")
        return False
    return result.rc != 0
