"""Read the ``fencing`` section of a topology: a list of devices, ``existing`` or ``none``."""

from __future__ import annotations

from dataclasses import dataclass, replace

from quorate.cib.formats import duration
from quorate.cib.formats.yaml_source import Entry, suggest
from quorate.cib.generate.model import GeneratedOperation, Pairs
from quorate.cib.pacemaker import options
from quorate.cib.query import host_map
from quorate.cib.query.fencing import nodes_without_device
from quorate.cib.topology import keys
from quorate.cib.topology.fencing_templates import TEMPLATES, WATCHDOG, WATCHDOG_DEFAULT, Template
from quorate.cib.topology.model import FencingDevice
from quorate.cib.topology.names import fence_agent, identifier, plain_value, valid_id
from quorate.cib.topology.nodes import attribute_pairs, expand

# Default interval and minimum timeout, in seconds. The monitor reveals a broken device before it is needed.
_OPERATIONS = {"monitor": (60, 20), "start": (0, 20)}
_DEFAULT_TIMEOUT = 20

# Pacemaker recovers nothing else while it waits for a start or for the first run of a monitor, and a silent device uses
# the whole timeout both times. A restart repairs no device, and a failed device is still used for fencing. So failures
# are only recorded, and the monitor keeps running in the background.
_ON_FAIL = (("on-fail", "ignore"),)
# When a failure expires, Pacemaker schedules the monitor again, and waits for its first run.
_META = {"failure-timeout": "0"}

MAX_DEVICES = 100_000
"""The limit after ranges are expanded, because one short entry can stand for a device on every remote node."""

NO_FENCING_WARNING = (
    "fencing is disabled (stonith-enabled=false): a hung or partitioned node can cause split brain and data "
    "loss; configure fencing before using this cluster in production"
)


@dataclass(frozen=True)
class Fencing:
    """The fencing configuration. *watchdog* is ``stonith-watchdog-timeout``, or empty without watchdog fencing.

    *watchdog_name* is the ``name`` of the watchdog's entry.
    *existing* means that the cluster has devices which the topology does not describe.
    """

    devices: tuple[FencingDevice, ...] = ()
    watchdog: str = ""
    watchdog_name: str = ""
    existing: bool = False

    @property
    def enabled(self) -> bool:
        """Whether a device or a watchdog is configured."""
        return bool(self.devices or self.watchdog or self.existing)


def read_fencing(entry: Entry, members: tuple[str, ...], remotes: tuple[str, ...] = ()) -> Fencing:
    """Read the fencing devices and check that every node in *members* and *remotes* can be fenced.

    A watchdog covers all members but no remote nodes. Only the explicit value ``none`` disables fencing.
    """
    if entry.kind == "str" and entry.text in ("none", "existing"):
        return Fencing(existing=entry.text == "existing")
    elements = entry.sequence("a list of fencing devices, or 'none'")
    if not elements:
        raise entry.place.problem("must list at least one device; to disable fencing, write 'fencing: none'")
    nodes = (*members, *remotes)
    node_order = {name: number for number, name in enumerate(nodes)}
    devices: dict[str, FencingDevice] = {}
    watchdog = watchdog_name = ""
    for element in elements:
        items = keys.DEVICE.read(element)
        template = _read_template(items, element)
        if template == WATCHDOG:
            if watchdog:
                raise items["template"].place.problem(
                    "only one watchdog is allowed, because its timeout is cluster-wide"
                )
            watchdog = _read_watchdog_timeout(items)
            watchdog_name = identifier(items["name"])
            continue
        for device in _read_devices(element, items, node_order, template):
            if device.name in devices:
                raise items["name"].place.problem(f"duplicate fencing device {device.name!r}")
            # The monitor must test access from a node that would use the device, if there is such a node.
            avoids_target = len(device.nodes) == 1 and device.nodes != members
            devices[device.name] = replace(device, avoids=device.nodes[0]) if avoids_target else device
        if len(devices) > MAX_DEVICES:
            raise element.place.problem(f"exceeds the limit of {MAX_DEVICES} fencing devices")
    if uncovered := nodes_without_device(remotes if watchdog else nodes, (device.nodes for device in devices.values())):
        raise entry.place.problem(
            f"no device can fence node {uncovered[0]!r}; add it to the 'nodes' or 'hosts' of a device"
        )
    return Fencing(tuple(devices.values()), watchdog, watchdog_name)


def _read_template(items: dict[str, Entry], entry: Entry) -> Template | str | None:
    """Return the device's template, :data:`WATCHDOG` or None, and check that the other keys are allowed with it."""
    if "template" not in items:
        if "agent" not in items:
            raise entry.place.problem("the key 'agent' is missing")
        for key in ("hosts", "timeout"):
            if key in items:
                raise items[key].place.problem("requires the key 'template'")
        return None
    name = items["template"].string("the name of a template")
    if name not in keys.TEMPLATES:
        raise items["template"].place.problem(f"unknown template {name!r}{suggest(name, keys.TEMPLATES)}")
    if name == WATCHDOG:
        return WATCHDOG
    if "timeout" in items:
        raise items["timeout"].place.problem("is only allowed with 'template: watchdog'")
    template = TEMPLATES[name]
    if not template.agent and "agent" not in items:
        raise entry.place.problem(f"the key 'agent' is missing: template {name} has no default agent")
    if (template.bmc_parameter or template.uses_host_map) and "hosts" not in items:
        expected = "the BMC address" if template.bmc_parameter else "the domain or plug"
        raise entry.place.problem(f"the key 'hosts' is missing: give {expected} of each node")
    if not (template.bmc_parameter or template.uses_host_map) and "hosts" in items:
        raise items["hosts"].place.problem(f"is not allowed with 'template: {name}'")
    if "hosts" in items and "nodes" in items:
        raise items["nodes"].place.problem("cannot be combined with 'hosts', which already lists the nodes")
    return template


