"""The data types of the audits, and parallel collection of their evidence from the nodes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID
from quorate.lab.cluster.power import RUNNING
from quorate.lib.cluster.remote import TimedOut
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

TIMED_OUT = -1
"""The exit code recorded for a command that timed out."""
_CONCURRENCY = 6
"""Maximum number of concurrent queries. A lab has few CPUs, so more queries would only cause timeouts."""


@dataclass(frozen=True)
class Query:
    """A command to run on every node or, with *once*, on one node after another until it succeeds."""

    name: str
    argv: tuple[str, ...]
    stdin: str = ""
    timeout: float = 15.0
    once: bool = False


@dataclass(frozen=True)
class QueryResponse:
    """The result of a query on *node*. If the command could not be run at all, only *error* is set."""

    node: str
    rc: int = 0
    out: str = ""
    err: str = ""
    error: str = ""

    @property
    def error_summary(self) -> str:
        """The first output line that mentions an error, or else the last line, with the exit code."""
        lines = [line.strip() for line in (self.err.strip() or self.out.strip()).splitlines() if line.strip()]
        message = next((line for line in lines if "error" in line.lower()), lines[-1] if lines else "(no output)")
        return message[:300] if self.rc == TIMED_OUT else f"{message[:300]} (exit code {self.rc})"


@dataclass(frozen=True)
class AuditEvidence:
    """The data from one round of queries.

    *services* are those with a clone in the CIB, and *power* has each node's ``BootState.status``. *responses* is keyed
    by query name. *earlier* is the previous round, at least a second older. *machine_problems* is the result of
    ``Machines.problems``, or None on a real cluster.
    """

    nodes: tuple[str, ...]
    services: frozenset[str] = frozenset()
    power: Mapping[str, str] = field(default_factory=dict)
    responses: Mapping[str, tuple[QueryResponse, ...]] = field(default_factory=dict)
    earlier: AuditEvidence | None = None
    machine_problems: tuple[str, ...] | None = None

    def responses_to(self, query: Query) -> tuple[QueryResponse, ...]:
        """Return the responses of the nodes on which *query* could be run."""
        return tuple(response for response in self.responses.get(query.name, ()) if not response.error)

    def errors_for(self, query: Query) -> tuple[str, ...]:
        """Return a message for each node on which *query* could not be run."""
        return tuple(
            f"{response.node}: {response.error}" for response in self.responses.get(query.name, ()) if response.error
        )


@dataclass(frozen=True)
class Assessment:
    """An audit's result: the *problems* found, the *unknowns* it could not check, and a *summary* for success."""

    summary: str
    problems: tuple[str, ...] = ()
    unknowns: tuple[str, ...] = ()

    @property
    def value(self) -> str:
        if self.problems:
            return INVALID
        return UNKNOWN if self.unknowns else VALID

    @property
    def detail(self) -> str:
        """The problems followed by the unknowns, or the summary if there are neither."""
        return "; ".join(dict.fromkeys((*self.problems, *self.unknowns))) or self.summary


@dataclass(frozen=True)
class Audit:
    """A named check and the queries it needs. If *service* is set, it applies only to clusters with that service."""

    name: str
    evaluate: Callable[[AuditEvidence], Assessment]
    queries: tuple[Query, ...] = ()
    service: str = ""


def gather(
    cluster: ClusterUnderTest,
    queries: Iterable[Query],
    services: frozenset[str] = frozenset(),
    earlier: AuditEvidence | None = None,
) -> AuditEvidence:
    """Run all *queries*. Node errors are recorded in the responses. Raises only as ``Power.state`` does."""
    power = {node: cluster.power.state(node).status for node in cluster.nodes}
    machine_problems = cluster.machines.problems() if cluster.machines else None
    distinct = list(dict.fromkeys(queries))
    with ThreadPoolExecutor(_CONCURRENCY) as pool:
        pending = {}
        # Start the slowest queries first to shorten the total time.
        for query in sorted(distinct, key=lambda query: -query.timeout):
            if query.once:
                pending[query] = [pool.submit(_run_on_first_node, cluster, power, query)]
            else:
                pending[query] = [pool.submit(_run_on_node, cluster, power, query, node) for node in cluster.nodes]
        responses = {query.name: tuple(future.result() for future in futures) for query, futures in pending.items()}
    return AuditEvidence(
        nodes=cluster.nodes,
        services=services,
        power=power,
        responses=responses,
        earlier=earlier,
        machine_problems=machine_problems,
    )


def _run_on_first_node(cluster: ClusterUnderTest, power: Mapping[str, str], query: Query) -> QueryResponse:
    response = QueryResponse("no node", error="there is no node")
    for node in cluster.nodes:
        response = _run_on_node(cluster, power, query, node)
        if not response.error and response.rc == 0:
            break
    return response


def _run_on_node(cluster: ClusterUnderTest, power: Mapping[str, str], query: Query, node: str) -> QueryResponse:
    if power[node] != RUNNING:
        return QueryResponse(node, error=f"unreachable, the node is {power[node]}")
    try:
        result = cluster.exec(node, query.argv, timeout=query.timeout, check=False, stdin=query.stdin or None)
    except TimedOut as error:
        # The node is up, so a timeout counts as a failed command and not as unknown.
        return QueryResponse(node, TIMED_OUT, err=str(error)[:300])
    except Failed as failure:
        return QueryResponse(node, error=str(failure)[:300])
    return QueryResponse(node, result.rc, result.out, result.err)
