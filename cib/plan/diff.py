"""The difference between two configurations, as changes that a person would name. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, replace

from quorate.cib import secret
from quorate.cib.canonical.normalize import Meaning, Place
from quorate.cib.canonical.values import PROPERTIES
from quorate.lib.redact import REDACTED

ADDED, REMOVED, CHANGED = "added", "removed", "changed"

_WHOLES = ("resource", "node", "alert")
"""What comes and goes with all that is in it."""


@dataclass(frozen=True)
class Change:
    """One difference. *kind* is what it is about (``parameter``, ``constraint`` …), *action* added, removed or changed.

    *subject* is the object (the resource, node, constraint …) and *name* the part of it, where there is one. *old* and
    *new* are the values, empty where there is none. *details* is what an added or removed object has in it. *note* is
    said where the change looks like something that was left behind. Values of what looks like a secret are never in it.
    """

    kind: str
    action: str
    subject: str
    name: str = ""
    old: str = ""
    new: str = ""
    details: tuple[str, ...] = ()
    note: str = ""

    @property
    def place(self) -> str:
        """Where, in words: ``galera: parameter peers``."""
        if not self.name:
            return f"{self.kind} {self.subject}"
        return f"{self.subject}: {self.kind} {self.name}" if self.subject else f"{self.kind} {self.name}"

    def as_json(self) -> dict[str, object]:
        """All of it, for programs."""
        return {"place": self.place, **asdict(self), "details": list(self.details)}


def differences(old: Meaning, new: Meaning) -> tuple[Change, ...]:
    """What changes from *old* to *new*; nothing exactly when they mean the same."""
    places = sorted({*old.facts, *new.facts})
    changes: list[Change] = []
    whole: set[Place] = set()
    for place in places:
        if any(place[: len(prefix)] == prefix for prefix in _prefixes(place) & whole):
            continue
        before, after = old.facts.get(place), new.facts.get(place)
        if before == after:
            continue
        if _is_whole(place) and (before is None or after is None):
            whole.add(place)
            changes.append(_whole(place, old.facts if after is None else new.facts, before, after))
        elif place[0] == "constraint":
            changes.append(_constraint(place, old, new))
        else:
            changes.append(_part(place, before, after))
    redactor = secret.Redactor(side.source for side in (old, new) if side.source is not None)
    return redactor.redact(tuple(_paired(changes)))


def leftovers(changes: Iterable[Change], cluster: str) -> tuple[Change, ...]:
    """*changes*, with a note at those whose value in the cluster looks like something that a command left behind.

    *cluster* says which side that is: ``old`` (a plan) or ``new`` (drift).
    """
    return tuple(replace(change, note=_leftover(change, cluster) or change.note) for change in changes)


def _leftover(change: Change, cluster: str) -> str:
    held = change.old if cluster == "old" else change.new
    if change.kind == "constraint" and held and change.subject.startswith("cli-ban-"):
        return "left over from `crm resource ban` (or move); `crm resource clear` takes it back"
    if change.kind == "constraint" and held and change.subject.startswith(("cli-prefer-", "cli-standby-")):
        return "left over from `crm resource move`; `crm resource clear` takes it back"
    if change.kind == "meta" and change.name == "target-role" and held in ("Stopped", "Unpromoted"):
        return "as `crm resource stop` (or demote) leaves it"
    if change.kind == "meta" and (change.name, held) in (("is-managed", "false"), ("maintenance", "true")):
        return "as `crm resource unmanage` (or maintenance) leaves it"
    if change.kind == "node attribute" and change.name in ("standby", "maintenance") and held in ("on", "true"):
        return f"as `crm node {change.name}` leaves it"
    if change.kind == "property" and (change.name, held) == ("maintenance-mode", "true"):
        return "as `crm maintenance on` leaves it"
    return ""


def _prefixes(place: Place) -> set[Place]:
    return {place[:length] for length in range(1, len(place))}


def _is_whole(place: Place) -> bool:
    if place[0] in _WHOLES and len(place) == 2:
        return True
    return place[0] == "resource" and len(place) == 4 and place[2] == "operation"


def _whole(place: Place, facts: Mapping[Place, str], before: str | None, after: str | None) -> Change:
    action = ADDED if before is None else REMOVED
    inner = sorted(other for other in facts if len(other) > len(place) and other[: len(place)] == place)
    if len(place) == 4:
        shown = " ".join(_pair(other[4:], _masked(other, facts[other])) for other in inner)
        return Change(
            "operation", action, place[1], place[3], shown if after is None else "", shown if before is None else ""
        )
    return Change(place[0], action, place[1], old=before or "", new=after or "", details=_details(place, inner, facts))


def _details(place: Place, inner: Iterable[Place], facts: Mapping[Place, str]) -> tuple[str, ...]:
    """What is in an object, an operation in one line."""
    lines: dict[Place, list[str]] = {}
    for other in inner:
        rest = other[len(place) :]
        value = _masked(rest, facts[other])
        if rest[0] == "operation":
            lines.setdefault(rest[:2], []).extend([_pair(rest[2:], value)] if rest[2:] else [])
        else:
            lines.setdefault(rest, []).append(_pair(rest[1:], value) if len(rest) > 1 else value)
    heads = {rest: " ".join(rest[:2] if rest[0] == "operation" else rest[:1]) for rest in lines}
    return tuple(f"{heads[rest]} {' '.join(parts)}".strip() for rest, parts in lines.items())


def _pair(rest: Place, value: str) -> str:
    name = " ".join(rest)
    return f"{name}={value}" if value else name


def _constraint(place: Place, old: Meaning, new: Meaning) -> Change:
    if place in new.facts:
        return Change("constraint", ADDED, new.names.get(place, ""), new=place[1])
    return Change("constraint", REMOVED, old.names.get(place, ""), old=place[1])


def _part(place: Place, before: str | None, after: str | None) -> Change:
    action = ADDED if before is None else REMOVED if after is None else CHANGED
    old, new = _masked(place, before or ""), _masked(place, after or "")
    first = place[0]
    if first == "property" and place[1] in PROPERTIES and len(place) == 2:
        default = f"{PROPERTIES[place[1]]} (by default)"
        action, old, new = CHANGED, old or default, new or default
    if first in ("property", "resource default", "operation default"):
        return Change(first, action, "", " ".join(place[1:]), old, new)
    if first in ("tag", "acl", "fencing level"):
        return Change(first, action, " ".join(place[1:]), old=old, new=new)
    if first == "other":
        return Change(first, action, place[1], " ".join(place[2:]), old, new)
    if len(place) == 2:
        return Change(first, action, place[1], old=old, new=new)
    kind = f"{first} {place[2]}" if first in ("node", "alert") else place[2]
    kind = "operation option" if kind == "operation" else kind
    return Change(kind, action, place[1], " ".join(place[3:]), old, new)


def _paired(changes: Iterable[Change]) -> Iterator[Change]:
    """One that goes and one that comes under the same name, with nothing else that could be meant, is one change."""
    groups: dict[tuple[str, str, str], list[Change]] = {}
    for change in changes:
        if change.kind == "operation" and change.action != CHANGED and " " in change.name:
            key = (change.kind, change.subject, change.name.split()[0])
        elif change.kind == "constraint" and change.subject:
            key = (change.kind, change.subject, "")
        else:
            key = (change.kind, change.subject, f"\0{len(groups)}")
        groups.setdefault(key, []).append(change)
    for group in groups.values():
        gone = [change for change in group if change.action == REMOVED]
        come = [change for change in group if change.action == ADDED]
        if len(gone) == len(come) == 1 and len(group) == 2:
            yield _merged(gone[0], come[0])
        else:
            yield from group


def _merged(gone: Change, come: Change) -> Change:
    if gone.kind == "constraint":
        return replace(come, action=CHANGED, old=gone.old)
    name = gone.name.split()[0]
    old, new = (
        f"{change.name.removeprefix(name).strip()} {change.old or change.new}".strip() for change in (gone, come)
    )
    return replace(come, action=CHANGED, name=name, old=old, new=new)


def _masked(place: Place, value: str) -> str:
    names = [part for part in place if not part.startswith("when ")]
    if value and names and secret.objection(names[-1], value) is not None:
        return REDACTED
    return value
