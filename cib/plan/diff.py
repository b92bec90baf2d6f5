"""Compute the semantic differences between two configurations."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, replace
from enum import StrEnum

from quorate.cib.canonical.key import Section, SettingKey, SettingKind
from quorate.cib.canonical.normalize import CanonicalConfig
from quorate.cib.canonical.values import PROPERTY_DEFAULTS
from quorate.cib.formats import secret
from quorate.lib.redact import REDACTED

ADDED = "added"
REMOVED = "removed"
CHANGED = "changed"

NODE_ATTRIBUTE = f"{Section.NODE} {SettingKind.ATTRIBUTE}"
_OBJECT_KINDS = (Section.RESOURCE, Section.NODE, Section.ALERT)
"""Objects whose addition or removal is reported as one change, together with their settings."""


class Side(StrEnum):
    """One of the two configurations that are compared."""

    OLD = "old"
    NEW = "new"


@dataclass(frozen=True)
class Change:
    """One difference between two configurations, with secrets redacted.

    Attributes:
        kind: What changed: a :class:`Section`, a :class:`SettingKind`, or a phrase such as ``node attribute``.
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
        """The old and the new value for display, such as ``10s → 20s``. A missing value is left out."""
        return " → ".join(filter(None, (self.old, self.new)))

    def as_json(self) -> dict[str, object]:
        """Return the fields and the label as JSON-compatible data."""
        return {"label": self.label, **asdict(self), "details": list(self.details)}


def differences(old: CanonicalConfig, new: CanonicalConfig) -> tuple[Change, ...]:
    """Return the changes from *old* to *new*. The result is empty if and only if they are equivalent."""
    keys = sorted({*old.settings, *new.settings}, key=lambda key: key.path)
    changes: list[Change] = []
    reported_objects: set[SettingKey] = set()
    for key in keys:
        before = old.settings.get(key)
        after = new.settings.get(key)
        if before == after or key.owners & reported_objects:
            continue
        if _is_object(key) and (before is None or after is None):
            reported_objects.add(key)
            changes.append(_object_change(key, old.settings if after is None else new.settings, _action(before, after)))
        elif key.section == Section.CONSTRAINT:
            changes.append(_constraint_change(key, old, new))
        else:
            changes.append(_setting_change(key, before, after))
    redactor = secret.Redactor(side.source for side in (old, new) if side.source is not None)
    return redactor.redact(tuple(_combine_replacements(changes)))


def annotate_leftovers(changes: Iterable[Change], live_side: Side) -> tuple[Change, ...]:
    """Add a note to each change that was probably left by a command such as ``crm resource ban``.

    *live_side* is the side of the comparison that comes from the cluster: OLD for a plan, NEW for drift.
    """
    return tuple(replace(change, note=_leftover_note(change, live_side) or change.note) for change in changes)


def _leftover_note(change: Change, live_side: Side) -> str:
    current = change.old if live_side == Side.OLD else change.new
    if change.kind == Section.CONSTRAINT and current and change.subject.startswith("cli-ban-"):
        return "left over from `crm resource ban` (or move); remove it with `crm resource clear`"
    if change.kind == Section.CONSTRAINT and current and change.subject.startswith(("cli-prefer-", "cli-standby-")):
        return "left over from `crm resource move`; remove it with `crm resource clear`"
    if change.kind == SettingKind.META and change.name == "target-role" and current in ("Stopped", "Unpromoted"):
        return "probably set by `crm resource stop` (or demote)"
    if change.kind == SettingKind.META and (change.name, current) in (("is-managed", "false"), ("maintenance", "true")):
        return "probably set by `crm resource unmanage` (or maintenance)"
    if change.kind == NODE_ATTRIBUTE and change.name in ("standby", "maintenance") and current in ("on", "true"):
        return f"probably set by `crm node {change.name}`"
    if change.kind == Section.PROPERTY and (change.name, current) == ("maintenance-mode", "true"):
        return "probably set by `crm maintenance on`"
    return ""


def _is_object(key: SettingKey) -> bool:
    if key.part == SettingKind.OPERATION:
        return not key.option
    return key.section in _OBJECT_KINDS and key.part is None


