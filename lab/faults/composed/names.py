"""Read a composed fault from its name, such as ``stop-database-3s-every-6s+drop-pings-25pct-on-writer``.

A ``+`` joins the parts. Each is ``EFFECT[-SEVERITY][-LENGTHs[-every-PERIODs]][-after-DELAYs][-on-ROLE]``.
A part without a role takes the role of the next part. If the last part has no role, it hits a random node.
"""

from __future__ import annotations

import re
from itertools import combinations

from quorate.cib.formats.yaml_source import suggest
from quorate.lab.faults.composed.effect import Effect, EffectAction
from quorate.lab.faults.composed.fault import ComposedFault
from quorate.lab.faults.composed.part import FaultPart, Rhythm
from quorate.lab.faults.composed.vocabulary import EFFECTS, find_effect
from quorate.lab.faults.roles import Role
from quorate.lab.faults.selection import ALL_NODES, ONE_RANDOM_NODE, NodesAt, NodeSelection
from quorate.lib.errors import Problem

MAX_PARTS = 3
MAX_NAME_LENGTH = 200
"""The length is limited, because a scenario's name is also the name of its directory."""
_SHORTEST_PULSE = 0.5
_LONGEST_TIME = 30.0
"""The most seconds in a rhythm, so that it fits into a scenario."""
_NUMBER = r"[0-9]+(?:\.[0-9]+)?"
_PART = re.compile(
    rf"(?P<effect>(?:[a-z.-]|(?<=[a-z])[0-9]+(?![0-9]))+?)(?:-(?P<severity>{_NUMBER})(?P<unit>[a-z]{{2,}}))?"
    rf"(?:-(?P<length>{_NUMBER})s(?:-every-(?P<period>{_NUMBER})s)?)?(?:-after-(?P<delay>{_NUMBER})s)?"
    r"(?:-on-(?P<role>[a-z0-9]+))?"
)
_SELECTIONS: dict[str, NodeSelection] = {
    **{role.value: NodesAt(role) for role in Role},
    "any": ONE_RANDOM_NODE,
    "all": ALL_NODES,
}
_HELP = "`quorate chaos list effects` shows them"


def is_composed(name: str) -> bool:
    """Return whether *name* begins with an action, as the name of a composed fault does."""
    return name.partition("-")[0] in set(EffectAction)


def parse(name: str) -> ComposedFault:
    """Return the fault called *name*. Raises Problem, which names the part that is wrong."""
    texts = name.split("+")
    if len(name) > MAX_NAME_LENGTH or len(texts) > MAX_PARTS:
        raise Problem(f"{name[:60]!r}: a fault has at most {MAX_PARTS} parts and {MAX_NAME_LENGTH} characters")
    parts: list[FaultPart] = []
    for text in reversed(texts):
        parts.insert(0, _parse_part(text, parts[0].which if parts else ONE_RANDOM_NODE))
    for first, second in combinations(parts, 2):
        if first.which == second.which and first.hides(second):
            raise Problem(f"{name}: {first.name} and {second.name} would hide each other on one node")
    return ComposedFault(tuple(parts))


def _parse_part(text: str, default_nodes: NodeSelection) -> FaultPart:
    match = _PART.fullmatch(text)
    if match is None:
        raise Problem(
            f"{text!r} is not a fault: write EFFECT[-SEVERITY][-3s[-every-6s]][-after-10s][-on-ROLE], "
            "such as starve-node-5pct-on-writer. A percentage ends with pct, and each time with s"
        )
    effect = find_effect(match["effect"])
    if effect is None:
        raise Problem(f"{text}: there is no effect {match['effect']!r}: {_HELP}{suggest(match['effect'], EFFECTS)}")
    which = _selection(text, match["role"]) if match["role"] else default_nodes
    return FaultPart(effect, _severity(match, effect), _rhythm(match, effect), which)


def _selection(text: str, role: str) -> NodeSelection:
    if role.isdecimal() and int(role) > 0:
        return NodesAt(int(role))
    if role not in _SELECTIONS:
        raise Problem(f"{text}: there is no role {role!r}: use {', '.join(_SELECTIONS)} or the number of a node")
    return _SELECTIONS[role]


def _severity(match: re.Match[str], effect: Effect) -> float:
    scale = effect.scale
    if match["severity"] is None:
        return scale.default if scale else 0.0
    if scale is None:
        raise Problem(f"{match.string}: {effect.name} has no severity")
    severity = float(match["severity"])
    if match["unit"] != scale.unit or not scale.lowest <= severity <= scale.highest:
        raise Problem(
            f"{match.string}: the severity of {effect.name} must be "
            f"from {scale.lowest:.10g}{scale.unit} to {scale.highest:.10g}{scale.unit}"
        )
    return severity


def _rhythm(match: re.Match[str], effect: Effect) -> Rhythm:
    given = {key: float(match[key]) for key in ("length", "period", "delay") if match[key]}
    if not all(_SHORTEST_PULSE <= seconds <= _LONGEST_TIME for seconds in given.values()):
        raise Problem(f"{match.string}: each time must be from {_SHORTEST_PULSE:g}s to {_LONGEST_TIME:g}s")
    rhythm = Rhythm(**given)
    if rhythm.length and not effect.can_pulse:
        raise Problem(f"{match.string}: {effect.name} cannot come in pulses")
    if rhythm.period and rhythm.period <= rhythm.length:
        raise Problem(f"{match.string}: a pulse must be shorter than its period")
    return rhythm
