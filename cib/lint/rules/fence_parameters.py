"""Rules about the parameters of fencing devices, which ``crm_verify`` does not check."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from quorate.cib.formats.yaml_source import suggest
from quorate.cib.lint.rule import ERROR, WARNING, Context, Violation, rule
from quorate.cib.query.fence_targets import DeviceSettings, shared_targets
from quorate.cib.query.fencing import Device

_FENCER_PARAMETERS = ("priority", "provides", "stonith-timeout")
"""Pacemaker reads these parameters, like the ``pcmk_*`` parameters. The fence agent does not read them."""


@rule(
    "fencing-shared-target",
    ERROR,
    "two nodes have the same BMC address or plug",
    why="Fencing one node switches off the other and reports success, while the failed node keeps running.",
    fix="give each node its own BMC address or plug",
)
def fencing_shared_target(context: Context) -> Iterator[Violation]:
    cib = context.cib
    devices = (
        DeviceSettings(
            id=device.id,
            agent=device.primitive.type,
            parameters={name: pair.value for name, pair in device.primitive.parameters.items() if not pair.conditional},
            # A host list may also contain other names of the same node.
            nodes=[name for name in device.hosts or () if name in cib.node_names or not cib.nodes],
        )
        for device in cib.devices
    )
    for device, message in shared_targets(devices):
        yield Violation(cib.by_id[device].element, message)


@rule(
    "fencing-parameter-unknown",
    WARNING,
    "a parameter is not in the fence agent's metadata",
    why="The agent ignores it. If the name is misspelled, fencing can fail when it is needed.",
    fix="correct the name of the parameter",
)
def fencing_parameter_unknown(context: Context) -> Iterator[Violation]:
    for device in context.cib.devices:
        metadata = context.agents.find_fence_agent(device.primitive.type)
        if metadata is None:
            continue
        for name in _agent_parameters(device):
            if name not in metadata.parameters and name.replace("-", "_") not in metadata.parameters:
                text = f"{device.id}: {device.primitive.type} has no parameter {name}"
                yield Violation(device.primitive.parameters[name].element, text + suggest(name, metadata.parameters))


def unchecked_parameters(context: Context) -> list[str]:
    """Return a message for each fence agent whose parameters cannot be checked on this machine."""
    names: dict[str, set[str]] = defaultdict(set)
    for device in context.cib.devices:
        names[device.primitive.type].update(_agent_parameters(device))
    return [
        f"the parameters of {agent} ({', '.join(sorted(given))}) were not checked: "
        "its metadata is not available on this machine"
        for agent, given in names.items()
        if given and context.agents.find_fence_agent(agent) is None
    ]


def _agent_parameters(device: Device) -> list[str]:
    return [
        name for name in device.primitive.parameters if not name.startswith("pcmk_") and name not in _FENCER_PARAMETERS
    ]


RULES = (fencing_shared_target, fencing_parameter_unknown)
