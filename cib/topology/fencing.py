"""The ``fencing`` of a topology: devices, or the explicit word ``none``."""

from __future__ import annotations

from dataclasses import dataclass

from quorate.cib import duration, options, secret
from quorate.cib.generate.model import Operation, Pairs
from quorate.cib.topology import keys
from quorate.cib.topology.fencing_templates import TEMPLATES, WATCHDOG, WATCHDOG_DEFAULT, Template
from quorate.cib.topology.model import FencingDevice
from quorate.cib.topology.names import fence_agent, identifier, parameter_name, plain_value, valid_id
from quorate.cib.topology.nodes import expand
from quorate.cib.yaml_source import Entry, suggest

# A power switch is asked once a minute whether it is there: an operator learns that it is gone before it is
# needed. Seconds: interval, least timeout.
_OPERATIONS = {"monitor": (60, 20), "start": (0, 20)}
_TIMEOUT = 60

NO_FENCING = (
    "fencing is off (stonith-enabled=false): a node that hangs can keep a service half alive and split data; "
    "never run a control plane that matters like this"
)


@dataclass(frozen=True)
class Fencing:
    """The *devices*; *watchdog* is ``stonith-watchdog-timeout``, empty without one."""

    devices: tuple[FencingDevice, ...] = ()
    watchdog: str = ""

    @property
    def enabled(self) -> bool:
        """Whether there is any."""
        return bool(self.devices or self.watchdog)


def read_fencing(entry: Entry, members: tuple[str, ...], remotes: tuple[str, ...] = ()) -> Fencing:
    """The devices under *entry* for nodes of these names; none at all only for the explicit word ``none``.

    Together they must cover every node; a watchdog covers the members.
    """
    if entry.kind == "str" and entry.text == "none":
        return Fencing()
    elements = entry.sequence("a list of fencing devices, or the word none")
    if not elements:
        raise entry.place.problem("lists no device; write 'fencing: none' if you really want no fencing")
    nodes = (*members, *remotes)
    known = {name: number for number, name in enumerate(nodes)}
    devices: dict[str, FencingDevice] = {}
    watchdog = ""
    for element in elements:
        items = keys.DEVICE.read(element)
        template = _template(items, element)
        if template == WATCHDOG:
            if watchdog:
                raise items["template"].place.problem("a second watchdog: a cluster has one timeout for all")
            watchdog = _watchdog(items)
            continue
        for device in _devices(element, items, known, template):
            if device.name in devices:
                raise items["name"].place.problem(f"duplicate fencing device {device.name!r}")
            devices[device.name] = device
    covered = {name for device in devices.values() for name in device.nodes} | set(members if watchdog else ())
    for node in nodes:
        if node not in covered:
            raise entry.place.problem(f"no device can fence node {node!r}")
    return Fencing(tuple(devices.values()), watchdog)


def _template(items: dict[str, Entry], entry: Entry) -> Template | str | None:
    """The device's template, the word :data:`WATCHDOG`, or None for a device that names its agent."""
    if "template" not in items:
        if "agent" not in items:
            raise entry.place.problem("the key 'agent' is missing")
        for key in ("hosts", "timeout"):
            if key in items:
                raise items[key].place.problem("goes with the key 'template'")
        return None
    word = items["template"].string("the name of a template")
    if word not in keys.TEMPLATES:
        raise items["template"].place.problem(f"unknown template {word!r}{suggest(word, keys.TEMPLATES)}")
    if word == WATCHDOG:
        return WATCHDOG
    if "timeout" in items:
        raise items["timeout"].place.problem("belongs to the template watchdog")
    template = TEMPLATES[word]
    if not template.agent and "agent" not in items:
        raise entry.place.problem(f"the key 'agent' is missing: the template {word} stands for any agent")
    if (template.board or template.switch) and "hosts" not in items:
        what = "the board's address" if template.board else "the domain or plug"
        raise entry.place.problem(f"the key 'hosts' is missing: {what} of each node")
    if not (template.board or template.switch) and "hosts" in items:
        raise items["hosts"].place.problem(f"the template {word} has nothing of each node")
    if "hosts" in items and "nodes" in items:
        raise items["nodes"].place.problem("follows from the key 'hosts' of the device")
    return template


def _watchdog(items: dict[str, Entry]) -> str:
    for key, item in items.items():
        if key not in ("name", "template", "timeout"):
            raise item.place.problem("is nothing that a watchdog has")
    identifier(items["name"])
    if "timeout" not in items:
        return WATCHDOG_DEFAULT
    timeout = options.TIME.check(items["timeout"])
    if not duration.milliseconds(timeout):
        raise items["timeout"].place.problem("must be longer than 0: twice the watchdog's own timeout")
    return timeout


