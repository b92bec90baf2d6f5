"""Read the state of the nodes and RabbitMQ resources from ``crm_mon``'s XML output."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from xml.etree import ElementTree

from quorate.admin.rabbitmq.ctl import Run
from quorate.lib.errors import Failed, Unavailable

COMMAND = ("crm_mon", "-1", "--inactive", "--output-as=xml")
TIMEOUT = 15.0
_AGENT_SUBSTRING = "rabbitmq"
"""Matches Quorate's RabbitMQ agent and the two in resource-agents."""
_QUORATE_AGENT = "quorate:rabbitmq"
_COMMAND_NOT_FOUND = 127


@dataclass(frozen=True)
class PacemakerStatus:
    """Pacemaker's view of the cluster. *unclean* nodes are lost and not yet fenced.

    *resources* are the active RabbitMQ instances, as (id, node, role). *quorate_resources* are the ids of those that
    use ``ocf:quorate:rabbitmq``.
    """

    has_dc: bool
    quorate: bool
    nodes: tuple[str, ...]
    online: frozenset[str]
    unclean: frozenset[str]
    resources: tuple[tuple[str, str, str], ...]
    quorate_resources: tuple[str, ...] = ()


def read_status(run: Run) -> PacemakerStatus:
    """Run crm_mon. Raises Unavailable if it is not installed, and Failed if it fails."""
    result = run(COMMAND, TIMEOUT)
    if result.rc == _COMMAND_NOT_FOUND:
        raise Unavailable("cannot run crm_mon: it must confirm that the node is down (use --via for another host)")
    if result.rc:
        raise Failed(f"cannot confirm that the node is down: {result.last_line()}")
    return parse(result.out)


def parse(text: str) -> PacemakerStatus:
    """Parse crm_mon's XML output. Raises Failed."""
    try:
        root = ElementTree.fromstring(text)
    except ElementTree.ParseError as error:
        raise Failed(f"crm_mon printed no XML ({error})") from None
    dc = root.find("summary/current_dc")
    nodes = root.findall("nodes/node")
    resources = [
        (element.get("id", ""), node.get("name", ""), element.get("role", ""))
        for element in root.iter("resource")
        if _AGENT_SUBSTRING in element.get("resource_agent", "") and element.get("role") != "Stopped"
        for node in element.findall("node")
    ]
    quorate_resources = {
        element.get("id", "")
        for element in root.iter("resource")
        if element.get("resource_agent", "").endswith(_QUORATE_AGENT)
    }
    return PacemakerStatus(
        dc is not None and dc.get("present") == "true",
        dc is not None and dc.get("with_quorum") == "true",
        tuple(node.get("name", "") for node in nodes),
        _names_with(nodes, "online"),
        _names_with(nodes, "unclean"),
        tuple(resources),
        tuple(sorted({id_ for id_, _, _ in resources} & quorate_resources)),
    )


def _names_with(nodes: Sequence[ElementTree.Element], flag: str) -> frozenset[str]:
    return frozenset(node.get("name", "") for node in nodes if node.get(flag) == "true")
