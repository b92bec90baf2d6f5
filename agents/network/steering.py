"""Decide how to take withdrawn instances out of the local HAProxy. There is no I/O here.

A server is taken out by a weight of 0, so the states ``drain`` and ``maint`` remain the operator's. A backend belongs
to a service if it has the name of its agent, or the id of a generic agent's resource. A server has the name of its
node.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.agents.registry import GENERIC_CLASSES, SERVICE_CLASSES

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable
    from xml.etree.ElementTree import Element

    from quorate.lib.probes.haproxy import BackendServer


def steered_services(cib: Element) -> frozenset[str]:
    """Return the names of the built-in services, and of those that a generic agent runs in *cib*."""
    templates = {element.get("id"): element for element in cib.iterfind("configuration/resources/template")}
    names = set(SERVICE_CLASSES)
    for primitive in cib.iterfind("configuration/resources//primitive"):
        definition = templates.get(primitive.get("template"), primitive)
        if definition.get("provider") == "quorate" and definition.get("type") in GENERIC_CLASSES:
            names.add(primitive.attrib["id"])
    return frozenset(names)


def commands(
    servers: Iterable[BackendServer], withdrawn: Collection[tuple[str, str]], services: Collection[str]
) -> Iterable[str]:
    """Yield the commands that make HAProxy avoid exactly the *withdrawn* (service, node) pairs.

    Invariants: only the backends of *services* are changed, and no backend loses its last reachable server.
    """
    backends: dict[str, list[BackendServer]] = {}
    for server in servers:
        if server.service in services:
            backends.setdefault(server.backend, []).append(server)
    for backend, members in backends.items():
        avoided = [member for member in members if (member.service, member.name) in withdrawn]
        if not any(member.is_up and member not in avoided for member in members):
            avoided = []
        # Restore weights before setting any weight to 0, so that the backend has a usable server after every command.
        for server in sorted(members, key=avoided.__contains__):
            if (server in avoided) == bool(server.weight):
                yield f"set server {backend}/{server.name} weight {'0' if server in avoided else '100%'}"
        # Close TCP sessions, because a connection pool would keep them for ever. Leave HTTP requests alone: they may
        # still succeed, and a POST cannot be repeated.
        for server in avoided:
            if server.sessions and not server.is_http:
                yield f"shutdown sessions server {backend}/{server.name}"
