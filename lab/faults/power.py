"""Node-level faults: power off, pause, hard reset and clean reboot."""

from __future__ import annotations

import random
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from typing import TYPE_CHECKING

from quorate.lab.cluster.power import OFF, PAUSED, RUNNING, BootState
from quorate.lab.faults import helpers
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.faults.selection import ONE_RANDOM_NODE, NodeSelection
from quorate.lab.healing import healed_by, retry
from quorate.lib.errors import Failed, Unavailable

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest


class PowerAction(StrEnum):
    """What a :class:`PowerFault` does to a node. The value begins the fault's name."""

    POWER_OFF = "power-off"
    PULL_PLUG = "pull-plug"
    POWER_LOSS = "power-loss"
    PAUSE = "pause"
    RESET = "reset"
    REBOOT = "reboot"


_DESCRIPTIONS = {
    PowerAction.POWER_OFF: "power off {nodes}{apart} silently, until the fault is healed",
    PowerAction.PULL_PLUG: "pull the plug of {nodes}{apart}: fencing fails too, and clients get no ARP or ICMP error",
    PowerAction.POWER_LOSS: "cut the power of {nodes}{apart}, losing all writes that were not synced",
    PowerAction.PAUSE: "freeze all processes on {nodes}{apart}",
    PowerAction.RESET: "hard-reset {nodes}{apart}",
    PowerAction.REBOOT: "cleanly reboot {nodes}{apart}",
}
_STAYS_OFF = (PowerAction.POWER_OFF, PowerAction.PULL_PLUG)
_STATE_CHANGE_TIMEOUT = 10.0
"""Seconds to wait for a node to stop, pause or start."""
_SHUTDOWN_TIMEOUT = 180
"""Seconds allowed for a clean shutdown, including stopping all resources."""


@dataclass(frozen=True)
class PowerFault:
    """Apply *kind* to the selected nodes, simultaneously or *apart* seconds apart."""

    kind: PowerAction
    which: NodeSelection = ONE_RANDOM_NODE
    apart: float = 0.0

    @property
    def name(self) -> str:
        return f"{self.kind}{self.which.suffix}{'-staggered' if self.apart else ''}"

    @property
    def description(self) -> str:
        apart = f", {self.apart:.0f} s apart" if self.apart else ""
        return _DESCRIPTIONS[self.kind].format(nodes=self.which.description, apart=apart)

    @property
    def needs_machines(self) -> bool:
        return self.kind not in (PowerAction.POWER_OFF, PowerAction.RESET)

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        if self.kind == PowerAction.POWER_LOSS:
            for node in cluster.nodes:
                if reason := cluster.require_machines().missing_disk_reason(node):
                    return f"{node} has no disks of its own ({reason})"
        return self.which.unavailable_reason(cluster)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        nodes = list(self.which.choose(cluster, rng))
        rng.shuffle(nodes)
        steps = (self._release, helpers.unfreeze, helpers.power_on_if_off)
        healing = [partial(step, cluster, node) for step in steps for node in nodes]
        with healed_by(*healing):
            delays = [position * self.apart for position in range(len(nodes))]
            with ThreadPoolExecutor(len(nodes)) as pool:
                results = list(pool.map(partial(self._inject_after, cluster), nodes, delays))
            states = dict(zip(nodes, results, strict=True))
            yield Injected(
                tuple(nodes), "; ".join(f"{node}: {state}" for node, state in states.items()), {"states": states}
            )

    def _release(self, cluster: ClusterUnderTest, node: str) -> None:
        if cluster.machines and self.kind in _STAYS_OFF:
            retry(partial(cluster.machines.release, node))

    def _inject_after(self, cluster: ClusterUnderTest, node: str, delay: float) -> str:
        """Apply the fault to *node* after *delay* seconds, and return a description of the result."""
        time.sleep(delay)
        before = cluster.power.state(node)
        if before.status != RUNNING and not self.apart:
            raise NotInjected(f"cannot inject {self.kind}: node {node} is already {before.status}")
        try:
            return self._apply(cluster, node, before)
        except (Failed, Unavailable) as error:
            raise NotInjected(f"cannot inject {self.kind}: {error}") from error

    def _apply(self, cluster: ClusterUnderTest, node: str, before: BootState) -> str:
        def went_down() -> bool:
            now = cluster.power.state(node)
            return now.status == OFF or now.boot != before.boot

        if self.kind == PowerAction.PAUSE:
            helpers.freeze(cluster, node)
            helpers.wait_until(
                f"node {node} frozen",
                lambda: cluster.power.state(node).status == PAUSED or went_down(),
                _STATE_CHANGE_TIMEOUT,
            )
            return "frozen"
        if self.kind == PowerAction.REBOOT:
            started = time.monotonic()
            clean = cluster.require_machines().shut_down(node, _SHUTDOWN_TIMEOUT)
            elapsed = time.monotonic() - started
            if elapsed > _SHUTDOWN_TIMEOUT or not clean:
                raise NotInjected(f"node {node} did not shut down cleanly within {_SHUTDOWN_TIMEOUT} s")
            cluster.power.on(node)
            return f"shut down in {elapsed:.1f} s and restarted"
        if self.kind == PowerAction.POWER_LOSS:
            helpers.freeze(cluster, node)
            cluster.require_machines().cut_power(node)
            return "powered off, unsynced writes dropped"
        # On a real cluster, the power switch itself keeps the node off.
        if cluster.machines and self.kind in _STAYS_OFF:
            cluster.machines.keep_off(node, unplugged=self.kind == PowerAction.PULL_PLUG)
        cluster.power.off(node)
        helpers.wait_until(f"node {node} powered off", went_down, _STATE_CHANGE_TIMEOUT)
        if self.kind == PowerAction.RESET:
            cluster.power.on(node)
            # A real node is known to be on only when it has booted, so its boot counts as part of the recovery.
            if cluster.disposable:
                helpers.wait_until(
                    f"node {node} on again", lambda: cluster.power.state(node).status == RUNNING, _STATE_CHANGE_TIMEOUT
                )
            return "reset"
        return "powered off"
