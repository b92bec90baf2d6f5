"""Large clusters: generation scales linearly, and the CIB avoids the scheduler's quadratic cases."""

from __future__ import annotations

import sys
from collections.abc import Callable

import pytest
from lxml import etree

from quorate.cib.crmsh.render import render_crm
from quorate.cib.generate.pcs import render_pcs
from quorate.cib.generate.xml import render_cib
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology

HEAD = """\
nodes: [{name: n1, address: 10.0.0.1}, {name: n2, address: 10.0.0.2}, {name: n3, address: 10.0.0.3}]
fencing: [{name: power, agent: fence_ipmilan, parameters: {ip: 10.0.0.9}}]
services: {galera: {}, keystone: {}}
resources: {compute: {agent: "ocf:other:compute", clone: true, on: [compute]}}
"""


def topology_with_remotes(count: int) -> str:
    addresses = f"10.1.[0-{count // 10 - 1}].[1-10]"
    return HEAD + (
        f"remotes: [{{name: 'compute[0001-{count:04}]', address: '{addresses}', roles: [compute]}}]\n"
        "levels: [{pattern: 'compute.*', devices: [[power]]}]\n"
    )


def count_calls(work: Callable[[], object]) -> int:
    """Count the Python function calls in *work*, as a cost measure that is independent of machine speed."""
    count = 0

    def counted(frame: object, event: str, argument: object) -> None:
        nonlocal count
        count += event == "call"

    before = sys.getprofile()
    sys.setprofile(counted)
    try:
        work()
    finally:
        sys.setprofile(before)
    return count


def render_all_formats(text: str) -> None:
    cib = build(parse_topology(text))
    render_cib(cib)
    render_crm(cib)
    render_pcs(cib)


@pytest.mark.slow
def test_generation_cost_is_linear_in_node_count() -> None:
    render_all_formats(topology_with_remotes(10))  # warm up the caches
    small, middle, big = (
        count_calls(lambda count=count: render_all_formats(topology_with_remotes(count))) for count in (10, 100, 1000)
    )
    per_node = (middle - small) / 90
    assert (big - middle) / 900 == pytest.approx(per_node, rel=0.02)


def test_cib_size_is_linear_in_node_count() -> None:
    sizes = [
        sum(1 for _ in etree.fromstring(render_cib(build(parse_topology(topology_with_remotes(count))))).iter())
        for count in (10, 100, 1000)
    ]
    assert (sizes[2] - sizes[1]) * 90 == (sizes[1] - sizes[0]) * 900


def test_large_cib_avoids_quadratic_scheduler_work() -> None:
    root = etree.fromstring(render_cib(build(parse_topology(topology_with_remotes(1000)))))
    # One rule for each service, and not one constraint for each of a thousand nodes.
    locations = root.findall(".//rsc_location")
    assert {each.get("resource-discovery") for each in locations} == {"exclusive"}
    assert len(locations) == 3
    counts = {
        each.getparent().getparent().get("id"): each.get("value")
        for each in root.iterfind(".//clone//nvpair[@name='clone-max']")
    }
    assert counts == {"galera-clone": "3", "keystone-clone": "3", "compute-clone": "1000"}
    connections = root.xpath("//primitive[@type='remote']")
    assert len(connections) == 1000
    thresholds = root.xpath("//primitive[@type='remote']/meta_attributes/nvpair[@name='migration-threshold']/@value")
    assert thresholds == ["0"] * 1000
