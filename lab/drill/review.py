"""Find the settings that defeat a failover.

A fault hits only one node, so the scenarios could miss such settings. No I/O.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

from quorate.agents.registry import SERVICE_AGENTS
from quorate.cib.query.addresses import front_end_addresses, requires_fencing
from quorate.cib.query.cluster import CibView
from quorate.lab.drill.discovery import ClientSettings
from quorate.lab.drill.hosts import ELSEWHERE, Hosts, is_loopback
from quorate.lab.drill.settings import Proxy, ServiceSetting, servers_behind
from quorate.lab.report.formatting import listed
from quorate.lab.report.model import Weakness

_CATALOG_TYPES = {agent.name: agent.catalog_type for agent in SERVICE_AGENTS if agent.catalog_type}

Owner = Callable[[str], str]
"""Returns the one node to which a host name or an address leads, or an empty string."""
TYPICAL_QUEUE = "conductor"


def endpoints(urls: Sequence[tuple[str, str]], owner: Owner) -> Iterator[Weakness]:
    """Check *urls*, which are pairs of a catalog type and a URL."""
    services = {catalog_type: name for name, catalog_type in _CATALOG_TYPES.items()}
    for kind, url in dict.fromkeys(urls):
        if node := owner(urlsplit(url).hostname or ""):
            message = (
                f"The {kind} endpoint {url} bypasses the load balancer: it leads only to {node}, and fails with that "
                "node. Use the floating address or a DNS alias instead."
            )
            yield Weakness("endpoint-on-one-node", services.get(kind, kind), message)


def settings(by_node: Mapping[str, Sequence[ServiceSetting]], hosts: Hosts) -> Iterator[Weakness]:
    """Name each setting whose hosts all lead to the same node. A setting's value is never quoted."""
    affected: dict[tuple[str, str, str], list[str]] = {}
    for node, own in by_node.items():
        for setting in own:
            target, *others = hosts.destinations(node, setting.hosts()) or {ELSEWHERE}
            if others or target == ELSEWHERE or (target == node and _is_own_address(node, setting, by_node, hosts)):
                continue
            affected.setdefault((setting.project, f"{setting.name} in {setting.path}", target), []).append(node)
    for (project, place, target), nodes in affected.items():
        message = (
            f"{place} on {', '.join(nodes)} leads only to {target}, and fails with that node. "
            "Use the local proxy, a floating address or a DNS alias, or list all nodes."
        )
        subject = f"{project}-api" if f"{project}-api" in _CATALOG_TYPES else project
        yield Weakness("setting-on-one-node", subject, message)


def _is_own_address(
    node: str, setting: ServiceSetting, by_node: Mapping[str, Sequence[ServiceSetting]], hosts: Hosts
) -> bool:
    """Return whether *setting* deliberately points to its own *node*.

    A URL counts as deliberate if the same setting on each peer points to that peer.
    """

    def names_itself(client: str, candidate: ServiceSetting) -> bool:
        return hosts.destinations(client, (host for host in candidate.hosts() if not is_loopback(host))) == {client}

    if "://" not in setting.value or not names_itself(node, setting):
        return True
    peers = [
        names_itself(peer, other)
        for peer, theirs in by_node.items()
        for other in theirs
        if peer != node and other.value and (other.project, other.name) == (setting.project, setting.name)
    ]
    return not peers or any(peers)


def proxies(by_node: Mapping[str, Sequence[Proxy]], hosts: Hosts) -> Iterator[Weakness]:
    """Name each backend of HAProxy whose servers are all on one node, except for helpers on the loopback address."""
    affected: dict[tuple[str, str, str], list[str]] = {}
    for node, sections in by_node.items():
        for section in sections:
            servers = [host for host, _ in section.servers]
            target, *others = hosts.destinations(node, servers) or {ELSEWHERE}
            if not others and target != ELSEWHERE and not all(map(is_loopback, servers)):
                affected.setdefault((section.name, section.path, target), []).append(node)
    for (name, path, target), nodes in affected.items():
        message = f"The backend {name} in {path} on {', '.join(nodes)} has a server only on {target}. Add the others."
        yield Weakness("backend-on-one-node", name, message)


