"""The ``defaults`` of a topology: meta attributes that hold at some times, or for some resources and operations."""

from __future__ import annotations

import datetime
import re

from quorate.cib import options
from quorate.cib.generate.model import Calendar, Condition, Defaults, ForOperation, ForResource, Pairs, Period, Rule
from quorate.cib.generate.walk import OPERATION_DEFAULTS, RESOURCE_DEFAULTS
from quorate.cib.topology import keys
from quorate.cib.topology.names import identifier
from quorate.cib.yaml_source import Entry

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
    """The sets under *entry*, each with its section of the CIB; an earlier one goes before a later."""
    elements = entry.sequence("a list of sets of defaults")
    found: list[tuple[str, Defaults]] = []
    names: set[str] = set()
    for number, element in enumerate(elements):
        items = keys.DEFAULTS.read(element)
        name = identifier(items["name"])
        if name in names:
            raise items["name"].place.problem(f"duplicate set {name!r}")
        names.add(name)
        word = items["for"].scalar("resources or operations")
        if word not in ("resources", "operations"):
            raise items["for"].wrong("resources or operations")
        rule = Rule(_conditions(items["when"], operations=word == "operations"))
        kinds = options.RESOURCE_META if word == "resources" else options.OPERATION
        # A set with a rule goes before the plain one, which has no score.
        defaults = Defaults(name, _values(items["values"], kinds), str(len(elements) - number), rule)
        found.append((RESOURCE_DEFAULTS if word == "resources" else OPERATION_DEFAULTS, defaults))
    return tuple(found)


def _values(entry: Entry, kinds: options.Kinds) -> Pairs:
    given = keys.values(kinds, "attribute").read(entry)
    if not given:
        raise entry.place.problem("sets nothing")
    return tuple((key, kinds[key].check(item)) for key, item in sorted(given.items()))


def _conditions(entry: Entry, *, operations: bool) -> tuple[Condition, ...]:
    items = keys.WHEN.read(entry)
    found: list[Condition] = []
    if "agent" in items:
        text = items["agent"].string("an agent such as ocf:heartbeat:IPaddr2")
        match = _AGENT.fullmatch(text)
        if match is None:
            raise items["agent"].place.problem(
                f"{text!r} is not an agent: ocf:PROVIDER:TYPE, systemd:UNIT, stonith:TYPE"
            )
        found.append(ForResource(match[1] or match[4], match[2] or "", match[3] or match[5]))
    if "interval" in items and "operation" not in items:
        raise items["interval"].place.problem("goes with the key 'operation'")
    if "operation" in items:
        if not operations:
            raise items["operation"].place.problem("is nothing that resources have: write 'for: operations'")
        name = identifier(items["operation"])
        found.append(ForOperation(name, options.TIME.check(items["interval"]) if "interval" in items else ""))
    if "calendar" in items:
        found.append(_calendar(items["calendar"]))
    if "from" in items or "until" in items:
        start, end = (_moment(items[key]) if key in items else "" for key in ("from", "until"))
        if start and end and datetime.datetime.fromisoformat(end) <= datetime.datetime.fromisoformat(start):
            raise items["until"].place.problem("is not after 'from'")
        found.append(Period(start, end))
    if not found:
        raise entry.place.problem("has no condition")
    return tuple(found)


def _calendar(entry: Entry) -> Calendar:
    spec = []
    for key, item in sorted(keys.CALENDAR.read(entry).items()):
        text = options.RANGE.check(item)
        least, most = _LIMITS[key]
        numbers = [int(part) for part in text.split("-")]
        if not all(least <= number <= most for number in numbers) or numbers != sorted(numbers):
            raise item.place.problem(f"{text} is not a number or a range from {least} to {most}")
        spec.append((key, text))
    if not spec:
        raise entry.place.problem("has no condition")
    return Calendar(tuple(spec))


def _moment(entry: Entry) -> str:
    text = entry.scalar("a date and time")
    try:
        moment = datetime.datetime.fromisoformat(text)
    except ValueError:
        raise entry.place.problem(f"{text!r} is not a date and time such as 2027-01-31T22:00:00") from None
    if moment.tzinfo is not None:
        raise entry.place.problem(f"{text!r} has a time zone: write the nodes' local time")
    return moment.isoformat(timespec="seconds")
