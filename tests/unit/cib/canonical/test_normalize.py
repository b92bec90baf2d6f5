"""Which configurations have the same canonical form."""

from __future__ import annotations

import pytest

from quorate.cib.canonical.key import Section, SettingKey, SettingKind
from quorate.cib.canonical.normalize import normalize
from quorate.cib.crmsh.render import render_crm
from quorate.cib.generate.xml import render_cib
from quorate.cib.sources.document import parse_document
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem
from tests.support.cib.topologies import LAB, VIP

TOPOLOGY = parse_topology(LAB + VIP)
GENERATED = render_cib(build(TOPOLOGY))


def config(**sections: str) -> str:
    body = "".join(f"<{name.replace('_', '-')}>{text}</{name.replace('_', '-')}>" for name, text in sections.items())
    body = body.replace("crm-config>", "crm_config>").replace("-defaults>", "_defaults>")
    return f"<cib><configuration>{body}</configuration><status/></cib>"


def primitive(inside: str, head: str = 'id="a" class="ocf" provider="pacemaker" type="Dummy"') -> str:
    return config(resources=f"<primitive {head}>{inside}</primitive>")


def constraints(text: str) -> str:
    return config(constraints=text)


A = '<primitive id="a" class="c" type="t"/>'
B = '<primitive id="b" class="c" type="t"/>'
X = '<expression id="e" attribute="x" operation="defined"/>'
Y = '<expression id="f" attribute="y" operation="defined"/>'


STATEFUL = (
    '<primitive id="p" class="ocf" provider="p" type="S"><operations><op id="o" name="monitor" interval="9s" {}/>'
    "</operations></primitive>"
)


def pair(name: str, value: str, more: str = "") -> str:
    return f'<nvpair id="{name}-{value}{more}" name="{name}" value="{value}"/>'


