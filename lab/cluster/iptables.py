"""The iptables chain used by network faults, and how to find and remove it."""

from __future__ import annotations

from quorate.lab.cluster.under_test import ClusterUnderTest

CHAIN = "QUORATE-CHAOS"
REMOVE = f"""\
set -e
while iptables -w -C INPUT -j {CHAIN} 2>/dev/null; do iptables -w -D INPUT -j {CHAIN}; done
if iptables -w -n -L {CHAIN} >/dev/null 2>&1; then iptables -w -F {CHAIN}; iptables -w -X {CHAIN}; fi
"""
"""Idempotent shell script that removes the chain."""


def nodes_with_rules(cluster: ClusterUnderTest) -> tuple[str, ...]:
    """Return the running nodes that have the chain."""
    return tuple(node for node in cluster.running() if CHAIN in cluster.exec(node, ["iptables-save"], timeout=10).out)
