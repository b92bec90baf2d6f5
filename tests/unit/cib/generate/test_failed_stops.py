"""A failed stop is left to the sentinels only where they can evict its node."""

from __future__ import annotations

from xml.etree import ElementTree

import pytest
import yaml

from quorate.cib.generate.xml import render_cib
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.lib.system.cib import RETRY_STOP, failed_stops
from tests.support.cib.topologies import SERVICES, WITH_SENTINEL

RESOURCES = {
    "address": {"agent": "ocf:heartbeat:IPaddr2", "parameters": {"ip": "192.0.2.10"}},
    "cache": {"agent": "ocf:quorate:memcached", "clone": {}},
    "foreign": {"agent": "ocf:pacemaker:Dummy"},
}


def generated(**changes) -> ElementTree.Element:
    topology = yaml.safe_load(WITH_SENTINEL)
    topology["services"] |= changes.pop("services", {})
    return ElementTree.fromstring(render_cib(build(parse_topology(yaml.safe_dump(topology | changes), "t.yaml"))))


def retried(cib: ElementTree.Element) -> set[str]:
    return {
        each.get("id")
        for each in cib.iter("primitive")
        if each.find(f"meta_attributes/nvpair[@name='{RETRY_STOP}']") is not None
        if each.find("operations/op[@name='stop']").get("on-fail") == "block"
    }


def test_only_our_agents_and_addresses_are_retried() -> None:
    assert retried(generated(resources=RESOURCES)) == {*SERVICES, "address", "cache"}


def test_stop_that_could_outlast_the_pause_between_the_retries_is_not_retried() -> None:
    cib = generated(services={"galera": {"operations": {"stop": {"timeout": "600s"}}}})
    assert retried(cib) == set(SERVICES) - {"galera"}


@pytest.mark.parametrize("policy", ["fence", "block"])
def test_operators_own_policy_stays_with_pacemaker(policy: str) -> None:
    cib = generated(services={"keystone": {"operations": {"stop": {"on-fail": policy}}}})
    assert retried(cib) == set(SERVICES) - {"keystone"}
    assert cib.find(".//op[@id='keystone-stop-0s']").get("on-fail") == policy


@pytest.mark.parametrize(
    "changes",
    [
        {"services": {"sentinel": {"parameters": {"sick_nodes": "report"}}}},
        {"services": {"sentinel": {"parameters": {"readiness_port": 0}}}},
        {"fencing": "none"},
        {"cluster": {"name": "c", "operation-defaults": {"on-fail": "fence"}}},
    ],
    ids=["report", "no-exchange", "no-fencing", "default-policy"],
)
def test_nothing_blocks_where_no_eviction_would_follow(changes: dict) -> None:
    assert generated(**changes).find(".//op[@on-fail='block']") is None


@pytest.mark.parametrize(
    ("attributes", "expected"),
    [
        ({"fail-count-keystone#stop_0": "INFINITY"}, {"n2": "keystone"}),
        ({"fail-count-keystone#stop_0": "INFINITY", "maintenance": "true"}, {}),
        ({"fail-count-keystone#stop_0": "0"}, {}),
        ({"fail-count-keystone#start_0": "INFINITY"}, {}),
        ({"fail-count-sentinel#stop_0": "INFINITY"}, {}),
        ({"fail-count-removed#stop_0": "INFINITY"}, {}),
    ],
)
def test_sentinel_finds_only_the_failed_stops_that_are_left_to_it(attributes: dict, expected: dict) -> None:
    cib = generated()
    pairs = "".join(f'<nvpair name="{name}" value="{value}"/>' for name, value in attributes.items())
    transient = f"<transient_attributes><instance_attributes>{pairs}</instance_attributes></transient_attributes>"
    cib.append(ElementTree.fromstring(f'<status><node_state uname="n2">{transient}</node_state></status>'))
    assert failed_stops(cib) == expected
