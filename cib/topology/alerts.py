"""The ``alerts`` and ``tags`` of a topology."""

from __future__ import annotations

from collections.abc import Collection

from quorate.cib import options
from quorate.cib.generate.model import Alert, Pairs, Recipient, Tag
from quorate.cib.topology import keys
from quorate.cib.topology.names import identifier, parameter_name, plain_value
from quorate.cib.topology.nodes import attribute_pairs
from quorate.cib.yaml_source import Entry, suggest

_EVENTS = ("nodes", "fencing", "resources", "attributes")


def read_alerts(entry: Entry) -> tuple[Alert, ...]:
    """The alerts under *entry*, in their order."""
    alerts: list[Alert] = []
    for element in entry.sequence("a list of alerts"):
        items = keys.ALERT.read(element)
        alert = _alert(items)
        if any(other.id == alert.id for other in alerts):
            raise items["name"].place.problem(f"duplicate alert {alert.id!r}")
        alerts.append(alert)
    return tuple(alerts)


def _alert(items: dict[str, Entry]) -> Alert:
    path = plain_value(items["path"])
    if not path.startswith("/"):
        raise items["path"].place.problem(f"{path!r} is not the absolute path of a program")
    events: list[str] = []
    for item in items["events"].sequence("a list of events") if "events" in items else ():
        word = item.string("an event")
        if word not in _EVENTS:
            raise item.place.problem(f"unknown event {word!r}{suggest(word, _EVENTS)}")
        if word in events:
            raise item.place.problem(f"{word!r} is listed twice")
        events.append(word)
    attributes: list[str] = []
    for item in items["attributes"].sequence("a list of node attributes") if "attributes" in items else ():
        if "attributes" not in events:
            raise items["attributes"].place.problem("goes with attributes among the events")
        attributes.append(parameter_name(item, item.string("a node attribute")))
    return Alert(
        id=identifier(items["name"]),
        path=path,
        parameters=attribute_pairs(items.get("parameters")),
        meta=_meta(items.get("meta")),
        select=tuple(sorted(events, key=_EVENTS.index)),
        attributes=tuple(dict.fromkeys(attributes)),
        recipients=_recipients(items.get("recipients")),
    )


def _meta(entry: Entry | None) -> Pairs:
    given = keys.values(options.ALERT_META, "meta attribute").read(entry) if entry else {}
    return tuple((key, options.ALERT_META[key].check(item)) for key, item in sorted(given.items()))


def _recipients(entry: Entry | None) -> tuple[Recipient, ...]:
    found = []
    for element in entry.sequence("a list of recipients") if entry else ():
        if element.kind == "map":
            items = keys.RECIPIENT.read(element)
            found.append(Recipient(plain_value(items["value"]), attribute_pairs(items.get("attributes"))))
        else:
            found.append(Recipient(plain_value(element)))
        if any(other.value == found[-1].value for other in found[:-1]):
            raise element.place.problem(f"{found[-1].value!r} is listed twice")
    return tuple(found)


def read_tags(entry: Entry, ids: Collection[str]) -> tuple[Tag, ...]:
    """The tags under *entry*, in the order of their names; each names resources by their *ids*."""
    tags = []
    for name, item in sorted(entry.mapping().items()):
        identifier(Entry(item.place, "str", text=name))
        resources: list[str] = []
        for element in item.sequence("a list of resources"):
            resource = element.string("the id of a resource")
            if resource not in ids:
                raise element.place.problem(f"unknown resource {resource!r}{suggest(resource, ids)}")
            if resource in resources:
                raise element.place.problem(f"{resource!r} is listed twice")
            resources.append(resource)
        if not resources:
            raise item.place.problem("lists no resource")
        tags.append(Tag(name, tuple(resources)))
    return tuple(tags)
