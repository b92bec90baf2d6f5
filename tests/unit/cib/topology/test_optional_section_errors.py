"""Errors in remote nodes, fencing templates and levels, the front end and the other optional sections."""

from __future__ import annotations

import pytest
import yaml

from quorate.cib.pacemaker.agent_metadata import parse_metadata_output
from quorate.cib.topology import resources
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem
from tests.support.cib.full_topology import FULL_TOPOLOGY, document
from tests.support.cib.topologies import LAB

CASES = [
    ("remotes.0.name", "compute[10-08]", "remotes[0].name: the range [10-08] must be ascending"),
    ("remotes.0.name", "compute[a-b]", "[a-b] is not a range such as"),
    ("remotes.0.name", "compute[1-3", "has an unmatched bracket"),
    ("remotes.0.name", "compute[1-99999]", "has more than 20000 numbers"),
    ("remotes.0.name", "8[1-3]", "remote node name '81' must start with a letter"),
    ("remotes.1.name", "n1", "remotes[1].name: duplicate node name 'n1'"),
    ("remotes.0.address", "10.0.1.[1-2]", "expands to 2 address(es) for 3 node(s)"),
    ("remotes.0.address", "10.0.1.1-10.0.1.9", "must contain exactly 3 address(es)"),
    ("remotes.0.address", "10.0.1.[255-257]", "'10.0.1.256' is not an IP address"),
    ("remotes.0.parameters", {"server": "x"}, "use the key 'address'"),
    ("nodes.0.roles", ["members"], "invalid role 'members'"),
    ("nodes.0.attributes", {"controller-role": "true"}, "is generated from 'roles'"),
    ("services.galera.on", ["contoller"], "no node has the role 'contoller'; did you mean 'controller'?"),
    ("services.galera.prefers", {"n9": 1}, "services.galera.prefers.n9: unknown node 'n9'"),
    ("fencing.0.hosts", {"n9": "x"}, "fencing[0].hosts.n9: unknown node 'n9'"),
    ("fencing.0.hosts", None, "the key 'hosts' is missing: give the BMC address of each node"),
    ("fencing.0.nodes", ["n1"], "cannot be combined with 'hosts'"),
    ("fencing.0.parameters", {"ip": "10.0.0.1"}, "is generated from 'hosts'"),
    ("fencing.0.parameters", {"password": "x"}, "secrets must not be stored in the CIB"),
    ("fencing.1.agent", None, "template external has no default agent"),
    ("fencing.2.hosts", {"n1": "x"}, "is not allowed with 'template: watchdog'"),
    ("fencing.3.nodes", ["compute[08-10]"], "fencing: no device can fence node 'edge1'"),
    ("levels.0.devices", [["ipmi-n1"]], "ipmi-n1 cannot fence n2"),
    ("levels.0.devices", [["ipmi"]], "unknown fencing device 'ipmi'"),
    ("levels.1.pattern", "comp(", "is not a regular expression"),
    ("levels.2.value", None, "the keys 'attribute' and 'value' must be used together"),
    ("frontend.kind", "vip", "unknown front end 'vip'"),
    ("frontend.addresses", {"public": "10.0.0.11"}, "10.0.0.11 is already used by a node"),
    ("frontend.prefix", 33, "/33 is too long"),
    ("frontend.serves", ["galera"], "requires 'haproxy: false'"),
    ("resources.galera", {"agent": "ocf:other:x"}, "'galera' is already used by a service"),
    ("resources.db.agent", "Stateful", "invalid agent 'Stateful'; use ocf:PROVIDER:TYPE"),
    ("resources.db.group", [{"name": "x", "agent": "ocf:other:x"}], "either the key 'agent' or the key 'group'"),
    ("resources.db.clone", True, "either 'clone' or 'promotable'"),
    ("resources.db.promotable", None, "'db' is not promotable"),
    ("resources.db.operations", {"monitor": {}, "monitor-2": {}}, "monitor-2 and monitor have the same interval"),
    ("resources.db.operations", {"start": {"interval": "10s"}}, "only monitor operations can have an interval"),
    ("resources.db.after", ["web"], "the start order is circular: "),
    ("resources.db.with", ["nobody"], "no service or resource 'nobody'"),
    ("resources.web.parameters", {"x": 1}, "must be set on the group's members"),
    ("invariants.active", {"galera": 4}, "invariants.active.galera: requires 4 active instances, but only 3 can run"),
    ("invariants.active", {"nobody": 1}, "no service or resource 'nobody'"),
    ("cluster.options", {"stonith-watchdog-timeout": "5s"}, "use the watchdog's 'timeout'"),
]


