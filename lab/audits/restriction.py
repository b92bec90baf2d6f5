"""Check that the cluster has stopped no member and evicted no node during a harmless fault."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase

from quorate.lab.audits.runner import AuditFinding
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID
from quorate.lab.cluster.decisions import decisions
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lib.errors import Failed


@dataclass(frozen=True)
class Snapshot:
    """One node at the Unix time *at*.

    Attributes:
        processes: The content of each pid file, by resource id.
    """

    at: float
    boot: str
    processes: Mapping[str, str]


def snapshot(cluster: ClusterUnderTest, node: str) -> Snapshot:
    """Read the present state of *node*. Raises Failed."""
    lines = cluster.exec(node, ["sh", "-ec", "cd /run/quorate; grep -H . *.pid"]).out.splitlines()
    return Snapshot(
        at=time.time(),
        boot=cluster.power.state(node).boot,
        processes={line.partition(".pid:")[0]: line.partition(".pid:")[2] for line in lines},
    )


@dataclass(frozen=True)
class Restriction:
    """The actions that the cluster must not take during a fault. No node may ever be evicted or rebooted.

    Attributes:
        restarts: A shell pattern for the resources that the fault itself restarts on the nodes that it hits.
        allows_stops: Whether any service may be stopped or restarted.
    """

    restarts: str = ""
    allows_stops: bool = False

    def audit(self, cluster: ClusterUnderTest, before: Mapping[str, Snapshot], hit: Collection[str]) -> AuditFinding:
        """Compare each node with its state *before* the fault. The result is unknown if a node cannot be read."""
        name = "nothing evicted" if self.allows_stops else "nothing stopped or evicted"
        violations: list[str] = []
        errors = []
        for node, earlier in before.items():
            try:
                for violation in self._violations(cluster, node, earlier, is_hit=node in hit):
                    if violation not in violations:
                        violations.append(violation)
            except Failed as failure:
                errors.append(str(failure))
        if violations:
            return AuditFinding(name, INVALID, "; ".join(violations))
        if errors:
            return AuditFinding(name, UNKNOWN, "; ".join(errors))
        return AuditFinding(name, VALID, "as expected")

    def _violations(self, cluster: ClusterUnderTest, node: str, before: Snapshot, *, is_hit: bool) -> Iterator[str]:
        if cluster.power.state(node).boot != before.boot:
            yield f"{node} was rebooted"
        elif not self.allows_stops:
            now = snapshot(cluster, node)
            for resource, process in before.processes.items():
                is_expected = is_hit and fnmatchcase(resource, self.restarts)
                if now.processes.get(resource) != process and not is_expected:
                    yield f"{resource} on {node} was restarted"
        for decision in decisions(cluster, node):
            is_allowed = self.allows_stops and decision.step == "cut off"
            if decision.at >= before.at and not is_allowed:
                yield f"the majority decided '{decision.step}' for {decision.node}: {decision.evidence}"
