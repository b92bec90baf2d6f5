"""A node with a lossy link.

Unless the cluster keeps the node out, the node leaves and rejoins Corosync with an outdated view of the membership.
"""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.agents.network.dns_alias import ADDRESSES_ATTRIBUTE, parse_owners
from quorate.lab.faults.base import Injected
from quorate.lab.faults.firewall import Drops, dropping
from quorate.lab.faults.selection import ONE_RANDOM_NODE, too_few_nodes_reason
from quorate.lib.errors import Failed
from quorate.lib.probes.dns import address_records
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.system.attributes import parse_query
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost

if TYPE_CHECKING:
    from quorate.cib.generate.model import GeneratedPrimitive
    from quorate.lab.cluster.under_test import ClusterUnderTest

_QUERY_INTERVAL = 0.3
"""Seconds between two queries for an alias."""


@dataclass(frozen=True)
class LossyNode:
    """Drop a quarter of the packets that one node receives from its peers. There is one finding for each DNS alias."""

    name: str = "lossy-node"
    description: str = "drop a quarter of one node's inbound packets; its working peers must stay in the DNS aliases"
    needs_machines = False

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        if not cluster.topology.frontend.dns:
            return f"the {cluster.kind} has no DNS aliases"
        return too_few_nodes_reason(cluster, required=3)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        (node,) = ONE_RANDOM_NODE.choose(cluster, rng)
        pairs = frozenset((peer, node) for peer in cluster.nodes if peer != node)
        aliases = [resource.primitives[0] for resource in cluster.topology.resources if resource.alias_of]
        healed = threading.Event()
        with ThreadPoolExecutor(len(aliases)) as pool:
            watchers = [pool.submit(_watch, cluster, alias, node, healed) for alias in aliases]
            try:
                with dropping(cluster, Drops(pairs, share=0.25)) as summary:
                    injected = Injected((node,), f"{node} loses a quarter of its inbound packets; {summary}")
                    yield injected
            finally:
                healed.set()
        injected.findings.extend(watcher.result() for watcher in watchers)


def _watch(cluster: ClusterUnderTest, alias: GeneratedPrimitive, lossy: str, healed: threading.Event) -> str:
    """Query *alias* until *healed* is set. Return what went wrong first, or an empty string."""
    parameters = dict(alias.parameters)
    name = parameters["name"]
    server = (parameters["server"], int(parameters.get("port", 53)))
    owners = parse_owners(parameters["addresses"])
    listed: set[str] = set()
    while not healed.wait(_QUERY_INTERVAL):
        with suppress(HealthCheckError):
            before = listed
            listed = set(address_records(RealHost(), server, name, Deadline(time, 2.0)))
            for address in sorted(owners.keys() & before - listed):
                if owners[address] != lossy and _is_usable(cluster, alias.id, owners[address], address):
                    return f"{owners[address]} was removed from {name} although it worked and had quorum"
    return "" if listed else f"the DNS server returned no address for {name}"


def _is_usable(cluster: ClusterUnderTest, alias: str, node: str, address: str) -> bool:
    """Return whether *node* has quorum, and has not withdrawn *address* itself."""
    try:
        query = ["attrd_updater", "--query", "--all", "--name", ADDRESSES_ATTRIBUTE.name(alias)]
        published = parse_query(cluster.exec(node, query).out).get(node, "").split(",")
        return address in published and cluster.exec(node, ["crm_node", "--quorum"]).out.strip() == "1"
    except Failed:
        return False
