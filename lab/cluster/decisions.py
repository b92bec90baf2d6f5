"""Read which members the sentinels have cut off, and which nodes they have evicted."""

from __future__ import annotations

import json
from dataclasses import dataclass

from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lib.errors import Failed

_TIMEOUT = 10.0


@dataclass(frozen=True)
class RemovalDecision:
    """The *step* ``cut off`` or ``evict``, at the Unix time *at*. It stays open until *node* has recovered."""

    at: float
    step: str
    node: str
    service: str
    evidence: str
    is_open: bool


def decisions(cluster: ClusterUnderTest, node: str) -> list[RemovalDecision]:
    """Return the decisions that the sentinel of *node* remembers.

    Raises Failed if the sentinel does not report them.
    """
    output = cluster.exec(node, ["quorate-sentinel", "status", "--json"], timeout=_TIMEOUT, check=False).out
    try:
        return [
            RemovalDecision(
                at=float(entry["at"]),
                step=str(entry["step"]),
                node=str(entry["node"]),
                service=str(entry["service"]),
                evidence=str(entry["evidence"]),
                is_open=bool(entry["is_open"]),
            )
            for entry in json.loads(output)["majority"]["decisions"]
        ]
    except (KeyError, TypeError, ValueError) as error:
        raise Failed(f"the sentinel of {node} does not list its decisions") from error