def _read_watchdog_timeout(items: dict[str, Entry]) -> str:
    for key, item in items.items():
        if key not in ("name", "template", "timeout"):
            raise item.place.problem("is not allowed with 'template: watchdog'")
    if "timeout" not in items:
        return WATCHDOG_DEFAULT
    timeout = options.TIME.check(items["timeout"])
    if not duration.milliseconds(timeout):
        raise items["timeout"].place.problem("must be greater than 0; use twice SBD_WATCHDOG_TIMEOUT")
    return timeout


def _read_devices(
    entry: Entry, items: dict[str, Entry], node_order: dict[str, int], template: Template | str | None
) -> list[FencingDevice]:
    name = identifier(items["name"])
    preset = template if isinstance(template, Template) else Template("")
    agent = fence_agent(items["agent"]) if "agent" in items else preset.agent
    given = _read_parameters(items.get("parameters"))
    meta = options.merge(_META, options.read_options(items.get("meta"), options.DEVICE_META))
    operations = _read_operations(items.get("operations"))
    hosts = _read_hosts(items["hosts"], node_order) if "hosts" in items else {}
    generated_parameter = preset.bmc_parameter or ("pcmk_host_map" if preset.uses_host_map else "")
    if generated_parameter in dict(given):
        raise items["parameters"].items[generated_parameter].place.problem("is generated from 'hosts'; remove it")
    if preset.bmc_parameter:
        return [
            FencingDevice(
                name=_check_device_id(items["name"], f"{name}-{node}"),
                agent=agent,
                nodes=(node,),
                parameters=options.merge(dict(preset.parameters), (*given, (preset.bmc_parameter, host))),
                meta=meta,
                operations=operations,
            )
            for node, host in hosts.items()
        ]
    if preset.uses_host_map:
        nodes = tuple(hosts)
        given = (*given, ("pcmk_host_map", host_map.write(hosts)))
    else:
        nodes = _read_targets(items["nodes"], node_order) if "nodes" in items else tuple(node_order)
    parameters = options.merge(dict(preset.parameters), given)
    return [FencingDevice(name=name, agent=agent, nodes=nodes, parameters=parameters, meta=meta, operations=operations)]


def _check_device_id(entry: Entry, name: str) -> str:
    if not valid_id(name):
        raise entry.place.problem(f"the generated device name {name!r} is not a valid id")
    return name


def _read_hosts(entry: Entry, node_order: dict[str, int]) -> dict[str, str]:
    """Map each node to its BMC address, domain or plug, in node order. Keys and values may contain ranges."""
    targets: dict[str, str] = {}
    for key, item in entry.mapping().items():
        names = list(expand(Entry(item.place, "str", text=key)))
        value = plain_value(item)
        if "\\" in value:
            raise item.place.problem("cannot contain a backslash; write a ':' or a space as it is")
        hosts = list(expand(Entry(item.place, "str", text=value))) if "[" in key and "[" in value else [value]
        if len(hosts) != len(names):
            raise item.place.problem(f"{value} expands to {len(hosts)} value(s) for {len(names)} node(s)")
        for name, host in zip(names, hosts, strict=True):
            if name not in node_order:
                raise item.place.problem(f"unknown node {name!r}{suggest(name, node_order)}")
            if name in targets:
                raise item.place.problem(f"{name!r} is listed twice")
            targets[name] = host
    if not targets:
        raise entry.place.problem("must list at least one node")
    return dict(sorted(targets.items(), key=lambda pair: node_order[pair[0]]))


def _read_targets(entry: Entry, node_order: dict[str, int]) -> tuple[str, ...]:
    targets: dict[str, None] = {}
    for item in entry.sequence("a list of node names"):
        item.string("a node name")
        for name in expand(item):
            if name not in node_order:
                raise item.place.problem(f"unknown node {name!r}{suggest(name, node_order)}")
            if name in targets:
                raise item.place.problem(f"{name!r} is listed twice")
            targets[name] = None
    if not targets:
        raise entry.place.problem("must list at least one node")
    return tuple(sorted(targets, key=node_order.__getitem__))


def _read_parameters(entry: Entry | None) -> Pairs:
    parameters = attribute_pairs(entry)
    if entry is not None and "pcmk_host_list" in entry.items:
        raise entry.items["pcmk_host_list"].place.problem("is set automatically; use the device's key 'nodes' instead")
    return parameters


def _read_operations(entry: Entry | None) -> tuple[GeneratedOperation, ...]:
    given = entry.mapping(_OPERATIONS, "fencing device operation") if entry else {}
    return tuple(_read_operation(name, given.get(name)) for name in _OPERATIONS)


def _read_operation(name: str, entry: Entry | None) -> GeneratedOperation:
    default_interval, min_timeout = _OPERATIONS[name]
    allowed = ("interval", "timeout") if default_interval else ("timeout",)
    given = entry.mapping(allowed) if entry else {}
    interval = default_interval * 1000
    timeout = _DEFAULT_TIMEOUT * 1000
    if "interval" in given:
        interval = duration.milliseconds(options.TIME.check(given["interval"])) or 0
        if interval < 1000:
            raise given["interval"].place.problem("the interval of a monitor must be at least 1s")
    if "timeout" in given:
        timeout = duration.milliseconds(options.TIME.check(given["timeout"])) or 0
        if timeout < min_timeout * 1000:
            raise given["timeout"].place.problem(
                f"{given['timeout'].text} is shorter than the {min_timeout}s that a fencing device needs"
            )
    return GeneratedOperation(name, duration.canonical(interval), duration.canonical(timeout), _ON_FAIL)