def _object_change(key: SettingKey, settings: Mapping[SettingKey, str], action: str) -> Change:
    """Describe the addition or removal of the object *key*.

    *settings* come from the configuration that has the object.
    """
    child_keys = [child for child in settings if child.subject == key.subject and key in child.owners]
    children = {child: _redact(child, settings[child]) for child in sorted(child_keys, key=lambda child: child.path)}
    if key.part == SettingKind.OPERATION:
        change = Change(SettingKind.OPERATION, action, key.subject, name=key.innermost_name)
        text = " ".join(_format_setting(child.option_path, value) for child, value in children.items())
    else:
        change = Change(key.section, action, key.subject, details=_details(children))
        text = settings[key]
    return replace(change, new=text) if action == ADDED else replace(change, old=text)


def _details(settings: Mapping[SettingKey, str]) -> tuple[str, ...]:
    """Format the sorted *settings* of an object, one line per setting or operation."""
    lines: list[str] = []
    for key, value in settings.items():
        if key.part == SettingKind.OPERATION and key.option:
            lines[-1] += f" {_format_setting(key.option_path, value)}"
        elif key.name is None:
            lines.append(f"{key.part} {value}")
        else:
            lines.append(f"{key.part} {_format_setting(key.name_path, value)}")
    return tuple(line.strip() for line in lines)


def _format_setting(path: Iterable[str], value: str) -> str:
    name = " ".join(path)
    return f"{name}={value}" if value else name


def _constraint_change(key: SettingKey, old: CanonicalConfig, new: CanonicalConfig) -> Change:
    if key in new.settings:
        return Change(Section.CONSTRAINT, ADDED, new.constraint_ids.get(key, ""), new=key.subject)
    return Change(Section.CONSTRAINT, REMOVED, old.constraint_ids.get(key, ""), old=key.subject)


def _setting_change(key: SettingKey, before: str | None, after: str | None) -> Change:
    action = _action(before, after)
    old = _redact(key, before or "")
    new = _redact(key, after or "")
    if key.section == Section.PROPERTY and key.subject in PROPERTY_DEFAULTS and not key.condition:
        default = f"{PROPERTY_DEFAULTS[key.subject]} (by default)"
        action = CHANGED
        old = old or default
        new = new or default
    full_name = " ".join((key.subject, *key.name_path))
    if key.section in (Section.PROPERTY, Section.RESOURCE_DEFAULT, Section.OPERATION_DEFAULT):
        return Change(key.section, action, subject="", name=full_name, old=old, new=new)
    if key.section in (Section.TAG, Section.ACL, Section.FENCING_LEVEL):
        return Change(key.section, action, subject=full_name, old=old, new=new)
    return Change(_setting_kind(key), action, subject=key.subject, name=" ".join(key.name_path), old=old, new=new)


def _action(before: str | None, after: str | None) -> str:
    if before is None:
        return ADDED
    return REMOVED if after is None else CHANGED


def _setting_kind(key: SettingKey) -> str:
    if key.part is None:
        return key.section
    if key.section != Section.RESOURCE:
        return f"{key.section} {key.part}"
    return "operation option" if key.part == SettingKind.OPERATION else key.part


def _combine_replacements(changes: Iterable[Change]) -> Iterator[Change]:
    """Combine the removal and addition of the same constraint id or operation name into one change, if unambiguous."""
    groups: dict[tuple[str, str, str], list[Change]] = {}
    for change in changes:
        if change.kind == SettingKind.OPERATION and change.action != CHANGED and " " in change.name:
            key = (change.kind, change.subject, change.name.split()[0])
        elif change.kind == Section.CONSTRAINT and change.subject:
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
    if removed.kind == Section.CONSTRAINT:
        return replace(added, action=CHANGED, old=removed.old)
    name = removed.name.split()[0]
    old, new = (
        f"{change.name.removeprefix(name).strip()} {change.old or change.new}".strip() for change in (removed, added)
    )
    return replace(added, action=CHANGED, name=name, old=old, new=new)


def _redact(key: SettingKey, value: str) -> str:
    if value and secret.refusal_reason(key.innermost_name, value) is not None:
        return REDACTED
    return value
