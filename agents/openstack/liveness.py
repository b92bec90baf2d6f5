"""Decide whether to restart an HTTP service or RPC daemon whose processes run, but which does not answer. No I/O.

Such an instance may wait for a lock, a back end or the CPU. A restart then aborts its requests and prolongs the outage.

Invariants:
    1. It is restarted only if every check during the whole grace period has found it unresponsive without an excuse.
    2. A back end that fails is an excuse, and so is a peer or back end that cannot be checked.
    3. It is an excuse that all instances are unresponsive. Only the back ends count for a service with one instance.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True)
class Decision:
    """Whether to *restart*, and the *reason*. *since* is the start of the grace period, or None if none is running."""

    restart: bool
    since: float | None
    reason: str


def decide(since: float | None, now: float, *, grace: float, obstacle: str, peers: Mapping[str, bool]) -> Decision:
    """Judge a check that got no answer. Times are in seconds.

    Args:
        since: That of the previous decision, or None if the instance has answered after it.
        obstacle: Describes a back end that fails, or what could not be checked. Empty if there is neither.
        peers: Whether each other running instance answers, by its node.
    """
    if obstacle:
        return Decision(restart=False, since=None, reason=f"Not restarted, because {obstacle}")
    if peers and not any(peers.values()):
        return Decision(restart=False, since=None, reason="Not restarted, because no instance answers")
    since = now if since is None else since
    if now - since < grace:
        return Decision(restart=False, since=since, reason="Not restarted before unresponsive_timeout")
    return Decision(restart=True, since=since, reason=f"Unresponsive for {now - since:.0f} s")
