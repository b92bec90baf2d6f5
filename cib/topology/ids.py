"""Check that ids are unique across the generated configuration, because crmsh does not detect every duplicate."""

from __future__ import annotations

from dataclasses import replace

from quorate.cib.generate.xml import configuration
from quorate.cib.topology.build import build
from quorate.cib.topology.model import Topology
from quorate.lib.errors import Problem


def check_unique_ids(topology: Topology, file: str) -> None:
    """Raise Problem if a generated id equals another generated id or an id in ``extra``."""
    generated = configuration(build(replace(topology, extra=())))
    seen: set[str] = set()
    for element in generated.iter():
        identifier = element.get("id")
        # Node ids have their own namespace.
        if identifier is None or element.tag == "node":
            continue
        if identifier in seen:
            raise Problem(f"{file}: the id {identifier!r} would be generated twice; rename the resource it is based on")
        seen.add(identifier)
    for fragment in topology.extra:
        for identifier in fragment.ids:
            if identifier in seen:
                raise fragment.place.problem(f"the id {identifier!r} is already used by a generated element")
