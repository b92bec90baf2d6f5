"""Parsing crmsh text. The expected XML was produced by crmsh 4.4."""

from __future__ import annotations

import pytest
from lxml import etree

from quorate.cib.canonical.exact import canonical
from quorate.cib.crmsh.parser import read_crm
from quorate.lib.errors import Problem


def section(text: str, name: str) -> str:
    """Parse *text* and return the canonical form of the section *name*."""
    root = read_crm(text, "c.crm")
    found = root.find(f"configuration/{name}")
    assert found is not None
    alone = etree.Element("configuration")
    alone.append(found)
    return canonical(etree.tostring(alone))


def expected(xml: str, name: str) -> str:
    return canonical(f"<configuration><{name}>{xml}</{name}></configuration>")


CASES = {
    "node": (
        "node 1: n1 attributes mem=16G\nnode n2:remote utilization cpu=4",
        "nodes",
        """<node id="1" uname="n1"><instance_attributes id="n1-instance_attributes">
             <nvpair id="n1-instance_attributes-mem" name="mem" value="16G"/></instance_attributes></node>
           <node id="n2" uname="n2" type="remote"><utilization id="n2-utilization">
             <nvpair id="n2-utilization-cpu" name="cpu" value="4"/></utilization></node>""",
    ),
    "primitive": (
        """# a comment
primitive d1 ocf:pacemaker:Dummy \\
    params state="a b" fake='x "y"' \\
    operations $id=d1-ops \\
    op monitor interval=60m \\
    op monitor interval=120m timeout=9 OCF_CHECK_LEVEL=10 \\
    op start \\
    meta target-role=Started \\
    utilization cpu=1
monitor d1:Started 60s:30s
""",
        "resources",
        """<primitive id="d1" class="ocf" provider="pacemaker" type="Dummy">
          <instance_attributes id="d1-instance_attributes">
            <nvpair id="d1-instance_attributes-state" name="state" value="a b"/>
            <nvpair id="d1-instance_attributes-fake" name="fake" value="x &quot;y&quot;"/></instance_attributes>
          <operations id="d1-ops"><op id="d1-ops-monitor-60m" name="monitor" interval="60m"/>
            <op id="d1-ops-monitor-120m" name="monitor" interval="120m" timeout="9">
              <instance_attributes id="d1-ops-monitor-120m-instance_attributes">
              <nvpair id="d1-ops-monitor-120m-instance_attributes-OCF_CHECK_LEVEL" name="OCF_CHECK_LEVEL" value="10"/>
              </instance_attributes></op>
            <op id="d1-ops-start-0" name="start" interval="0"/>
            <op id="d1-monitor-60s" name="monitor" interval="60s" timeout="30s" role="Started"/></operations>
          <meta_attributes id="d1-meta_attributes">
            <nvpair id="d1-meta_attributes-target-role" name="target-role" value="Started"/></meta_attributes>
          <utilization id="d1-utilization">
            <nvpair id="d1-utilization-cpu" name="cpu" value="1"/></utilization>
        </primitive>""",
    ),
    "rules in parameters": (
        """primitive d7 Dummy params rule inf: #uname eq n1 fake=1 params rule inf: #uname eq n2 fake=2 \\
  op start interval=0 op_params 2: rule #uname eq n1 a=b op_meta 1: start-delay=60m""",
        "resources",
        """<primitive id="d7" class="ocf" provider="heartbeat" type="Dummy">
          <instance_attributes id="d7-instance_attributes"><rule id="d7-instance_attributes-rule" score="INFINITY">
            <expression id="d7-instance_attributes-rule-expression" attribute="#uname" operation="eq" value="n1"/>
            </rule><nvpair id="d7-instance_attributes-fake" name="fake" value="1"/></instance_attributes>
          <instance_attributes id="d7-instance_attributes-0"><rule id="d7-instance_attributes-0-rule" score="INFINITY">
            <expression id="d7-instance_attributes-0-rule-expression" attribute="#uname" operation="eq" value="n2"/>
            </rule><nvpair id="d7-instance_attributes-0-fake" name="fake" value="2"/></instance_attributes>
          <operations><op id="d7-start-0" name="start" interval="0">
            <instance_attributes id="d7-start-0-instance_attributes" score="2">
              <rule id="d7-start-0-instance_attributes-rule" score="INFINITY"><expression
                id="d7-start-0-instance_attributes-rule-expression" attribute="#uname" operation="eq" value="n1"/>
              </rule>
              <nvpair id="d7-start-0-instance_attributes-a" name="a" value="b"/></instance_attributes>
            <meta_attributes id="d7-start-0-meta_attributes" score="1">
              <nvpair id="d7-start-0-meta_attributes-start-delay" name="start-delay" value="60m"/></meta_attributes>
          </op></operations></primitive>""",
    ),
    "templates and references": (
        """rsc_template t ocf:heartbeat:Dummy params fake=1
primitive a @t op_unknown=1
primitive b Dummy params $id-ref=t operations $id-ref=c
primitive c Dummy params @t-instance_attributes-fake $id=x op monitor interval=5""",
        "resources",
        None,
    ),
    "containers": (
        """clone c g meta $id=mine interleave=true
group g a b params x=1
primitive a Dummy
primitive b systemd:nginx
ms m d
primitive d ocf:linbit:drbd""",
        "resources",
        """<clone id="c"><meta_attributes id="mine"><nvpair id="mine-interleave" name="interleave" value="true"/>
          </meta_attributes><group id="g"><instance_attributes id="g-instance_attributes">
          <nvpair id="g-instance_attributes-x" name="x" value="1"/></instance_attributes>
          <primitive id="a" class="ocf" provider="heartbeat" type="Dummy"/>
          <primitive id="b" class="systemd" type="nginx"/></group></clone>
          <master id="m"><primitive id="d" class="ocf" provider="linbit" type="drbd"/></master>""",
    ),
    "bundle": (
        """bundle b docker image=test network ip-range-start=10.0.0.1 port-mapping id=p1 port=80 \\
  storage storage-mapping id=s1 target-dir=t source-dir=s meta target-role=Stopped primitive d
primitive d Dummy""",
        "resources",
        """<bundle id="b"><docker image="test"/><network ip-range-start="10.0.0.1"><port-mapping id="p1" port="80"/>
          </network><storage><storage-mapping id="s1" target-dir="t" source-dir="s"/></storage>
          <meta_attributes id="b-meta_attributes"><nvpair id="b-meta_attributes-target-role" name="target-role"
          value="Stopped"/></meta_attributes><primitive id="d" class="ocf" provider="heartbeat" type="Dummy"/>
          </bundle>""",
    ),
    "locations": (
        """location l1 g1 100: n1
location l2 c resource-discovery=never -inf: n2
location l3 m role=Promoted rule $id=mine 100: #uname eq n1 or pingd number:gt 0
location l4 m rule -inf: not_defined pingd rule date lt "2009-05-26" and date in start=2009-05-26 years=1 \\
  and date spec hours=09-17
location l5 /web-(.*)/ inf: n1
location l6 { a b ( c ) } 7: n1
location l7 m rule $id-ref=l3
location l8 m rule my-attr: defined x""",
        "constraints",
        """<rsc_location id="l1" rsc="g1" score="100" node="n1"/>
          <rsc_location id="l2" rsc="c" resource-discovery="never" score="-INFINITY" node="n2"/>
          <rsc_location id="l3" rsc="m" role="Promoted"><rule id="mine" score="100" boolean-op="or">
            <expression id="mine-expression" attribute="#uname" operation="eq" value="n1"/>
            <expression id="mine-expression-0" attribute="pingd" operation="gt" type="number" value="0"/></rule>
          </rsc_location>
          <rsc_location id="l4" rsc="m"><rule id="l4-rule" score="-INFINITY">
            <expression id="l4-rule-expression" attribute="pingd" operation="not_defined"/></rule>
            <rule id="l4-rule-0" score="INFINITY">
            <date_expression id="l4-rule-0-expression" operation="lt" end="2009-05-26"/>
            <date_expression id="l4-rule-0-expression-0" operation="in_range" start="2009-05-26">
              <duration id="l4-rule-0-expression-0-duration" years="1"/></date_expression>
            <date_expression id="l4-rule-0-expression-1" operation="date_spec">
              <date_spec id="l4-rule-0-expression-1-date_spec" hours="09-17"/></date_expression></rule></rsc_location>
          <rsc_location id="l5" rsc-pattern="web-(.*)" score="INFINITY" node="n1"/>
          <rsc_location id="l6" score="7" node="n1"><resource_set id="l6-0"><resource_ref id="a"/>
            <resource_ref id="b"/></resource_set><resource_set id="l6-1" sequential="false"><resource_ref id="c"/>
            </resource_set></rsc_location>
          <rsc_location id="l7" rsc="m"><rule id-ref="mine"/></rsc_location>
          <rsc_location id="l8" rsc="m"><rule id="l8-rule" score-attribute="my-attr"><expression
            id="l8-rule-expression" attribute="x" operation="defined"/></rule></rsc_location>""",
    ),
    "other constraints": (
        """colocation c1 inf: a:Master b node-attribute=Rack
collocation c2 -100: a ( b c )
order o1 Optional: a:start b:promote symmetrical=no
order o2 inf: a b
order o3 0: a b
order o4 Serialize: a [ b c ] d:stop
order o5 a b:1
rsc_ticket t1 tick: a loss-policy=fence
rsc_ticket t2 tick: a b:Master""",
        "constraints",
        """<rsc_colocation id="c1" score="INFINITY" rsc="a" rsc-role="Master" with-rsc="b" node-attribute="rack"/>
          <rsc_colocation id="c2" score="-100"><resource_set id="c2-0"><resource_ref id="a"/></resource_set>
            <resource_set id="c2-1" sequential="false"><resource_ref id="b"/><resource_ref id="c"/></resource_set>
          </rsc_colocation>
          <rsc_order id="o1" kind="Optional" symmetrical="false" first="a" first-action="start" then="b"
            then-action="promote"/>
          <rsc_order id="o2" kind="Mandatory" first="a" then="b"/>
          <rsc_order id="o3" kind="Optional" first="a" then="b"/>
          <rsc_order id="o4" kind="Serialize"><resource_set id="o4-0"><resource_ref id="a"/></resource_set>
            <resource_set id="o4-1" require-all="false" sequential="false"><resource_ref id="b"/>
            <resource_ref id="c"/></resource_set><resource_set id="o4-2" action="stop"><resource_ref id="d"/>
            </resource_set></rsc_order>
          <rsc_order id="o5" first="a" then="b" then-instance="1"/>
          <rsc_ticket id="t1" ticket="tick" loss-policy="fence" rsc="a"/>
          <rsc_ticket id="t2" ticket="tick"><resource_set id="t2-0"><resource_ref id="a"/></resource_set>
            <resource_set id="t2-1" role="Master"><resource_ref id="b"/></resource_set></rsc_ticket>""",
    ),
    "properties": (
        """property a=1 b=2
property cib-bootstrap-options: b=3 c=4
property $id=second d=""",
        "crm_config",
        """<cluster_property_set id="cib-bootstrap-options">
            <nvpair id="cib-bootstrap-options-a" name="a" value="1"/>
            <nvpair id="cib-bootstrap-options-b" name="b" value="3"/>
            <nvpair id="cib-bootstrap-options-c" name="c" value="4"/></cluster_property_set>
          <cluster_property_set id="second"><nvpair id="second-d" name="d" value=""/></cluster_property_set>""",
    ),
    "defaults": (
        "op_defaults $id=o2 rule 100: #uname eq n1 record-pending=true\nop_defaults timeout=20s",
        "op_defaults",
        """<meta_attributes id="o2"><rule id="o2-rule" score="100"><expression id="o2-rule-expression"
            attribute="#uname" operation="eq" value="n1"/></rule>
            <nvpair id="o2-record-pending" name="record-pending" value="true"/></meta_attributes>
          <meta_attributes id="op-options"><nvpair id="op-options-timeout" name="timeout" value="20s"/>
          </meta_attributes>""",
    ),
    "acls": (
        """role r write meta:p:target-role read xpath:/cib deny type:nvpair attr:value
acl_target alice r
acl_group ops r""",
        "acls",
        """<acl_role id="r"><acl_permission id="r-0" kind="write"
            xpath="//primitive[@id='p']/meta_attributes/nvpair[@name='target-role']"/>
            <acl_permission id="r-1" kind="read" xpath="/cib"/>
            <acl_permission id="r-2" kind="deny" object-type="nvpair" attribute="value"/></acl_role>
          <acl_target id="alice"><role id="r"/></acl_target><acl_group id="ops"><role id="r"/></acl_group>""",
    ),
    "tags": ("tag t: a b", "tags", '<tag id="t"><obj_ref id="a"/><obj_ref id="b"/></tag>'),
    "alerts": (
        """alert a /bin/x attributes k=v meta timeout=5s select nodes attributes { standby } \\
  to { root attributes m=1 } to other""",
        "alerts",
        """<alert id="a" path="/bin/x"><instance_attributes id="a-instance_attributes">
            <nvpair id="a-instance_attributes-k" name="k" value="v"/></instance_attributes>
          <meta_attributes id="a-meta_attributes"><nvpair id="a-meta_attributes-timeout" name="timeout" value="5s"/>
          </meta_attributes><select><select_nodes/><select_attributes><attribute id="a-0" name="standby"/>
          </select_attributes></select><recipient id="a-recipient-1" value="root">
            <instance_attributes id="a-recipient-1-instance_attributes">
            <nvpair id="a-recipient-1-instance_attributes-m" name="m" value="1"/></instance_attributes></recipient>
          <recipient id="a-recipient-2" value="other"/></alert>""",
    ),
    "fencing levels": (
        "fencing_topology n1: a b,c pattern:web.* d attr:rack=1 e",
        "fencing-topology",
        """<fencing-level id="fencing" target="n1" index="1" devices="a"/>
          <fencing-level id="fencing-0" target="n1" index="2" devices="b,c"/>
          <fencing-level id="fencing-1" target-pattern="web.*" index="1" devices="d"/>
          <fencing-level id="fencing-2" target-attribute="rack" target-value="1" index="1" devices="e"/>""",
    ),
    "fencing levels for all": (
        "fencing_topology a b\nnode n1\nnode n2",
        "fencing-topology",
        """<fencing-level id="fencing" target="n1" index="1" devices="a"/>
          <fencing-level id="fencing-0" target="n1" index="2" devices="b"/>
          <fencing-level id="fencing-1" target="n2" index="1" devices="a"/>
          <fencing-level id="fencing-2" target="n2" index="2" devices="b"/>""",
    ),
    "xml": (
        'xml <rsc_location id="l" rsc="a" \\\n  node="n1" score="1"/>',
        "constraints",
        '<rsc_location id="l" rsc="a" node="n1" score="1"/>',
    ),
}


