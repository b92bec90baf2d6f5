"""A hung node that cannot be fenced. Its kernel keeps the floating address, and answers ARP requests for it."""

from __future__ import annotations

import random
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

from quorate.lab.checkers.failover import DEADLINE
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults import helpers
from quorate.lab.faults.base import Injected
from quorate.lab.faults.composed.aliases import sickness
from quorate.lab.faults.roles import Role, node_in_role
from quorate.lab.healing import healed_by
from quorate.lab.services import service

_HANG = sickness("hung-node", Role.HOLDER)
_SECONDS_BETWEEN_CLIENTS = 3.0


@dataclass(frozen=True)
class UnfencedHang:
    """From *limit* seconds after the hang, every new client must reach the majority."""

    limit: float
    name = "hung-node-unfenced"
    description = "the holder of the address hangs while the fence device is dead; new clients must reach the majority"
    needs_machines = True

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        if not cluster.client_address:
            return "the lab has no floating address: start it with --topology lab/topologies/vip.yaml"
        return helpers.missing_service_reason(cluster, "keystone") or _HANG.unavailable_reason(cluster)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        holder = node_in_role(cluster, Role.HOLDER)
        peer = next(node for node in cluster.nodes if node != holder)
        switch = cluster.require_machines().switch_fence_device
        ended = threading.Event()
        with healed_by(partial(switch, on=True), partial(_clean_up_fence_devices, cluster, peer)):
            switch(on=False)
            # The last client ends before the hang ends, so only the majority can have answered that client.
            with _HANG.inject(cluster, rng) as injected, ThreadPoolExecutor(1) as pool:
                findings = pool.submit(self._try_new_clients, cluster, ended)
                try:
                    yield injected
                finally:
                    ended.set()
        injected.findings.extend(findings.result())

    def _try_new_clients(self, cluster: ClusterUnderTest, ended: threading.Event) -> list[str]:
        """Return one finding, or none if the fault was interrupted before the limit."""
        results = []
        ended.wait(self.limit)
        while not ended.is_set():
            results.append(_new_client_problem(cluster))
            ended.wait(_SECONDS_BETWEEN_CLIENTS)
        if problems := [problem for problem in results if problem]:
            return [f"{len(problems)} of {len(results)} new clients failed: {cluster.client_address} {problems[0]}"]
        return [""] if results else []


def _new_client_problem(cluster: ClusterUnderTest) -> str:
    """Remove the address from this host's ARP cache, and return why Keystone does not answer there, or ""."""
    subprocess.run(["ip", "neighbour", "flush", "to", cluster.client_address], check=True, timeout=DEADLINE)
    return service("keystone").connection_problem(cluster.client_address, DEADLINE, cluster.ca_file)


def _clean_up_fence_devices(cluster: ClusterUnderTest, node: str) -> None:
    """Clean up the fence devices, because failed starts may have banned the devices from every node."""
    for device in cluster.topology.fencing:
        cluster.exec(node, ["crm_resource", "--cleanup", "--resource", device.name], timeout=90, check=False)
