"""Read the ``services`` section of a topology and validate it against the agents' declarations."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from quorate.cib.formats import duration, secret
from quorate.cib.formats.yaml_source import Entry, suggest
from quorate.cib.generate.model import GeneratedOperation, OrderKind, Pairs
from quorate.cib.pacemaker import options
from quorate.cib.topology import order
from quorate.cib.topology.declaration import read_agent
from quorate.cib.topology.model import SENTINEL, Service, in_registry_order
from quorate.cib.topology.names import identifier, plain_value
from quorate.cib.topology.placement import Nodes, allowed_nodes, read_placement
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import Action, Parameter
from quorate.lib.ocf.params import parse_time, problem_with

ORDERINGS = {"optional": OrderKind.OPTIONAL, "mandatory": OrderKind.MANDATORY}

# Agent actions that are not configured as resource operations.
_NOT_OPERATIONS = ("meta-data", "validate-all")


def read_services(entry: Entry, nodes: Nodes, ordering: OrderKind, defaults: Collection[str]) -> tuple[Service, ...]:
    """Return the services in the order of the agent registry, and then the declared ones.

    *ordering* is the default kind of order constraint. *defaults* are the names set in ``cluster.resource-defaults``.
    """
    items = entry.mapping()
    agents = {name: read_agent(name, item) for name, item in items.items()}
    for name, item in items.items():
        for key in item.items:
            if name == SENTINEL and key in ("after", "ordering"):
                raise item.items[key].place.problem(f"is not allowed for {SENTINEL}, which starts independently")
    after = _start_order(items, agents)
    return tuple(
        _read_service(agents[name], items[name], nodes=nodes, ordering=ordering, after=after[name], defaults=defaults)
        for name in in_registry_order(items)
    )


def read_ordering(entry: Entry) -> OrderKind:
    """Read ``optional`` or ``mandatory`` and return it as the ``kind`` of an order constraint."""
    text = entry.scalar("optional or mandatory")
    if text not in ORDERINGS:
        raise entry.type_error("optional or mandatory")
    return ORDERINGS[text]


def _read_service(
    agent: type[Agent],
    entry: Entry,
    *,
    nodes: Nodes,
    ordering: OrderKind,
    after: tuple[str, ...],
    defaults: Collection[str],
) -> Service:
    items = entry.mapping()
    notify = any(action.name == "notify" for action in agent.actions)
    placement = read_placement(items, nodes)
    primitive_id = identifier(items["id"]) if "id" in items else agent.name
    return Service(
        name=agent.name,
        agent=agent,
        id=primitive_id,
        clone_id=identifier(items["clone_id"]) if "clone_id" in items else f"{primitive_id}-clone",
        parameters=read_parameters(agent, entry, items.get("parameters"), allowed_nodes(placement, nodes)),
        operations=read_operations(agent, items.get("operations"), with_sentinel=False),
        sentinel_operations=read_operations(agent, items.get("operations"), with_sentinel=True),
        meta=_read_meta(agent, items.get("meta"), defaults),
        after=after,
        ordering=read_ordering(items["ordering"]) if "ordering" in items else ordering,
        notify=notify,
        placement=placement,
    )


def read_parameters(agent: type[Agent], service: Entry, entry: Entry | None, nodes: Nodes) -> Pairs:
    """Return the parameters in *entry*, and ``peers`` from *nodes*.

    Raises Problem. A missing parameter is reported at *service*.
    """
    declared = {parameter.name: parameter for parameter in agent.parameters}
    given = entry.mapping() if entry else {}
    for key, item in given.items():
        refusal = secret.refusal_reason(key, item.text)
        if refusal:
            raise item.place.problem(refusal)
        if key not in declared:
            raise item.place.problem(f"{agent.name} has no parameter {key!r}{suggest(key, declared)}")
    implied = agent.resource_parameters()
    pairs = []
    for parameter in agent.parameters:
        if parameter.name in given:
            pairs.append((parameter.name, read_value(parameter, given[parameter.name])))
        elif parameter.name in implied:
            pairs.append((parameter.name, implied[parameter.name]))
        elif parameter.fill == "peers":
            pairs.append((parameter.name, " ".join(f"{node.name}={node.address}" for node in nodes)))
        elif parameter.fill == "true":
            pairs.append((parameter.name, "true"))
        elif parameter.required:
            place = entry.place if entry else service.place
            raise place.problem(f"the required parameter {parameter.name!r} of {agent.name} is missing")
    return tuple(pairs)


def read_value(parameter: Parameter, entry: Entry) -> str:
    """Return *entry* as a value of *parameter*. Raises Problem if it has the wrong type or is out of range."""
    text = plain_value(entry)
    if parameter.type == "boolean":
        return options.FLAG.check(entry)
    if parameter.type == "select":
        if text not in parameter.choices:
            raise entry.place.problem(f"{text!r} is not one of {', '.join(parameter.choices)}")
    elif parameter.type == "integer":
        if re.fullmatch(r"-?\d{1,12}", text) is None:
            raise entry.type_error("an integer")
        _check_range(parameter, entry, int(text) * 1000, text)
    elif parameter.type == "time":
        value = duration.milliseconds(text)
        # The agent parses this value, and accepts fewer duration formats than Pacemaker.
        if value is None or not _agent_accepts_duration(text):
            raise entry.type_error("a duration such as 10s, 500ms or 2m")
        _check_range(parameter, entry, value, text)
    elif problem := problem_with(parameter, text):
        raise entry.place.problem(problem)
    return text


def _agent_accepts_duration(text: str) -> bool:
    try:
        parse_time(text)
    except ValueError:
        return False
    return True


def _check_range(parameter: Parameter, entry: Entry, thousandths: int, text: str) -> None:
    unit = " seconds" if parameter.type == "time" else ""
    if parameter.minimum is not None and thousandths < parameter.minimum * 1000:
        raise entry.place.problem(f"{text} is too small: the minimum is {parameter.minimum}{unit}")
    if parameter.maximum is not None and thousandths > parameter.maximum * 1000:
        raise entry.place.problem(f"{text} is too large: the maximum is {parameter.maximum}{unit}")


def _operation_key(action: Action) -> str:
    """Return the action's key under ``operations``: ``monitor`` for depth 0, ``monitor-10`` for depth 10."""
    return f"{action.name}-{action.depth}" if action.depth else action.name


