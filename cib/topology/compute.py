"""Read the ``compute`` section of a topology: settings that the agents in ``agents/compute`` keep on hypervisors."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace

from quorate.agents.compute import values
from quorate.agents.compute.metadata_redirect import MetadataRedirect
from quorate.agents.compute.ovs_redirect import OvsRedirect
from quorate.agents.compute.setting import MONITOR_INTERVAL, HostSetting
from quorate.agents.compute.sriov_vfs import SriovVfs
from quorate.cib.formats import duration
from quorate.cib.formats.yaml_source import Entry
from quorate.cib.generate.model import GeneratedOperation, GeneratedPrimitive, OrderKind, Pairs
from quorate.cib.pacemaker import options
from quorate.cib.pacemaker.agent_metadata import QUORATE_PROVIDER
from quorate.cib.topology import compute_keys as keys
from quorate.cib.topology.model import Compute, ComputeSetting, Passthrough, Placement, Remote, Resource
from quorate.cib.topology.names import node_name, parameter_name, plain_value
from quorate.cib.topology.nodes import MAX_REMOTES, expand, read_roles
from quorate.cib.topology.placement import REMOTES, Nodes, allowed_nodes, read_placement
from quorate.cib.topology.services import read_value

_MAX_NAME_LENGTH = 64
_MLX4_MAX_VFS = 126
"""MLX4_MAX_NUM_VF in the kernel. With more, the driver rejects the card."""


def read_compute(entry: Entry, cluster: Nodes) -> tuple[Compute, tuple[Resource, ...]]:
    """Return the section, and its clones if Pacemaker manages it. *cluster* is the cluster and remote nodes.

    Raises:
        Problem: A value is invalid, or two settings conflict on a host.
    """
    items = keys.COMPUTE.read(entry)
    pacemaker = "manager" in items and keys.MANAGER.check(items["manager"]) == "pacemaker"
    if pacemaker and "hosts" in items:
        raise items["hosts"].place.problem("Pacemaker manages only its own nodes; list these under 'remotes'")
    nodes = _read_hosts(items["hosts"]) if "hosts" in items else cluster
    default = read_placement(items, nodes) if "on" in items else Placement((REMOTES,))
    if not allowed_nodes(default, nodes):
        raise entry.place.problem("names no hypervisors: add 'hosts' or 'remotes', or select nodes with 'on'")
    interval = _read_interval(items["interval"]) if "interval" in items else MONITOR_INTERVAL * 1000
    settings: list[ComputeSetting] = []
    for agent, name, item in _entries(items):
        setting = _read_setting(agent, name, item, nodes, default)
        for other in settings:
            shared = min(setting.hosts & other.hosts, default="")
            if shared and (conflict := _conflict(setting, other)):
                raise item.place.problem(f"conflicts with {other.id} on {shared}: {conflict}")
        settings.append(setting)
    compute = Compute(tuple(settings), pacemaker, interval)
    return compute, tuple(_clone(setting, interval) for setting in settings if pacemaker)


def _read_hosts(entry: Entry) -> Nodes:
    """Return hosts outside the cluster. They are modelled as remote nodes, so that ``on`` selects among them."""
    hosts: dict[str, Remote] = {}
    for element in _elements(entry):
        items = keys.HOST.read(element) if element.kind == "map" else {"name": element}
        roles = read_roles(items)
        for name in expand(items["name"]):
            if node_name(replace(items["name"], text=name)) in hosts:
                raise items["name"].place.problem(f"duplicate host {name!r}")
            hosts[name] = Remote(name, "", roles)
        if len(hosts) > MAX_REMOTES:
            raise element.place.problem(f"exceeds the limit of {MAX_REMOTES} hosts")
    return tuple(hosts.values())


def _read_interval(entry: Entry) -> int:
    interval = duration.milliseconds(options.TIME.check(entry)) or 0
    if interval < 1000:
        raise entry.place.problem("the interval of a monitor must be at least 1s")
    return interval


def _entries(items: dict[str, Entry]) -> Iterator[tuple[type[HostSetting], str, Entry]]:
    """Yield the agent, name and entry of each setting. A host has at most one metadata redirect, which has no name."""
    if MetadataRedirect.name in items:
        yield MetadataRedirect, "", items[MetadataRedirect.name]
    for agent in (OvsRedirect, SriovVfs):
        for name, item in sorted(items[agent.name].mapping().items()) if agent.name in items else ():
            if len(parameter_name(item, name)) > _MAX_NAME_LENGTH:
                raise item.place.problem(f"the name is longer than {_MAX_NAME_LENGTH} characters")
            yield agent, name, item


def _read_setting(
    agent: type[HostSetting], name: str, entry: Entry, nodes: Nodes, default: Placement
) -> ComputeSetting:
    items = keys.SETTINGS[agent.name].read(entry)
    placement = read_placement(items, nodes) if "on" in items else default
    parameters = {}
    for parameter in (declared for declared in agent.parameters if declared.name in items):
        item = items[parameter.name]
        if check := agent.syntax.get(parameter.name):
            elements = _elements(item) if parameter.name in agent.lists else (item,)
            parameters[parameter.name] = " ".join(sorted({_checked(check, element) for element in elements}))
        else:
            parameters[parameter.name] = read_value(parameter, item)
    if "mlx4-ports" in items and int(parameters["count"]) > _MLX4_MAX_VFS:
        raise items["count"].place.problem(f"mlx4_core supports at most {_MLX4_MAX_VFS} VFs")
    return ComputeSetting(
        agent=agent,
        id=f"{agent.name}-{name}" if name else agent.name,
        parameters=tuple(parameters.items()),
        placement=placement,
        hosts=frozenset(node.name for node in allowed_nodes(placement, nodes)),
        routers=_read_routers(items["routers"]) if "routers" in items else (),
        passthrough=_read_passthrough(name, items["nova"], int(parameters["count"])) if "nova" in items else None,
        mlx4_ports=_read_mlx4_ports(items["mlx4-ports"]) if "mlx4-ports" in items else (),
    )


def _elements(entry: Entry) -> tuple[Entry, ...]:
    if not entry.sequence():
        raise entry.place.problem("must not be empty")
    return entry.elements


def _checked(check: Callable[[str], str], entry: Entry) -> str:
    try:
        return check(plain_value(entry))
    except ValueError as error:
        raise entry.place.problem(str(error)) from None


def _read_routers(entry: Entry) -> Pairs:
    routers = sorted(entry.mapping().items())
    return tuple((_label(item, tag), _checked(values.ipv4_address, item)) for tag, item in routers)


def _label(entry: Entry, key: str) -> str:
    return keys.LABEL.check(Entry(entry.place, "str", text=key))


def _read_passthrough(alias: str, entry: Entry, count: int) -> Passthrough:
    items = keys.NOVA.read(entry)
    flavors = []
    for flavor, item in sorted(items["flavors"].mapping().items()) if "flavors" in items else ():
        wanted = int(options.COUNT.check(item))
        if not 0 < wanted <= count:
            raise item.place.problem(f"an instance can have 1 to {count} of these VFs, not {wanted}")
        flavors.append((_label(item, flavor), wanted))
    vendor, product = (keys.PCI_ID.check(items[key]).lower() for key in ("vendor_id", "product_id"))
    network = keys.LABEL.check(items["physical_network"]) if "physical_network" in items else ""
    return Passthrough(
        alias=alias, vendor_id=vendor, product_id=product, physical_network=network, flavors=tuple(flavors)
    )


def _read_mlx4_ports(entry: Entry) -> tuple[str, ...]:
    ports = tuple(keys.PORT_TYPE.check(element) for element in _elements(entry))
    if len(ports) > 2:
        raise entry.place.problem("a card has one or two ports")
    return ports


def _conflict(first: ComputeSetting, second: ComputeSetting) -> str:
    """Return why two settings cannot be on the same host, or ""."""
    one = dict(first.parameters)
    other = dict(second.parameters)
    if first.agent is second.agent is SriovVfs:
        if one["device"] == other["device"]:
            return f"both manage {one['device']}"
        differ = (first.mlx4_ports, int(one["count"])) != (second.mlx4_ports, int(other["count"]))
        if first.mlx4_ports and second.mlx4_ports and differ:
            return "the options of mlx4_core apply to all cards, so 'count' and 'mlx4-ports' must be equal"
    if first.agent is second.agent is OvsRedirect and all(one[key] == other[key] for key in ("bridge", "gateway_mac")):
        shared = set(one["destinations"].split()) & set(other["destinations"].split())
        return f"both redirect {min(shared)}" if shared else ""
    return ""


def _clone(setting: ComputeSetting, interval: int) -> Resource:
    operations = tuple(
        GeneratedOperation(
            action.name,
            duration.canonical(interval if action.interval else 0),
            duration.canonical(action.timeout * 1000),
            (("on-fail", action.on_fail),) if action.on_fail else (),
        )
        for action in setting.agent.actions
        if action.name in ("start", "stop", "monitor")
    )
    primitive = GeneratedPrimitive(
        id=setting.id,
        standard="ocf",
        provider=QUORATE_PROVIDER,
        type=setting.agent.name,
        parameters=setting.parameters,
        meta=(),
        operations=operations,
    )
    return Resource(
        name=setting.id,
        primitives=(primitive,),
        grouped=False,
        meta=(),
        clone=(("interleave", "true"),),
        placement=setting.placement,
        after=(),
        ordering=OrderKind.OPTIONAL,
        colocated_with=(),
    )