@pytest.mark.parametrize("name", [name for name, case in CASES.items() if case[2] is not None])
def test_parsed_cib_matches_crmsh(name: str) -> None:
    text, where, xml = CASES[name]
    assert xml is not None
    assert section(text, where) == expected(xml, where)


def test_references_are_resolved_to_sets() -> None:
    root = read_crm(CASES["templates and references"][0], "c.crm")
    by_id = {element.get("id"): element for element in root.iter("primitive", "template")}
    assert by_id["a"].get("template") == "t"
    assert by_id["b"].find("instance_attributes").get("id-ref") == "t-instance_attributes"  # type: ignore[union-attr]
    pair = by_id["c"].find("instance_attributes/nvpair")
    assert pair is not None
    assert pair.get("id-ref") == "t-instance_attributes-fake"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("node n1\nprimitv a Dummy", "c.crm:2: unknown command 'primitv'; did you mean 'primitive'?"),
        ("primitive a", "c.crm:1: primitive: expected an agent"),
        ("primitive a a:b:c:d", "c.crm:1: primitive: invalid agent 'a:b:c:d'"),
        ('primitive a Dummy \\\n params x="y', 'c.crm:2: unclosed quote (")'),
        ("group g a b", "c.crm:1: group g: unknown resource 'a'"),
        ("primitive a Dummy\ngroup g a\nclone c a", "c.crm:3: clone c: 'a' is already in g"),
        ("primitive a Dummy\ngroup g a a", "c.crm:2: group: 'a' is in the group twice"),
        ("clone c c", "c.crm:1: clone c: contains itself"),
        ("primitive a Dummy\nprimitive a Dummy", "c.crm:2: duplicate id 'a', first given on line 1"),
        ("location l a", "c.crm:1: location: expected 'SCORE: NODE' or 'rule ...'"),
        ("location l a rule a eq 1 and b eq 2 or c eq 3", "a rule cannot mix 'and' and 'or'"),
        ("location l a rule a is 1", "c.crm:1: location: expected lt, gt, lte, gte, eq or ne, found 'is'"),
        ("order o Sometimes: a b", "c.crm:1: order: unknown kind 'Sometimes'"),
        ("order o a:begin b", "c.crm:1: order: unknown action 'begin'"),
        ("colocation c inf: a ( b", "c.crm:1: colocation: unclosed '(' in a resource set"),
        ("colocation c inf: a ( b [ c ] )", "resource sets cannot be nested"),
        ("colocation c inf: a b ]", "unmatched ']' in a resource set"),
        ("monitor a 10s", "c.crm:1: monitor: unknown primitive 'a'"),
        ("xml <a", "c.crm:1: xml: not well-formed XML"),
        ("xml <a/>", "c.crm:1: xml: <a> is not a configuration element"),
        ("tag t:", "c.crm:1: tag: expected at least one resource"),
        ("node n1 stray=1 :", "c.crm:1: node: unexpected ':'"),
        ("role r read attribute:x", "c.crm:1: role: attribute: must be combined with type:"),
    ],
)
def test_syntax_error_names_line_and_cause(text: str, message: str) -> None:
    with pytest.raises(Problem) as caught:
        read_crm(text, "c.crm")
    assert message in str(caught.value)
