"""Pacemaker's scheduler moves an address off a node without a carrier or an interface, and to its stand-in."""

from __future__ import annotations

import pytest
from lxml import etree

from quorate.admin.workstation.deploy.cib.objects import without
from quorate.agents.network.carrier import attribute_name
from quorate.agents.sentinel.act.node_attributes import STANDS_IN
from quorate.cib.generate.xml import render_cib
from quorate.cib.plan.update import update
from quorate.cib.scheduler.runner import op_failed, parse, simulate, steady_state
from quorate.cib.scheduler.synthetic_status import set_transient_attribute
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology

BASE = """\
nodes:
  - {name: a, address: 192.0.2.11, roles: [api]}
  - {name: b, address: 192.0.2.12, roles: [api]}
  - {name: c, address: 192.0.2.13}
fencing: [{name: power, agent: fence_xvm}]
"""
VIRTUAL = "kind: virtual-ip, addresses: {api: 192.0.2.10}"
ROUND_ROBIN = "kind: round-robin, addresses: {a: 192.0.2.10, b: {address: '2001:db8::10/64', interface: eth1}}"


def generated(frontend: str, service: str = "galera") -> etree._Element:
    text = f"{BASE}services: {{keystone: {{}}, {service}: {{}}}}\nfrontend: {{{frontend}}}"
    return parse(render_cib(build(parse_topology(text))))


def unplugged(cib: etree._Element, nodes: str) -> etree._Element:
    running = parse(steady_state(cib).after)
    for node in nodes:
        set_transient_attribute(running, node, attribute_name("192.0.2.10"), "1")
    return running


def test_one_clone_checks_all_addresses() -> None:
    values = generated(ROUND_ROBIN).xpath("//clone/primitive[@type='carrier']//nvpair[@name='addresses']/@value")
    assert values == ["192.0.2.10 2001:db8::10@eth1"]


@pytest.mark.parametrize(("frontend", "address"), [(VIRTUAL, "vip-api"), (ROUND_ROBIN, "alias-a")])
def test_only_the_address_without_a_carrier_moves(frontend: str, address: str) -> None:
    result = simulate(unplugged(generated(frontend), "ab"))
    assert result.where(address) == ("c",)
    assert {step.resource for step in result.steps} == {address}


@pytest.mark.parametrize(
    ("frontend", "nodes"), [(VIRTUAL, "abc"), (ROUND_ROBIN, "abc"), (f"{VIRTUAL}, on: [api]", "ab")]
)
def test_address_stays_if_all_its_nodes_are_alike(frontend: str, nodes: str) -> None:
    assert not simulate(unplugged(generated(frontend), nodes)).steps


def test_carrier_outweighs_the_home_node_and_the_sentinel_together() -> None:
    cib = unplugged(generated(ROUND_ROBIN, "sentinel"), "ab")
    set_transient_attribute(cib, "c", "quorate-unreachable", "1")
    assert simulate(cib).where("alias-a") == ("c",)


def test_an_address_that_has_lost_its_interface_is_not_started_there_again() -> None:
    running = steady_state(generated(VIRTUAL))
    (holder,) = running.where("vip-api")
    cib = parse(running.after)
    set_transient_attribute(cib, holder, "fail-count-vip-api#monitor_5000", "1")
    assert simulate(cib).where("vip-api") not in ((), (holder,))


@pytest.mark.parametrize(("frontend", "address"), [(VIRTUAL, "vip-api"), (ROUND_ROBIN, "alias-a")])
def test_an_address_goes_to_its_stand_in_unless_that_is_unreachable(frontend: str, address: str) -> None:
    running = steady_state(generated(frontend, "sentinel"))
    stand_in = max({"a", "b", "c"} - set(running.where(address)))
    cib = parse(running.after)
    set_transient_attribute(cib, stand_in, STANDS_IN.name("192.0.2.10"), "1")
    assert simulate(cib).where(address) == (stand_in,)
    set_transient_attribute(cib, stand_in, "quorate-unreachable", "1")
    assert simulate(cib).where(address) == running.where(address)


def test_adding_or_restarting_the_check_touches_nothing_else() -> None:
    old = without(generated(VIRTUAL), ["carrier-clone"])
    (constraint,) = old.xpath("//rsc_location[@id='vip-api-needs-carrier']")
    constraint.getparent().remove(constraint)
    added = simulate(update(parse(steady_state(old).after), generated(VIRTUAL)).cib)
    assert {step.resource for step in added.steps if step.kind != "pseudo"} == {"carrier"}
    restarted = simulate(added.after, [op_failed("carrier", "monitor", "a", interval=4000)])
    assert {step.resource for step in restarted.steps if step.kind != "pseudo"} == {"carrier"}
