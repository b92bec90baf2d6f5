"""Fuzz tests: any topology text results in a one-line error or a valid CIB, never in a traceback."""

from __future__ import annotations

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st
from lxml import etree

from quorate.cib.crmsh.render import render_crm
from quorate.cib.generate.xml import render_cib
from quorate.cib.scheduler.verify import SCHEMAS
from quorate.cib.topology import order
from quorate.cib.topology.build import build
from quorate.cib.topology.model import Topology
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem
from tests.support.cib.topologies import LAB, SERVICES, VIP

TEXT = LAB + VIP
FRAGMENTS = [
    "",
    "~",
    "x",
    "[",
    "{}",
    "- 1",
    "none",
    "n1",
    "5",
    "0s",
    "&a",
    "*a",
    "!!map",
    "<a/>",
    "&#0;",
    "\n",
    ":",
    "\t",
]


def parse_or_error(text: str) -> Topology | str:
    """Return the parsed topology, or the error message."""
    try:
        return parse_topology(text, "t.yaml")
    except Problem as problem:
        return str(problem)


@settings(max_examples=150, deadline=None)
@given(st.lists(st.tuples(st.integers(0, len(TEXT)), st.integers(0, 12), st.sampled_from(FRAGMENTS)), max_size=3))
def test_corrupted_text_parses_or_gives_one_line_error(edits: list[tuple[int, int, str]]) -> None:
    text = TEXT
    for position, length, fragment in edits:
        text = text[:position] + fragment + text[position + length :]
    topology = parse_or_error(text)
    if isinstance(topology, str):
        assert topology.startswith("t.yaml")
        assert "\n" not in topology
    else:
        cib = build(topology)
        etree.fromstring(render_cib(cib))
        render_crm(cib)


VALUES = st.text(st.characters(min_codepoint=32, max_codepoint=126), min_size=1, max_size=30)
GRAMMAR = etree.RelaxNG(etree.parse(str(SCHEMAS / "pacemaker-3.7.rng")))


@settings(max_examples=50, deadline=None)
@given(st.dictionaries(st.from_regex(r"[a-z_][a-z0-9_]{0,10}", fullmatch=True), VALUES, max_size=4))
@pytest.mark.slow
def test_any_printable_value_survives_into_valid_xml(parameters: dict[str, str]) -> None:
    document = yaml.safe_load(LAB)
    document["fencing"][0]["parameters"] = parameters
    topology = parse_or_error(yaml.safe_dump(document, default_style='"'))
    if isinstance(topology, str):
        assert "secrets must not be stored" in topology or "device's key 'nodes'" in topology
        return
    root = etree.fromstring(render_cib(build(topology)))
    assert GRAMMAR.validate(root)
    path = ".//primitive[@id='power']/instance_attributes/nvpair"
    stored = {item.get("name"): item.get("value") for item in root.iterfind(path)}
    assert stored == {**parameters, "pcmk_host_list": "n1 n2 n3"}


GRAPHS = st.dictionaries(st.sampled_from(SERVICES), st.lists(st.sampled_from(SERVICES), max_size=3).map(tuple))


def reachable(edges: order.Edges, name: str) -> set[str]:
    found: set[str] = set()
    pending = list(edges.get(name, ()))
    while pending:
        other = pending.pop()
        if other not in found:
            found.add(other)
            pending.extend(edges.get(other, ()))
    return found


@settings(max_examples=150, deadline=None)
@given(GRAPHS, st.sets(st.sampled_from(SERVICES)))
def test_removing_names_preserves_the_order_of_the_rest(edges: order.Edges, present: set[str]) -> None:
    circular = any(name in reachable(edges, name) for name in edges)
    assert bool(order.find_cycle(edges)) == circular
    cycle = order.find_cycle(edges)
    assert all(name in edges[cycle[index - 1]] for index, name in enumerate(cycle))
    if not circular:
        rest = {name: tuple(order.nearest_predecessors(edges, name, present)) for name in present}
        assert order.find_cycle(rest) == ()
        for name in present:
            assert reachable(rest, name) == reachable(edges, name) & present