def _devices(
    entry: Entry, items: dict[str, Entry], known: dict[str, int], template: Template | str | None
) -> list[FencingDevice]:
    name = identifier(items["name"])
    kind = template if isinstance(template, Template) else Template("")
    agent = fence_agent(items["agent"]) if "agent" in items else kind.agent
    given = _parameters(items.get("parameters"))
    meta, operations = _meta(items.get("meta")), _operations(items.get("operations"))
    hosts = _hosts(items["hosts"], known) if "hosts" in items else {}
    written = kind.board or ("pcmk_host_map" if kind.switch else "")
    if written in dict(given):
        raise items["parameters"].items[written].place.problem("is written from the key hosts of the device; use that")
    if kind.board:
        return [
            FencingDevice(
                name=_board_name(items["name"], f"{name}-{node}"),
                agent=agent,
                nodes=(node,),
                parameters=options.merge(dict(kind.parameters), (*given, (kind.board, host))),
                meta=meta,
                operations=operations,
                avoids=node,
            )
            for node, host in hosts.items()
        ]
    if kind.switch:
        nodes = tuple(hosts)
        given = (*given, ("pcmk_host_map", ";".join(f"{node}:{host}" for node, host in hosts.items())))
    else:
        nodes = _nodes(items["nodes"], known) if "nodes" in items else tuple(known)
    return [FencingDevice(name, agent, nodes, options.merge(dict(kind.parameters), given), meta, operations)]


def _board_name(entry: Entry, name: str) -> str:
    if not valid_id(name):
        raise entry.place.problem(f"{name!r}, made of it and a node's name, cannot be an id")
    return name


def _hosts(entry: Entry, known: dict[str, int]) -> dict[str, str]:
    """For each node what belongs to it, in the nodes' order. Both sides may be patterns of as many words."""
    found: dict[str, str] = {}
    for key, item in entry.mapping().items():
        names = list(expand(Entry(item.place, "str", text=key)))
        value = plain_value(item)
        hosts = list(expand(Entry(item.place, "str", text=value))) if "[" in key and "[" in value else [value]
        if len(hosts) != len(names):
            raise item.place.problem(f"{value} stands for {len(hosts)} word(s), the name for {len(names)}")
        for name, host in zip(names, hosts, strict=True):
            if name not in known:
                raise item.place.problem(f"unknown node {name!r}{suggest(name, known)}")
            if name in found:
                raise item.place.problem(f"{name!r} is listed twice")
            found[name] = host
    if not found:
        raise entry.place.problem("lists no node")
    return dict(sorted(found.items(), key=lambda pair: known[pair[0]]))


def _nodes(entry: Entry, known: dict[str, int]) -> tuple[str, ...]:
    found: dict[str, None] = {}
    for item in entry.sequence("a list of node names"):
        item.string("a node name")
        for name in expand(item):
            if name not in known:
                raise item.place.problem(f"unknown node {name!r}{suggest(name, known)}")
            if name in found:
                raise item.place.problem(f"{name!r} is listed twice")
            found[name] = None
    if not found:
        raise entry.place.problem("lists no node")
    return tuple(sorted(found, key=known.__getitem__))


def _parameters(entry: Entry | None) -> Pairs:
    pairs = []
    for key, item in sorted((entry.mapping() if entry else {}).items()):
        value = plain_value(item)
        objection = secret.objection(parameter_name(item, key), value)
        if objection:
            raise item.place.problem(objection)
        if key == "pcmk_host_list":
            raise item.place.problem("is written from the key nodes of the device; use that")
        pairs.append((key, value))
    return tuple(pairs)


def _meta(entry: Entry | None) -> Pairs:
    given = entry.mapping(options.RESOURCE_META, "meta attribute") if entry else {}
    return tuple((key, options.RESOURCE_META[key].check(item)) for key, item in sorted(given.items()))


def _operations(entry: Entry | None) -> tuple[Operation, ...]:
    given = entry.mapping(_OPERATIONS, "operation of a fencing device") if entry else {}
    return tuple(_operation(name, given.get(name)) for name in _OPERATIONS)


def _operation(name: str, entry: Entry | None) -> Operation:
    least_interval, least_timeout = _OPERATIONS[name]
    given = entry.mapping(("interval", "timeout") if least_interval else ("timeout",)) if entry else {}
    interval, timeout = least_interval * 1000, _TIMEOUT * 1000
    if "interval" in given:
        interval = duration.milliseconds(options.TIME.check(given["interval"])) or 0
        if interval < 1000:
            raise given["interval"].place.problem("the interval of a monitor must be at least 1s")
    if "timeout" in given:
        timeout = duration.milliseconds(options.TIME.check(given["timeout"])) or 0
        if timeout < least_timeout * 1000:
            raise given["timeout"].place.problem(
                f"{given['timeout'].text} is shorter than the {least_timeout}s that a fencing device needs"
            )
    return Operation(name, duration.canonical(interval), duration.canonical(timeout))
