"""A fault in which a node fails while the fence device is unavailable."""

from __future__ import annotations

import random
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from quorate.lab.faults import helpers
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.healing import healed_by
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

_OBSERVATION_PERIOD = 12.0
"""Seconds the node must stay off to confirm the fault. Fencing normally reboots it within 6 s."""
_FENCING_TIMEOUT = 25.0
"""Seconds to wait for the cluster to fence the node once the gateway is back, before powering it on directly."""


@dataclass(frozen=True)
class LostFencing:
    """Stop the fencing gateway, then power off a node. The cluster cannot confirm that the node is down."""

    name: str = "lost-fencing"
    description: str = "stop the fence device, then power off one node, which cannot be fenced"
    needs_machines = True

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return "" if cluster.topology.fencing else f"the {cluster.kind}'s topology has no fence device"

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        (node,) = helpers.choose(cluster, rng, 1)
        switch = cluster.require_machines().switch_fence_device
        with healed_by(partial(switch, on=True), partial(_power_on_unless_fenced, cluster, node)):
            try:
                switch(on=False)
            except Failed as failure:
                raise NotInjected(str(failure)) from failure
            cluster.power.off(node)
            deadline = time.monotonic() + _OBSERVATION_PERIOD
            while time.monotonic() < deadline:
                if not helpers.is_off(cluster, node):
                    raise NotInjected(f"node {node} was powered on although the fence device is stopped")
                time.sleep(0.5)
            yield Injected((node,), f"gateway stopped; {node} off, and still off after {_OBSERVATION_PERIOD:.0f} s")


def _power_on_unless_fenced(cluster: ClusterUnderTest, node: str) -> None:
    deadline = time.monotonic() + _FENCING_TIMEOUT
    while helpers.is_off(cluster, node) and time.monotonic() < deadline:
        time.sleep(0.5)
    helpers.power_on_if_off(cluster, node)
