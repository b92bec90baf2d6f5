"""The ``invariants`` of a topology: what ``quorate cib prove`` holds it to."""

from __future__ import annotations

from collections.abc import Mapping

from quorate.cib import options
from quorate.cib.topology import keys
from quorate.cib.topology.model import Invariants
from quorate.cib.yaml_source import Entry, suggest

DEFAULT = "default"


def read_invariants(entry: Entry, most: Mapping[str, int]) -> Invariants:
    """The invariants under *entry*. *most* has every service and resource, with the number of its instances."""
    items = keys.INVARIANTS.read(entry)
    active: dict[str, int] = {}
    for name, item in items["active"].mapping().items() if "active" in items else ():
        if name != DEFAULT and name not in most:
            raise item.place.problem(
                f"the topology has no service or resource {name!r}{suggest(name, [*most, DEFAULT])}"
            )
        count = int(options.COUNT.check(item))
        limit = max(most.values(), default=0) if name == DEFAULT else most[name]
        if count > limit:
            raise item.place.problem(f"{count} can never be active: there are {limit}")
        active[name] = count
    flags = {
        name: options.FLAG.check(items[name]) == "true"
        for name in ("undisturbed", "fencing", "unique", "recovery", "even_split")
        if name in items
    }
    default = active.pop(DEFAULT, Invariants.default)
    return Invariants(default=default, active=tuple(sorted(active.items())), **flags)
