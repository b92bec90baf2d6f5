"""Convert a ``report.json`` of format 1, which Quorate 0.3.0 and earlier wrote.

Such a run was judged by its longest time without a success, and has no failover times. Its verdicts are kept as they
are. A value of an unexpected type is left unchanged, so that the later validation reports the value's position.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

# The first reports of this format have other names for the same fields.
_ENTRY_NAMES = {
    "about": "description",
    "trouble": "error",
    "detect": "detected_s",
    "one": "first_recovered_s",
    "whole": "all_recovered_s",
    "loads": "workloads",
    "remade": "lab_rebuilt_reason",
}
_VERDICT_NAMES = {"words": "message", "figures": "metrics"}
_WORKLOAD_NAMES = {"early": "failed_before_fault"}
_NOT_JUDGED = {"judged": 0, "slow": 0, "bad": 0, "stray": 0, "failover_s": None, "return_s": None}


def upgrade(document: dict[str, Any]) -> None:
    """Give *document* the fields of the present format, in place."""
    for entry in _objects(document, "entries"):
        _rename(entry, _ENTRY_NAMES)
        for verdict in _objects(entry, "verdicts"):
            _rename(verdict, _VERDICT_NAMES)
        for workload in _objects(entry, "workloads"):
            _rename(workload, _WORKLOAD_NAMES)
            workload["outage"] = {name: workload.pop(name, None) for name in ("downtime", "gap", "gap_at")}
            workload.update(_NOT_JUDGED)


def _objects(parent: Mapping[str, Any], key: str) -> list[dict[str, Any]]:
    items = parent.get(key)
    return [item for item in items if isinstance(item, dict)] if isinstance(items, list) else []


def _rename(fields: dict[str, Any], names: Mapping[str, str]) -> None:
    for old in fields.keys() & names.keys():
        fields[names[old]] = fields.pop(old)
