"""Which parameters an agent can change while it runs, from its metadata."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from lxml import etree

from quorate.agents.registry import BY_NAME
from quorate.cib.agent_metadata import valid_agent_name
from quorate.cib.canonical.normalize import Meaning
from quorate.cib.plan.cluster import Cluster
from quorate.cib.plan.diff import Change
from quorate.cib.topology.build import PROVIDER
from quorate.lib.errors import Problem

CAN_RELOAD = "the agent can reload it"
"""The note at such a parameter."""
Reloadable = Callable[[str], frozenset[str] | None]
"""From an agent (``ocf:heartbeat:IPaddr2``) to the parameters that it can reload; None when nobody knows."""


def declared(agent: str) -> frozenset[str] | None:
    """For our own agents, from their declarations."""
    standard, _, rest = agent.partition(":")
    provider, _, name = rest.partition(":")
    if standard != "ocf" or provider != PROVIDER or name not in BY_NAME:
        return None
    known = BY_NAME[name]
    if all(action.name != "reload-agent" for action in known.actions):
        return frozenset()
    return frozenset(parameter.name for parameter in known.parameters if parameter.reloadable)


def read_reloadable_parameters(cluster: Cluster) -> Reloadable:
    """For every agent that is installed on the node of *cluster* that answers; ours are known without asking."""
    asked: dict[str, frozenset[str] | None] = {}

    def reloadable(agent: str) -> frozenset[str] | None:
        if agent not in asked:
            known = declared(agent)
            asked[agent] = _ask(cluster, agent) if known is None else known
        return asked[agent]

    return reloadable


def parse_metadata(xml: str) -> frozenset[str]:
    """The reloadable parameters in an agent's metadata; none without the action reload-agent. Raises Problem."""
    try:
        root = etree.fromstring(xml.encode(), etree.XMLParser(resolve_entities=False, no_network=True))
    except etree.XMLSyntaxError as error:
        raise Problem(f"not well-formed metadata: {error.msg}") from None
    if not any(action.get("name") == "reload-agent" for action in root.iterfind("actions/action")):
        return frozenset()
    found = root.iterfind("parameters/parameter")
    return frozenset(each.get("name", "") for each in found if each.get("reloadable") in ("1", "true"))


def annotated(changes: Iterable[Change], old: Meaning, new: Meaning, reloadable: Reloadable) -> tuple[Change, ...]:
    """*changes*, with a note at each changed parameter that says whether its agent can reload it."""
    return tuple(_annotate(change, old.facts, new.facts, reloadable) for change in changes)


def _annotate(
    change: Change, old: Mapping[tuple[str, ...], str], new: Mapping[tuple[str, ...], str], reloadable: Reloadable
) -> Change:
    place = ("resource", change.subject)
    if change.kind != "parameter" or change.note or old.get(place) != new.get(place):
        return change
    agent = new.get(place, "")
    if agent.startswith("stonith:"):
        return change
    known = reloadable(agent)
    if known is None:
        return change
    name = change.name.split(" ", maxsplit=1)[0]
    return replace(change, note=CAN_RELOAD if name in known else "needs a restart of the resource")


def _ask(cluster: Cluster, agent: str) -> frozenset[str] | None:
    if agent.count(":") != 2 or not agent.startswith("ocf:") or not all(map(valid_agent_name, agent.split(":"))):
        return None
    ran = cluster.run(["crm_resource", "--show-metadata", agent], timeout=30)
    if ran.rc != 0:
        return None
    try:
        return parse_metadata(ran.out[ran.out.find("<") :])
    except Problem:
        return None
