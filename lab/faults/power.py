"""The power of nodes: cut, frozen, reset, or a proper reboot; of one, of two, of all, at once or one after another."""

from __future__ import annotations

import random
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from quorate.lab.faults import helpers
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.healing import ENGINE_ERRORS, healed_by
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.lab import Lab

KINDS = {
    "power-off": "the plug of {nodes} is pulled{apart}; fencing may give the power back, healing does",
    "pause": "{nodes} frozen with everything in memory{apart}",
    "reset": "the reset button of {nodes} is pressed{apart}",
    "reboot": "{nodes} shut down in good order and started again{apart}",
}
_SEEN = 10.0
"""Seconds in which a node has to be seen without power, or frozen."""
_SHUT_DOWN = 180
"""Seconds that a node gets to stop its services and end in good order."""


@dataclass(frozen=True)
class Power:
    """*kind* (of :data:`KINDS`) to *which* nodes: at once, or one *apart* seconds after the other."""

    kind: str
    which: helpers.Which = 1
    apart: float = 0.0

    @property
    def name(self) -> str:
        return f"{self.kind}{helpers.suffix(self.which)}{'-staggered' if self.apart else ''}"

    @property
    def description(self) -> str:
        apart = f", {self.apart:.0f} s apart" if self.apart else ""
        return KINDS[self.kind].format(nodes=helpers.words(self.which), apart=apart)

    def unavailable_reason(self, lab: Lab) -> str:
        return helpers.too_few(lab, self.which)

    @contextmanager
    def inject(self, lab: Lab, rng: random.Random) -> Iterator[Injected]:
        nodes = list(helpers.choose(lab, rng, self.which))
        rng.shuffle(nodes)
        healing = [partial(step, lab, node) for node in nodes for step in (helpers.unfreeze, helpers.power_on_if_off)]
        with healed_by(*healing):
            with ThreadPoolExecutor(len(nodes)) as pool:
                seen = list(pool.map(lambda turn: self._hit(lab, turn[1], turn[0] * self.apart), enumerate(nodes)))
            said = dict(zip(nodes, seen, strict=True))
            yield Injected(tuple(nodes), "; ".join(f"{node}: {what}" for node, what in said.items()), {"seen": said})

    def _hit(self, lab: Lab, node: str, delay: float) -> str:
        """Do it to *node* in *delay* seconds; what was seen."""
        time.sleep(delay)
        before = helpers.boot_state(lab, node)
        if before[0] != "running" and not self.apart:
            raise NotInjected(f"node {node}: it is {before[0]} already, it cannot be hurt")
        try:
            return self._do(lab, node, before)
        except ENGINE_ERRORS as error:
            raise NotInjected(f"node {node}: {self.kind}: the engine did not do it: {error}") from error

    def _do(self, lab: Lab, node: str, before: tuple[str, str]) -> str:
        container = lab.container(node)

        def off() -> bool:
            now = helpers.boot_state(lab, node)
            return now[0] not in ("running", "paused") or now[1] != before[1]

        if self.kind == "pause":
            helpers.freeze(lab, node)
            helpers.wait_until(
                f"node {node} frozen", lambda: helpers.boot_state(lab, node)[0] == "paused" or off(), _SEEN
            )
            return "frozen"
        if self.kind == "reboot":
            begun = time.monotonic()
            container.stop(timeout=_SHUT_DOWN)
            took = time.monotonic() - begun
            container.reload()
            if took > _SHUT_DOWN or container.attrs["State"]["ExitCode"] == 137:
                raise NotInjected(f"node {node}: it did not shut down in good order within {_SHUT_DOWN} s")
            lab.power_on(node)
            return f"shut down in {took:.1f} s, and on again"
        lab.power_off(node)
        helpers.wait_until(f"node {node} without power", off, _SEEN)
        if self.kind == "reset":
            try:
                lab.power_on(node)
            except Failed as failure:
                raise NotInjected(str(failure)) from failure
            helpers.wait_until(f"node {node} on again", lambda: helpers.boot_state(lab, node)[0] == "running", _SEEN)
            return "reset"
        return "without power"
