"""Read the ``invariants`` section of a topology: the properties that ``quorate cib prove`` checks."""

from __future__ import annotations

from collections.abc import Mapping

from quorate.cib.formats.yaml_source import Entry, suggest
from quorate.cib.pacemaker import options
from quorate.cib.topology import keys
from quorate.cib.topology.model import Invariants

DEFAULT = "default"


def read_invariants(entry: Entry, instance_counts: Mapping[str, int]) -> Invariants:
    """Return the invariants. *instance_counts* maps each service and resource to its number of instances."""
    items = keys.INVARIANTS.read(entry)
    active: dict[str, int] = {}
    for name, item in items["active"].mapping().items() if "active" in items else ():
        if name != DEFAULT and name not in instance_counts:
            raise item.place.problem(
                f"the topology has no service or resource {name!r}{suggest(name, [*instance_counts, DEFAULT])}"
            )
        count = int(options.COUNT.check(item))
        limit = max(instance_counts.values(), default=0) if name == DEFAULT else instance_counts[name]
        if count > limit:
            raise item.place.problem(f"requires {count} active instances, but only {limit} can run")
        active[name] = count
    flags = {
        name: options.FLAG.check(items[name]) == "true"
        for name in ("undisturbed", "fencing", "unique", "recovery", "ordered", "progress", "traffic")
        if name in items
    }
    default = active.pop(DEFAULT, Invariants.default)
    return Invariants(default=default, active=tuple(sorted(active.items())), **flags)
