"""Decide whether to restart an HTTP service or RPC daemon whose processes run, but which does not answer. No I/O.

Such an instance may wait for a lock, a back end or the CPU. A restart then aborts its requests and prolongs the outage.

Invariants:
    1. An instance is restarted only if it was unresponsive at every check of the grace period, with no exemption.
    2. An instance is exempt while a back end fails, and while a peer or a back end cannot be checked.
    3. If all instances are unresponsive, none is restarted. This rule does not apply to a service with one instance.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True)
class RestartDecision:
    """Whether to *restart*, and the *reason*. *since* is the start of the grace period, or None if none is running."""

    restart: bool
    since: float | None
    reason: str


def decide(
    since: float | None, now: float, *, grace: float, exemption: str, peers: Mapping[str, bool]
) -> RestartDecision:
    """Judge a check that got no answer. Times are in seconds.

    Args:
        since: The ``since`` of the previous decision, or None if the instance has answered after it.
        exemption: Describes a back end that fails, or what could not be checked. Empty if there is neither.
        peers: Whether each other running instance answers, by its node.
    """
    if exemption:
        return RestartDecision(restart=False, since=None, reason=f"Not restarted, because {exemption}")
    if peers and not any(peers.values()):
        return RestartDecision(restart=False, since=None, reason="Not restarted, because no instance answers")
    since = now if since is None else since
    if now - since < grace:
        return RestartDecision(restart=False, since=since, reason="Not restarted before unresponsive_timeout")
    return RestartDecision(restart=True, since=since, reason=f"Unresponsive for {now - since:.0f} s")
