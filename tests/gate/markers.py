"""Find the stage of a lab test from its ``stage`` markers."""

from __future__ import annotations

import pytest

from tests.gate.stages import MARKERS


def stage_of(item: pytest.Item) -> str | None:
    """Return the name in the closest marker that applies: that of the case, the function, the class or the module.

    A marker with ``cases=[ID, ...]`` applies only to those cases of a parametrised test.
    Raises pytest.UsageError if a marker names no stage.
    """
    case = item.callspec.id if hasattr(item, "callspec") else None
    for marker in item.iter_markers("stage"):
        if len(marker.args) != 1 or marker.args[0] not in MARKERS:
            raise pytest.UsageError(f"{item.nodeid}: the marker `stage` takes one of: {', '.join(MARKERS)}")
        if "cases" not in marker.kwargs or case in marker.kwargs["cases"]:
            return str(marker.args[0])
    return None


def stale_cases(items: list[pytest.Item]) -> list[str]:
    """Return the IDs in ``cases=`` that none of *items* has. A renamed case would silently change its stage."""
    named, found = set(), set()
    for item in items:
        for node, marker in item.iter_markers_with_node("stage"):
            owner = node.nodeid.partition("[")[0]
            named |= {f"{owner}[{case}]" for case in marker.kwargs.get("cases", ())}
            if hasattr(item, "callspec"):
                found.add(f"{owner}[{item.callspec.id}]")
    return sorted(named - found)
