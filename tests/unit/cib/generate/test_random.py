"""Random topologies produce either a one-line error or a CIB that passes the schema and crm_verify."""

from __future__ import annotations

from typing import Any

import pytest
import yaml
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from lxml import etree

from quorate.cib.canonical.exact import difference
from quorate.cib.crmsh.reader import read_crm
from quorate.cib.crmsh.render import render_crm
from quorate.cib.generate.pcs import render_pcs
from quorate.cib.generate.xml import render_cib
from quorate.cib.scheduler.verify import SCHEMAS, verify
from quorate.cib.sources.document import parse_document
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem

GRAMMAR = etree.RelaxNG(etree.parse(str(SCHEMAS / "pacemaker-3.7.rng")))
ROLES = ("controller", "compute", "messaging")
SERVICES = ("galera", "rabbitmq", "keystone", "nova-api", "dashboard", "sentinel")
NAMES = ("vip", "store", "web", "power", "n1", "galera", "c1")


def optional_keys(keys: dict[str, st.SearchStrategy[Any]]) -> st.SearchStrategy[dict[str, Any]]:
    return st.fixed_dictionaries({}, optional=keys)


roles = st.lists(st.sampled_from(ROLES), unique=True, max_size=2)
on = st.lists(st.sampled_from((*ROLES, "members", "remotes")), unique=True, min_size=1, max_size=2)
placed = {"on": on, "prefers": st.dictionaries(st.sampled_from(("n1", "n2", "c1")), st.integers(-9, 9), max_size=1)}
nodes = st.integers(1, 4).flatmap(
    lambda count: st.tuples(
        *(
            st.fixed_dictionaries(
                {"name": st.just(f"n{number}"), "address": st.just(f"10.0.0.{number}")},
                optional={"roles": roles},
            )
            for number in range(1, count + 1)
        )
    ).map(list)
)
remotes = st.lists(
    st.fixed_dictionaries({"name": st.sampled_from(("c[1-3]", "c1", "e[01-02]"))}, optional={"roles": roles}),
    max_size=2,
)
fencing = st.one_of(
    st.just("none"),
    st.lists(
        st.sampled_from(
            [
                {"name": "power", "agent": "fence_ipmilan"},
                {"name": "wd", "template": "watchdog"},
                {"name": "board", "template": "ipmi", "hosts": {"n1": "10.9.0.1"}},
                {"name": "plug", "template": "external", "agent": "fence_apc", "hosts": {"n1": 1, "n2": 2}},
            ]
        ),
        min_size=1,
        max_size=3,
    ),
)
others = st.lists(st.sampled_from((*NAMES, *SERVICES)), unique=True, max_size=2)
resource = st.fixed_dictionaries(
    {"agent": st.sampled_from(("ocf:other:thing", "ocf:pacemaker:Stateful"))},
    optional={
        **placed,
        "clone": st.booleans(),
        "promotable": st.just({"promoted-max": 1}),
        "after": others,
        "with": others,
        "meta": st.just({"priority": 3}),
        "ordering": st.sampled_from(("optional", "mandatory")),
    },
)
group = st.fixed_dictionaries(
    {"group": st.just([{"name": "a", "agent": "ocf:other:a"}, {"name": "b", "agent": "ocf:other:b"}])},
    optional={**placed, "clone": st.booleans()},
)
TOPOLOGIES = st.fixed_dictionaries(
    {
        "nodes": nodes,
        "fencing": fencing,
        "services": st.dictionaries(st.sampled_from(SERVICES), optional_keys(placed), max_size=4),
    },
    optional={
        "remotes": remotes,
        "resources": st.dictionaries(st.sampled_from(NAMES), st.one_of(resource, group), max_size=3),
        "levels": st.just([{"devices": [["power"]]}]),
        "frontend": st.sampled_from(
            [
                {"kind": "virtual-ip", "addresses": {"public": "10.0.0.100"}},
                {"kind": "round-robin", "addresses": {"n1": "10.0.0.101"}, "haproxy": False, "serves": ["keystone"]},
            ]
        ),
        "invariants": optional_keys(
            {"active": st.dictionaries(st.sampled_from(("default", "galera")), st.integers(0, 4))}
        ),
    },
)


def generate_or_none(document: dict[str, Any]) -> str | None:
    """Return the CIB XML, or None if the topology is rejected. Also check that the crmsh text is equivalent."""
    try:
        cib = build(parse_topology(yaml.safe_dump(document), "t.yaml"))
    except Problem as problem:
        message = str(problem)
    else:
        render_pcs(cib)
        xml = render_cib(cib)
        assert difference(xml, etree.tostring(read_crm(render_crm(cib), "t.crm"))) == ""
        assert difference(xml, parse_document(xml, "t.xml").xml()) == ""
        return xml
    assert message.startswith("t.yaml")
    assert "\n" not in message
    return None


quick = settings(max_examples=150, deadline=None, derandomize=True, suppress_health_check=list(HealthCheck))


@quick
@given(TOPOLOGIES)
@pytest.mark.slow
def test_random_topology_is_valid_or_rejected_in_one_line(document: dict[str, Any]) -> None:
    xml = generate_or_none(document)
    if xml is not None:
        assert GRAMMAR.validate(etree.fromstring(xml)), GRAMMAR.error_log


@settings(quick, max_examples=25)
@given(TOPOLOGIES)
def test_random_topology_passes_crm_verify(document: dict[str, Any]) -> None:
    xml = generate_or_none(document)
    if xml is not None:
        verify(xml)
