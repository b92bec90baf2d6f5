"""Evaluate CIB rules for a node at a given time (Pacemaker Explained, "Rules")."""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from lxml import etree

_COMPARE: Mapping[str, Callable[[Any, Any], bool]] = {
    "eq": operator.eq,
    "ne": operator.ne,
    "lt": operator.lt,
    "gt": operator.gt,
    "lte": operator.le,
    "gte": operator.ge,
}


def rule_applies(rule: etree._Element, attributes: Mapping[str, str], now: datetime) -> bool:
    """Return whether *rule* applies to a node with *attributes* (including ``#uname``) at *now* (timezone-aware).

    Resource and operation expressions, which occur only in rsc_defaults and op_defaults, evaluate to false.
    """
    results = [_evaluate(condition, attributes, now) for condition in rule if isinstance(condition.tag, str)]
    return any(results) if rule.get("boolean-op", "and").lower() == "or" else all(results)


def has_date_expression(rule: etree._Element) -> bool:
    """Return whether *rule* contains a date expression."""
    return next(rule.iter("date_expression"), None) is not None


def _evaluate(element: etree._Element, attributes: Mapping[str, str], now: datetime) -> bool:
    if element.tag == "rule":
        return rule_applies(element, attributes, now)
    if element.tag == "expression":
        return _evaluate_attribute(element, attributes)
    if element.tag == "date_expression":
        return _evaluate_date(element, now)
    return False


def _evaluate_attribute(element: etree._Element, attributes: Mapping[str, str]) -> bool:
    value = attributes.get(element.get("attribute", ""))
    operation = element.get("operation", "")
    reference = element.get("value", "")
    if operation in ("defined", "not_defined"):
        return (value is not None) == (operation == "defined")
    if value is None:
        # An undefined attribute compares as less than any value.
        return operation in ("ne", "lt", "lte")
    compare = _COMPARE.get(operation)
    kind = element.get("type", "")
    if compare is None:
        return False
    if kind in ("number", "integer") or (not kind and operation not in ("eq", "ne")):
        left = _number(value)
        right = _number(reference)
        if left is not None and right is not None:
            return compare(left, right)
    if kind == "version":
        return compare(_version(value), _version(reference))
    return compare(value.lower(), reference.lower())


def _number(text: str) -> float | None:
    try:
        return float(text)
    except ValueError:
        return None


def _version(text: str) -> list[int]:
    return [int(part) for part in re.findall(r"\d+", text)]


def _evaluate_date(element: etree._Element, now: datetime) -> bool:
    operation = element.get("operation", "in_range")
    start = parse_time(element.get("start"))
    end = parse_time(element.get("end"))
    if operation == "gt":
        return start is not None and now > start
    if operation == "lt":
        return end is not None and now < end
    spec = element.find("date_spec")
    if operation == "date_spec":
        return spec is not None and _matches_date_spec(spec, now)
    duration = element.find("duration")
    if end is None and start is not None and duration is not None:
        end = start + _duration(duration)
    return (start is None or now >= start) and (end is None or now <= end)


def parse_time(text: str | None) -> datetime | None:
    """Parse an ISO 8601 time, in UTC unless it has an offset. Return None if *text* is missing or invalid."""
    if text is None:
        return None
    try:
        parsed = datetime.fromisoformat(re.sub(r"\s+(?=[+-]\d)", "", text.strip()))
    except ValueError:
        return None
    return parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC)


def _duration(element: etree._Element) -> timedelta:
    def amount(name: str) -> int:
        text = element.get(name, "0")
        return int(text) if text.isdecimal() else 0

    days = 365 * amount("years") + 30 * amount("months") + 7 * amount("weeks") + amount("days")
    return timedelta(days=days, hours=amount("hours"), minutes=amount("minutes"), seconds=amount("seconds"))


def _matches_date_spec(element: etree._Element, now: datetime) -> bool:
    year, week, weekday = now.isocalendar()
    values = {
        "seconds": now.second,
        "minutes": now.minute,
        "hours": now.hour,
        "monthdays": now.day,
        "weekdays": weekday,
        "yeardays": now.timetuple().tm_yday,
        "months": now.month,
        "weeks": week,
        "years": now.year,
        "weekyears": year,
    }
    return all(_in_range(values[str(name)], str(text)) for name, text in element.attrib.items() if name in values)


def _in_range(value: int, text: str) -> bool:
    """Return whether *value* is in a range written as ``9``, ``9-16``, ``9-`` or ``-16``."""
    low, dash, high = text.partition("-")
    if not dash:
        return low.strip() == str(value)
    return (not low or value >= int(low)) and (not high or value <= int(high))
