"""Rules about fencing devices, fencing levels and settings that depend on fencing."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.formats.duration import milliseconds
from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Context, Violation, rule
from quorate.cib.query import host_map
from quorate.cib.query.addresses import front_end_addresses, requires_fencing
from quorate.cib.query.cluster import CibView
from quorate.cib.query.fencing import WATCHDOG, Level
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import ResourceKind
from quorate.cib.query.values import boolean

_TEST_AGENTS = ("ssh", "null", "external/ssh", "external/null", "dummy", "fence_dummy")
_BMC_AGENTS = (
    "external/ipmi",
    "fence_amt",
    "fence_drac",
    "fence_idrac",
    "fence_ilo",
    "fence_imm",
    "fence_ipmi",
    "fence_irmc",
    "fence_redfish",
)
"""Prefixes of the agents for devices that are powered by the node that they fence."""


@rule(
    "fencing-off",
    ERROR,
    "fencing is disabled",
    why="A hung or partitioned node cannot be stopped. Its resources either start a second time elsewhere, risking "
    "split brain, or stay down until an operator intervenes.",
    fix="configure a fencing device for every node and set the property to true",
)
def fencing_off(context: Context) -> Iterator[Violation]:
    pair = context.cib.properties.get("stonith-enabled")
    if pair is not None and not pair.conditional and boolean(pair.value) is False:
        yield Violation(pair.element, f"{pair.name}={pair.value}: no node can be fenced")


@rule(
    "fencing-node-unreachable",
    ERROR,
    "a node has no fencing device",
    why="If the node fails, fencing cannot succeed and its resources are never recovered.",
    fix="add a device for the node, or add the node to a device's pcmk_host_list or pcmk_host_map",
)
def fencing_node_unreachable(context: Context) -> Iterator[Violation]:
    cib = context.cib
    # crm_verify reports a cluster without any device.
    if cib.fencing_enabled and cib.devices:
        for name in cib.unfenceable_members:
            yield Violation(cib.node_by_name[name].element, f"no device can fence node {name}")


@rule(
    "fencing-device-for-nobody",
    WARNING,
    "a fencing device has no valid target",
    why="None of the names in its host list is a cluster node, so the device is not used until such a node joins.",
    fix="list the node names (uname -n) in pcmk_host_list or pcmk_host_map",
)
def fencing_device_for_nobody(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for device in cib.devices:
        if cib.nodes and device.hosts is not None and not device.hosts & cib.node_names:
            yield Violation(device.primitive.element, f"fencing device {device.id} can fence none of the nodes")


@rule(
    "fencing-host-unknown",
    WARNING,
    "a fencing device lists an unknown node",
    why="Either the list is outdated, or a name is misspelled and the device cannot fence the intended node.",
    fix="correct the name, or remove it from the list",
)
def fencing_host_unknown(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for device in cib.devices:
        known = (device.hosts or frozenset()) & cib.node_names
        for name in sorted((device.hosts or frozenset()) - cib.node_names) if known else ():
            yield Violation(device.primitive.element, f"fencing device {device.id} lists unknown node {name}")


@rule(
    "fencing-level-unknown-device",
    ERROR,
    "a fencing level refers to an unknown device",
    why="The level can never succeed. If it is the only one, its node can never be fenced.",
    fix="correct the device id, or configure the device",
)
def fencing_level_unknown_device(context: Context) -> Iterator[Violation]:
    cib = context.cib
    known = {device.id for device in cib.devices} | {WATCHDOG}
    for level in cib.levels:
        for name in level.devices:
            if name not in known:
                problem = "is not a fencing device" if name in cib.by_id else "does not exist"
                yield Violation(level.element, f"level {level.index} of {_target(level)} names {name}, which {problem}")


@rule(
    "fencing-level-unknown-target",
    WARNING,
    "a fencing level targets an unknown node",
    why="If the name is misspelled, the intended node is fenced without this level, by any device that can target it.",
    fix="correct the target, or remove the level",
)
def fencing_level_unknown_target(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for level in cib.levels:
        if cib.nodes and level.target is not None and level.target not in cib.node_names:
            yield Violation(level.element, f"fencing level {level.index} targets unknown node {level.target}")


@rule(
    "fencing-level-wrong-device",
    ERROR,
    "a fencing level uses a device that cannot fence its target",
    why="The target is not in the device's host list, so the level always fails.",
    fix="add the node to the device's pcmk_host_list or pcmk_host_map, or use another device",
)
def fencing_level_wrong_device(context: Context) -> Iterator[Violation]:
    cib = context.cib
    devices = {device.id: device for device in cib.devices}
    for level in cib.levels:
        for name in level.devices:
            target = level.target
            if target is not None and name in devices and devices[name].can_fence(target) is False:
                yield Violation(
                    level.element, f"level {level.index} of {target} uses {name}, which cannot fence that node"
                )


@rule(
    "fencing-level-twice",
    ERROR,
    "two fencing levels have the same target and index",
    why="Pacemaker keeps only one of them, so the other level's devices are never used.",
    fix="merge the devices into one level, or use different indexes",
)
def fencing_level_twice(context: Context) -> Iterator[Violation]:
    seen = set()
    for level in context.cib.levels:
        key = (*level.key, level.index)
        if key in seen:
            yield Violation(level.element, f"level {level.index} of {_target(level)} is defined more than once")
        seen.add(key)


@rule(
    "fencing-device-stopped",
    ERROR,
    "a fencing device is disabled",
    why="A device whose target-role is Stopped is not used for fencing at all.",
    fix="remove target-role, or remove the device",
)
def fencing_device_stopped(context: Context) -> Iterator[Violation]:
    for device in context.cib.devices:
        if (value(device.primitive.meta, "target-role") or "").lower() == "stopped":
            yield Violation(device.primitive.element, f"fencing device {device.id} has target-role=Stopped")


@rule(
    "fencing-agent-for-tests",
    ERROR,
    "a fence agent is intended only for testing",
    why="The agent either needs the failed node to cooperate (ssh) or reports success without acting (null, dummy). It "
    "cannot guarantee that a hung node is off.",
    fix="use a fence agent for a PDU, BMC or hypervisor, or use sbd",
)
def fencing_agent_for_tests(context: Context) -> Iterator[Violation]:
    for device in context.cib.devices:
        if device.primitive.type in _TEST_AGENTS:
            yield Violation(device.primitive.element, f"{device.id} uses the test-only agent {device.primitive.type}")


@rule(
    "fencing-race",
    NOTE,
    "a two-node cluster is exposed to a fencing race",
    why="After a network partition, the nodes can fence each other simultaneously, leaving both down.",
    fix="set priority-fencing-delay, or pcmk_delay_base or pcmk_delay_max on one of the devices",
)
def fencing_race(context: Context) -> Iterator[Violation]:
    cib = context.cib
    if len(cib.members) != 2 or not cib.fencing_enabled or not cib.devices:
        return
    delayed = bool(milliseconds(value(cib.properties, "priority-fencing-delay")))
    for device in cib.devices:
        parameters = device.primitive.parameters
        delayed |= any(name in parameters for name in ("pcmk_delay_base", "pcmk_delay_max", "delay"))
    if not delayed:
        yield Violation(cib.devices[0].primitive.element, "the two-node cluster has no fencing delay")


@rule(
    "fencing-watchdog-missing",
    ERROR,
    "stonith-watchdog-timeout is set without a watchdog",
    why="With stonith-watchdog-timeout set and no working sbd, Pacemaker refuses to run on the node.",
    fix="configure sbd on every node, or remove stonith-watchdog-timeout",
)
def fencing_watchdog_missing(context: Context) -> Iterator[Violation]:
    cib = context.cib
    pair = cib.properties.get("have-watchdog")
    if pair is not None and boolean(pair.value) is False and cib.watchdog:
        element = cib.properties["stonith-watchdog-timeout"].element
        yield Violation(element, "stonith-watchdog-timeout is set, but the nodes have no watchdog")


@rule(
    "fencing-startup-off",
    WARNING,
    "startup fencing is disabled",
    why="Nodes that have not joined are assumed to be down, so resources still running on them are started a second "
    "time.",
    fix="remove startup-fencing",
)
def fencing_startup_off(context: Context) -> Iterator[Violation]:
    pair = context.cib.properties.get("startup-fencing")
    if pair is not None and boolean(pair.value) is False:
        yield Violation(pair.element, "startup-fencing is off")


@rule(
    "fencing-not-required",
    WARNING,
    "a resource is recovered without waiting for fencing",
    why="With requires=nothing or requires=quorum, the resource can start elsewhere while the lost node is still "
    "running it.",
    fix="remove the requires meta attribute unless the resource can safely run on several nodes",
)
def fencing_not_required(context: Context) -> Iterator[Violation]:
    cib = context.cib
    addresses = {primitive.id for primitive in front_end_addresses(cib)}
    for primitive in cib.services if cib.fencing_enabled else ():
        pair = primitive.meta.get("requires")
        if pair is not None and pair.value.lower() == "quorum" and primitive.id in addresses:
            continue
        cloned = any(cib.container_by_id[name].kind != ResourceKind.GROUP for name in primitive.containers)
        if pair is not None and pair.value.lower() in ("nothing", "quorum") and not (cloned or primitive.has_data):
            connection = primitive.agent == "ocf:pacemaker:remote"
            yield Violation(pair.element, f"{primitive.id} has requires={pair.value}", advisory=connection)


@rule(
    "fencing-not-required-for-data",
    ERROR,
    "a database or broker is recovered without waiting for fencing",
    why="Its agent relies on a lost node being off. If that node is only cut off, two copies of the data can diverge.",
    fix="remove the requires meta attribute from the resource, its clone and the resource defaults",
)
def fencing_not_required_for_data(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for primitive in cib.services if cib.fencing_enabled else ():
        if primitive.has_data and not requires_fencing(cib, primitive.id):
            yield Violation(primitive.element, f"{primitive.id} holds data, but does not require fencing")


@rule(
    "address-waits-for-fencing",
    WARNING,
    "the floating address of an active/active service waits for fencing",
    why="The other instances work, but clients cannot reach them until the lost node is fenced. If its fencing device "
    "has lost power too, that takes an operator.",
    fix="set the meta attribute requires=quorum on the address",
)
def address_waits_for_fencing(context: Context) -> Iterator[Violation]:
    cib = context.cib
    if cib.fencing_enabled:
        for address in front_end_addresses(cib):
            if requires_fencing(cib, address.id):
                yield Violation(address.element, f"{address.id} leaves a lost node only after that has been fenced")


@rule(
    "fencing-shares-power",
    NOTE,
    "a node can be fenced only through its own BMC",
    why="A BMC loses power together with its node, so fencing then fails. Running instances keep serving, and "
    "addresses with requires=quorum move. No other service is started or restarted, on any node.",
    fix="add a second fencing level with a PDU or a watchdog",
)
def fencing_shares_power(context: Context) -> Iterator[Violation]:
    cib = context.cib
    if cib.fencing_enabled and (nodes := [node for node in cib.members if _depends_on_bmc(cib, node)]):
        yield Violation(
            cib.devices[0].primitive.element,
            f"{', '.join(nodes)} cannot be fenced after a loss of power; no service is then started or restarted on "
            "any node until an operator has seen that the node is off and runs `stonith_admin --confirm NODE`",
        )


def _depends_on_bmc(cib: CibView, node: str) -> bool:
    """Return whether every way to fence *node* includes a BMC.

    A level for a pattern or an attribute is assumed to apply to every node.
    """
    devices = [device for device in cib.devices if device.can_fence(node) is not False]
    bmcs = {device.id for device in devices if device.primitive.type.startswith(_BMC_AGENTS)}
    if levels := [level for level in cib.levels if level.target in (node, None)]:
        return all(bmcs.intersection(level.devices) for level in levels)
    return bool(bmcs) and len(bmcs) == len(devices) and not cib.watchdog


@rule(
    "fencing-action-parameter",
    WARNING,
    "a fencing device sets the action parameter",
    why="The parameter conflicts with the action that the cluster requests. It is either ignored or, with some agents, "
    "turns a monitor into a reboot.",
    fix="remove the parameter and use stonith-action, or pcmk_reboot_action for a single device",
)
def fencing_action_parameter(context: Context) -> Iterator[Violation]:
    for device in context.cib.devices:
        pair = device.primitive.parameters.get("action")
        if pair is not None and pair.value:
            yield Violation(pair.element, f"fencing device {device.id} has action={pair.value}")


@rule(
    "fencing-host-map-bad",
    ERROR,
    "pcmk_host_map is malformed",
    why="Pacemaker skips or misreads malformed entries, so the device cannot fence those nodes.",
    fix="use the format node:port;node:port, with a backslash before each ':', '=', ';' or space in a port",
)
def fencing_host_map_bad(context: Context) -> Iterator[Violation]:
    for device in context.cib.devices:
        pair = device.primitive.parameters.get("pcmk_host_map")
        if pair is None:
            continue
        if malformed := host_map.malformed_entries(pair.value):
            yield Violation(pair.element, f"fencing device {device.id}: invalid pcmk_host_map entry {malformed[0]!r}")


@rule(
    "fencing-without-unfencing",
    ERROR,
    "a storage fencing device does not provide unfencing",
    why="fence_scsi and fence_mpath fence a node by removing its reservation key. The key is registered only by "
    "unfencing, so without it a node is not protected, or cannot write after it has been fenced.",
    fix="set the meta attribute provides=unfencing on the device",
)
def fencing_without_unfencing(context: Context) -> Iterator[Violation]:
    cib = context.cib
    # Pacemaker enables unfencing if it finds either setting anywhere.
    if not cib.configuration.xpath(".//nvpair[@name='provides' or @name='requires'][@value='unfencing']"):
        for device in cib.devices:
            if device.primitive.type in ("fence_scsi", "fence_mpath"):
                text = f"{device.id} uses {device.primitive.type} without provides=unfencing"
                yield Violation(device.primitive.element, text)


def _target(level: Level) -> str:
    named = level.target or level.pattern
    return named or ("=".join(level.attribute) if level.attribute else "no target")


RULES = (
    fencing_off,
    fencing_node_unreachable,
    fencing_device_for_nobody,
    fencing_host_unknown,
    fencing_level_unknown_device,
    fencing_level_unknown_target,
    fencing_level_wrong_device,
    fencing_level_twice,
    fencing_device_stopped,
    fencing_agent_for_tests,
    fencing_race,
    fencing_watchdog_missing,
    fencing_startup_off,
    fencing_not_required,
    fencing_not_required_for_data,
    address_waits_for_fencing,
    fencing_shares_power,
    fencing_action_parameter,
    fencing_host_map_bad,
    fencing_without_unfencing,
)