EQUIVALENT = [
    pytest.param(
        primitive(f'<instance_attributes id="x">{pair("a", "1")}{pair("b", "2")}</instance_attributes>'),
        primitive(
            f'<instance_attributes id="y">{pair("b", "2")}</instance_attributes>'
            f'<instance_attributes id="z">{pair("a", "1")}</instance_attributes>'
        ),
        id="ids, order and number of attribute sets",
    ),
    pytest.param(
        primitive(
            f'<instance_attributes id="x" score="5">{pair("a", "1")}</instance_attributes>'
            f'<instance_attributes id="y" score="9">{pair("a", "2")}</instance_attributes>'
        ),
        primitive(f'<instance_attributes id="x">{pair("a", "2")}</instance_attributes>'),
        id="the set with the highest score wins",
    ),
    pytest.param(
        primitive('<operations><op id="m" name="monitor" interval="60" timeout="1min"/></operations>'),
        primitive('<operations><op id="n" name="monitor" interval="1m" timeout="60s" enabled="yes"/></operations>'),
        id="spellings of times, and defaults",
    ),
    pytest.param(
        primitive('<operations><op id="m" name="start" interval="0"/></operations>'),
        primitive("<operations/>"),
        id="an operation without settings",
    ),
    pytest.param(
        config(
            resources='<template id="t" class="ocf" provider="p" type="D"><operations>'
            '<op id="o" name="monitor" interval="10s" timeout="5s"/><op id="s" name="stop" interval="0" timeout="7s"/>'
            f'</operations><instance_attributes id="ti">{pair("x", "1")}{pair("y", "1")}</instance_attributes>'
            "</template>"
            '<primitive id="a" template="t"><operations><op id="o2" name="monitor" interval="10s" timeout="6s"/>'
            f'</operations><instance_attributes id="ai">{pair("x", "2")}</instance_attributes></primitive>'
        ),
        primitive(
            '<operations><op id="m" name="monitor" interval="10s" timeout="6s"/>'
            '<op id="n" name="stop" interval="0" timeout="7s"/></operations>'
            f'<instance_attributes id="ti">{pair("x", "2")}{pair("y", "1")}</instance_attributes>',
            'id="a" class="ocf" provider="p" type="D"',
        ),
        id="a template",
    ),
    pytest.param(
        config(
            resources=f'<primitive id="a" class="c" type="t"><meta_attributes id="m">{pair("priority", "5")}'
            "</meta_attributes></primitive>"
            '<primitive id="b" class="c" type="t"><meta_attributes id-ref="m"/></primitive>'
        ),
        config(
            resources=f'<primitive id="b" class="c" type="t"><meta_attributes id="n">{pair("priority", "5")}'
            '</meta_attributes></primitive><primitive id="a" class="c" type="t">'
            f'<meta_attributes id="m">{pair("priority", "5", "x")}</meta_attributes></primitive>'
        ),
        id="id-ref, and the order of resources",
    ),
    pytest.param(
        config(
            resources='<master id="m"><meta_attributes id="x">'
            f'{pair("master-max", "2")}</meta_attributes><primitive id="p" class="ocf" provider="p" type="S"/></master>'
        ),
        config(
            resources=f'<clone id="m"><meta_attributes id="x">{pair("promotable", "yes")}{pair("promoted-max", "2")}'
            '</meta_attributes><primitive id="p" class="ocf" provider="p" type="S"/></clone>'
        ),
        id="master is a promotable clone",
    ),
    pytest.param(
        constraints('<rsc_order id="o" first="a" then="b" kind="Mandatory" symmetrical="true" then-action="start"/>'),
        constraints('<rsc_order id="other" first="a" first-action="start" then="b" score="INFINITY"/>'),
        id="order id, defaults and legacy score",
    ),
    pytest.param(
        constraints('<rsc_colocation id="c" rsc="a" with-rsc="b" score="+INFINITY" with-rsc-role="Master"/>'),
        constraints('<rsc_colocation id="c" rsc="a" with-rsc="b" score="1000000" with-rsc-role="Promoted"/>'),
        id="roles and infinity",
    ),
    pytest.param(
        constraints('<rsc_location id="l" rsc="a" node="n1" score="100"/>'),
        constraints(
            '<rsc_location id="l" rsc="a"><rule id="r" score="100">'
            '<expression id="e" attribute="#uname" operation="eq" value="n1"/></rule></rsc_location>'
        ),
        id="a rule about one node",
    ),
    pytest.param(
        constraints(
            f'<rsc_location id="l" rsc="a"><rule id="r" score="1" boolean-op="or">{X}{Y}</rule></rsc_location>'
        ),
        constraints(
            f'<rsc_location id="l" rsc="a"><rule id="q" score="1" boolean-op="or">{Y}{X}</rule></rsc_location>'
        ),
        id="or commutes",
    ),
    pytest.param(
        constraints(
            '<rsc_order id="o"><resource_set id="s" sequential="false"><resource_ref id="a"/><resource_ref id="b"/>'
            "</resource_set></rsc_order>"
        ),
        constraints(
            '<rsc_order id="o"><resource_set id="t" sequential="no"><resource_ref id="b"/><resource_ref id="a"/>'
            "</resource_set></rsc_order>"
        ),
        id="a non-sequential set",
    ),
    pytest.param(
        config(crm_config=f'<cluster_property_set id="x">{pair("no-quorum-policy", "stop")}</cluster_property_set>'),
        config(crm_config=f'<cluster_property_set id="y">{pair("dc-version", "2.1.5")}</cluster_property_set>'),
        id="default and Pacemaker-managed properties",
    ),
    pytest.param(
        config(crm_config=f'<cluster_property_set id="y">{pair("priority-x", "#default")}</cluster_property_set>'),
        config(crm_config=""),
        id="#default",
    ),
    pytest.param(
        config(nodes='<node id="1" uname="n1" type="normal"/><node id="2" uname="n2"/>'),
        config(nodes='<node id="102" uname="n2" type="member"/><node id="101" uname="n1"/>'),
        id="nodes by name",
    ),
    pytest.param(
        config(tags='<tag id="t"><obj_ref id="a"/><obj_ref id="b"/></tag>'),
        config(tags='<tag id="t"><obj_ref id="b"/><obj_ref id="a"/></tag>'),
        id="a tag's order",
    ),
    pytest.param(
        "<cib epoch='1'><configuration/><status/></cib>",
        "<configuration><!-- nothing --><tags/></configuration>",
        id="counters, comments, empty sections",
    ),
]

