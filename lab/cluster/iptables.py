"""The iptables chain used by network faults, and how to find and remove it."""

from __future__ import annotations

from quorate.lab.docker.lab import Lab

CHAIN = "QUORATE-CHAOS"
REMOVE = f"""\
set -e
while iptables -w -C INPUT -j {CHAIN} 2>/dev/null; do iptables -w -D INPUT -j {CHAIN}; done
if iptables -w -n -L {CHAIN} >/dev/null 2>&1; then iptables -w -F {CHAIN}; iptables -w -X {CHAIN}; fi
"""
"""Idempotent shell script that removes the chain."""


def nodes_with_rules(lab: Lab) -> tuple[str, ...]:
    """Return the running nodes that have the chain."""
    return tuple(node for node in lab.running() if CHAIN in lab.exec(node, ["iptables-save"], timeout=10).out)