@pytest.mark.parametrize(
    ("key", "value", "expected"), CASES, ids=[f"{key}-{number}" for number, (key, *_) in enumerate(CASES)]
)
def test_error_names_position_and_cause(key: str, value: object, expected: str) -> None:
    topology = document(FULL_TOPOLOGY)
    parent = topology
    *path, last = [int(step) if step.isdigit() else step for step in key.split(".")]
    for step in path:
        parent = parent[step]
    if value is None:
        del parent[last]
    else:
        parent[last] = value
    with pytest.raises(Problem) as caught:
        parse_topology(yaml.safe_dump(topology, sort_keys=False), "t.yaml")
    assert str(caught.value).startswith("t.yaml:")
    assert expected in str(caught.value)
    assert "\n" not in str(caught.value)


METADATA = b"""<?xml version="1.0"?>
<resource-agent name="far" version="1.0">
  <parameters>
    <parameter name="server" required="1"><content type="string"/></parameter>
    <parameter name="port"><content type="integer" default="3121"/></parameter>
  </parameters>
  <actions>
    <action name="start" timeout="90s"/>
    <action name="monitor" timeout="30" interval="60"/>
    <action name="monitor" timeout="15" depth="10"/>
  </actions>
</resource-agent>
"""


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("parameters: {sever: x}", "parameters.sever: ocf:other:far has no parameter 'sever'; did you mean 'server'?"),
        ("parameters: {port: 1}", "parameters: the required parameter 'server' of ocf:other:far is missing"),
        (
            "parameters: {server: x}, operations: {start: {timeout: 10s}}",
            "start.timeout: 10s is shorter than the 90s that ocf:other:far advises for start",
        ),
    ],
)
def test_values_are_checked_against_the_installed_agent(
    monkeypatch: pytest.MonkeyPatch, given: str, expected: str
) -> None:
    monkeypatch.setattr(resources, "query_metadata", lambda agent: parse_metadata_output(METADATA))
    with pytest.raises(Problem) as caught:
        parse_topology(LAB + f'resources: {{far: {{agent: "ocf:other:far", {given}}}}}\n')
    assert expected in str(caught.value)


def test_a_default_timeout_is_the_same_on_every_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    text = LAB + 'resources: {far: {agent: "ocf:other:far", parameters: {server: x}}}\n'
    monkeypatch.setattr(resources, "query_metadata", lambda agent: None)
    without_agent = parse_topology(text)
    monkeypatch.setattr(resources, "query_metadata", lambda agent: parse_metadata_output(METADATA))
    with_agent = parse_topology(text)
    assert with_agent == without_agent
    assert [each.partition("advises ")[2] for each in with_agent.warnings] == [
        "90s for start, but the default timeout is 60s; set it under 'operations'"
    ]


def test_malformed_metadata_is_ignored() -> None:
    assert parse_metadata_output(b"<resource-agent") is None


def test_missing_agent_causes_a_warning() -> None:
    warnings = parse_topology(FULL_TOPOLOGY).warnings
    assert any(
        "resources.nova-compute.agent: ocf:other:nova-compute is not installed here" in each for each in warnings
    )