def read_operations(agent: type[Agent], entry: Entry | None, *, with_sentinel: bool) -> tuple[GeneratedOperation, ...]:
    """Return the operations that *agent* declares, with the overrides in *entry*. Raises Problem."""
    actions = {_operation_key(action): action for action in agent.actions if action.name not in _NOT_OPERATIONS}
    given = entry.mapping(actions, f"{agent.name} operation") if entry else {}
    intervals = {key: _read_interval(action, given.get(key)) for key, action in actions.items()}
    operations = []
    seen: dict[tuple[str, str], str] = {}
    for key, action in actions.items():
        interval = intervals[key]
        if interval is None:
            interval = (action.interval or 0) * 1000
            sentinel_interval = (action.watched_interval or 0) * 1000
            # Keep the normal interval if the longer interval for the sentinel collides with an interval set in the
            # file, so that adding the sentinel never makes a topology invalid.
            if with_sentinel and sentinel_interval not in (
                intervals[k] for k, other in actions.items() if other.name == action.name
            ):
                interval = sentinel_interval
        operation = _read_operation(agent, action, given.get(key), interval)
        clash = seen.setdefault((operation.name, operation.interval), key)
        if clash != key:
            place = (given.get(key) or given[clash]).place
            raise place.problem(
                f"{key} and {clash} have the same interval ({operation.interval}); Pacemaker requires different "
                "intervals"
            )
        operations.append(operation)
    return tuple(operations)


def _read_interval(action: Action, entry: Entry | None) -> int | None:
    """Return the configured interval in milliseconds, or None if it is not set."""
    allowed = (*options.OPERATION, "interval") if action.name == "monitor" else tuple(options.OPERATION)
    given = entry.mapping(allowed, f"{action.name} operation attribute") if entry else {}
    if "interval" not in given:
        return None
    interval = duration.milliseconds(options.TIME.check(given["interval"])) or 0
    if interval < 1000:
        raise given["interval"].place.problem("the interval of a monitor must be at least 1s")
    return interval


def _read_operation(agent: type[Agent], action: Action, entry: Entry | None, interval: int) -> GeneratedOperation:
    given = entry.mapping() if entry else {}
    timeout = action.timeout * 1000
    if "timeout" in given:
        timeout = duration.milliseconds(options.TIME.check(given["timeout"])) or 0
        if timeout < action.timeout * 1000:
            raise given["timeout"].place.problem(
                f"{given['timeout'].text} is shorter than the {action.timeout}s that {agent.name} advises "
                f"for {_operation_key(action)}"
            )
    attributes = {"on-fail": action.on_fail} if action.on_fail else {}
    for key, item in given.items():
        if key not in ("interval", "timeout"):
            attributes[key] = options.OPERATION[key].check(item)
    return GeneratedOperation(
        name=action.name,
        interval=duration.canonical(interval),
        timeout=duration.canonical(timeout),
        attributes=tuple(sorted(attributes.items())),
        parameters=(("OCF_CHECK_LEVEL", str(action.depth)),) if action.depth else (),
    )


def _read_meta(agent: type[Agent], entry: Entry | None, defaults: Collection[str]) -> Pairs:
    # Precedence: the service's meta, cluster.resource-defaults, the agent's declaration, Quorate's defaults.
    advised = {key: value for key, value in agent.meta if key not in defaults}
    return options.merge(advised, options.read_options(entry, options.SERVICE_META))


def _start_order(items: dict[str, Entry], agents: Mapping[str, type[Agent]]) -> dict[str, tuple[str, ...]]:
    """Map each service to the services it starts after, from its ``after`` key or its agent's declaration."""
    explicit = {
        name: _read_after(name, item.items["after"], items) for name, item in items.items() if "after" in item.items
    }
    edges = {**order.DEFAULT, **{name: agent.starts_after for name, agent in agents.items()}, **explicit}
    cycle = order.find_cycle(edges)
    if cycle:
        place = items[next(name for name in cycle if name in explicit)].items["after"].place
        raise place.problem(f"the start order is circular: {' after '.join((*cycle, cycle[0]))}")
    return {name: in_registry_order(order.nearest_predecessors(edges, name, items)) for name in items}


def _read_after(name: str, entry: Entry, present: Collection[str]) -> tuple[str, ...]:
    predecessors: list[str] = []
    for item in entry.sequence("a list of services"):
        other = item.string("the name of a service")
        if other == SENTINEL:
            raise item.place.problem(f"services cannot depend on {SENTINEL}, which only reports failures")
        if other == name:
            raise item.place.problem(f"{name} cannot start after itself")
        if other not in present:
            raise item.place.problem(f"the topology has no service {other!r}{suggest(other, present)}")
        if other in predecessors:
            raise item.place.problem(f"{other!r} is listed twice")
        predecessors.append(other)
    return in_registry_order(predecessors)
