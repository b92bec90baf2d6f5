"""Audits of Galera: a single Primary Component, with identical data on every node."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from quorate.agents.common.sql_readiness import TABLE as READINESS_TABLE
from quorate.lab.audits.evidence import Assessment, Audit, AuditEvidence, Query
from quorate.lab.cluster.database import CLIENT, GALERA_STATUS, parse_rows
from quorate.lib.scripts import read_script

_COMMITTED = """\
SELECT '{}', VARIABLE_VALUE FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = 'WSREP_LAST_COMMITTED';
"""
_CHECKSUMS = read_script(__name__, "checksums.sql")
STATE = Query(
    "galera",
    CLIENT,
    stdin=GALERA_STATUS + _COMMITTED.format("before") + _CHECKSUMS + _COMMITTED.format("after"),
    timeout=18,
)


@dataclass(frozen=True)
class GaleraSnapshot:
    """A node's wsrep *status*, its wsrep_last_committed *before* and *after* checksumming, and checksums by table."""

    status: Mapping[str, str]
    before: int
    after: int
    tables: Mapping[str, str]


def parse(text: str) -> GaleraSnapshot:
    """Parse the output of :data:`STATE`. *after* is -1 if the query did not complete.

    The table of the readiness checks is left out, because every node writes to it each second.
    """
    rows = parse_rows(text)
    status = {name.lower(): value for name, value in rows.items() if name.startswith("WSREP_")}
    tables = {name: value for name, value in rows.items() if "." in name and name != READINESS_TABLE}
    return GaleraSnapshot(status, int(rows.get("before", -1)), int(rows.get("after", -1)), tables)


def component(evidence: AuditEvidence) -> Assessment:
    """Check that all nodes are Synced and in the same Primary Component."""
    problems: list[str] = []
    states = _states(evidence)
    for response in evidence.responses_to(STATE):
        state = states[response.node]
        if state.status:
            problems += [
                f"{response.node}: {message}" for message in status_problems(state.status, len(evidence.nodes))
            ]
        else:
            problems.append(f"the database on {response.node} does not answer: {response.error_summary}")
    ids = {state.status.get("wsrep_cluster_state_uuid") for state in states.values() if state.status}
    if len(ids) > 1:
        problems.append("the nodes have different cluster state UUIDs")
    summary = f"{len(states)} nodes Synced in one Primary Component"
    return Assessment(summary, tuple(problems), evidence.errors_for(STATE))


def status_problems(status: Mapping[str, str], nodes: int) -> list[str]:
    """Describe the *status* variables that differ from those of a Synced member of a cluster of *nodes* nodes."""
    expected = {
        "wsrep_cluster_status": "Primary",
        "wsrep_cluster_size": str(nodes),
        "wsrep_local_state_comment": "Synced",
        "wsrep_ready": "ON",
    }
    return [f"{name} is {status.get(name)}" for name, value in expected.items() if status.get(name) != value]


def data(evidence: AuditEvidence) -> Assessment:
    """Check that all nodes have committed the same transactions and have the same table checksums."""
    responses = evidence.responses_to(STATE)
    unknowns = list(evidence.errors_for(STATE))
    unknowns += [
        f"the tables of {response.node} could not be checksummed: {response.error_summary}"
        for response in responses
        if response.rc
    ]
    states = {response.node: state for response in responses if (state := _states(evidence)[response.node]).after >= 0}
    before = _states(evidence.earlier) if evidence.earlier else {}
    different = diverging_tables(states)
    positions = {state.before for state in states.values()} | {state.after for state in states.values()}
    problems: list[str] = []
    if len(positions) <= 1:
        problems = list(different.values())
    else:
        # Checksums taken at different seqnos are not comparable, unless they are unchanged since the last round.
        previous = diverging_tables(before)
        lasting = {name: message for name, message in different.items() if previous.get(name) == message}
        problems = [*lagging_nodes(states, before), *lasting.values()]
        # The readiness checks always advance the seqno, so accept equal checksums at different seqnos. OpenStack's
        # services write heartbeats all the time, so their tables may never be equal in the same round.
        if changing := sorted(different.keys() - lasting.keys() - _previously_identical_tables(evidence.earlier)):
            unknowns.append(f"cannot compare the tables that are being written to: {', '.join(changing)}")
    tables = max((len(state.tables) for state in states.values()), default=0)
    summary = f"{tables} identical tables on {len(states)} nodes at seqno {max(positions, default=0)}"
    return Assessment(summary, tuple(problems), tuple(unknowns))


def diverging_tables(states: Mapping[str, GaleraSnapshot]) -> dict[str, str]:
    """Describe the tables whose checksums differ between nodes, by table name."""
    names = sorted({name for state in states.values() for name in state.tables})
    diverging = {}
    for name in names:
        checksums = {node: state.tables.get(name, "missing") for node, state in states.items()}
        if len(set(checksums.values())) > 1:
            diverging[name] = f"table {name} differs: " + ", ".join(
                f"{node} {value}" for node, value in checksums.items()
            )
    return diverging


def lagging_nodes(states: Mapping[str, GaleraSnapshot], earlier: Mapping[str, GaleraSnapshot]) -> list[str]:
    """Describe the nodes that have not reached the highest seqno of the *earlier* round."""
    reached = max((state.after for state in earlier.values()), default=-1)
    return [
        f"{node} is at seqno {state.after}, another node had {reached} in the previous check"
        for node, state in states.items()
        if state.after < reached
    ]


def _previously_identical_tables(evidence: AuditEvidence | None) -> set[str]:
    """Return the tables that had the same checksum on every node, in this round or in any earlier round."""
    if evidence is None:
        return set()
    identical = _previously_identical_tables(evidence.earlier)
    states = _states(evidence)
    if len(states) == len(evidence.nodes):
        identical |= {name for state in states.values() for name in state.tables} - diverging_tables(states).keys()
    return identical


def _states(evidence: AuditEvidence) -> dict[str, GaleraSnapshot]:
    return {response.node: parse(response.out) for response in evidence.responses_to(STATE)}


AUDITS = (
    Audit("galera component", component, (STATE,), "galera"),
    Audit("galera data", data, (STATE,), "galera"),
)
LIGHT = Audit("galera component", component, (replace(STATE, stdin=GALERA_STATUS),), "galera")
"""The audit of the Primary Component without the checksums, which would read every table."""
