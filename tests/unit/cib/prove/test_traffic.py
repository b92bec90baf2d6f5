"""Floating addresses leave a node that is lost together with its fencing device."""

from __future__ import annotations

import pytest
from lxml import etree

from quorate.cib.generate.xml import render_cib
from quorate.cib.prove.engine import ProofOptions, prove
from quorate.cib.prove.invariants import TRAFFIC, Invariants
from quorate.cib.prove.proof import Proof
from quorate.cib.scheduler.graph import TransitionGraph
from quorate.cib.scheduler.runner import node_fail, op_failed, parse, quorum, simulate, steady_state
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology

BASE = """\
nodes: [{name: a, address: 192.0.2.11}, {name: b, address: 192.0.2.12}, {name: c, address: 192.0.2.13}]
fencing: [{name: power, agent: fence_xvm}]
services: {galera: {}, keystone: {}}
"""
VIRTUAL = "kind: virtual-ip, addresses: {api: 192.0.2.10}"
ROUND_ROBIN = (
    "kind: round-robin, addresses: {a: 192.0.2.21, b: 192.0.2.22, c: 192.0.2.23}, "
    "dns: {server: 192.0.2.53, zone: cloud.test, aliases: {id: keystone}}"
)


def generated(frontend: str = VIRTUAL) -> etree._Element:
    return parse(render_cib(build(parse_topology(f"{BASE}frontend: {{{frontend}}}"))))


def with_an_address_that_requires_fencing() -> etree._Element:
    cib = generated()
    for element in cib.xpath("//primitive[@id='vip-api']//*[self::meta_attributes or parent::op]"):
        element.getparent().remove(element)
    return cib


def prove_losses(cib: etree._Element, only: str = "loss of *") -> Proof:
    return prove(cib, Invariants(), ProofOptions(depth=1, only=only, jobs=1))


@pytest.mark.parametrize("frontend", [VIRTUAL, ROUND_ROBIN], ids=["virtual-ip", "round-robin"])
def test_only_the_services_wait(frontend: str) -> None:
    proof = prove_losses(generated(frontend), "loss of a")
    assert proof.proven
    assert set(proof.waiting_for_fencing) - {"dns-id"} == {"carrier", "galera", "haproxy", "keystone"}


def test_address_that_requires_fencing_is_a_violation() -> None:
    (example,) = prove_losses(with_an_address_that_requires_fencing()).counterexamples
    assert example.violation.invariant == TRAFFIC
    assert example.violation.subject == "vip-api"
    assert "requires=quorum" in example.causes[0]


def test_address_that_waits_through_an_order_is_a_violation() -> None:
    cib = generated()
    order = {"id": "late", "first": "galera-clone", "first-action": "stop", "then": "vip-api", "then-action": "start"}
    etree.SubElement(cib.xpath("//constraints")[0], "rsc_order", order, kind="Optional", symmetrical="false")
    (example,) = prove_losses(cib, "loss of a").counterexamples
    assert example.violation.invariant == TRAFFIC
    assert any("order late" in cause for cause in example.causes)


def test_virtual_ip_waits_for_no_other_resource_on_either_side() -> None:
    running = steady_state(generated())
    assert running.where("vip-api") == ("a",)
    majority = simulate(running.after, [node_fail("a"), op_failed("haproxy", "monitor", "c", interval=10_000)])
    assert TransitionGraph(majority.graph).finish_times()["vip-api", "start", "b"] == 1
    minority = simulate(running.after, [node_fail("b"), node_fail("c"), quorum(quorate=False)])
    assert minority.steps[0].resource == "vip-api"
    assert minority.steps[0].task == "stop"
