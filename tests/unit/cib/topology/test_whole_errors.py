"""What is wrong in the newer keys of a topology: one sentence that names the place."""

from __future__ import annotations

import pytest
import yaml

from quorate.cib.metadata import parse
from quorate.cib.topology import resources
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem
from tests.support.cib.topologies import LAB
from tests.support.cib.whole import WHOLE, document

CASES = [
    ("remotes.0.name", "compute[10-08]", "remotes[0].name: [10-08] counts downwards"),
    ("remotes.0.name", "compute[a-b]", "[a-b] is not a range such as"),
    ("remotes.0.name", "compute[1-3", "has a bracket without its other half"),
    ("remotes.0.name", "compute[1-99999]", "has more than 20000 numbers"),
    ("remotes.0.name", "8[1-3]", "cannot be a remote node's name"),
    ("remotes.1.name", "n1", "remotes[1].name: duplicate node name 'n1'"),
    ("remotes.0.address", "10.0.1.[1-2]", "stands for 2 address(es), the name for 3"),
    ("remotes.0.address", "10.0.1.1-10.0.1.9", "must be as many addresses as there are names, which is 3"),
    ("remotes.0.address", "10.0.1.[255-257]", "'10.0.1.256' is not an IP address"),
    ("remotes.0.parameters", {"server": "x"}, "it is written from the key address"),
    ("nodes.0.roles", ["members"], "'members' cannot be a role"),
    ("nodes.0.attributes", {"controller-role": "true"}, "is written from the key roles of the node"),
    ("services.galera.on", ["contoller"], "no node has the role 'contoller'; did you mean 'controller'?"),
    ("services.galera.prefers", {"n9": 1}, "services.galera.prefers.n9: unknown node 'n9'"),
    ("fencing.0.hosts", {"n9": "x"}, "fencing[0].hosts.n9: unknown node 'n9'"),
    ("fencing.0.hosts", None, "the key 'hosts' is missing: the board's address of each node"),
    ("fencing.0.nodes", ["n1"], "follows from the key 'hosts' of the device"),
    ("fencing.0.parameters", {"ip": "10.0.0.1"}, "is written from the key hosts of the device; use that"),
    ("fencing.0.parameters", {"password": "x"}, "secrets never enter the CIB"),
    ("fencing.1.agent", None, "the template external stands for any agent"),
    ("fencing.2.hosts", {"n1": "x"}, "is nothing that a watchdog has"),
    ("fencing.3.nodes", ["compute[08-10]"], "fencing: no device can fence node 'edge1'"),
    ("levels.0.devices", [["ipmi-n1"]], "ipmi-n1 cannot fence n2"),
    ("levels.0.devices", [["ipmi"]], "unknown fencing device 'ipmi'"),
    ("levels.1.pattern", "comp(", "is not a regular expression"),
    ("levels.2.value", None, "the keys 'attribute' and 'value' go together"),
    ("frontend.kind", "vip", "unknown front end 'vip'"),
    ("frontend.addresses", {"public": "10.0.0.11"}, "10.0.0.11 is taken: a node's, or listed twice"),
    ("frontend.prefix", 33, "/33 is too long"),
    ("frontend.serves", ["galera"], "goes with 'haproxy: false'"),
    ("resources.galera", {"agent": "ocf:other:x"}, "'galera' is a service of this topology, too"),
    ("resources.db.agent", "Stateful", "is not an agent: write ocf:PROVIDER:TYPE"),
    ("resources.db.group", [{"name": "x", "agent": "ocf:other:x"}], "either the key 'agent' or the key 'group'"),
    ("resources.db.clone", True, "is a clone already"),
    ("resources.db.promotable", None, "'db' is not promotable"),
    ("resources.db.operations", {"monitor": {}, "monitor-2": {}}, "monitor-2 and monitor have the same interval"),
    ("resources.db.operations", {"start": {"interval": "10s"}}, "only a monitor comes again and again"),
    ("resources.db.after", ["web"], "the start order is circular: "),
    ("resources.db.with", ["nobody"], "no service or resource 'nobody'"),
    ("resources.web.parameters", {"x": 1}, "belongs to the parts of the group"),
    ("tags.api", ["nobody"], "tags.api[0]: unknown resource 'nobody'"),
    ("alerts.0.events", ["noise"], "unknown event 'noise'"),
    ("alerts.0.path", "page", "is not the absolute path of a program"),
    ("invariants.active", {"galera": 4}, "invariants.active.galera: 4 can never be active: there are 3"),
    ("invariants.active", {"nobody": 1}, "no service or resource 'nobody'"),
    ("cluster.options", {"stonith-watchdog-timeout": "5s"}, "is written from the timeout of the watchdog"),
    ("defaults", [{"name": "x", "for": "resources", "when": {}, "values": {"priority": 1}}], "has no condition"),
    (
        "defaults",
        [{"name": "x", "for": "resources", "when": {"calendar": {"hours": "9-25"}}, "values": {"priority": 1}}],
        "9-25 is not a number or a range from 0 to 23",
    ),
    (
        "defaults",
        [{"name": "x", "for": "resources", "when": {"operation": "start"}, "values": {"priority": 1}}],
        "is nothing that resources have",
    ),
]


@pytest.mark.parametrize(
    ("key", "value", "words"), CASES, ids=[f"{key}-{number}" for number, (key, *_) in enumerate(CASES)]
)
def test_one_sentence_names_the_place(key: str, value: object, words: str) -> None:
    whole = document(WHOLE)
    at = whole
    *path, last = [int(step) if step.isdigit() else step for step in key.split(".")]
    for step in path:
        at = at[step]
    if value is None:
        del at[last]
    else:
        at[last] = value
    with pytest.raises(Problem) as caught:
        parse_topology(yaml.safe_dump(whole, sort_keys=False), "t.yaml")
    assert str(caught.value).startswith("t.yaml:")
    assert words in str(caught.value)
    assert "\n" not in str(caught.value)


DOCUMENT = b"""<?xml version="1.0"?>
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
    ("given", "words"),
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
    monkeypatch: pytest.MonkeyPatch, given: str, words: str
) -> None:
    monkeypatch.setattr(resources, "metadata", lambda agent: parse(DOCUMENT))
    with pytest.raises(Problem) as caught:
        parse_topology(LAB + f'resources: {{far: {{agent: "ocf:other:far", {given}}}}}\n')
    assert words in str(caught.value)


def test_a_default_timeout_is_the_same_on_every_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    text = LAB + 'resources: {far: {agent: "ocf:other:far", parameters: {server: x}}}\n'
    monkeypatch.setattr(resources, "metadata", lambda agent: None)
    elsewhere = parse_topology(text)
    monkeypatch.setattr(resources, "metadata", lambda agent: parse(DOCUMENT))
    here = parse_topology(text)
    assert here == elsewhere
    assert [each.partition("advises ")[2] for each in here.warnings] == ["90s for start, which has 60s by default"]


def test_what_is_no_metadata() -> None:
    assert parse(b"<resource-agent") is None


def test_an_agent_that_is_not_installed_draws_a_warning() -> None:
    warnings = parse_topology(WHOLE).warnings
    assert any(
        "resources.nova-compute.agent: ocf:other:nova-compute is not installed here" in each for each in warnings
    )
