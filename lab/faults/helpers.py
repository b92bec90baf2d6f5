"""Helpers shared by the faults: required services, power state, and waiting."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from quorate.lab.cluster.power import OFF, PAUSED, RUNNING
from quorate.lab.faults.base import NotInjected
from quorate.lab.healing import HEALING_TIMEOUT, retry
from quorate.lib.errors import Failed
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest


def missing_service_reason(cluster: ClusterUnderTest, name: str) -> str:
    """Return a message if the live CIB has no clone of the service *name*, or an empty string."""
    return "" if cluster.clone_of(name) in cluster.clones() else f"{name} is not in the {cluster.kind}'s topology"


def is_off(cluster: ClusterUnderTest, node: str) -> bool:
    """Return whether *node* is powered off. A paused node counts as on."""
    return cluster.power.state(node).status == OFF


def power_on_if_off(cluster: ClusterUnderTest, node: str) -> None:
    """Power on *node*, unless fencing has already done so."""

    def step() -> None:
        if is_off(cluster, node):
            cluster.power.on(node)

    retry(step)


def freeze(cluster: ClusterUnderTest, node: str) -> None:
    """Pause *node* if it is running.

    Retries, because Docker can fail to freeze a container that keeps forking.
    """

    def step() -> None:
        if cluster.power.state(node).status == RUNNING:
            cluster.require_machines().pause(node)

    retry(step)


def unfreeze(cluster: ClusterUnderTest, node: str) -> None:
    """Unpause *node* if it is still paused. It may have been fenced in the meantime."""

    def step() -> None:
        if cluster.power.state(node).status == PAUSED:
            cluster.require_machines().resume(node)

    retry(step)


def wait_until(description: str, condition: Callable[[], bool], timeout: float, interval: float = 0.1) -> None:
    """Poll *condition* every *interval* seconds. Raises :class:`NotInjected` after *timeout* seconds."""
    if not any(condition() for _ in Deadline(time, timeout).polls(interval)):
        raise NotInjected(f"timed out after {timeout:.0f} s waiting for: {description}")


def retry_while_powered(
    cluster: ClusterUnderTest, node: str, step: Callable[[], object], timeout: float = HEALING_TIMEOUT
) -> None:
    """Retry *step* until it succeeds or *node* is powered off. Re-raises after *timeout* seconds.

    Use it to undo a fault that does not survive a power-off. *step* may fail while the node is still booting.
    """

    def unless_off() -> None:
        try:
            step()
        except Failed:
            if not is_off(cluster, node):
                raise

    retry(unless_off, timeout)