DIFFERENT = [
    pytest.param(
        config(resources='<group id="g">' + A + B + '</group>'),
        config(resources='<group id="g">' + B + A + '</group>'),
        id="the order in a group",
    ),
    pytest.param(
        constraints('<rsc_order id="o"><resource_set id="s"><resource_ref id="a"/><resource_ref id="b"/></resource_set>'
                    "</rsc_order>"),
        constraints('<rsc_order id="o"><resource_set id="s"><resource_ref id="b"/><resource_ref id="a"/></resource_set>'
                    "</rsc_order>"),
        id="the order in a sequential set",
    ),
    pytest.param(
        config(fencing_topology='<fencing-level id="f" target="n1" index="1" devices="a,b"/>'),
        config(fencing_topology='<fencing-level id="f" target="n1" index="2" devices="a,b"/>'),
        id="the index of a level",
    ),
    pytest.param(
        config(fencing_topology='<fencing-level id="f" target="n1" index="1" devices="a,b"/>'),
        config(fencing_topology='<fencing-level id="f" target="n1" index="1" devices="b,a"/>'),
        id="the devices of a level",
    ),
    pytest.param(
        primitive(f'<instance_attributes id="x">{pair("a", "true")}</instance_attributes>'),
        primitive(f'<instance_attributes id="x">{pair("a", "yes")}</instance_attributes>'),
        id="agent parameters are compared literally",
    ),
    pytest.param(
        config(
            resources='<primitive id="a" class="c" type="t"/>',
            rsc_defaults=f'<meta_attributes id="d">{pair("is-managed", "false")}</meta_attributes>',
        ),
        config(
            resources=f'<primitive id="a" class="c" type="t"><meta_attributes id="m">{pair("is-managed", "true")}'
            "</meta_attributes></primitive>",
            rsc_defaults=f'<meta_attributes id="d">{pair("is-managed", "false", "d")}</meta_attributes>',
        ),
        id="an explicit default overrides rsc_defaults",
    ),
    pytest.param(
        config(
            resources=f'<group id="g"><meta_attributes id="d">{pair("target-role", "Stopped")}</meta_attributes>'
            '<primitive id="a" class="c" type="t"/></group>'
        ),
        config(
            resources=f'<group id="g"><meta_attributes id="d">{pair("target-role", "Stopped")}</meta_attributes>'
            f'<primitive id="a" class="c" type="t"><meta_attributes id="m">{pair("target-role", "Started")}'
            "</meta_attributes></primitive></group>"
        ),
        id="an explicit default overrides the group",
    ),
    pytest.param(
        config(resources=f'<master id="m">{STATEFUL.format("")}</master>'),
        config(resources=f'<master id="m">{STATEFUL.format("role=" + repr("Started"))}</master>'),
        id="a Started monitor in a promotable clone",
    ),
    pytest.param(
        constraints('<rsc_order id="o" first="a" then="b"/>'),
        constraints('<rsc_order id="o" first="b" then="a"/>'),
        id="order direction",
    ),
    pytest.param(
        constraints('<rsc_order id="o" first="a" then="b"/>'),
        constraints('<rsc_order id="o" first="a" then="b"/><rsc_order id="p" first="a" then="b"/>'),
        id="a duplicate constraint",
    ),
    pytest.param(
        primitive(f'<instance_attributes id="x">{pair("a", "1")}</instance_attributes>'),
        primitive(
            '<instance_attributes id="x"><rule id="r" score="0"><expression id="e" attribute="#uname" operation="eq" '
            f'value="n1"/></rule>{pair("a", "1")}</instance_attributes>'
        ),
        id="under a condition",
    ),
    pytest.param(
        config(nodes='<node id="1" uname="n1"/>'),
        config(
            nodes='<node id="1" uname="n1">'
            f'<instance_attributes id="i">{pair("standby", "on")}</instance_attributes></node>'
        ),
        id="standby",
    ),
    pytest.param(
        config(acls='<acl_role id="r"><acl_permission id="p" kind="read" xpath="/cib"/></acl_role>'),
        config(acls='<acl_role id="r"><acl_permission id="p" kind="deny" xpath="/cib"/></acl_role>'),
        id="a permission",
    ),
    pytest.param(
        config(alerts='<alert id="a" path="/x"><recipient id="r" value="one"/></alert>'),
        config(alerts='<alert id="a" path="/x"><recipient id="r" value="two"/></alert>'),
        id="an alert's recipient",
    ),
    pytest.param(
        primitive('<operations><op id="m" name="monitor" interval="10s" role="Promoted"/></operations>'),
        primitive('<operations><op id="m" name="monitor" interval="10s"/></operations>'),
        id="an operation's role",
    ),
    pytest.param(
        config(resources='<bundle id="b"><podman image="x" replicas="2"/></bundle>'),
        config(resources='<bundle id="b"><podman image="x" replicas="3"/></bundle>'),
        id="a bundle's container",
    ),
]  # fmt: skip


@pytest.mark.parametrize(("one", "other"), EQUIVALENT)
def test_equivalent_configurations_are_equal(one: str, other: str) -> None:
    assert normalize(one) == normalize(other)


@pytest.mark.parametrize(("one", "other"), DIFFERENT)
def test_different_configurations_are_not_equal(one: str, other: str) -> None:
    assert normalize(one) != normalize(other)


def test_xml_and_crmsh_text_of_a_topology_are_equivalent() -> None:
    text = parse_document(render_crm(build(TOPOLOGY)), "x.crm")
    assert normalize(text.root) == normalize(GENERATED)
    assert len(normalize(GENERATED).settings) > 100


def test_settings_include_resources_parameters_and_constraints() -> None:
    settings = normalize(GENERATED).settings
    assert settings[SettingKey(Section.RESOURCE, "vip", SettingKind.PARAMETER, "ip")] == "172.30.77.10"
    assert settings[SettingKey(Section.RESOURCE, "galera-clone", SettingKind.OF)] == "galera"
    assert settings[SettingKey(Section.CONSTRAINT, "colocation vip with keystone-clone (score=INFINITY)")] == ""
    assert settings[SettingKey(Section.CONSTRAINT, "location vip on n1 (score=10)")] == ""
    assert (
        normalize(GENERATED).constraint_ids[SettingKey(Section.CONSTRAINT, "location vip on n1 (score=10)")]
        == "vip-prefers-n1"
    )


@pytest.mark.parametrize(("text", "message"), [("<cib>", "not well-formed"), ("<x/>", "is not a CIB")])
def test_invalid_input_is_rejected(text: str, message: str) -> None:
    with pytest.raises(Problem, match=message):
        normalize(text)
