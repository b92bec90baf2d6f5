"""Read the ``defaults`` section of a topology: rule-based resource and operation defaults."""

from __future__ import annotations

import datetime
import re

from quorate.cib.formats.yaml_source import Entry
from quorate.cib.generate.model import Calendar, Condition, Defaults, ForOperation, ForResource, Pairs, Period, Rule
from quorate.cib.generate.walk import OPERATION_DEFAULTS, RESOURCE_DEFAULTS
from quorate.cib.pacemaker import options
from quorate.cib.topology import keys
from quorate.cib.topology.names import identifier

_AGENT = re.compile(r"(ocf):([A-Za-z0-9_.-]+):([A-Za-z0-9_.-]+)|(systemd|service|lsb|stonith):([A-Za-z0-9_.@\\-]+)")
_LIMITS = {
    "hours": (0, 23),
    "monthdays": (1, 31),
    "weekdays": (1, 7),
    "yeardays": (1, 366),
    "months": (1, 12),
    "weeks": (1, 53),
    "years": (1970, 9999),
    "weekyears": (1970, 9999),
}


def read_defaults(entry: Entry) -> tuple[tuple[str, Defaults], ...]:
    """Return (CIB section, set of defaults) pairs. Earlier sets get higher scores, so they take precedence."""
    elements = entry.sequence("a list of sets of defaults")
    sets: list[tuple[str, Defaults]] = []
    names: set[str] = set()
    for number, element in enumerate(elements):
        items = keys.DEFAULTS.read(element)
        name = identifier(items["name"])
        if name in names:
            raise items["name"].place.problem(f"duplicate set {name!r}")
        names.add(name)
        target = items["for"].scalar("resources or operations")
        if target not in ("resources", "operations"):
            raise items["for"].type_error("resources or operations")
        rule = Rule(_read_conditions(items["when"], operations=target == "operations"))
        kinds = options.RESOURCE_META if target == "resources" else options.OPERATION
        # Any positive score takes precedence over the unconditional set, which has none.
        defaults = Defaults(name, _read_values(items["values"], kinds), str(len(elements) - number), rule)
        sets.append((RESOURCE_DEFAULTS if target == "resources" else OPERATION_DEFAULTS, defaults))
    return tuple(sets)


def _read_values(entry: Entry, kinds: options.Kinds) -> Pairs:
    values = options.read_options(entry, kinds, "attribute")
    if not values:
        raise entry.place.problem("must set at least one attribute")
    return values


def _read_conditions(entry: Entry, *, operations: bool) -> tuple[Condition, ...]:
    items = keys.WHEN.read(entry)
    conditions: list[Condition] = []
    if "agent" in items:
        text = items["agent"].string("an agent such as ocf:heartbeat:IPaddr2")
        match = _AGENT.fullmatch(text)
        if match is None:
            raise items["agent"].place.problem(
                f"invalid agent {text!r}; use ocf:PROVIDER:TYPE, systemd:UNIT or stonith:TYPE"
            )
        conditions.append(ForResource(match[1] or match[4], match[2] or "", match[3] or match[5]))
    if "interval" in items and "operation" not in items:
        raise items["interval"].place.problem("requires the key 'operation'")
    if "operation" in items:
        if not operations:
            raise items["operation"].place.problem("is only allowed with 'for: operations'")
        name = identifier(items["operation"])
        conditions.append(ForOperation(name, options.TIME.check(items["interval"]) if "interval" in items else ""))
    if "calendar" in items:
        conditions.append(_read_calendar(items["calendar"]))
    if "from" in items or "until" in items:
        start, end = (_read_timestamp(items[key]) if key in items else "" for key in ("from", "until"))
        if start and end and datetime.datetime.fromisoformat(end) <= datetime.datetime.fromisoformat(start):
            raise items["until"].place.problem("must be later than 'from'")
        conditions.append(Period(start, end))
    if not conditions:
        raise entry.place.problem("must have at least one condition")
    return tuple(conditions)


def _read_calendar(entry: Entry) -> Calendar:
    spec = []
    for key, item in sorted(keys.CALENDAR.read(entry).items()):
        text = options.RANGE.check(item)
        minimum, maximum = _LIMITS[key]
        numbers = [int(part) for part in text.split("-")]
        if not all(minimum <= number <= maximum for number in numbers) or numbers != sorted(numbers):
            raise item.place.problem(f"{text} is not a number or a range from {minimum} to {maximum}")
        spec.append((key, text))
    if not spec:
        raise entry.place.problem("must have at least one condition")
    return Calendar(tuple(spec))


def _read_timestamp(entry: Entry) -> str:
    text = entry.scalar("a date and time")
    try:
        timestamp = datetime.datetime.fromisoformat(text)
    except ValueError:
        raise entry.place.problem(f"{text!r} is not a date and time such as 2027-01-31T22:00:00") from None
    if timestamp.tzinfo is not None:
        raise entry.place.problem(f"{text!r} has a time zone: write the nodes' local time")
    return timestamp.isoformat(timespec="seconds")