def bypasses_proxy(client: ClientSettings, sections: Sequence[Proxy], hosts: Hosts) -> bool:
    """Return whether *client* connects straight to a broker. *sections* are those of the HAProxy on its node."""
    for host, port in client.brokers:
        nodes = hosts.destinations(client.node, [host])
        if is_loopback(host) or nodes == {client.node}:
            is_broker = port in (5671, 5672) and not servers_behind(sections, (host, port))
        else:
            # A single address that belongs to no node may be a load balancer. A DNS alias leads to the brokers
            # themselves.
            is_broker = len(client.brokers) > 1 or nodes != {ELSEWHERE} or hosts.is_alias_of_nodes(client.node, host)
        if is_broker:
            return True
    return False


def rpc(direct: Sequence[ClientSettings]) -> Iterator[Weakness]:
    """Name the clients for which :func:`bypasses_proxy` is true."""
    if direct:
        message = (
            f"The transport_url of {_names(direct)} leads straight to the brokers. oslo.messaging can take minutes to "
            "leave a broker whose node has lost its power. Use a proxy on the client's own machine, as "
            "`quorate config render` configures it."
        )
        yield Weakness("rpc-without-proxy", "rabbitmq", message)


def has_mirroring(version: str) -> bool:
    """Return whether a broker can mirror classic queues. *version* is the output of ``rabbitmqctl version``."""
    return bool(re.search(r"^3\.", version, re.MULTILINE))


def is_mirrored(policies: Sequence[Mapping[str, Any]], version: str, queue: str = TYPICAL_QUEUE) -> bool:
    """Return whether RabbitMQ *version* mirrors the classic *queue*. *policies* are rows of ``list_policies``."""
    if not has_mirroring(version):
        return False
    matching = [
        row
        for row in policies
        if row.get("apply-to", "all") in ("all", "queues", "classic_queues")
        and _matches(str(row.get("pattern")), queue)
    ]
    # Only the policy with the highest priority applies.
    definition = max(matching, key=lambda row: int(row.get("priority", 0)), default={}).get("definition", {})
    definition = json.loads(definition) if isinstance(definition, str) else definition
    return "ha-mode" in definition and definition.get("ha-params") != 1


def _matches(pattern: str, queue: str) -> bool:
    try:
        return re.search(pattern, queue) is not None
    except re.error:
        return True


def queues(all_clients: Sequence[ClientSettings], mirrored: Mapping[str, bool]) -> Iterator[Weakness]:
    """Check that the services' queues have replicas. *mirrored* has :func:`is_mirrored` for each virtual host."""
    if bare := [
        client for client in all_clients if client.brokers and not client.quorum_queues and not mirrored[client.vhost]
    ]:
        message = (
            f"The queues of {_names(bare)} are not replicated, so each fails with its broker. Set rabbit_quorum_queue "
            "in the services or, before RabbitMQ 4, add ha-mode to the policy with the highest priority."
        )
        yield Weakness("unreplicated-queues", "rabbitmq", message)


def fencing(cib: CibView) -> Iterator[Weakness]:
    """Check that the CIB has a way to fence every node."""
    if not cib.fencing_enabled:
        yield Weakness("no-fencing", "fencing", "Fencing is disabled, so a lost node may keep running its resources.")
    elif bare := cib.unfenceable_members:
        message = f"No fence device can fence {listed(bare)}, so Pacemaker recovers nothing after such a node is lost."
        yield Weakness("no-fencing", "fencing", message)


def addresses(cib: CibView) -> Iterator[Weakness]:
    """Name each floating address that waits for fencing. The drill's own faults leave the fence devices working."""
    for address in front_end_addresses(cib) if cib.fencing_enabled else ():
        if requires_fencing(cib, address.id):
            message = (
                f"The floating address {address.id} leaves a lost node only after that has been fenced, and never if "
                "its fence device has lost power too. Set the meta attribute requires=quorum on the address."
            )
            yield Weakness("address-waits-for-fencing", address.id, message)


def _names(affected: Sequence[ClientSettings]) -> str:
    projects = dict.fromkeys(client.project for client in affected)
    return listed(
        [f"{name} on {', '.join(client.node for client in affected if client.project == name)}" for name in projects]
    )
