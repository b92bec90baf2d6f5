"""Find the settings that defeat a failover. A fault hits one node, so it could miss them. No I/O."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

from quorate.admin.workstation.deploy.projects import APIS
from quorate.cib.query.cluster import CibView
from quorate.lab.drill.discovery import Client
from quorate.lab.report.formatting import listed
from quorate.lab.report.model import Weakness

Owner = Callable[[str], str]
"""Returns the one node to which a host name or an address leads, or an empty string."""
TYPICAL_QUEUE = "conductor"


def endpoints(urls: Sequence[tuple[str, str]], owner: Owner) -> Iterator[Weakness]:
    """Check *urls*, which are pairs of a catalog type and a URL."""
    services = {api.type: name for name, api in APIS.items()}
    for kind, url in dict.fromkeys(urls):
        if node := owner(urlsplit(url).hostname or ""):
            message = (
                f"The {kind} endpoint {url} bypasses the load balancer: it leads only to {node}, and fails with that "
                "node. Use the floating address or a DNS alias instead."
            )
            yield Weakness("endpoint-on-one-node", services.get(kind, kind), message)


def clients(all_clients: Sequence[Client], owner: Owner) -> Iterator[Weakness]:
    """Check that the services can reach another broker and another database server."""
    if single := [client for client in all_clients if _uses_one_broker(client, owner)]:
        message = f"Only one broker is in the transport_url of {_names(single)}. List every broker there."
        yield Weakness("one-broker", "rabbitmq", message)
    if pinned := [
        client for client in all_clients if client.database and owner(client.database[0]) not in ("", client.node)
    ]:
        message = f"The database connection of {_names(pinned)} leads to one other node. Use the load balancer."
        yield Weakness("one-database-server", "galera", message)


def _uses_one_broker(client: Client, owner: Owner) -> bool:
    if len(client.brokers) != 1:
        return False
    host, port = client.brokers[0]
    return bool(owner(host)) or (host in ("localhost", "127.0.0.1", "::1") and port in (5671, 5672))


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


def queues(all_clients: Sequence[Client], mirrored: Mapping[str, bool]) -> Iterator[Weakness]:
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


def _names(affected: Sequence[Client]) -> str:
    projects = dict.fromkeys(client.project for client in affected)
    return listed(
        [f"{name} on {', '.join(client.node for client in affected if client.project == name)}" for name in projects]
    )
