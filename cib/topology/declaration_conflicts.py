"""Reject a declared service that is valid by itself, but does not fit the rest of its topology."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from difflib import get_close_matches

from quorate.agents.registry import AGENTS, SERVICE_AGENTS, load
from quorate.cib.formats.yaml_source import Entry, Place, suggest
from quorate.cib.topology.model import Service, Topology
from quorate.lib.ocf.agent import Agent

APACHE_UNITS = ("apache2", "httpd")
_SYSTEM_UNITS = ("corosync", "pacemaker", "pacemaker_remote", "sbd", "ssh", "sshd", "mysql")


def check_declarations(topology: Topology, items: Mapping[str, Entry]) -> None:
    """Raise Problem at the later of two services that conflict. *items* are the sections of the topology."""
    entries = items["services"].items
    declared = {service.name: service for service in topology.declared}
    earlier = [service for service in topology.services if service.name not in declared]
    for name, entry in entries.items():
        if name not in declared:
            continue
        service = declared[name]
        _check_unit(service, entry, earlier)
        _check_migrations(service, entries, topology)
        for other in earlier:
            _check_pair(service, entry, other)
        if service.http_port:
            _check_ports(service, items, dict(_used_ports(topology, earlier)), topology)
        earlier.append(service)


def _place(entry: Entry, *path: str) -> Place:
    """Return the place of the key at *path*, or that of *entry* if it is not given."""
    found = entry
    for key in path:
        if key not in found.items:
            return entry.place
        found = found.items[key]
    return found.place


def _default(agent: type[Agent], name: str) -> str:
    return next((parameter.default or "" for parameter in agent.parameters if parameter.name == name), "")


def _check_unit(service: Service, entry: Entry, earlier: list[Service]) -> None:
    """Raise Problem if two resources manage one unit, because each would stop the other's service.

    Only Apache can be shared.
    """
    owners = dict.fromkeys(_SYSTEM_UNITS, "the system")
    owners |= {_default(agent, "unit"): f"the built-in service {agent.name}" for agent in AGENTS}
    owners |= {other.effective_parameters.get("unit", ""): other.name for other in earlier}
    owners = {unit.removesuffix(".service"): owner for unit, owner in owners.items()}
    packaged = _default(service.agent, "unit").removesuffix(".service")
    if packaged in APACHE_UNITS:
        raise _place(entry, "unit").problem(f"to run an API under Apache, write 'parameters: {{unit: {packaged}}}'")
    if packaged in owners:
        raise _place(entry, "unit").problem(f"the unit {packaged} belongs to {owners[packaged]}")
    used = service.effective_parameters["unit"].removesuffix(".service")
    if used in owners and not (service.http_port and used in APACHE_UNITS):
        raise _place(entry, "parameters", "unit").problem(f"the unit {used} belongs to {owners[used]}")
    for unit in service.agent.other_units:
        if unit.removesuffix(".service") in _SYSTEM_UNITS:
            raise _place(entry, "other_units").problem(f"the unit {unit} belongs to the system")


def _check_migrations(service: Service, entries: Mapping[str, Entry], topology: Topology) -> None:
    agent = service.agent
    entry = entries[service.name]
    if any(other.project == agent.project and other.migrations for other in SERVICE_AGENTS):
        if agent.migrations:
            raise _place(entry, "migrations").problem(
                f"the migrations of {agent.project} are built in; remove this key"
            )
        return
    project = [entries[other.name] for other in topology.declared if other.agent.project == agent.project]
    if agent.database_sections and not any("migrations" in other.items for other in project):
        others = sorted({other.agent.project for other in topology.services} - {agent.project})
        if get_close_matches(agent.project, others, cutoff=0.8):
            raise _place(entry, "project").problem(
                f"no service of {agent.project} has the key 'migrations'{suggest(agent.project, others)}"
            )
        raise entry.place.problem(
            f"the key 'migrations' is missing: list the commands that create the schema of {agent.project}, or write "
            "'database_sections: []' if the service has no database"
        )


def _check_pair(service: Service, entry: Entry, other: Service) -> None:
    agent = service.agent
    if agent.catalog_type and agent.catalog_type == other.agent.catalog_type:
        raise _place(entry, "catalog_type").problem(f"{agent.catalog_type} is already the type of {other.name}")
    if agent.project != other.agent.project:
        return
    # The services of a project share one schema, and one configuration fragment that only their account can read.
    differs = f"differs from {other.name}, which belongs to the same project"
    if agent.migrations and other.agent.migrations and agent.migrations != other.agent.migrations:
        raise _place(entry, "migrations").problem(f"{differs}; list all commands in one of them")
    if service.effective_parameters["user"] != other.effective_parameters["user"]:
        raise _place(entry, "parameters", "user").problem(f"the user {differs}")
    theirs = {(section, option): value for section, option, value in other.agent.settings}
    for section, option, value in agent.settings:
        if theirs.get((section, option), value) != value:
            raise _place(entry, "settings", section, option).problem(differs)


def _used_ports(topology: Topology, services: list[Service]) -> Iterator[tuple[int, str]]:
    """Yield each port of *services* and of the cache, with the service that uses the port."""
    yield int(_default(load("memcached"), "port")), "memcached"
    for service in services:
        if topology.frontend.proxy and (service.http_port or service.agent.proxy_port):
            yield topology.frontend.proxy_port(service.agent, service.http_port), f"HAProxy for {service.name}"
        for name, value in service.effective_parameters.items():
            if name.rpartition("_")[2] == "port" and value.isdecimal():
                yield int(value), service.name


def _check_ports(service: Service, items: Mapping[str, Entry], used: Mapping[int, str], topology: Topology) -> None:
    place = _place(items["services"], service.name, "port")
    if service.http_port in used:
        raise place.problem(f"port {service.http_port} is already used by {used[service.http_port]}")
    if topology.frontend.proxy is None:
        return
    port = topology.frontend.proxy_port(service.agent, service.http_port)
    if service.name in dict(topology.frontend.ports):
        place = _place(items["frontend"], "ports", service.name)
    if port in used or port > 65535:
        fault = f"is already used by {used[port]}" if port in used else "does not exist"
        raise place.problem(f"HAProxy's port {port} {fault}; choose another in frontend.ports.{service.name}")
