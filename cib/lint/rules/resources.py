"""Rules about resources: their agents and parameters, and what was left on."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator

from quorate.agents.registry import BY_NAME
from quorate.cib.agent_metadata import QUORATE_PROVIDER, AgentParameter
from quorate.cib.duration import milliseconds
from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Hit, Subject, rule
from quorate.cib.lint.rules.operations import ADDRESSES
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import Primitive
from quorate.cib.query.values import boolean
from quorate.cib.yaml_source import suggest
from quorate.lib.ocf.params import problem_with

_DEPRECATED_AGENTS = {
    "ocf:heartbeat:IPaddr": "ocf:heartbeat:IPaddr2",
    "ocf:heartbeat:LVM": "ocf:heartbeat:LVM-activate",
    "ocf:heartbeat:clvm": "ocf:heartbeat:lvmlockd",
    "ocf:heartbeat:pingd": "ocf:pacemaker:ping",
    "ocf:pacemaker:pingd": "ocf:pacemaker:ping",
    "ocf:heartbeat:drbd": "ocf:linbit:drbd",
    "ocf:heartbeat:Evmsd": "ocf:heartbeat:LVM-activate",
    "ocf:heartbeat:EvmsSCC": "ocf:heartbeat:LVM-activate",
    "ocf:heartbeat:rkt": "ocf:heartbeat:podman",
    "ocf:heartbeat:ClusterMon": "an alert",
    "ocf:pacemaker:ClusterMon": "an alert",
    "ocf:heartbeat:AudibleAlarm": "an alert",
}
# What Pacemaker and its tools pass to any agent.
_ALWAYS = ("OCF_CHECK_LEVEL", "trace_ra", "trace_file", "trace_dir")


@rule(
    "resource-unmanaged",
    WARNING,
    "a resource is left alone",
    why="With is-managed=false, it is monitored and never recovered.",
    fix="set is-managed=true when the work is done",
)
def resource_unmanaged(subject: Subject) -> Iterator[Hit]:
    yield from _left(subject, "is-managed", False, "is not managed")


@rule(
    "resource-maintenance",
    WARNING,
    "a resource is in maintenance",
    why="It is neither monitored nor recovered.",
    fix="set maintenance=false when the work is done",
)
def resource_maintenance(subject: Subject) -> Iterator[Hit]:
    yield from _left(subject, "maintenance", True, "is in maintenance")


def _left(subject: Subject, name: str, wrong: bool, text: str) -> Iterator[Hit]:
    facts = subject.facts
    owners = [(container.id, container.own_meta) for container in facts.containers]
    owners += [(primitive.id, primitive.own_meta) for primitive in facts.primitives]
    for owner, meta in (*owners, ("every resource", facts.rsc_defaults)):
        pair = meta.get(name)
        if pair is not None and not pair.conditional and boolean(pair.value) is wrong:
            yield Hit(pair.element, f"{owner} {text}")


@rule(
    "resource-stopped",
    NOTE,
    "a resource is told to stay stopped",
    why="target-role=Stopped is often what is left of a manual stop.",
    fix="start it (crm resource start), or remove it",
)
def resource_stopped(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    owners = [(container.id, container.own_meta) for container in facts.containers]
    owners += [(primitive.id, primitive.own_meta) for primitive in facts.services]
    for owner, meta in owners:
        pair = meta.get("target-role")
        if pair is not None and pair.value.lower() == "stopped":
            yield Hit(pair.element, f"{owner} has target-role=Stopped")


@rule(
    "resource-never-promoted",
    WARNING,
    "a promotable resource is told not to be promoted",
    why="target-role=Unpromoted (Slave) keeps every instance unpromoted: often what is left of a manual demotion.",
    fix="remove target-role",
)
def resource_never_promoted(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    owners = [(container.id, container.own_meta) for container in facts.containers if container.promotable]
    owners += [
        (primitive.id, primitive.own_meta)
        for primitive in facts.services
        if any(facts.container_by_id[name].promotable for name in primitive.containers)
    ]
    for owner, meta in owners:
        pair = meta.get("target-role")
        if pair is not None and pair.value.lower() in ("slave", "unpromoted"):
            yield Hit(pair.element, f"{owner} has target-role={pair.value}")


@rule(
    "agent-unknown",
    ERROR,
    "an agent that does not exist",
    why="The resource fails on every node with 'not installed'.",
    fix="correct the name, or install the agent on every node",
)
def agent_unknown(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.services:
        if primitive.standard == "ocf" and primitive.provider == QUORATE_PROVIDER and primitive.type not in BY_NAME:
            yield Hit(
                primitive.element, f"{primitive.id}: there is no {primitive.agent}{suggest(primitive.type, BY_NAME)}"
            )


@rule(
    "agent-not-installed",
    NOTE,
    "an agent that is not installed here",
    why="Its parameters and timeouts cannot be checked. If this machine is a node, the resource cannot run on it.",
    fix="install the agent, or lint where it is installed",
)
def agent_not_installed(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.services:
        if (
            primitive.standard != "ocf"
            or primitive.provider == QUORATE_PROVIDER
            or primitive.agent == "ocf:pacemaker:remote"
        ):
            continue
        found = subject.agents.find(primitive.standard, primitive.provider, primitive.type)
        if found is None and subject.agents.provides(primitive.provider):
            yield Hit(primitive.element, f"{primitive.id}: {primitive.agent} is not installed here")


@rule(
    "agent-deprecated",
    WARNING,
    "an agent that has been replaced",
    why="It is no longer maintained, and is missing in newer releases.",
    fix="use the agent that replaces it",
)
def agent_deprecated(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.services:
        better = _DEPRECATED_AGENTS.get(primitive.agent)
        if better is not None:
            yield Hit(primitive.element, f"{primitive.id}: {primitive.agent} is replaced by {better}")


def _known(subject: Subject) -> Iterator[tuple[Primitive, dict[str, AgentParameter]]]:
    for primitive in subject.facts.services:
        metadata = subject.agents.find(primitive.standard, primitive.provider, primitive.type)
        if metadata is not None:
            yield primitive, dict(metadata.parameters)


@rule(
    "parameter-unknown",
    WARNING,
    "a parameter that the agent does not know",
    why="The agent never sees it: what was meant keeps its default.",
    fix="correct the name of the parameter",
)
def parameter_unknown(subject: Subject) -> Iterator[Hit]:
    for primitive, known in _known(subject):
        for name, pair in primitive.parameters.items():
            if name not in known and name not in _ALWAYS and not name.startswith(("CRM_", "OCF_")):
                text = f"{primitive.id}: {primitive.agent} has no parameter {name}{suggest(name, known)}"
                yield Hit(pair.element, text)


@rule(
    "parameter-missing",
    ERROR,
    "a required parameter is missing",
    why="The agent refuses to start without it.",
    fix="set the parameter",
)
def parameter_missing(subject: Subject) -> Iterator[Hit]:
    for primitive, known in _known(subject):
        for name, parameter in known.items():
            if parameter.required and name not in primitive.parameters and parameter.default is None:
                yield Hit(primitive.element, f"{primitive.id}: {primitive.agent} needs the parameter {name}")


@rule(
    "parameter-bad-value",
    ERROR,
    "a parameter with a value of the wrong kind",
    why="The agent refuses it, or takes it for something else.",
    fix="give it a value of the kind that the agent's metadata says",
)
def parameter_bad_value(subject: Subject) -> Iterator[Hit]:
    for primitive, known in _known(subject):
        agent = BY_NAME.get(primitive.type) if primitive.provider == QUORATE_PROVIDER else None
        declared = {each.name: each for each in agent.parameters} if agent else {}
        for name, pair in primitive.parameters.items():
            if name in declared:
                # OCF metadata cannot express ranges, so use the agent's own check.
                if pair.value not in ("", "#default") and (problem := problem_with(declared[name], pair.value)):
                    yield Hit(pair.element, f"{primitive.id}: {name} {problem}")
                continue
            parameter = known.get(name)
            wanted = _objection(parameter, pair.value) if parameter is not None else None
            if wanted is not None:
                yield Hit(pair.element, f"{primitive.id}: {name}={pair.value} must be {wanted}")


def _objection(parameter: AgentParameter, text: str) -> str | None:
    if parameter.type == "boolean" and boolean(text) is None:
        return "true or false"
    if parameter.type == "integer" and not re.fullmatch(r"\s*[+-]?\d+\s*", text):
        # Agents often call a time an integer.
        return None if milliseconds(text) is not None else "a whole number"
    if parameter.type == "select" and parameter.choices and text not in parameter.choices:
        return f"one of {', '.join(parameter.choices)}"
    return None


@rule(
    "parameter-deprecated",
    NOTE,
    "a parameter that has been given up",
    why="A later release of the agent will not know it.",
    fix="see the agent's metadata for what replaces it",
)
def parameter_deprecated(subject: Subject) -> Iterator[Hit]:
    for primitive, known in _known(subject):
        for name, pair in primitive.parameters.items():
            if name in known and known[name].deprecated:
                yield Hit(pair.element, f"{primitive.id}: {name} is deprecated")


@rule(
    "parameter-not-unique",
    WARNING,
    "two resources with the same unique parameters",
    why="They work on the same thing, a pid file or a device, and stop each other.",
    fix="give each its own value",
)
def parameter_not_unique(subject: Subject) -> Iterator[Hit]:
    seen: dict[tuple[str, ...], str] = {}
    for primitive, known in _known(subject):
        if primitive.type in ADDRESSES:
            continue
        groups: dict[str, list[str]] = {}
        for name, parameter in known.items():
            if parameter.unique:
                groups.setdefault(parameter.unique, []).append(name)
        for group, names in sorted(groups.items()):
            values = [value(primitive.parameters, name) for name in sorted(names)]
            if not all(values):
                continue
            key = (primitive.agent, group, *map(str, values))
            first = seen.setdefault(key, primitive.id)
            if first != primitive.id:
                shown = ", ".join(f"{name}={given}" for name, given in zip(sorted(names), values, strict=True))
                yield Hit(primitive.element, f"{primitive.id} has {shown}, as has {first}")


@rule(
    "address-twice",
    ERROR,
    "one address in two resources",
    why="Both can be up on different nodes: an address conflict. Stopping one takes the address from the other.",
    fix="give each its own address",
)
def address_twice(subject: Subject) -> Iterator[Hit]:
    seen: dict[str, str] = {}
    for primitive in subject.facts.services:
        given = value(primitive.parameters, "ip", "ipv6addr") if primitive.type in ADDRESSES else None
        if given is None or primitive.type == "IPsrcaddr":
            continue
        try:
            address = str(ipaddress.ip_address(given.partition("/")[0].strip()))
        except ValueError:
            continue
        first = seen.setdefault(address, primitive.id)
        if first != primitive.id:
            yield Hit(primitive.element, f"{primitive.id} has the address {address}, as has {first}")


@rule(
    "address-bad",
    ERROR,
    "an address that is none",
    why="The resource cannot start.",
    fix="write an IPv4 or IPv6 address, with cidr_netmask beside it",
)
def address_bad(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.services:
        pair = primitive.parameters.get("ip") if primitive.type in ADDRESSES else None
        if pair is None:
            continue
        try:
            ipaddress.ip_address(pair.value.strip())
        except ValueError:
            yield Hit(pair.element, f"{primitive.id}: {pair.value!r} is no address")


@rule(
    "remote-parameter-unknown",
    ERROR,
    "a remote node with a parameter that is none",
    why="Only server, port and reconnect_interval are known: with a misspelt server, the cluster looks for a host "
    "named "
    "like the resource.",
    fix="use server for the address",
)
def remote_parameter_unknown(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.services:
        if primitive.agent != "ocf:pacemaker:remote":
            continue
        for name, pair in primitive.parameters.items():
            if name not in ("server", "addr", "port", "reconnect_interval", *_ALWAYS):
                yield Hit(
                    pair.element, f"remote node {primitive.id}: there is no parameter {name}; the address is server"
                )


@rule(
    "remote-name-taken",
    ERROR,
    "a remote node with the name of another node",
    why="The cluster cannot tell the two apart: it fences, or refuses, the wrong one.",
    fix="give the remote resource (or remote-node) a name of its own",
)
def remote_name_taken(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    members = {node.name for node in facts.nodes if not node.remote and not _made_by_remote(subject, node.id)}
    for name, primitive in facts.remotes.items():
        if name in members:
            yield Hit(primitive.element, f"remote node {name} has the name of a member of the cluster")
        elif name in facts.resource_ids and primitive.id != name:
            yield Hit(primitive.element, f"guest node {name} has the id of a resource")


def _made_by_remote(subject: Subject, identifier: str) -> bool:
    # Pacemaker gives the nodes of remote resources their names as ids.
    return identifier in subject.facts.remotes


@rule(
    "migration-agent-cannot",
    WARNING,
    "live migration of an agent that cannot",
    why="With allow-migrate=true the move is tried with migrate_to, fails, and the resource is stopped and started.",
    fix="remove allow-migrate",
)
def migration_agent_cannot(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.services:
        pair = primitive.own_meta.get("allow-migrate")
        metadata = subject.agents.find(primitive.standard, primitive.provider, primitive.type)
        if pair is not None and boolean(pair.value) is True and metadata is not None and not metadata.has("migrate_to"):
            yield Hit(pair.element, f"{primitive.id} has allow-migrate=true, {primitive.agent} has no migrate_to")


RULES = (
    resource_unmanaged,
    resource_maintenance,
    resource_stopped,
    resource_never_promoted,
    agent_unknown,
    agent_not_installed,
    agent_deprecated,
    parameter_unknown,
    parameter_missing,
    parameter_bad_value,
    parameter_deprecated,
    parameter_not_unique,
    address_twice,
    address_bad,
    remote_parameter_unknown,
    remote_name_taken,
    migration_agent_cannot,
)
