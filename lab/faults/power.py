"""Node-level faults: power off, pause, hard reset and clean reboot."""

from __future__ import annotations

import random
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from quorate.lab.docker import disks
from quorate.lab.faults import helpers
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.healing import ENGINE_ERRORS, healed_by
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.docker.lab import Lab

KINDS = {
    "power-off": "power off {nodes}{apart}, until fencing or healing restores power",
    "power-loss": "cut the power of {nodes}{apart}, losing all writes that were not synced",
    "pause": "freeze all processes on {nodes}{apart}",
    "reset": "hard-reset {nodes}{apart}",
    "reboot": "cleanly reboot {nodes}{apart}",
}
_STATE_CHANGE_TIMEOUT = 10.0
"""Seconds to wait for a container to stop, pause or start."""
_SHUTDOWN_TIMEOUT = 180
"""Seconds allowed for a clean shutdown, including stopping all resources."""


@dataclass(frozen=True)
class Power:
    """Apply *kind* (a key of :data:`KINDS`) to the selected nodes, simultaneously or *apart* seconds apart."""

    kind: str
    which: helpers.NodeSelection = 1
    apart: float = 0.0

    @property
    def name(self) -> str:
        return f"{self.kind}{helpers.suffix(self.which)}{'-staggered' if self.apart else ''}"

    @property
    def description(self) -> str:
        apart = f", {self.apart:.0f} s apart" if self.apart else ""
        return KINDS[self.kind].format(nodes=helpers.describe_nodes(self.which), apart=apart)

    def unavailable_reason(self, lab: Lab) -> str:
        for disk in disks.disks_of(lab.name, lab.nodes) if self.kind == "power-loss" else ():
            if reason := disks.missing_reason(lab.container(disk.node), disk):
                return f"{disk.node} has no disks of its own ({reason})"
        return helpers.node_count_problem(lab, self.which)

    @contextmanager
    def inject(self, lab: Lab, rng: random.Random) -> Iterator[Injected]:
        nodes = list(helpers.choose(lab, rng, self.which))
        rng.shuffle(nodes)
        healing = [partial(step, lab, node) for node in nodes for step in (helpers.unfreeze, helpers.power_on_if_off)]
        with healed_by(*healing):
            with ThreadPoolExecutor(len(nodes)) as pool:
                results = list(
                    pool.map(lambda item: self._inject_after(lab, item[1], item[0] * self.apart), enumerate(nodes))
                )
            states = dict(zip(nodes, results, strict=True))
            yield Injected(
                tuple(nodes), "; ".join(f"{node}: {state}" for node, state in states.items()), {"states": states}
            )

    def _inject_after(self, lab: Lab, node: str, delay: float) -> str:
        """Apply the fault to *node* after *delay* seconds, and return a description of the result."""
        time.sleep(delay)
        before = helpers.boot_state(lab, node)
        if before[0] != "running" and not self.apart:
            raise NotInjected(f"cannot inject {self.kind}: node {node} is already {before[0]}")
        try:
            return self._apply(lab, node, before)
        except ENGINE_ERRORS as error:
            raise NotInjected(f"node {node}: {self.kind} failed in Docker: {error}") from error

    def _apply(self, lab: Lab, node: str, before: tuple[str, str]) -> str:
        container = lab.container(node)

        def went_down() -> bool:
            now = helpers.boot_state(lab, node)
            return now[0] not in ("running", "paused") or now[1] != before[1]

        if self.kind == "pause":
            helpers.freeze(lab, node)
            helpers.wait_until(
                f"node {node} frozen",
                lambda: helpers.boot_state(lab, node)[0] == "paused" or went_down(),
                _STATE_CHANGE_TIMEOUT,
            )
            return "frozen"
        if self.kind == "reboot":
            started = time.monotonic()
            container.stop(timeout=_SHUTDOWN_TIMEOUT)
            elapsed = time.monotonic() - started
            container.reload()
            if elapsed > _SHUTDOWN_TIMEOUT or container.attrs["State"]["ExitCode"] == 137:
                raise NotInjected(f"node {node} did not shut down cleanly within {_SHUTDOWN_TIMEOUT} s")
            lab.power_on(node)
            return f"shut down in {elapsed:.1f} s and restarted"
        if self.kind == "power-loss":
            _cut_power(lab, node)
            return "powered off, unsynced writes dropped"
        lab.power_off(node)
        helpers.wait_until(f"node {node} powered off", went_down, _STATE_CHANGE_TIMEOUT)
        if self.kind == "reset":
            try:
                lab.power_on(node)
            except Failed as failure:
                raise NotInjected(str(failure)) from failure
            helpers.wait_until(
                f"node {node} on again", lambda: helpers.boot_state(lab, node)[0] == "running", _STATE_CHANGE_TIMEOUT
            )
            return "reset"
        return "powered off"


def _cut_power(lab: Lab, node: str) -> None:
    """Stop the disks of a frozen node, then kill it. Killing it first would give the kernel seconds to write back."""
    own = disks.disks_of(lab.name, (node,))
    helpers.freeze(lab, node)
    try:
        for disk in own:
            disk.drop_unsynced_writes()
    finally:
        lab.power_off(node)
        # Docker releases the volumes before it reports the exit.
        lab.container(node).wait(timeout=_STATE_CHANGE_TIMEOUT)
        for disk in own:
            disk.remount()
