"""Hold one part of a composed fault on one node, in the part's rhythm."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

from quorate.lab.cluster.power import RUNNING
from quorate.lab.faults.base import NotInjected
from quorate.lab.faults.composed.effect import Hit
from quorate.lab.faults.composed.part import LASTING, FaultPart
from quorate.lab.guard.requester import NoEffect
from quorate.lab.interrupt import is_interrupted
from quorate.lib.errors import Failed


@contextmanager
def in_rhythm(part: FaultPart, hit: Hit) -> Iterator[None]:
    """Hold *part* during the block. Unless the part has a delay, it is in effect when the block begins.

    Raises NotInjected if the part cannot be caused or never had an effect, and Failed if the effect is not gone
    afterwards.
    """
    try:
        with part.effect.hold(hit) if part.rhythm == LASTING else _in_background(part, hit):
            yield
    except NoEffect as error:
        # An interrupted run may end a fault before the fault has had any effect.
        if not is_interrupted():
            raise NotInjected(f"node {hit.node}: {part.name}: {error}") from error


@contextmanager
def _in_background(part: FaultPart, hit: Hit) -> Iterator[None]:
    pulses = _Pulses(part, hit)
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(pulses.run)
        running.add_done_callback(lambda _: pulses.has_begun.set())
        try:
            if not part.rhythm.delay:
                pulses.has_begun.wait()
            if running.done():
                running.result()
            yield
        finally:
            pulses.is_healed.set()
    running.result()


class _Pulses:
    """The thread that causes and ends an effect until ``is_healed`` is set."""

    def __init__(self, part: FaultPart, hit: Hit) -> None:
        self.has_begun = threading.Event()
        self.is_healed = threading.Event()
        self._part = part
        self._hit = hit

    def run(self) -> None:
        """Run the pulses. Raises NoEffect if no pulse had an effect, and Failed if the first pulse cannot be caused."""
        rhythm = self._part.rhythm
        power = self._hit.cluster.power
        boot = power.state(self._hit.node).boot
        start = time.monotonic() + rhythm.delay
        had_effect = False
        while not self.is_healed.wait(start - time.monotonic()):
            state = power.state(self._hit.node)
            if state.boot != boot and not self._part.effect.survives_reboot:
                break
            if state.status == RUNNING:
                had_effect |= self._pulse()
            if not rhythm.period:
                break
            start += rhythm.period
        if not had_effect:
            raise NoEffect("the kernel showed no effect of any pulse")

    def _pulse(self) -> bool:
        """Return whether the pulse had an effect. Raises Failed if the effect is not gone afterwards."""
        try:
            with ExitStack() as pulse:
                try:
                    pulse.enter_context(self._part.effect.hold(self._hit))
                except Failed:
                    if not self.has_begun.is_set():
                        raise
                    # The cluster may have stopped the process or the node since the last pulse.
                    return False
                self.has_begun.set()
                self.is_healed.wait(self._part.rhythm.length or None)
        except NoEffect:
            return False
        return True
