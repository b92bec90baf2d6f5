"""Whether a lab is whole: for the cluster, for a client at each node's door, and for the audits; and making it so."""

from __future__ import annotations

import time

from quorate.lab.cluster import database, ndb
from quorate.lab.cluster.lab import Lab
from quorate.lab.services import SERVICES, service
from quorate.lib.errors import Failed

PATIENCE = 180.0
"""Seconds that a lab gets to be whole by itself."""
POLL_INTERVAL = 0.5
"""Seconds between two looks at the cluster."""


def health_problems(lab: Lab) -> tuple[str, ...]:
    """What keeps the lab from serving just now: in the cluster's eyes, or in those of a client at each node's door.

    A service that is killed or frozen is wanting before Pacemaker has noticed.
    """
    missing = lab.health_problems()
    if missing:
        return missing
    try:
        clones = lab.clones()
    except Failed as failure:
        return (str(failure),)
    silent = tuple(
        f"{service.name} on {node} {silence}"
        for service in SERVICES
        if service.clone in clones
        for node in lab.nodes
        if (silence := service.connection_problem(lab.address(node)))
    )
    if not silent and service("ndb-sql").clone in clones:
        return ndb.health_problems(lab)
    if silent or service("galera").clone not in clones:
        return silent
    return tuple(f"galera on {node} {refusal}" for node in lab.nodes if (refusal := _refusal(lab, node)))


def _refusal(lab: Lab, node: str) -> str:
    """What keeps Galera on *node* from taking queries, though it accepts connections; empty when nothing does."""
    try:
        said = lab.exec(node, database.CLIENT, stdin=database.GALERA_STATUS, timeout=10).out
    except Failed as failure:
        return f"cannot be asked ({failure})"
    status = {name.lower(): value for name, value in database.parse_rows(said).items()}
    return "" if status.get("wsrep_ready") == "ON" else f"takes no queries ({status.get('wsrep_local_state_comment')})"


def wait_serving(lab: Lab, patience: float = PATIENCE) -> None:
    """Until nothing is wanting. Raises :class:`Failed` after *patience* seconds, saying what is and, below, why."""
    until = time.monotonic() + patience
    while missing := health_problems(lab):
        if time.monotonic() > until:
            raise Failed(f"the lab {lab.name!r} is not whole after {patience:.0f} s: {'; '.join(missing)}{lab.why()}")
        time.sleep(POLL_INTERVAL)
