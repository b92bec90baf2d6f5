"""Random configurations of Dummy and Stateful resources, and random faults for them."""

from __future__ import annotations

import random
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from quorate.cib.prove.cases import FailedStart, MonitorFailure, NodeLoss


class Instance(NamedTuple):
    """A primitive that is active on a node."""

    primitive: str
    node: str
    is_promoted: bool


STATE_DIRECTORY = "/run"
FAULTS = ("failure", "failed start", "promoted failure", "failed start", "loss")
_MONITOR_MS = 2000
_PROMOTED_MONITOR_MS = 1000


def configuration(seed: int, nodes: Sequence[str]) -> str:
    """Return resources and constraints in crmsh syntax. Every id contains *seed*, so no two share any history.

    Even seeds keep Pacemaker's default stickiness and migration threshold.
    """
    rng = random.Random(seed)
    kinds = [rng.choice(("single", "group")), *rng.choices(("single", "group", "clone", "clonedgroup"), k=2)]
    if FAULTS[seed % len(FAULTS)] == "promoted failure" or rng.random() < 0.6:
        kinds.append("stateful")
    # A resource depends only on earlier ones, which avoids cycles.
    kinds.sort(key=("stateful", "clone", "clonedgroup", "group", "single").index)
    names = [f"{kind}-{seed}{letter}" for kind, letter in zip(kinds, "abcd", strict=False)]
    lines = [line for name in names for line in _resource(rng, name)]
    for index, name in enumerate(names):
        if index and rng.random() < 0.75:
            lines += _dependency(rng, name, rng.choice(names[:index]))
        if rng.random() < 0.3:
            lines.append(f"location {name}-at {name} {rng.choice(('50', '500', '-inf'))}: {rng.choice(nodes)}")
    if seed % 2:
        lines.append(f"rsc_defaults resource-stickiness=100 migration-threshold={rng.choice((1, 3))}")
    return "".join(f"{line}\n" for line in lines)


def fault(seed: int, active: Collection[Instance]) -> NodeLoss | MonitorFailure | FailedStart:
    """Choose a fault that hits one of the *active* instances."""
    rng = random.Random(seed)
    kind = FAULTS[seed % len(FAULTS)]
    promoted = [item for item in active if item.is_promoted]
    # The start of ocf:pacemaker:Stateful cannot be made to fail.
    dummies = [item for item in active if not item.primitive.startswith("stateful")]
    singletons = [item for item in dummies if not item.primitive.startswith("clone")]
    candidates = {"promoted failure": promoted, "failed start": dummies + 2 * singletons, "loss": promoted + singletons}
    name, node, is_promoted = rng.choice(sorted(candidates.get(kind) or active))
    if kind == "loss":
        return NodeLoss((node,))
    event = FailedStart if kind == "failed start" and dummies else MonitorFailure
    return event(name, node, _PROMOTED_MONITOR_MS if is_promoted else _MONITOR_MS)


def _resource(rng: random.Random, name: str) -> Iterator[str]:
    kind = name.partition("-")[0]
    options = f"interleave={rng.choice(('true', 'false'))} clone-max={rng.choice((2, 3, 3))}"
    if kind == "single":
        yield _primitive(name)
    elif kind == "stateful":
        monitor = f"op monitor interval={_PROMOTED_MONITOR_MS}ms role=Promoted"
        yield f"{_primitive(f'{name}1', 'Stateful')} role=Unpromoted {monitor}"
        yield f"clone {name} {name}1 meta promotable=true {options}"
    elif kind == "clone":
        yield _primitive(f"{name}1")
        yield f"clone {name} {name}1 meta {options}"
    else:
        yield from (_primitive(f"{name}1"), _primitive(f"{name}2"))
        yield f"group {name if kind == 'group' else f'{name}0'} {name}1 {name}2"
        if kind == "clonedgroup":
            yield f"clone {name} {name}0 meta {options}"


def _primitive(name: str, agent: str = "Dummy") -> str:
    state = f"state={STATE_DIRECTORY}/{name}"
    return f"primitive {name} ocf:pacemaker:{agent} params {state} op monitor interval={_MONITOR_MS}ms"


def _dependency(rng: random.Random, name: str, primary: str) -> Iterator[str]:
    cloned = name.startswith("clone")
    promoted = primary.startswith("stateful") and not cloned
    # Nothing can avoid a clone that runs on every node.
    score = rng.choice(
        ("inf", "inf", "200") if cloned or primary.startswith("clone") else ("inf", "inf", "200", "-inf")
    )
    yield f"colocation {name}-with {score}: {name} {primary}{':Promoted' if promoted else ''}"
    if rng.random() < 0.6:
        yield f"order {name}-after Mandatory: {primary}:{'promote' if promoted else 'start'} {name}:start"
