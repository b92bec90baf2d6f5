"""Read the declaration of one service, and return it as a class like that of a built-in agent."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from typing import Any

from quorate.agents import registry
from quorate.agents.openstack.generic import GenericService
from quorate.cib.formats.yaml_source import Entry, suggest
from quorate.cib.pacemaker.options import FLAG, Kind
from quorate.cib.topology import keys
from quorate.cib.topology.declaration_keys import FACTS, NAME, NO_CATALOG, SETTING
from quorate.cib.topology.names import parameter_name, section_name
from quorate.cib.topology.shape import Sequence, Shape
from quorate.lib.ocf.agent import Agent
from quorate.lib.redact import is_secret

LAYOUT_PARAMETERS = ("unit", "binary", "options")
"""Names that are both keys of a declaration and parameters.

The key describes Debian's package. The parameter overrides the key, as for a built-in service.
"""

_RESERVED_NAMES = ("default", "corosync", "pacemaker", "horizon")
_RESERVED_PREFIXES = ("galera-", "ndb-", "rabbitmq-")
"""A service's name cannot have these prefixes, because HAProxy's configuration has other sections with such names."""
_RESERVED_PROJECTS = ("root", "admin", "mysql", "sys", "quorate", "rabbitmq", "haproxy", "hacluster", "nobody")
"""A project cannot have these names.

