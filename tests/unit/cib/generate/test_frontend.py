"""The front end's resources, and the order in which Pacemaker's scheduler moves its addresses."""

from __future__ import annotations

import re

import pytest

from quorate.cib.generate.xml import render_cib
from quorate.cib.scheduler.runner import node_fail, node_up, op_failed, settle, simulate, steady_state
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem
from tests.support.cib.commands import CASES, run_cib

BASE = """\
nodes: [{name: a, address: 192.0.2.11}, {name: b, address: 192.0.2.12}, {name: c, address: 192.0.2.13}]
fencing: [{name: power, agent: fence_xvm}]
services: {galera: {}, keystone: {}}
"""
ROUND_ROBIN = "kind: round-robin, addresses: {a: 192.0.2.21, b: 192.0.2.22, c: 192.0.2.23}"


@pytest.mark.parametrize(("keys", "server"), [("", "haproxy"), ("haproxy: false, serves: [keystone]", "keystone")])
def test_address_stays_on_a_survivor_until_its_own_node_serves(keys: str, server: str) -> None:
    running = steady_state(render_cib(build(parse_topology(f"{BASE}frontend: {{{ROUND_ROBIN}, {keys}}}"))))
    lost = settle(running.after, [node_fail("a")])[-1]
    assert lost.where("alias-a") in (("b",), ("c",))
    returned = simulate(lost.after, [node_up("a")])
    steps = [(step.resource.partition(":")[0], step.task) for step in returned.steps]
    assert steps.index((server, "start")) < steps.index(("alias-a", "stop")) < steps.index(("alias-a", "start"))
    assert returned.where("alias-a") == ("a",)

    # An instance that restarts during the failback must not cause an order loop or disturb the other addresses.
    both = simulate(lost.after, [node_up("a"), op_failed(server, "monitor", "b", interval=10_000)])
    assert both.where("alias-a") == ("a",)
    assert not {action.resource for action in both.actions} & {"alias-b", "alias-c"}


def test_each_address_has_its_own_prefix_and_interface() -> None:
    addresses = "{a: 203.0.113.10/28, b: 192.0.2.10, c: {address: 'fd00::10', prefix: 64, interface: eth2}}"
    text = f"{BASE}frontend: {{kind: virtual-ip, prefix: 24, interface: eth0, addresses: {addresses}}}"
    assert [dict(each.primitives[0].parameters) for each in parse_topology(text).resources[:3]] == [
        {"ip": "203.0.113.10", "cidr_netmask": "28", "nic": "eth0"},
        {"ip": "192.0.2.10", "cidr_netmask": "24", "nic": "eth0"},
        {"ip": "fd00::10", "cidr_netmask": "64", "nic": "eth2", "nodad": "true", "preferred_lft": "0"},
    ]


def test_units_get_the_timeouts_that_pacemaker_advises_and_no_warning() -> None:
    topology = parse_topology(BASE + "resources: {glance: {agent: 'systemd:glance-api', clone: true}}")
    assert {operation.timeout for operation in topology.resources[0].primitives[0].operations} == {"100s"}
    assert topology.warnings == ()


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("round-robin.yaml", "keystone-clone:start alias-a:start"),
        ("systemd-unit.yaml", r"systemd:glance-api [^\n]*(\n\t.*)*?op stop [^\n]*timeout=100s"),
        ("two-networks.yaml", r"(?s)cidr_netmask=28.*cidr_netmask=24|cidr_netmask=24.*cidr_netmask=28"),
    ],
)
def test_reported_topology_is_generated_without_a_warning(name: str, expected: str) -> None:
    code, output = run_cib("generate", CASES / name, "--format", "crm")
    assert code == 0
    assert re.search(expected, output), output
    assert "warning" not in output


@pytest.mark.parametrize(
    ("keys", "place"),
    [
        ("kind: virtual-ip, addresses: {a: 192.0.2.10/33}", "addresses.a"),
        ("kind: virtual-ip, addresses: {a: {address: 192.0.2.10/24, prefix: 25}}", "addresses.a.prefix"),
        ("kind: local, addresses: {a: 192.0.2.10}", "addresses"),
        ("kind: local, haproxy: false", "kind"),
        ("kind: local, ports: {keystone: 65536}", "ports.keystone"),
        ("kind: local, ports: {sentinel: 5673}", "ports.sentinel"),
    ],
)
def test_invalid_front_end_is_refused(keys: str, place: str) -> None:
    with pytest.raises(Problem, match=f"topology:4: frontend.{place}: "):
        parse_topology(f"{BASE}frontend: {{{keys}}}")


@pytest.mark.parametrize(
    ("keys", "agent", "start_timeout"),
    [("", "ocf:quorate:haproxy", "30s"), ("haproxy: {agent: 'systemd:haproxy'}", "systemd:haproxy", "100s")],
)
def test_the_proxy_gets_the_operations_of_its_agent(keys: str, agent: str, start_timeout: str) -> None:
    topology = parse_topology(f"{BASE}frontend: {{kind: local, {keys}}}")
    (proxy,) = topology.resources[0].primitives
    assert proxy.agent == agent
    assert {each.name: each.timeout for each in proxy.operations}["start"] == start_timeout
    assert not [warning for warning in topology.warnings if "haproxy" in warning]


def test_the_proxys_parameters_are_checked_without_an_installed_agent() -> None:
    with pytest.raises(Problem, match="haproxy has no parameter 'sockett'"):
        parse_topology(f"{BASE}frontend: {{kind: local, haproxy: {{parameters: {{sockett: /run/a}}}}}}")
