"""Health problems from crm_mon's XML."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from quorate.admin.workstation.cluster_health import clones_of, health_problems
from quorate.lib.cluster.crm_mon import COMMAND, parse
from quorate.lib.errors import Failed

NODE = '<node name="{}" online="{}" standby="false" maintenance="false" pending="false" unclean="{}"/>'
HEALTHY = """\
<pacemaker-result api-version="2.25">
  <summary><current_dc present="true" name="n1" with_quorum="true"/></summary>
  <nodes>{nodes}</nodes>
  <resources>
    <resource id="power" role="Started" failed="false" blocked="false"><node name="n1"/></resource>
    <clone id="keystone-clone">
      <resource id="keystone" role="Started" failed="false" blocked="false"><node name="n1"/></resource>
      {second}
    </clone>
  </resources>
  <failures>{failures}</failures>
</pacemaker-result>"""
SECOND = '<resource id="keystone" role="{}" failed="{}" blocked="{}"{}>{}</resource>'


def crm_mon_xml(
    *,
    online: str = "true",
    unclean: str = "false",
    role: str = "Started",
    failed: str = "false",
    blocked: str = "false",
    pending: str = "",
    where: str = '<node name="n2"/>',
    failures: str = "",
) -> str:
    nodes = NODE.format("n1", "true", "false") + NODE.format("n2", online, unclean)
    attribute = f' pending="{pending}"' if pending else ""
    return HEALTHY.format(nodes=nodes, second=SECOND.format(role, failed, blocked, attribute, where), failures=failures)


def problems(xml: str, promoted: int = 0) -> tuple[str, ...]:
    return health_problems(parse(xml), ("n1", "n2"), {"keystone-clone": promoted})


def test_healthy_cluster_has_no_problems() -> None:
    health = parse(crm_mon_xml())
    assert health.dc == "n1"
    assert problems(crm_mon_xml()) == ()


@pytest.mark.parametrize(
    ("xml", "message"),
    [
        (crm_mon_xml(online="false"), "node n2 is offline"),
        (crm_mon_xml(online="false", unclean="true"), "node n2 is unclean"),
        (crm_mon_xml(role="Stopped", where=""), "keystone-clone is not Started on n2"),
        (crm_mon_xml(role="Starting"), "keystone-clone is not Started on n2"),
        (crm_mon_xml(pending="Monitoring"), "keystone-clone is not Started on n2"),
        (crm_mon_xml(failed="true"), "keystone is failed on n2"),
        (crm_mon_xml(role="Stopped", where="", blocked="true"), "keystone is blocked on ?"),
        (crm_mon_xml().replace('with_quorum="true"', 'with_quorum="false"'), "no quorum"),
        (crm_mon_xml().replace('present="true"', 'present="false"'), "no DC"),
        (crm_mon_xml().replace('id="power" role="Started"', 'id="power" role="Stopped"'), "power is Stopped"),
    ],
)
def test_each_problem_has_a_message(xml: str, message: str) -> None:
    assert message in problems(xml)


@pytest.mark.parametrize("exit_status", ["OCF_DEGRADED", "Service is active but might fail soon"])
def test_degraded_first_monitor_does_not_count_as_pending(exit_status: str) -> None:
    """Pacemaker keeps showing a monitor as pending if its first result was OCF_DEGRADED."""
    failure = f'<failure op_key="{{}}" node="{{}}" exitstatus="{exit_status}" exitcode="190"/>'
    degraded = crm_mon_xml(pending="Monitoring", failures=failure.format("keystone_monitor_60000", "n2"))
    assert problems(degraded) == ()
    for other in (("keystone_monitor_60000", "n1"), ("keystone_start_0", "n2"), ("nova-api_monitor_60000", "n2")):
        assert problems(crm_mon_xml(pending="Monitoring", failures=failure.format(*other))), other
    failed = '<failure op_key="keystone_monitor_10000" node="n2" exitstatus="not running" exitcode="7"/>'
    assert problems(crm_mon_xml(pending="Monitoring", failures=failed)), "the resource was restarted after the failure"


def test_any_clone_may_be_limited_to_one_node() -> None:
    nodes = NODE.format("n1", "true", "false") + NODE.format("n2", "true", "false")
    single = HEALTHY.format(nodes=nodes, second="", failures="")
    assert problems(single) == ()
    assert problems(single.replace('id="keystone" role="Started"', 'id="keystone" role="Stopped"'))


def test_a_promotable_clone_needs_its_promoted_instances() -> None:
    one = crm_mon_xml(role="Promoted").replace('id="keystone" role="Started"', 'id="keystone" role="Unpromoted"')
    both = one.replace('"Unpromoted"', '"Promoted"')
    assert problems(one) == problems(one, 1) == problems(both, 2) == ()
    assert problems(one, 2) == problems(one, 3) == ("keystone-clone is Promoted on 1 of 2 nodes",)


@pytest.mark.parametrize(
    ("meta", "promoted"),
    [
        ({}, 0),
        ({"interleave": "true", "promoted-max": "3"}, 0),
        ({"promotable": "false", "promoted-max": "3"}, 0),
        ({"promotable": "true"}, 1),
        ({"promotable": "true", "promoted-max": "3"}, 3),
        ({"promotable": "yes", "master-max": "2"}, 2),
    ],
)
def test_promoted_max_is_read_from_the_cib(meta: dict[str, str], promoted: int) -> None:
    pairs = "".join(f'<nvpair id="{name}" name="{name}" value="{value}"/>' for name, value in meta.items())
    clone = f'<clone id="db-clone"><meta_attributes id="m">{pairs}</meta_attributes><primitive id="db"/></clone>'
    assert clones_of(f"<resources>{clone}<clone id='web-clone'/></resources>") == {"db-clone": promoted, "web-clone": 0}


def test_pending_actions_are_detected() -> None:
    assert not parse(crm_mon_xml()).has_pending_actions
    assert parse(crm_mon_xml(pending="Monitoring")).has_pending_actions


CIB_WITH_PENDING_OPERATION = """
<cib validate-with="pacemaker-3.0" epoch="1" num_updates="0" admin_epoch="0" have-quorum="1" dc-uuid="1">
  <configuration>
    <crm_config/>
    <nodes><node id="1" uname="n1"/></nodes>
    <resources><primitive id="db" class="ocf" provider="pacemaker" type="Dummy"/></resources>
    <constraints/>
  </configuration>
  <status>
    <node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member">
      <lrm id="1"><lrm_resources><lrm_resource id="db" class="ocf" provider="pacemaker" type="Dummy">
        <lrm_rsc_op id="db_last_0" operation="{}" interval="0" call-id="-1" rc-code="193" op-status="-1"
          transition-key="1:1:0:x" transition-magic="-1:193;1:1:0:x"/>
      </lrm_resource></lrm_resources></lrm>
    </node_state>
  </status>
