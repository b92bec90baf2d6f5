"""An id stands for one thing: checked over the whole configuration, because crmsh lets an early duplicate pass."""

from __future__ import annotations

from dataclasses import replace

from quorate.cib.generate.xml import configuration
from quorate.cib.topology.build import build
from quorate.cib.topology.model import Topology
from quorate.lib.errors import Problem


def refuse_duplicate_ids(topology: Topology, file: str) -> None:
    """Raise Problem when two elements that we generate, or an extra and one of ours, share an id."""
    generated = configuration(build(replace(topology, extra=())))
    seen: set[str] = set()
    for element in generated.iter():
        identifier = element.get("id")
        # A node's id is its number or the name of its connection, and a reference is not an id of its own.
        if identifier is None or element.tag in ("node", "obj_ref"):
            continue
        if identifier in seen:
            raise Problem(f"{file}: the ids chosen for services and fencing devices lead to {identifier!r} twice")
        seen.add(identifier)
    for fragment in topology.extra:
        for identifier in fragment.ids:
            if identifier in seen:
                raise fragment.place.problem(f"the id {identifier!r} is taken by what is generated")
