"""A fault in which a node fails while the fence device is unavailable."""

from __future__ import annotations

import random
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

import docker.errors

from quorate.lab.faults import helpers
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.healing import healed_by
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from docker.models.containers import Container

    from quorate.lab.docker.lab import Lab

_OBSERVATION_PERIOD = 12.0
"""Seconds the node must stay off to confirm the fault. Fencing normally reboots it within 6 s."""
_FENCING_TIMEOUT = 25.0
"""Seconds to wait for the cluster to fence the node once the gateway is back, before powering it on directly."""


@dataclass(frozen=True)
class LostFencing:
    """Stop the fencing gateway, then power off a node. The cluster cannot confirm that the node is down."""

    name: str = "lost-fencing"
    description: str = "stop the fence device, then power off one node, which cannot be fenced"

    def unavailable_reason(self, lab: Lab) -> str:
        if not lab.topology.fencing:
            return "the lab's topology has no fence device"
        return "" if _gateway(lab) else "the lab has no gateway"

    @contextmanager
    def inject(self, lab: Lab, rng: random.Random) -> Iterator[Injected]:
        (node,) = helpers.choose(lab, rng, 1)
        gateway = _gateway(lab)
        if gateway is None:
            raise NotInjected("the lab has no gateway to stop")
        with healed_by(partial(_start, gateway), partial(_power_on_unless_fenced, lab, node)):
            gateway.stop(timeout=1)
            gateway.reload()
            if gateway.status == "running":
                raise NotInjected("the gateway is still running")
            lab.power_off(node)
            deadline = time.monotonic() + _OBSERVATION_PERIOD
            while time.monotonic() < deadline:
                if not helpers.is_off(lab, node):
                    raise NotInjected(f"node {node} was powered on although the fence device is stopped")
                time.sleep(0.5)
            yield Injected((node,), f"gateway stopped; {node} off, and still off after {_OBSERVATION_PERIOD:.0f} s")


def _gateway(lab: Lab) -> Container | None:
    try:
        return lab.client.containers.get(lab.layout.gateway_container)
    except docker.errors.NotFound:
        return None


def _start(gateway: Container) -> None:
    try:
        gateway.start()
    except docker.errors.APIError as error:
        raise Failed(f"cannot start the fencing gateway: {error.explanation}") from error


def _power_on_unless_fenced(lab: Lab, node: str) -> None:
    deadline = time.monotonic() + _FENCING_TIMEOUT
    while helpers.is_off(lab, node) and time.monotonic() < deadline:
        time.sleep(0.5)
    helpers.power_on_if_off(lab, node)
