"""Keep a booting node from taking the CPU time of the other nodes.

Real controllers have processors of their own. In the lab, a node that starts its services needs about a minute of CPU
time, and would take a third of the host while the other two nodes serve all clients. Their outage would then measure
the host instead of the cluster. In exchange, the booting node is slower than a real one.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress

from quorate.lab.cluster.power import Machines, Power
from quorate.lib.errors import Problem

NORMAL_WEIGHT = 1024
BOOT_WEIGHT = 512
"""The CPU weight of a booting node. It limits the node only while the CPUs are saturated.

With much less, the node's database server could not keep up with its peers, which would rightly cut it off.
"""
BOOT_TIME = 300.0
"""Seconds after which a node has its normal weight again."""
POLL_INTERVAL = 2.0


@contextmanager
def lowered(power: Power, machines: Machines, nodes: Collection[str]) -> Iterator[None]:
    """Lower the CPU weight of each of the *nodes* that boots during the block. Raises Problem."""
    boots = {node: power.state(node).boot for node in nodes}
    lowered_until: dict[str, float] = {}
    ended = threading.Event()

    def update(node: str) -> None:
        if (boot := power.state(node).boot) != boots[node]:
            machines.set_cpu_weight(node, BOOT_WEIGHT)
            boots[node], lowered_until[node] = boot, time.monotonic() + BOOT_TIME
        elif node in lowered_until and time.monotonic() >= lowered_until[node]:
            machines.set_cpu_weight(node, NORMAL_WEIGHT)
            del lowered_until[node]

    def follow() -> None:
        while not ended.wait(POLL_INTERVAL):
            for node in nodes:
                with suppress(Problem):
                    update(node)

    # A run that was killed may have left a low weight behind.
    for node in nodes:
        machines.set_cpu_weight(node, NORMAL_WEIGHT)
    follower = threading.Thread(target=follow, name="boots", daemon=True)
    follower.start()
    try:
        yield
    finally:
        ended.set()
        follower.join()
        for node in lowered_until:
            # An error here would hide the result of the block.
            with suppress(Problem):
                machines.set_cpu_weight(node, NORMAL_WEIGHT)
