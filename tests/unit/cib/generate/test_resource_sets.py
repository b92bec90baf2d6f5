"""The dependencies derived from resource sets agree with Pacemaker's scheduler."""

from __future__ import annotations

from collections.abc import Iterable

import pytest
from lxml import etree

from quorate.cib.prove.links import links
from quorate.cib.query.cluster import read_cib
from quorate.cib.query.constraints import direct_edges
from quorate.cib.scheduler.runner import settle
from tests.support.cib.builders import cib, primitive
from tests.support.matrix import slow_except

NAMES = "abcde"


def _set(number: int, names: str, more: str = "") -> str:
    refs = "".join(f'<resource_ref id="{name}"/>' for name in names)
    return f'<resource_set id="s{number}" {more}>{refs}</resource_set>'


SETS = {
    "one sequence": _set(1, "abcd"),
    "two sequences": _set(1, "ab") + _set(2, "cd"),
    "parallel, then a sequence": _set(1, "ab", 'sequential="false"') + _set(2, "cd"),
    "a sequence, then parallel": _set(1, "ab") + _set(2, "cd", 'sequential="false"'),
    "parallel twice": _set(1, "ab", 'sequential="false"') + _set(2, "cde", 'sequential="false"'),
    "three sets": _set(1, "ab") + _set(2, "c") + _set(3, "de", 'sequential="false"'),
}


def _dependents(edges: Iterable[tuple[str, str]], stopped: str) -> set[str]:
    """Return *stopped* and its transitive dependents. *edges* are (dependent, prerequisite) pairs."""
    pairs = set(edges)
    found = {stopped}
    while more := {dependent for dependent, on in pairs if on in found} - found:
        found |= more
    return found


def _stopped_by_scheduler(constraint: str, stopped: str) -> set[str]:
    """Return the resources that the scheduler leaves stopped when *stopped* has target-role=Stopped."""
    off = '<meta_attributes id="m"><nvpair id="m-t" name="target-role" value="Stopped"/></meta_attributes>'
    text = cib("".join(primitive(name, off if name == stopped else "") for name in NAMES), constraint)
    return set(NAMES) - {each.resource for each in settle(text)[-1].active}


@pytest.mark.parametrize("stopped", slow_except(NAMES, "b"))
@pytest.mark.parametrize("sets", SETS.values(), ids=SETS)
def test_scheduler_stops_exactly_the_dependents(sets: str, stopped: str) -> None:
    together = f'<rsc_colocation id="x" score="INFINITY">{sets}</rsc_colocation>'
    found = [
        (edge.first, edge.then) for edge in direct_edges(read_cib(etree.fromstring(cib("", together))).colocations)
    ]
    assert _stopped_by_scheduler(together, stopped) == _dependents(found, stopped)
    after = f'<rsc_order id="x" kind="Mandatory">{sets}</rsc_order>'
    found = [(edge.then, edge.first) for edge in direct_edges(read_cib(etree.fromstring(cib("", after))).orders)]
    assert _stopped_by_scheduler(after, stopped) == _dependents(found, stopped)


def test_prove_derives_dependencies_from_resource_sets() -> None:
    """Members of a set with sequential=false do not depend on each other."""
    text = cib(
        "".join(primitive(name) for name in NAMES), f'<rsc_order id="x">{SETS["parallel, then a sequence"]}</rsc_order>'
    )
    found = {(link.cause, link.effect) for link in links(read_cib(etree.fromstring(text)))}
    assert found == {("a", "c"), ("b", "c"), ("c", "d")}
