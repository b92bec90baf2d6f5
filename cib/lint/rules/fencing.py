"""Rules about fencing: whether there is any, whom it reaches, and what takes it for granted."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator

from quorate.cib.duration import milliseconds
from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Hit, Subject, rule
from quorate.cib.query.fencing import WATCHDOG, Device, Level
from quorate.cib.query.nvpairs import value
from quorate.cib.query.values import INFINITY, boolean

_FOR_TESTS = ("ssh", "null", "external/ssh", "external/null", "dummy", "fence_dummy")


@rule(
    "fencing-off",
    ERROR,
    "fencing is off",
    why="A node that hangs or is cut off cannot be stopped, so its services are started a second time elsewhere, or "
    "not at all: data is split, or the service stays away until somebody comes.",
    fix="configure a fencing device for every node and set stonith-enabled=true",
)
def fencing_off(subject: Subject) -> Iterator[Hit]:
    pair = subject.facts.properties.get("stonith-enabled")
    if pair is not None and not pair.conditional and boolean(pair.value) is False:
        yield Hit(pair.element, f"stonith-enabled={pair.value}: no node can be fenced")


@rule(
    "fencing-no-device",
    ERROR,
    "fencing is on, but there is no device",
    why="Pacemaker refuses to start any resource while fencing is on and there is no device that could do it.",
    fix="add a fencing device for every node, or sbd with stonith-watchdog-timeout",
)
def fencing_no_device(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    if facts.fencing_enabled and not facts.devices and not facts.watchdog and facts.primitives:
        section = facts.configuration.find("resources")
        yield Hit(facts.configuration if section is None else section, "no fencing device is configured")


@rule(
    "fencing-node-unreachable",
    ERROR,
    "a node that no device can fence",
    why="When that node fails, the cluster waits for a fencing that never succeeds, and recovers nothing that ran "
    "there.",
    fix="add a device for the node, or its name to the pcmk_host_list or pcmk_host_map of one",
)
def fencing_node_unreachable(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    if not facts.fencing_enabled or not facts.devices or facts.watchdog:
        return
    if any(device.hosts is None for device in facts.devices):
        return
    covered = {name for device in facts.devices for name in device.hosts or ()}
    for node in facts.nodes:
        if node.name in facts.members and node.name not in covered:
            yield Hit(node.element, f"no fencing device reaches node {node.name}")


@rule(
    "fencing-device-for-nobody",
    ERROR,
    "a fencing device that can fence no node",
    why="The device looks like protection and is none: every node in its list is unknown to the cluster.",
    fix="name the cluster's nodes, as uname -n prints them, in pcmk_host_list or pcmk_host_map",
)
def fencing_device_for_nobody(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for device in facts.devices:
        if facts.nodes and device.hosts is not None and not device.hosts & facts.node_names:
            yield Hit(device.primitive.element, f"fencing device {device.id} can fence none of the nodes")


@rule(
    "fencing-host-unknown",
    WARNING,
    "a fencing device names a node that is not there",
    why="A misspelt name leaves the real node without this device; a leftover one hides that the list is out of date.",
    fix="correct the name, or take it out of the list",
)
def fencing_host_unknown(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for device in facts.devices:
        known = (device.hosts or frozenset()) & facts.node_names
        for name in sorted((device.hosts or frozenset()) - facts.node_names) if known else ():
            yield Hit(device.primitive.element, f"fencing device {device.id} names {name}, which is no node")


@rule(
    "fencing-level-unknown-device",
    ERROR,
    "a fencing level with a device that is not there",
    why="The level can never succeed. If it is the only one, its node can never be fenced.",
    fix="correct the name of the device, or configure it",
)
def fencing_level_unknown_device(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    known = {device.id for device in facts.devices} | {WATCHDOG}
    for level in facts.levels:
        for name in level.devices:
            if name not in known:
                what = "is no fencing device" if name in facts.by_id else "is not there"
                yield Hit(level.element, f"level {level.index} of {_target(level)} names {name}, which {what}")


@rule(
    "fencing-level-unknown-target",
    WARNING,
    "a fencing level for a node that is not there",
    why="A misspelt name leaves the real node with whatever devices happen to reach it.",
    fix="correct the target, or remove the level",
)
def fencing_level_unknown_target(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for level in facts.levels:
        if facts.nodes and level.target is not None and level.target not in facts.node_names:
            yield Hit(level.element, f"level {level.index} is for {level.target}, which is no node")


@rule(
    "fencing-level-wrong-device",
    ERROR,
    "a fencing level with a device that cannot fence its target",
    why="The device's own list leaves that node out: the level fails each time it is needed.",
    fix="add the node to the device's pcmk_host_list or pcmk_host_map, or name another device",
)
def fencing_level_wrong_device(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    devices = {device.id: device for device in facts.devices}
    for level in facts.levels:
        for name in level.devices:
            target = level.target
            if target is not None and name in devices and devices[name].can_fence(target) is False:
                yield Hit(level.element, f"{name} cannot fence {target}, but its level {level.index} says so")


@rule(
    "fencing-level-twice",
    ERROR,
    "two fencing levels of one target with the same number",
    why="Pacemaker keeps only one of the two: the devices of the other are never asked.",
    fix="put the devices into one level, or give the levels different numbers",
)
def fencing_level_twice(subject: Subject) -> Iterator[Hit]:
    seen = set()
    for level in subject.facts.levels:
        key = (*level.key, level.index)
        if key in seen:
            yield Hit(level.element, f"level {level.index} of {_target(level)} is there twice")
        seen.add(key)


@rule(
    "fencing-devices-without-levels",
    NOTE,
    "several devices for one node and no levels",
    why="Pacemaker takes whichever it likes first; a slow or a less certain device may come before the good one, and "
    "two power supplies need both to be cut.",
    fix="say with fencing levels which device comes first, and which belong together",
)
def fencing_devices_without_levels(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    if not facts.fencing_enabled:
        return
    general = any(level.target is None for level in facts.levels)
    levelled = {level.target for level in facts.levels}
    reaching: Counter[str] = Counter(name for device in facts.devices for name in device.hosts or ())
    for node in facts.nodes:
        if reaching[node.name] > 1 and not general and node.name not in levelled:
            yield Hit(node.element, f"{reaching[node.name]} devices can fence node {node.name}, without an order")


@rule(
    "fencing-on-its-victim",
    NOTE,
    "a fencing device may run on the node that it fences",
    why="Its monitor then tests the one path that will never be used: whether the victim reaches its own power switch. "
    "When the node fails, the device must first be moved.",
    fix="ban the device from its node: location with score -INFINITY",
)
def fencing_on_its_victim(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    if boolean(value(facts.properties, "symmetric-cluster")) is False or not facts.fencing_enabled:
        return
    ruled = {name for location in facts.locations if location.rules for name in location.resources}
    banned = {
        (name, location.node)
        for location in facts.locations
        if location.score is not None and location.score <= -INFINITY
        for name in location.resources
    }
    for device in facts.devices:
        victim = _only(device)
        if (
            victim is None
            or victim not in facts.members
            or ruled.intersection((device.id, *device.primitive.containers))
        ):
            continue
        mine = {device.id, *device.primitive.containers}
        if not any((name, victim) in banned for name in mine) and len(facts.members) > 1:
            yield Hit(device.primitive.element, f"{device.id} fences only {victim}, and may run there")


@rule(
    "fencing-device-unmonitored",
    WARNING,
    "a fencing device without a monitor",
    why="Nobody learns that the power switch is gone, or that its password has changed, before it is needed.",
    fix="add a monitor, every minute or so: op monitor interval=60s timeout=60s",
)
def fencing_device_unmonitored(subject: Subject) -> Iterator[Hit]:
    for device in subject.facts.devices:
        if not device.primitive.monitored:
            yield Hit(device.primitive.element, f"fencing device {device.id} has no recurring monitor")


@rule(
    "fencing-device-cloned",
    WARNING,
    "a fencing device in a clone",
    why="Any node uses a device that runs anywhere. A clone only multiplies the monitors, and many power switches "
    "allow "
    "one session at a time.",
    fix="take the device out of the clone",
)
def fencing_device_cloned(subject: Subject) -> Iterator[Hit]:
    for device in subject.facts.devices:
        if any(subject.facts.container_by_id[name].kind == "clone" for name in device.primitive.containers):
            yield Hit(device.primitive.element, f"fencing device {device.id} is cloned")


@rule(
    "fencing-device-stopped",
    ERROR,
    "a fencing device is switched off",
    why="A device whose target-role is Stopped is not used for fencing at all.",
    fix="take target-role away, or remove the device",
)
def fencing_device_stopped(subject: Subject) -> Iterator[Hit]:
    for device in subject.facts.devices:
        if (value(device.primitive.meta, "target-role") or "").lower() == "stopped":
            yield Hit(device.primitive.element, f"fencing device {device.id} has target-role=Stopped")


@rule(
    "fencing-agent-for-tests",
    ERROR,
    "a fencing agent that cannot be relied on",
    why="It asks the broken node to switch itself off (ssh), or does nothing and reports success (null, dummy): "
    "what it "
    "says about a node that hangs is not true.",
    fix="use the agent of a real power switch, of the management board, of the hypervisor, or sbd",
)
def fencing_agent_for_tests(subject: Subject) -> Iterator[Hit]:
    for device in subject.facts.devices:
        if device.primitive.type in _FOR_TESTS:
            yield Hit(device.primitive.element, f"{device.id} is {device.primitive.type}, made for tests")


@rule(
    "fencing-race",
    WARNING,
    "two nodes may fence each other at once",
    why="When two nodes lose each other, both fence the other at the same time and both go down.",
    fix="set priority-fencing-delay, or pcmk_delay_base or pcmk_delay_max on one of the devices",
)
def fencing_race(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    if len(facts.members) != 2 or not facts.fencing_enabled or not facts.devices:
        return
    delayed = bool(milliseconds(value(facts.properties, "priority-fencing-delay")))
    for device in facts.devices:
        parameters = device.primitive.parameters
        delayed |= any(name in parameters for name in ("pcmk_delay_base", "pcmk_delay_max", "delay"))
    if not delayed:
        yield Hit(facts.devices[0].primitive.element, "no fencing device waits for the other in a cluster of two nodes")


@rule(
    "fencing-watchdog-missing",
    ERROR,
    "a watchdog timeout without a watchdog",
    why="With stonith-watchdog-timeout set and no working sbd, Pacemaker refuses to run on the node.",
    fix="set sbd up on every node, or take stonith-watchdog-timeout away",
)
def fencing_watchdog_missing(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    pair = facts.properties.get("have-watchdog")
    if pair is not None and boolean(pair.value) is False and facts.watchdog:
        element = facts.properties["stonith-watchdog-timeout"].element
        yield Hit(element, "stonith-watchdog-timeout is set, but the nodes have no watchdog")


@rule(
    "fencing-startup-off",
    WARNING,
    "nodes that were never seen are not fenced",
    why="With startup-fencing=false, what an unseen node still runs is started a second time.",
    fix="remove startup-fencing",
)
def fencing_startup_off(subject: Subject) -> Iterator[Hit]:
    pair = subject.facts.properties.get("startup-fencing")
    if pair is not None and boolean(pair.value) is False:
        yield Hit(pair.element, "startup-fencing is off")


@rule(
    "fencing-not-required",
    WARNING,
    "a resource that does not wait for fencing",
    why="With requires=nothing or quorum it starts elsewhere while the lost node may still run it.",
    fix="remove requires, unless the resource may run twice at any time",
)
def fencing_not_required(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for primitive in facts.services if facts.fencing_enabled else ():
        pair = primitive.meta.get("requires")
        cloned = any(facts.container_by_id[name].kind != "group" for name in primitive.containers)
        if pair is not None and pair.value.lower() in ("nothing", "quorum") and not cloned:
            yield Hit(pair.element, f"{primitive.id} has requires={pair.value}")


@rule(
    "fencing-on-fail-without",
    ERROR,
    "an operation counts on fencing, and fencing is off",
    why="on-fail=fence cannot be done, so the failure is not recovered.",
    fix="switch fencing on, or choose another on-fail",
)
def fencing_on_fail_without(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for primitive in () if facts.fencing_enabled else facts.primitives:
        for operation in primitive.operations:
            if operation.on_fail == "fence":
                yield Hit(operation.element, f"{primitive.id}: {operation.name} has on-fail=fence, and fencing is off")


@rule(
    "fencing-action-parameter",
    WARNING,
    "a fencing device with an action of its own",
    why="The parameter action overrides what the cluster asks for; Pacemaker ignores it or, for some agents, a monitor "
    "becomes a reboot.",
    fix="remove it; use stonith-action, or pcmk_reboot_action for one device",
)
def fencing_action_parameter(subject: Subject) -> Iterator[Hit]:
    for device in subject.facts.devices:
        pair = device.primitive.parameters.get("action")
        if pair is not None and pair.value:
            yield Hit(pair.element, f"fencing device {device.id} has action={pair.value}")


@rule(
    "fencing-host-map-bad",
    ERROR,
    "pcmk_host_map cannot be read",
    why="Pacemaker skips the pairs that it cannot read, and with them the nodes in them.",
    fix="write it as node:port;node:port",
)
def fencing_host_map_bad(subject: Subject) -> Iterator[Hit]:
    for device in subject.facts.devices:
        pair = device.primitive.parameters.get("pcmk_host_map")
        if pair is None:
            continue
        for part in re.split(r"[;\s]+", pair.value.strip()):
            if part and not re.fullmatch(r"[^:=;\s]+[:=][^:=;\s]+", part):
                yield Hit(pair.element, f"fencing device {device.id}: pcmk_host_map has {part!r}")
                break


def _only(device: Device) -> str | None:
    return next(iter(device.hosts)) if device.hosts is not None and len(device.hosts) == 1 else None


def _target(level: Level) -> str:
    named = level.target or level.pattern
    return named or ("=".join(level.attribute) if level.attribute else "no target")


RULES = (
    fencing_off,
    fencing_no_device,
    fencing_node_unreachable,
    fencing_device_for_nobody,
    fencing_host_unknown,
    fencing_level_unknown_device,
    fencing_level_unknown_target,
    fencing_level_wrong_device,
    fencing_level_twice,
    fencing_devices_without_levels,
    fencing_on_its_victim,
    fencing_device_unmonitored,
    fencing_device_cloned,
    fencing_device_stopped,
    fencing_agent_for_tests,
    fencing_race,
    fencing_watchdog_missing,
    fencing_startup_off,
    fencing_not_required,
    fencing_on_fail_without,
    fencing_action_parameter,
    fencing_host_map_bad,
)
