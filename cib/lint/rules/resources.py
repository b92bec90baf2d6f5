"""Rules about resource agents, parameters and meta attributes left over from maintenance."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator

from quorate.agents.registry import BY_NAME
from quorate.cib.formats.duration import milliseconds
from quorate.cib.formats.yaml_source import suggest
from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Context, Violation, rule
from quorate.cib.lint.rules.operations import ADDRESS_AGENTS
from quorate.cib.pacemaker.agent_metadata import QUORATE_PROVIDER, AgentParameter
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import Primitive
from quorate.cib.query.values import boolean
from quorate.lib.ocf.params import problem_with

# Parameters that Pacemaker and its tools can pass to any agent.
_GENERIC_PARAMETERS = ("OCF_CHECK_LEVEL", "trace_ra", "trace_file", "trace_dir")


@rule(
    "resource-unmanaged",
    WARNING,
    "a resource is unmanaged",
    why="With is-managed=false, the resource is monitored but never recovered.",
    fix="set is-managed=true when maintenance is complete",
)
def resource_unmanaged(context: Context) -> Iterator[Violation]:
    yield from _find_meta_flag(context, "is-managed", bad_value=False, text="is not managed")


@rule(
    "resource-maintenance",
    WARNING,
    "a resource is in maintenance mode",
    why="The resource is neither monitored nor recovered.",
    fix="set maintenance=false when maintenance is complete",
)
def resource_maintenance(context: Context) -> Iterator[Violation]:
    yield from _find_meta_flag(context, "maintenance", bad_value=True, text="is in maintenance")


def _find_meta_flag(context: Context, name: str, bad_value: bool, text: str) -> Iterator[Violation]:
    cib = context.cib
    owners = [(container.id, container.own_meta) for container in cib.containers]
    owners += [(primitive.id, primitive.own_meta) for primitive in cib.primitives]
    for owner, meta in (*owners, ("every resource", cib.rsc_defaults)):
        pair = meta.get(name)
        if pair is not None and not pair.conditional and boolean(pair.value) is bad_value:
            yield Violation(pair.element, f"{owner} {text}")


@rule(
    "resource-never-promoted",
    WARNING,
    "target-role prevents promotion",
    why="target-role=Unpromoted (Slave) keeps every instance unpromoted. It is often left over from a manual demotion.",
    fix="remove target-role",
)
def resource_never_promoted(context: Context) -> Iterator[Violation]:
    cib = context.cib
    owners = [(container.id, container.own_meta) for container in cib.containers if container.promotable]
    owners += [
        (primitive.id, primitive.own_meta)
        for primitive in cib.services
        if any(cib.container_by_id[name].promotable for name in primitive.containers)
    ]
    for owner, meta in owners:
        pair = meta.get("target-role")
        if pair is not None and pair.value.lower() in ("slave", "unpromoted"):
            yield Violation(pair.element, f"{owner} has target-role={pair.value}")


@rule(
    "agent-unknown",
    ERROR,
    "an ocf:quorate agent does not exist",
    why="The resource fails on every node with 'not installed'.",
    fix="correct the name, or install the agent on every node",
)
def agent_unknown(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.services:
        if primitive.standard == "ocf" and primitive.provider == QUORATE_PROVIDER and primitive.type not in BY_NAME:
            yield Violation(
                primitive.element, f"{primitive.id}: unknown agent {primitive.agent}{suggest(primitive.type, BY_NAME)}"
            )


@rule(
    "agent-not-installed",
    NOTE,
    "an agent is not installed on this machine",
    why="Its parameters and timeouts cannot be checked. If this machine is a node, the resource cannot run on it.",
    fix="install the agent, or run lint on a machine that has it",
)
def agent_not_installed(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.services:
        if (
            primitive.standard != "ocf"
            or primitive.provider == QUORATE_PROVIDER
            or primitive.agent == "ocf:pacemaker:remote"
        ):
            continue
        metadata = context.agents.find(primitive.standard, primitive.provider, primitive.type)
        if metadata is None and context.agents.provides(primitive.provider):
            yield Violation(primitive.element, f"{primitive.id}: {primitive.agent} is not installed on this machine")


def _with_agent_parameters(context: Context) -> Iterator[tuple[Primitive, dict[str, AgentParameter]]]:
    for primitive in context.cib.services:
        metadata = context.agents.find(primitive.standard, primitive.provider, primitive.type)
        if metadata is not None:
            yield primitive, dict(metadata.parameters)


@rule(
    "parameter-unknown",
    WARNING,
    "a parameter is not in the agent's metadata",
    why="The agent ignores it. If the name is misspelled, the intended parameter keeps its default.",
    fix="correct the name of the parameter",
)
def parameter_unknown(context: Context) -> Iterator[Violation]:
    for primitive, known in _with_agent_parameters(context):
        for name, pair in primitive.parameters.items():
            if name not in known and name not in _GENERIC_PARAMETERS and not name.startswith(("CRM_", "OCF_")):
                text = f"{primitive.id}: {primitive.agent} has no parameter {name}{suggest(name, known)}"
                yield Violation(pair.element, text)


@rule(
    "parameter-missing",
    ERROR,
    "a required parameter is missing",
    why="The resource cannot start without the parameter.",
    fix="set the parameter",
)
def parameter_missing(context: Context) -> Iterator[Violation]:
    for primitive, known in _with_agent_parameters(context):
        for name, parameter in known.items():
            if parameter.required and name not in primitive.parameters and parameter.default is None:
                yield Violation(primitive.element, f"{primitive.id}: {primitive.agent} needs the parameter {name}")


@rule(
    "parameter-bad-value",
    ERROR,
    "a parameter has an invalid value",
    why="The agent rejects or misinterprets the value.",
    fix="use a value that the agent's metadata allows",
)
def parameter_bad_value(context: Context) -> Iterator[Violation]:
    for primitive, known in _with_agent_parameters(context):
        agent = BY_NAME.get(primitive.type) if primitive.provider == QUORATE_PROVIDER else None
        declared = {candidate.name: candidate for candidate in agent.parameters} if agent else {}
        for name, pair in primitive.parameters.items():
            if name in declared:
                # OCF metadata cannot express ranges, so use the agent's own check.
                if pair.value not in ("", "#default") and (problem := problem_with(declared[name], pair.value)):
                    yield Violation(pair.element, f"{primitive.id}: {name} {problem}")
                continue
            parameter = known.get(name)
            expected = _violated_type(parameter, pair.value) if parameter is not None else None
            if expected is not None:
                yield Violation(pair.element, f"{primitive.id}: {name}={pair.value} must be {expected}")


def _violated_type(parameter: AgentParameter, text: str) -> str | None:
    if parameter.type == "boolean" and boolean(text) is None:
        return "true or false"
    if parameter.type == "integer" and not re.fullmatch(r"\s*[+-]?\d+\s*", text):
        # Many agents declare durations as integers.
        return None if milliseconds(text) is not None else "an integer"
    if parameter.type == "select" and parameter.choices and text not in parameter.choices:
        return f"one of {', '.join(parameter.choices)}"
    return None


@rule(
    "parameter-not-unique",
    NOTE,
    "two resources share the value of a unique parameter",
    why="They manage the same object, such as a PID file or device, and can stop each other.",
    fix="use a different value for each resource",
)
def parameter_not_unique(context: Context) -> Iterator[Violation]:
    seen: dict[tuple[str, ...], str] = {}
    for primitive, known in _with_agent_parameters(context):
        if primitive.type in ADDRESS_AGENTS:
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
                settings = ", ".join(
                    f"{name}={configured}" for name, configured in zip(sorted(names), values, strict=True)
                )
                yield Violation(primitive.element, f"{primitive.id} and {first} both have {settings}")


@rule(
    "address-twice",
    ERROR,
    "two resources use the same IP address",
    why="On different nodes they cause an address conflict. On the same node, stopping one removes the address of the "
    "other.",
    fix="use a different address for each resource",
)
def address_twice(context: Context) -> Iterator[Violation]:
    seen: dict[str, str] = {}
    for primitive in context.cib.services:
        configured = value(primitive.parameters, "ip", "ipv6addr") if primitive.type in ADDRESS_AGENTS else None
        if configured is None or primitive.type == "IPsrcaddr":
            continue
        try:
            address = str(ipaddress.ip_address(configured.partition("/")[0].strip()))
        except ValueError:
            continue
        first = seen.setdefault(address, primitive.id)
        if first != primitive.id:
            yield Violation(primitive.element, f"{primitive.id} and {first} both use the address {address}")


@rule(
    "address-bad",
    ERROR,
    "an IP address is invalid",
    why="The resource cannot start.",
    fix="set ip to a plain IPv4 or IPv6 address, and put the prefix length in cidr_netmask",
)
def address_bad(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.services:
        pair = primitive.parameters.get("ip") if primitive.type in ADDRESS_AGENTS else None
        if pair is None:
            continue
        try:
            ipaddress.ip_address(pair.value.strip())
        except ValueError:
            yield Violation(pair.element, f"{primitive.id}: {pair.value!r} is not a valid IP address")


@rule(
    "remote-parameter-unknown",
    ERROR,
    "a remote node has an unknown parameter",
    why="ocf:pacemaker:remote supports server, port and reconnect_interval. If server is misspelled, the cluster uses "
    "the resource id as the host name.",
    fix="use only server (the address), port and reconnect_interval",
)
def remote_parameter_unknown(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.services:
        if primitive.agent != "ocf:pacemaker:remote":
            continue
        for name, pair in primitive.parameters.items():
            if name not in ("server", "addr", "port", "reconnect_interval", *_GENERIC_PARAMETERS):
                yield Violation(pair.element, f"remote node {primitive.id}: unknown parameter {name}")


@rule(
    "remote-name-taken",
    ERROR,
    "the name of a remote or guest node is already in use",
    why="The cluster cannot distinguish the two, and may reject or fence the wrong one.",
    fix="use a unique resource id or remote-node name",
)
def remote_name_taken(context: Context) -> Iterator[Violation]:
    cib = context.cib
    # Pacemaker uses a remote node's name as the id of its node entry.
    members = {node.name for node in cib.nodes if not node.remote and node.id not in cib.remotes}
    for name, primitive in cib.remotes.items():
        if name in members:
            yield Violation(primitive.element, f"remote node {name} has the same name as a cluster node")
        elif name in cib.resource_ids and primitive.id != name:
            yield Violation(primitive.element, f"guest node {name} has the id of a resource")


RULES = (
    resource_unmanaged,
    resource_maintenance,
    resource_never_promoted,
    agent_unknown,
    agent_not_installed,
    parameter_unknown,
    parameter_missing,
    parameter_bad_value,
    parameter_not_unique,
    address_twice,
    address_bad,
    remote_parameter_unknown,
    remote_name_taken,
)
