"""Determine from agent metadata which parameter changes need only a reload instead of a restart."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import cache

from quorate.cib.canonical.key import Section, SettingKey, SettingKind
from quorate.cib.canonical.normalize import CanonicalConfig
from quorate.cib.pacemaker.agent_metadata import BuiltinCatalogue, parse_metadata_output, valid_agent_name
from quorate.cib.plan.diff import Change
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.errors import Unavailable

Reloadable = Callable[[str], frozenset[str] | None]
"""Maps an agent (``ocf:heartbeat:IPaddr2``) to its reloadable parameters, or to None if its metadata is unavailable."""


@cache
def builtin_reloadable_parameters(agent: str) -> frozenset[str] | None:
    """Return the reloadable parameters of an ``ocf:quorate`` agent, or None for any other agent."""
    parts = agent.split(":")
    metadata = BuiltinCatalogue().find(*parts) if len(parts) == 3 else None
    return None if metadata is None else metadata.reloadable_parameters


def read_reloadable_parameters(cluster: Gateway) -> Reloadable:
    """Return a cached lookup that also covers other OCF agents, by querying their metadata on a node of *cluster*."""

    @cache
    def reloadable(agent: str) -> frozenset[str] | None:
        builtin = builtin_reloadable_parameters(agent)
        return _query_reloadable(cluster, agent) if builtin is None else builtin

    return reloadable


def annotate_reloadable(
    changes: Iterable[Change], old: CanonicalConfig, new: CanonicalConfig, reloadable: Reloadable
) -> tuple[Change, ...]:
    """Set ``reloadable`` and ``note`` on each parameter change for which agent metadata is available."""
    return tuple(_annotate(change, old, new, reloadable) for change in changes)


def _annotate(change: Change, old: CanonicalConfig, new: CanonicalConfig, reloadable: Reloadable) -> Change:
    key = SettingKey(Section.RESOURCE, change.subject)
    if change.kind != SettingKind.PARAMETER or change.note or old.settings.get(key) != new.settings.get(key):
        return change
    agent = new.settings.get(key, "")
    parameters = None if agent.startswith("stonith:") else reloadable(agent)
    if parameters is None:
        return change
    if change.name.split(" ", maxsplit=1)[0] in parameters:
        return replace(change, reloadable=True, note="the agent can reload it")
    return replace(change, note="needs a restart of the resource")


def _query_reloadable(cluster: Gateway, agent: str) -> frozenset[str] | None:
    if agent.count(":") != 2 or not agent.startswith("ocf:") or not all(map(valid_agent_name, agent.split(":"))):
        return None
    try:
        result = cluster.run(["crm_resource", "--show-metadata", agent], timeout=30)
    except Unreachable as error:
        raise Unavailable(f"cannot read the metadata of {agent}: {error}") from None
    if result.rc != 0:
        return None
    metadata = parse_metadata_output(result.out[result.out.find("<") :].encode())
    return None if metadata is None else metadata.reloadable_parameters
