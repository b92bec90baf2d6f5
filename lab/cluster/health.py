"""Check that a lab is serving: healthy according to Pacemaker, and answering clients on every node."""

from __future__ import annotations

import time

from quorate.lab.cluster import database, ndb
from quorate.lab.docker.lab import Lab
from quorate.lab.services import SERVICES, service
from quorate.lib.errors import Failed

RECOVERY_TIMEOUT = 180.0
"""Seconds to wait for a lab to recover without intervention."""
POLL_INTERVAL = 0.5
"""Seconds between status checks."""


def health_problems(lab: Lab) -> tuple[str, ...]:
    """Return the problems that Pacemaker reports or, if there are none, those that a client would see.

    This detects a killed or hung service before Pacemaker does.
    """
    problems = lab.health_problems()
    if problems:
        return problems
    try:
        clones = lab.clones()
    except Failed as failure:
        return (str(failure),)
    unreachable = tuple(
        f"{service.name} on {node} {problem}"
        for service in SERVICES
        if service.clone in clones
        for node in lab.nodes
        if (problem := service.connection_problem(lab.address(node), ca_file=lab.ca_file))
    )
    if not unreachable and service("ndb-sql").clone in clones:
        return ndb.health_problems(lab)
    if unreachable or service("galera").clone not in clones:
        return unreachable
    return tuple(f"galera on {node} {problem}" for node in lab.nodes if (problem := _galera_problem(lab, node)))


def _galera_problem(lab: Lab, node: str) -> str:
    """Return why Galera on *node* rejects queries although it accepts connections, or an empty string."""
    try:
        output = lab.exec(node, database.CLIENT, stdin=database.GALERA_STATUS, timeout=10).out
    except Failed as failure:
        return f"cannot be queried ({failure})"
    status = {name.lower(): value for name, value in database.parse_rows(output).items()}
    return "" if status.get("wsrep_ready") == "ON" else f"rejects queries ({status.get('wsrep_local_state_comment')})"


def wait_serving(lab: Lab, timeout: float = RECOVERY_TIMEOUT) -> None:
    """Wait until there are no health problems. Raises Failed, with diagnostics, after *timeout* seconds."""
    deadline = time.monotonic() + timeout
    while problems := health_problems(lab):
        if time.monotonic() > deadline:
            raise Failed(
                f"the lab {lab.name!r} is not healthy after {timeout:.0f} s: {'; '.join(problems)}{lab.diagnostics()}"
            )
        time.sleep(POLL_INTERVAL)
