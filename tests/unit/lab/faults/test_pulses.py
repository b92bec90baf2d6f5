"""The rhythm of a part, with an effect that only records when it is held."""

from __future__ import annotations

import time
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from quorate.lab.cluster.power import RUNNING, BootState
from quorate.lab.faults.base import NotInjected
from quorate.lab.faults.composed.effect import Effect, Hit
from quorate.lab.faults.composed.part import LASTING, FaultPart, Rhythm
from quorate.lab.faults.composed.pulses import in_rhythm
from quorate.lab.faults.helpers import wait_until
from quorate.lab.guard.requester import NoEffect

PULSES = Rhythm(length=0.01, period=0.03)


class Node:
    def __init__(self, *, has_effect=True):
        self.boot = "first"
        self.calls = []
        self._has_effect = has_effect

    @contextmanager
    def hold(self, hit):
        self.calls.append("cause")
        try:
            yield
        finally:
            self.calls.append("end")
        if not self._has_effect:
            raise NoEffect("no packet matched")

    def held(self, rhythm):
        cluster = SimpleNamespace(power=SimpleNamespace(state=lambda node: BootState(RUNNING, self.boot)))
        effect = Effect(name="stop-it", clause="it hangs", occupies=frozenset(), hold=self.hold)
        return in_rhythm(FaultPart(effect, rhythm=rhythm), Hit(cluster, "n1"))


def test_pulses_repeat_and_the_last_one_has_ended_after_ctrl_c():
    node = Node()

    def interrupted():
        with node.held(PULSES):
            wait_until("three pulses", lambda: node.calls.count("cause") >= 3, 10, 0.01)
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        interrupted()
    assert node.calls == ["cause", "end"] * node.calls.count("cause")


def test_a_delayed_effect_lasts_until_the_healing():
    node = Node()
    with node.held(Rhythm(delay=0.05)):
        wait_until("the effect", lambda: bool(node.calls), 10, 0.01)
        assert node.calls == ["cause"]
    assert node.calls == ["cause", "end"]


def test_a_reboot_ends_the_pulses_of_a_cause_inside_the_node():
    node = Node()
    with node.held(PULSES):
        node.boot = "second"
        before = node.calls.count("cause")
        time.sleep(10 * PULSES.period)
    assert node.calls.count("cause") <= before + 1


@pytest.mark.parametrize("rhythm", [LASTING, PULSES])
def test_a_fault_that_hit_nothing_proves_nothing(rhythm):
    with pytest.raises(NotInjected, match="n1: stop-it"), Node(has_effect=False).held(rhythm):
        pass
