"""Read the ``alerts`` and ``tags`` sections of a topology."""

from __future__ import annotations

from collections.abc import Collection

from quorate.cib.formats.yaml_source import Entry, suggest
from quorate.cib.generate.model import Alert, Recipient, Tag
from quorate.cib.pacemaker import options
from quorate.cib.topology import keys
from quorate.cib.topology.names import identifier, parameter_name, plain_value
from quorate.cib.topology.nodes import attribute_pairs

_EVENTS = ("nodes", "fencing", "resources", "attributes")


def read_alerts(entry: Entry) -> tuple[Alert, ...]:
    """Return the alerts in file order."""
    alerts: list[Alert] = []
    for element in entry.sequence("a list of alerts"):
        items = keys.ALERT.read(element)
        alert = _read_alert(items)
        if any(other.id == alert.id for other in alerts):
            raise items["name"].place.problem(f"duplicate alert {alert.id!r}")
        alerts.append(alert)
    return tuple(alerts)


def _read_alert(items: dict[str, Entry]) -> Alert:
    path = plain_value(items["path"])
    if not path.startswith("/"):
        raise items["path"].place.problem(f"{path!r} is not an absolute path")
    events: list[str] = []
    for item in items["events"].sequence("a list of events") if "events" in items else ():
        event = item.string("an event")
        if event not in _EVENTS:
            raise item.place.problem(f"unknown event {event!r}{suggest(event, _EVENTS)}")
        if event in events:
            raise item.place.problem(f"{event!r} is listed twice")
        events.append(event)
    attributes: list[str] = []
    for item in items["attributes"].sequence("a list of node attributes") if "attributes" in items else ():
        if "attributes" not in events:
            raise items["attributes"].place.problem("requires 'attributes' to be listed under 'events'")
        attributes.append(parameter_name(item, item.string("a node attribute")))
    return Alert(
        id=identifier(items["name"]),
        path=path,
        parameters=attribute_pairs(items.get("parameters")),
        meta=options.read_options(items.get("meta"), options.ALERT_META),
        select=tuple(sorted(events, key=_EVENTS.index)),
        attributes=tuple(dict.fromkeys(attributes)),
        recipients=_read_recipients(items.get("recipients")),
    )


def _read_recipients(entry: Entry | None) -> tuple[Recipient, ...]:
    recipients = []
    for element in entry.sequence("a list of recipients") if entry else ():
        if element.kind == "map":
            items = keys.RECIPIENT.read(element)
            recipients.append(Recipient(plain_value(items["value"]), attribute_pairs(items.get("attributes"))))
        else:
            recipients.append(Recipient(plain_value(element)))
        if any(other.value == recipients[-1].value for other in recipients[:-1]):
            raise element.place.problem(f"{recipients[-1].value!r} is listed twice")
    return tuple(recipients)


def read_tags(entry: Entry, ids: Collection[str]) -> tuple[Tag, ...]:
    """Return the tags sorted by name. *ids* are the resource ids that a tag may refer to."""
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
            raise item.place.problem("must list at least one resource")
        tags.append(Tag(name, tuple(resources)))
    return tuple(tags)
