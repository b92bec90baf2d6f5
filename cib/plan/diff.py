"""Compute the semantic differences between two configurations."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, replace

from quorate.cib.canonical.normalize import CanonicalConfig, Key
from quorate.cib.canonical.values import PROPERTY_DEFAULTS
from quorate.cib.formats import secret
from quorate.lib.redact import REDACTED

ADDED, REMOVED, CHANGED = "added", "removed", "changed"

_OBJECT_KINDS = ("resource", "node", "alert")
"""Objects whose addition or removal is reported as one change, together with their settings."""


@dataclass(frozen=True)
class Change:
    """One difference between two configurations, with secrets redacted.

    Attributes:
        kind: What changed, such as ``parameter`` or ``constraint``.
        action: ADDED, REMOVED or CHANGED.
        subject: The resource, node, constraint or other object. Empty for cluster-wide settings.
        name: The setting within the subject, if any.
        details: The settings of an added or removed object.
        note: A hint for the operator, such as the command that probably caused the difference.
        reloadable: This is a parameter that the agent is known to apply without a restart.
    """

    kind: str
    action: str
    subject: str
    name: str = ""
    old: str = ""
    new: str = ""
    details: tuple[str, ...] = ()
    note: str = ""
    reloadable: bool = False

    @property
    def label(self) -> str:
        """The changed item for display, such as ``galera: parameter peers``."""
        if not self.name:
            return f"{self.kind} {self.subject}"
        return f"{self.subject}: {self.kind} {self.name}" if self.subject else f"{self.kind} {self.name}"

    @property
    def values(self) -> str:
        """The old and the new value for display, such as ``10s → 20s``, or the only one, or ""."""
        return " → ".join(filter(None, (self.old, self.new)))

    def as_json(self) -> dict[str, object]:
        """Return the fields and the label as JSON-compatible data."""
        return {"label": self.label, **asdict(self), "details": list(self.details)}


def differences(old: CanonicalConfig, new: CanonicalConfig) -> tuple[Change, ...]:
    """Return the changes from *old* to *new*. The result is empty if and only if they are equivalent."""
    keys = sorted({*old.settings, *new.settings})
    changes: list[Change] = []
    reported_objects: set[Key] = set()
    for key in keys:
        if _prefixes(key) & reported_objects:
            continue
        before, after = old.settings.get(key), new.settings.get(key)
        if before == after:
            continue
        if _is_object(key) and (before is None or after is None):
            reported_objects.add(key)
            changes.append(_object_change(key, old.settings if after is None else new.settings, before, after))
        elif key[0] == "constraint":
            changes.append(_constraint_change(key, old, new))
        else:
            changes.append(_setting_change(key, before, after))
    redactor = secret.Redactor(side.source for side in (old, new) if side.source is not None)
    return redactor.redact(tuple(_combine_replacements(changes)))


def annotate_leftovers(changes: Iterable[Change], live_side: str) -> tuple[Change, ...]:
    """Add a note to each change that was probably left by a command such as ``crm resource ban``.

    *live_side* is the side of the comparison that comes from the cluster: ``old`` for a plan, ``new`` for drift.
    """
    return tuple(replace(change, note=_leftover_note(change, live_side) or change.note) for change in changes)


def _leftover_note(change: Change, live_side: str) -> str:
    current = change.old if live_side == "old" else change.new
    if change.kind == "constraint" and current and change.subject.startswith("cli-ban-"):
        return "left over from `crm resource ban` (or move); remove it with `crm resource clear`"
    if change.kind == "constraint" and current and change.subject.startswith(("cli-prefer-", "cli-standby-")):
        return "left over from `crm resource move`; remove it with `crm resource clear`"
    if change.kind == "meta" and change.name == "target-role" and current in ("Stopped", "Unpromoted"):
        return "probably set by `crm resource stop` (or demote)"
    if change.kind == "meta" and (change.name, current) in (("is-managed", "false"), ("maintenance", "true")):
        return "probably set by `crm resource unmanage` (or maintenance)"
    if change.kind == "node attribute" and change.name in ("standby", "maintenance") and current in ("on", "true"):
        return f"probably set by `crm node {change.name}`"
    if change.kind == "property" and (change.name, current) == ("maintenance-mode", "true"):
        return "probably set by `crm maintenance on`"
    return ""


def _prefixes(key: Key) -> set[Key]:
    return {key[:length] for length in range(1, len(key))}


def _is_object(key: Key) -> bool:
    if key[0] in _OBJECT_KINDS and len(key) == 2:
        return True
    return key[0] == "resource" and len(key) == 4 and key[2] == "operation"


def _object_change(key: Key, settings: Mapping[Key, str], before: str | None, after: str | None) -> Change:
    action = ADDED if before is None else REMOVED
    child_keys = sorted(child for child in settings if len(child) > len(key) and child[: len(key)] == key)
    if len(key) == 4:
        options = " ".join(_format_setting(child[4:], _redact(child, settings[child])) for child in child_keys)
        return Change(
            "operation", action, key[1], key[3], options if after is None else "", options if before is None else ""
        )
    return Change(
        key[0], action, key[1], old=before or "", new=after or "", details=_details(key, child_keys, settings)
    )


def _details(key: Key, child_keys: Iterable[Key], settings: Mapping[Key, str]) -> tuple[str, ...]:
    """Format the settings of an object, one line per setting or operation."""
    lines: dict[Key, list[str]] = {}
    for child in child_keys:
        suffix = child[len(key) :]
        value = _redact(suffix, settings[child])
        if suffix[0] == "operation":
            lines.setdefault(suffix[:2], []).extend([_format_setting(suffix[2:], value)] if suffix[2:] else [])
        else:
            lines.setdefault(suffix, []).append(_format_setting(suffix[1:], value) if len(suffix) > 1 else value)
    heads = {suffix: " ".join(suffix[:2] if suffix[0] == "operation" else suffix[:1]) for suffix in lines}
    return tuple(f"{heads[suffix]} {' '.join(parts)}".strip() for suffix, parts in lines.items())


def _format_setting(suffix: Key, value: str) -> str:
    name = " ".join(suffix)
    return f"{name}={value}" if value else name


def _constraint_change(key: Key, old: CanonicalConfig, new: CanonicalConfig) -> Change:
    if key in new.settings:
        return Change("constraint", ADDED, new.constraint_ids.get(key, ""), new=key[1])
    return Change("constraint", REMOVED, old.constraint_ids.get(key, ""), old=key[1])


def _setting_change(key: Key, before: str | None, after: str | None) -> Change:
    action = ADDED if before is None else REMOVED if after is None else CHANGED
    old, new = _redact(key, before or ""), _redact(key, after or "")
    section = key[0]
    if section == "property" and key[1] in PROPERTY_DEFAULTS and len(key) == 2:
        default = f"{PROPERTY_DEFAULTS[key[1]]} (by default)"
        action, old, new = CHANGED, old or default, new or default
    if section in ("property", "resource default", "operation default"):
        return Change(section, action, "", " ".join(key[1:]), old, new)
    if section in ("tag", "acl", "fencing level"):
        return Change(section, action, " ".join(key[1:]), old=old, new=new)
    if section == "other":
        return Change(section, action, key[1], " ".join(key[2:]), old, new)
    if len(key) == 2:
        return Change(section, action, key[1], old=old, new=new)
    kind = f"{section} {key[2]}" if section in ("node", "alert") else key[2]
    kind = "operation option" if kind == "operation" else kind
    return Change(kind, action, key[1], " ".join(key[3:]), old, new)


def _combine_replacements(changes: Iterable[Change]) -> Iterator[Change]:
    """Combine the removal and addition of the same constraint id or operation name into one change, if unambiguous."""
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
        removed = [change for change in group if change.action == REMOVED]
        added = [change for change in group if change.action == ADDED]
        if len(removed) == len(added) == 1 and len(group) == 2:
            yield _replacement(removed[0], added[0])
        else:
            yield from group


def _replacement(removed: Change, added: Change) -> Change:
    if removed.kind == "constraint":
        return replace(added, action=CHANGED, old=removed.old)
    name = removed.name.split()[0]
    old, new = (
        f"{change.name.removeprefix(name).strip()} {change.old or change.new}".strip() for change in (removed, added)
    )
    return replace(added, action=CHANGED, name=name, old=old, new=new)


def _redact(key: Key, value: str) -> str:
    names = [part for part in key if not part.startswith("when ")]
    if value and names and secret.objection(names[-1], value) is not None:
        return REDACTED
    return value