They are accounts or databases of the system, of the back ends, or of Keystone's administrator.
"""


def read_agent(name: str, entry: Entry) -> type[Agent]:
    """Return the built-in agent *name*, or else the service that *entry* declares. Raises Problem."""
    items = entry.mapping()
    if "agent" not in items:
        if name not in registry.SERVICE_CLASSES:
            raise entry.place.problem(_unknown_service(name, items))
        keys.SERVICE.read(entry)
        return registry.load(name)
    _check_name(name, entry)
    generic = items["agent"].scalar()
    if generic not in FACTS:
        raise items["agent"].type_error(" or ".join(FACTS))
    keys.DECLARATIONS[generic].read(entry)
    for key, item in (items["parameters"].mapping() if "parameters" in items else {}).items():
        if key in FACTS[generic] and key not in LAYOUT_PARAMETERS:
            raise item.place.problem("belongs to the declaration; write it beside 'agent'")
    values = {key: _read(fact.shape, items[key]) for key, fact in FACTS[generic].items() if key in items}
    _check_values(values, entry)
    return _declare(generic, name, **_attributes(values))


@cache
def _declare(generic: str, name: str, **attributes: object) -> type[Agent]:
    """Return the class for a declaration.

    Equal declarations share one class, so that their topologies compare equal.
    """
    agent = registry.load(generic)
    assert issubclass(agent, GenericService)
    return agent.declare(name, **attributes)


def _unknown_service(name: str, items: dict[str, Entry]) -> str:
    choices = " or ".join(f"'agent: {generic}'" for generic in FACTS)
    if any(items.keys() & facts.keys() for facts in FACTS.values()):
        return f"the key 'agent' is missing: write {choices}"
    guess = suggest(name, registry.SERVICE_CLASSES) or "."
    return f"unknown service {name!r}{guess} To declare it, write {choices}: see docs/guides/add-service.md"


def _check_name(name: str, entry: Entry) -> None:
    if name in registry.SERVICE_CLASSES:
        raise entry.items["agent"].place.problem(f"{name} has an agent of its own; remove the declaration")
    if name in registry.CLASSES or name in _RESERVED_NAMES or name.startswith(_RESERVED_PREFIXES):
        raise entry.place.problem(f"the name {name!r} is reserved; choose another")
    if re.fullmatch(NAME, name) is None:
        raise entry.place.problem("is not a valid name: use up to 48 lower-case letters, digits, '-' and '_'")


def _read(shape: Shape, entry: Entry) -> Any:
    if shape is FLAG:
        return FLAG.check(entry) == "true"
    if isinstance(shape, Kind):
        return shape.check(entry)
    if isinstance(shape, Sequence):
        return tuple(_read(shape.item, element) for element in entry.sequence())
    return tuple((section, option, item.text) for section, option, item in _settings(entry))


def _settings(entry: Entry) -> Iterator[tuple[str, str, Entry]]:
    for section, options in entry.mapping().items():
        for option, item in options.mapping().items():
            if re.fullmatch(SETTING.pattern, item.scalar()) is None:
                raise item.place.problem("must be one line of printable ASCII characters")
            if is_secret(option, item.text):
                raise item.place.problem("is a secret; use 'shared_secrets', or a file of your own on the nodes")
            yield section_name(options, section), parameter_name(item, option), item


def _check_values(values: dict[str, Any], entry: Entry) -> None:
    """Raise Problem for values that have the right syntax, but cannot work."""
    items = entry.items
    if values["project"] in _RESERVED_PROJECTS:
        raise items["project"].place.problem(f"must not be {values['project']}: the service needs its own account")
    if "port" in values:
        _check_server(values, entry)
    if values.get("catalog_type") == NO_CATALOG and "catalog_path" in values:
        raise items["catalog_path"].place.problem("requires a catalog_type")
    if "topic" in values and not values.get("uses_broker", True):
        raise items["topic"].place.problem("requires a broker; remove 'uses_broker: false'")
    has_database = values.get("database_sections") != ()
    if values.get("migrations") and not has_database:
        raise items["migrations"].place.problem("requires a database; remove 'database_sections: []'")
    available = {"{address}": True, "{public_url}": "port" in values, "{database_url}": has_database}
    placeholders = [name for name in available if available[name]]
    for _, _, item in _settings(items["settings"]) if "settings" in items else ():
        for name in re.findall(r"\{\w*\}", item.text):
            if name not in placeholders:
                raise item.place.problem(f"this service has no {name}{suggest(name, placeholders)}")


def _check_server(values: dict[str, Any], entry: Entry) -> None:
    if not 1024 <= int(values["port"]) <= 65535:
        raise entry.items["port"].type_error("a port from 1024 to 65535")
    is_standalone = "uwsgi" not in values.get("binary", "uwsgi").rpartition("/")[2]
    for key in ("listen_options", "workers_option"):
        if key in values and not is_standalone:
            raise entry.items[key].place.problem("has no effect under uWSGI; remove it, or name the API's own 'binary'")
    if not is_standalone:
        return
    if "listen_options" not in values:
        raise entry.place.problem("the key 'listen_options' is missing, which an API with its own binary needs")
    sections = [_split(option)[0] for option in values["listen_options"]]
    if len(sections) != 2 or sections[0] != sections[1]:
        raise entry.items["listen_options"].place.problem("must be two options of one section: [api.host, api.port]")


def _split(option: str) -> tuple[str, str]:
    section, _, name = option.partition(".")
    return section, name


def _attributes(values: dict[str, Any]) -> dict[str, object]:
    """Convert the *values* of the keys to an agent's class attributes.

    Most attributes have the same name and form as their key.
    """
    attributes: dict[str, object] = {}
    for key, value in values.items():
        match key:
            case "unit":
                attributes["default_unit"] = value.removesuffix(".service")
            case "binary" | "options":
                attributes[f"default_{key}"] = value
            case "other_units":
                attributes[key] = tuple(f"{unit.removesuffix('.service')}.service" for unit in value)
            case "port":
                attributes[key] = int(value)
            case "catalog_type":
                attributes[key] = "" if value == NO_CATALOG else value
            case "protected_path":
                attributes[key] = value.removeprefix("/")
            case "workers_option":
                attributes[key] = _split(value)
            case "shared_secrets":
                attributes[key] = tuple(map(_split, value))
            case "listen_options":
                # The TLS options of a project's own HTTP server differ between projects, and some servers have no TLS
                # options.
                attributes["lacks_tls"] = True
                attributes["listen_section"] = _split(value[0])[0]
                attributes[key] = tuple(_split(option)[1] for option in value)
            case _:
                attributes[key] = value
    return attributes
