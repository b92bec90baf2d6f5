"""Read which members the sentinels have stopped and which nodes they have evicted."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass

from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lib.errors import Failed

_TIMEOUT = 10.0


@dataclass(frozen=True)
class Decision:
    """The *step* ``stop`` or ``evict``, taken at the Unix time *at*. It is open until *node* is fully back."""

    at: float
    step: str
    node: str
    evidence: str
    is_open: bool


def decisions(cluster: ClusterUnderTest, node: str) -> list[Decision]:
    """Return what the sentinel of *node* remembers. Raises Failed if it does not run, or does not say."""
    output = cluster.exec(node, ["quorate-sentinel", "status", "--json"], timeout=_TIMEOUT, check=False).out
    try:
        return [
            Decision(
                at=float(entry["at"]),
                step=str(entry["step"]),
                node=str(entry["node"]),
                evidence=str(entry["evidence"]),
                is_open=bool(entry["is_open"]),
            )
            for entry in json.loads(output)["majority"]["decisions"]
        ]
    except (KeyError, TypeError, ValueError) as error:
        raise Failed(f"the sentinel of {node} does not list its decisions") from error


def stopped_resources(cluster: ClusterUnderTest, node: str) -> set[str]:
    """Return the ids of the resources for which *node* has a record of a stop by the majority. Raises Failed."""
    names = cluster.exec(node, ["ls", "/run/quorate"], timeout=_TIMEOUT, check=False).out
    return set(re.findall(r"(?m)^(\w[\w.-]*)\.stopped$", names))
