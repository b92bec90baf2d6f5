"""What Pacemaker says about the brokers: from ``crm_mon``'s XML, without anything of ours."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from xml.etree import ElementTree

from quorate.lib.admin.rabbitmq.ctl import Run
from quorate.lib.errors import Failed, Unavailable

COMMAND = ("crm_mon", "-1", "--inactive", "--output-as=xml")
TIMEOUT = 15.0
_BROKER = "rabbitmq"
"""A part of the name of every agent that runs RabbitMQ: ours, and the two of resource-agents."""
_OURS = "quorate:rabbitmq"
_MISSING = 127


@dataclass(frozen=True)
class Seen:
    """*nodes* are Pacemaker's, *online* and *unclean* (lost, and not fenced yet) those of them that are.

    *resources* are the brokers' instances that are not stopped, as (id, node, role); *ours* the ids of those that
    Quorate's agent runs. *dc*: there is one who decides.
    """

    dc: bool
    quorate: bool
    nodes: tuple[str, ...]
    online: frozenset[str]
    unclean: frozenset[str]
    resources: tuple[tuple[str, str, str], ...]
    ours: tuple[str, ...] = ()


def ask(run: Run) -> Seen:
    """Pacemaker's view now. Raises :class:`Unavailable` where there is no crm_mon, :class:`Failed` if it is silent."""
    result = run(COMMAND, TIMEOUT)
    if result.rc == _MISSING:
        raise Unavailable("crm_mon cannot be run here: Pacemaker has to be asked whether the node is down")
    if result.rc:
        raise Failed(f"Pacemaker does not tell whether the node is down: {result.last_line()}")
    return parse(result.out)


def parse(text: str) -> Seen:
    """The :class:`Seen` in the XML of crm_mon. Raises :class:`Failed`."""
    try:
        root = ElementTree.fromstring(text)
    except ElementTree.ParseError as error:
        raise Failed(f"crm_mon printed no XML ({error})") from None
    dc = root.find("summary/current_dc")
    nodes = root.findall("nodes/node")
    resources = [
        (one.get("id", ""), node.get("name", ""), one.get("role", ""))
        for one in root.iter("resource")
        if _BROKER in one.get("resource_agent", "") and one.get("role") != "Stopped"
        for node in one.findall("node")
    ]
    ours = {one.get("id", "") for one in root.iter("resource") if one.get("resource_agent", "").endswith(_OURS)}
    return Seen(
        dc is not None and dc.get("present") == "true",
        dc is not None and dc.get("with_quorum") == "true",
        tuple(node.get("name", "") for node in nodes),
        _those(nodes, "online"),
        _those(nodes, "unclean"),
        tuple(resources),
        tuple(sorted({id_ for id_, _, _ in resources} & ours)),
    )


def _those(nodes: Sequence[ElementTree.Element], flag: str) -> frozenset[str]:
    return frozenset(node.get("name", "") for node in nodes if node.get(flag) == "true")