</cib>
"""


@pytest.mark.parametrize("operation", ["start", "stop"])
def test_the_real_crm_mon_shows_a_start_or_a_stop_as_pending(tmp_path: Path, operation: str) -> None:
    cib = tmp_path / "cib.xml"
    cib.write_text(CIB_WITH_PENDING_OPERATION.format(operation))
    output = subprocess.check_output(COMMAND, env={"PATH": "/usr/sbin", "CIB_file": str(cib)}, text=True)
    assert parse(output).has_pending_actions


def test_missing_node_and_clone_are_reported() -> None:
    found = health_problems(parse(crm_mon_xml()), ("n1", "n2", "n3"), {"keystone-clone": 0, "nova-api-clone": 0})
    assert "node n3 is unknown to the cluster" in found
    assert "nova-api-clone is not Started on n1, n2, n3" in found


def test_recovered_failures_are_listed_but_healthy() -> None:
    failure = '<failure op_key="keystone_start_0" node="n2" exitstatus="error" exitreason="no config"/>'
    health = parse(crm_mon_xml(failures=failure))
    assert [str(each) for each in health.failures] == ["keystone_start_0 on n2: error (no config)"]
    assert health_problems(health, ("n1", "n2"), {"keystone-clone": 0}) == ()


def test_invalid_xml_raises() -> None:
    with pytest.raises(Failed, match="did not print XML"):
        parse("crm_mon: Connection to cluster failed")
