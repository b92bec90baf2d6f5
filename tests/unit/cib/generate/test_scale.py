"""Large clusters: work that grows with their size and no faster, and a CIB that spares Pacemaker's scheduler."""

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


def large(count: int) -> str:
    addresses = f"10.1.[0-{count // 10 - 1}].[1-10]"
    return HEAD + (
        f"remotes: [{{name: 'compute[0001-{count:04}]', address: '{addresses}', roles: [compute]}}]\n"
        "levels: [{pattern: 'compute.*', devices: [[power]]}]\n"
    )


def calls(work: Callable[[], object]) -> int:
    """How many Python functions *work* calls: what it does, whatever the machine's speed."""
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


def everything(text: str) -> None:
    cib = build(parse_topology(text))
    render_cib(cib)
    render_crm(cib)
    render_pcs(cib)


def test_generation_grows_no_faster_than_the_cluster() -> None:
    everything(large(10))  # what is cached is cached
    small, middle, big = (calls(lambda count=count: everything(large(count))) for count in (10, 100, 1000))
    per_node = (middle - small) / 90
    assert (big - middle) / 900 == pytest.approx(per_node, rel=0.02)


def test_the_size_of_the_result_grows_no_faster_either() -> None:
    sizes = [
        sum(1 for _ in etree.fromstring(render_cib(build(parse_topology(large(count))))).iter())
        for count in (10, 100, 1000)
    ]
    assert (sizes[2] - sizes[1]) * 90 == (sizes[1] - sizes[0]) * 900


def test_no_service_has_an_instance_for_each_remote_node_and_no_connection_is_weighed_against_each() -> None:
    root = etree.fromstring(render_cib(build(parse_topology(large(1000)))))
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
