"""Tags, alerts, utilization and rule-based defaults belong to the operator. No change of a topology touches them."""

from __future__ import annotations

import pytest
from lxml import etree

from quorate.cib.migrate.importer import import_cib
from quorate.cib.migrate.target import find_switches, switched
from quorate.cib.plan.crmsh_update import render_update
from quorate.cib.plan.merge import merge_configuration
from quorate.cib.plan.update import update
from quorate.cib.query.cluster import read_cib
from quorate.cib.sources.document import document_of_text

TOPOLOGY = """\
cluster: {resource-defaults: {priority: 1}}
nodes: [{name: n1, address: 192.0.2.1, attributes: {rack: r1}}]
fencing: none
services: {keystone: {parameters: {port: 5000}}}
"""
CHANGED = TOPOLOGY.replace("5000", "5005").replace("r1", "r2").replace("priority: 1", "priority: 2")
RULE = '<rule id="{0}-rule" score="0"><date_expression id="{0}-date" operation="gt" start="2020-01-01"/></rule>'
# Each element with the path of its parent.
SETTINGS = (
    ("//node", '<utilization id="own-node"><nvpair id="node-cpu" name="cpu" value="16"/></utilization>'),
    ("//primitive", '<utilization id="own-api"><nvpair id="api-cpu" name="cpu" value="4"/></utilization>'),
    ("configuration", '<tags><tag id="own-tag"><obj_ref id="keystone-clone"/></tag></tags>'),
    ("configuration", '<alerts><alert id="own-alert" path="/bin/true"/></alerts>'),
    (
        "//rsc_defaults",
        f'<meta_attributes id="own-priority" score="1">{RULE.format("priority")}'
        '<nvpair id="priority" name="priority" value="9"/></meta_attributes>',
    ),
    (
        "configuration",
        f'<op_defaults><meta_attributes id="own-timeout">{RULE.format("timeout")}'
        '<nvpair id="timeout" name="timeout" value="99s"/></meta_attributes></op_defaults>',
    ),
)


@pytest.fixture
def live() -> etree._Element:
    cib = document_of_text(TOPOLOGY, "deployed").root
    for path, xml in SETTINGS:
        (parent,) = cib.xpath(path)
        parent.append(etree.fromstring(xml))
    return cib


def operator_settings(cib: etree._Element) -> list[bytes]:
    return sorted(etree.tostring(element, with_tail=False) for element in cib.xpath("//*[starts-with(@id, 'own-')]"))


def loaded(live: etree._Element, topology: str) -> etree._Element:
    new = document_of_text(topology, "new")
    return merge_configuration(live, update(live, new.root, new.implied).cib)


def test_a_changed_topology_keeps_them(live: etree._Element) -> None:
    result = loaded(live, CHANGED)
    assert result.xpath("//nvpair[@name='port']/@value") == ["5005"]
    assert operator_settings(result) == operator_settings(live)


def test_an_unchanged_topology_has_nothing_to_load(live: etree._Element) -> None:
    assert render_update(live, loaded(live, TOPOLOGY)) == ""


def test_a_changed_default_replaces_its_value_beneath_the_operators_rule(live: etree._Element) -> None:
    assert loaded(live, CHANGED).xpath("//*[@id='rsc-options']/nvpair[@name='priority']/@value") == ["2"]


def test_crmsh_gets_the_utilization_of_the_objects_that_it_replaces(live: etree._Element) -> None:
    text = render_update(live, loaded(live, CHANGED))
    assert "cpu=16" in text
    assert "cpu=4" in text
    assert "own-priority" not in text


def test_import_lists_them_and_the_switch_of_agents_keeps_them(live: etree._Element) -> None:
    (keystone,) = live.iter("primitive")
    keystone.set("provider", "openstack")
    imported = import_cib(live, {"n1": "192.0.2.1"}, str)
    for kept in ("utilization of n1, keystone", "tags own-tag", "alerts own-alert", "own-priority, own-timeout"):
        assert any(note.endswith(kept) for note in imported.notes), kept

    wanted = read_cib(document_of_text(imported.text, "imported").root)
    result = switched(live, wanted, find_switches(read_cib(live), wanted))
    assert result.xpath("//primitive/@provider") == ["quorate"]
    assert operator_settings(loaded(result, imported.text)) == operator_settings(live)

    restored = switched(result, read_cib(live), find_switches(read_cib(result), read_cib(live)))
    assert operator_settings(restored) == operator_settings(live)
