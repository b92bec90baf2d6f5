"""Running crm_simulate and parsing its output."""

from __future__ import annotations

import os
import shutil
import stat
from pathlib import Path

import pytest
from lxml import etree

from quorate.cib.generate.xml import render_cib
from quorate.cib.query.values import INFINITY
from quorate.cib.scheduler.result import (
    ExecutedAction,
    ExecutedActionKind,
    PlannedAction,
    SimulatedInstance,
    SimulatedNode,
    Simulation,
    parse_simulation,
)
from quorate.cib.scheduler.runner import (
    Injection,
    SimulationTimeout,
    node_down,
    node_fail,
    node_up,
    op_failed,
    op_will_fail,
    quorum,
    settle,
    simulate,
    steady_state,
    ticket_grant,
)
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Failed, Problem, Unavailable
from tests.support.cib.topologies import LAB

OUTPUT = """\
<pacemaker-result api-version="2.25" request="crm_simulate">
  <cluster_status><nodes/><resources/></cluster_status>
  <allocations>
    <node_weight function="pcmk__primitive_assign" node="n1" score="-INFINITY" id="db:0"/>
    <promotion_score id="db:1" score="100" node="n2"/>
  </allocations>
  <actions>
    <node_action task="Fence (reboot)" node="n2" reason="peer is no longer part of the cluster"/>
    <node_action task="Shutdown" node="n1" reason=""/>
    <node_action task="Fence (on)" node="n1" reason="required by x start"/>
    <rsc_action action="move" resource="vip" source="n2" dest="n1"/>
    <rsc_action action="promote" resource="db:1" role="Unpromoted" next-role="Promoted" source="n1"/>
    <rsc_action action="start" resource="api:0" dest="n3" role="Stopped" next-role="Promoted"/>
    <rsc_action action="restart" resource="web" source="n1" reason="required db start"/>
    <rsc_action action="stop" resource="x" node="n3" reason="no quorum" blocked="true"/>
  </actions>
  <transition>
    <fencing_action target="n2" op="reboot"/>
    <fencing_action target="n1" op="on"/>
    <pseudo_action task="db-clone_stop_0"/>
    <rsc_action resource="web" op="monitor" node="n1" interval="10000"/>
  </transition>
  <revised_cluster_status>
    <nodes>
      <node name="n1" online="true" standby_onfail="true" unclean="false" type="member"/>
      <node name="n2" online="false" standby="false" maintenance="true" unclean="true" type="member"/>
      <node name="db-bundle-0" online="true" type="remote" id_as_resource="db-docker-0"/>
    </nodes>
    <resources>
      <resource id="vip" role="Started" failed="true" managed="false" orphaned="true" blocked="true">
        <node name="n1"/><node name="n2"/>
      </resource>
      <clone id="db-clone" unique="true">
        <resource id="db:1" role="Promoted" managed="true"><node name="n1"/></resource>
        <resource id="db:2" role="Stopped"/>
      </clone>
      <clone id="g-clone"><group id="g:0"><resource id="web" role="Started"><node name="n3"/></resource></group></clone>
      <bundle id="b"><replica id="0"><resource id="in" role="Started"><node name="b-0"/></resource></replica></bundle>
    </resources>
  </revised_cluster_status>
  <status code="0" message="OK"><errors><error>Invalid resource name: foo</error></errors></status>
</pacemaker-result>
"""


@pytest.fixture(scope="module")
def lab() -> str:
    return render_cib(build(parse_topology(LAB)))


@pytest.fixture(scope="module")
def baseline(lab: str) -> Simulation:
    return steady_state(lab)


def test_all_output_sections_are_parsed() -> None:
    parsed = parse_simulation(OUTPUT, '<cib have-quorum="1"/>')
    assert parsed.actions == (
        PlannedAction("fence", "", "", "n2", reason="peer is no longer part of the cluster"),
        PlannedAction("shutdown", "", "", "n1"),
        PlannedAction("unfence", "", "", "n1", reason="required by x start"),
        PlannedAction(kind="move", resource="vip", instance="vip", node="n2", to="n1"),
        PlannedAction("promote", "db", "db:1", "n1", role="Unpromoted", next_role="Promoted"),
        PlannedAction("start", "api", "api:0", "n3", role="Stopped", next_role="Promoted"),
        PlannedAction("restart", "web", "web", "n1", reason="required db start"),
        PlannedAction("stop", "x", "x", "n3", reason="no quorum", blocked=True),
    )
    assert parsed.steps == (
        ExecutedAction(ExecutedActionKind.FENCE, "reboot", "", "n2"),
        ExecutedAction(ExecutedActionKind.FENCE, "on", "", "n1"),
        ExecutedAction(ExecutedActionKind.PSEUDO, "db-clone_stop_0", "", ""),
        ExecutedAction(kind=ExecutedActionKind.RESOURCE, task="monitor", resource="web", node="n1", interval=10000),
    )
    assert parsed.fenced == {"n2"}
    flags = {"failed": True, "managed": False, "orphaned": True, "blocked": True}
    assert parsed.active == {
        SimulatedInstance(resource="vip", instance="vip", owner="vip", node="n1", role="Started", **flags),
        SimulatedInstance(resource="vip", instance="vip", owner="vip", node="n2", role="Started", **flags),
        SimulatedInstance(resource="db", instance="db:1", owner="db-clone", node="n1", role="Promoted"),
        SimulatedInstance(resource="web", instance="web", owner="g-clone", node="n3", role="Started"),
        SimulatedInstance(resource="in", instance="in", owner="b", node="b-0", role="Started"),
    }
    assert parsed.nodes == (
        SimulatedNode("n1", online=True, standby=True),
        SimulatedNode("n2", online=False, unclean=True, maintenance=True),
        SimulatedNode("db-bundle-0", online=True, kind="remote", container="db-docker-0"),
    )
    assert parsed.online == {"n1", "db-bundle-0"}
    assert parsed.offline == {"n2"}
    assert [(score.resource, score.node, score.score) for score in parsed.scores] == [
        ("db:0", "n1", -INFINITY),
        ("db:1", "n2", 100),
    ]
    assert parsed.quorum
    assert [str(action) for action in parsed.actions[3:]] == [
        "move vip from n2 to n1",
        "promote db:1 on n1 (Unpromoted to Promoted)",
        "start api:0 on n3 (Stopped to Promoted)",
        "restart web on n1: required db start",
        "stop x on n3: no quorum (blocked)",
    ]
    assert str(parsed.actions[0]) == "fence n2: peer is no longer part of the cluster"


@pytest.mark.parametrize(("output", "message"), [("", "no XML"), ("<pacemaker-result/>", "no cluster status")])
def test_malformed_output_is_rejected(output: str, message: str) -> None:
    with pytest.raises(Failed, match=message):
        parse_simulation(output, "<cib/>")


def test_steady_state_has_all_resources_started(baseline: Simulation) -> None:
    assert baseline.where("galera") == ("n1", "n2", "n3")
    assert baseline.quorum is True
    assert baseline.online == {"n1", "n2", "n3"}
    assert baseline.settled is True
    assert baseline.stalls == ()


def test_a_lost_node_is_fenced_and_comes_back(baseline: Simulation) -> None:
    lost = simulate(baseline.after, [node_fail("n2")])
    assert lost.fenced == lost.offline == {"n2"}
    assert {action.node for action in lost.actions if action.kind == "stop"} == {"n2"}
    assert lost.where("galera") == ("n1", "n3")
    assert settle(lost.after, [node_up("n2")])[-1].where("galera") == ("n1", "n2", "n3")


def test_clean_shutdown_is_not_fenced_and_quorum_loss_stops_resources(baseline: Simulation) -> None:
    left = simulate(baseline.after, [node_down("n2"), quorum(quorate=False)])
    assert left.fenced == frozenset()
    assert left.quorum is False
    assert left.active == frozenset()


def test_a_failed_operation_is_recovered_and_scored(baseline: Simulation) -> None:
    failed = simulate(
        etree.fromstring(baseline.after), [op_failed("galera", "monitor", "n1", interval=10000)], scores=True
    )
    assert [(action.kind, action.resource, action.node) for action in failed.actions] == [("recover", "galera", "n1")]
    assert [step.task for step in failed.steps if step.resource == "galera"] == ["stop", "start", "monitor", "monitor"]
    own = [score.score for score in failed.scores if score.resource == "galera:0" and score.node == "n1"]
    assert max(own) == 100, "one failure is below migration-threshold"


def test_migration_threshold_stops_the_instance(baseline: Simulation) -> None:
    # Without a feature set in the CIB the scheduler would not find the count.
    once = simulate(baseline.after, [op_failed("galera", "monitor", "n1", interval=10000)])
    count = 'name="fail-count-galera#monitor_10000" value='
    many = once.after.replace(f'{count}"1"', f'{count}"1000"')
    assert [(action.kind, action.node) for action in simulate(many).actions] == [("stop", "n1")]


def test_a_failing_start_ends_the_transition(baseline: Simulation) -> None:
    events = [op_failed("galera", "monitor", "n1", interval=10000), op_will_fail("galera", "start", "n1")]
    assert any(active.failed and active.node == "n1" for active in simulate(baseline.after, events).active)


def test_planning_executes_no_steps(baseline: Simulation) -> None:
    plan = simulate(baseline.after, [node_fail("n2")], run=False)
    assert plan.fenced == {"n2"}
    assert plan.steps == ()
    assert {action.kind for action in plan.actions} == {"fence", "stop"}


def test_promotable_clones_get_promotion_scores() -> None:
    cib = render_cib(build(parse_topology(Path("lab/topologies/heartbeat.yaml").read_text())))
    baseline = steady_state(cib)
    assert sorted(active.role for active in baseline.active if active.resource == "galera") == ["Promoted"] * 3
    # Their dependents wait for a promotion.
    assert baseline.where("keystone") == ("n1", "n2", "n3")
    # A lost node must not keep its promotion score, or its instance would be promoted as soon as it rejoins.
    assert settle(baseline.after, [node_fail("n2")])[-1].after.count('name="master-galera"') == 2


def test_unknown_node_is_rejected(lab: str) -> None:
    for injection in (node_up("nx"), node_fail("nx"), op_failed("galera", "start", "nx")):
        with pytest.raises(Problem, match="no node 'nx'"):
            simulate(lab, [injection])
    assert ticket_grant("t").node == ""


def test_injected_failure_is_not_treated_as_a_definition_change(baseline: Simulation) -> None:
    # Without the added digest, crm_simulate would restart the instance in every transition.
    transitions = settle(baseline.after, [op_failed("galera", "start", "n1", 1)])
    assert [[action.kind for action in transition.actions] for transition in transitions] == [["recover"], []]


def test_cancelled_monitor_does_not_mark_the_resource_active() -> None:
    vip = """<primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2">
      <operations><op id="vip-monitor" name="monitor" interval="10s"/></operations></primitive>"""
    topology = LAB + "extra:\n  resources: |\n" + "".join(f"    {line.strip()}\n" for line in vip.splitlines())
    fatal = parse_topology(topology.replace("dc-deadtime: 2s", "dc-deadtime: 2s, start-failure-is-fatal: true"))
    baseline = steady_state(render_cib(build(fatal.only(["galera"]))))
    (node,) = baseline.where("vip")
    events = [op_failed("vip", "monitor", node, interval=10000)]
    moved = settle(baseline.after, events, persistent=[op_will_fail("vip", "start", node)])[-1]
    assert len(moved.where("vip")) == 1
    assert moved.where("vip") != (node,)


def test_resource_with_a_changed_agent_is_restarted_once() -> None:
    """The cluster deletes its history and starts it, all in one transition."""
    root = etree.fromstring(
        '<cib validate-with="pacemaker-3.7" epoch="1" num_updates="0" admin_epoch="0"><configuration><crm_config>'
        '<cluster_property_set id="o"><nvpair id="o1" name="stonith-enabled" value="false"/></cluster_property_set>'
        '</crm_config><nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes><resources>'
        '<primitive id="d" class="ocf" provider="heartbeat" type="Dummy"/></resources><constraints/>'
        "</configuration></cib>"
    )
    changed = etree.fromstring(steady_state(root).after.encode())
    changed.find(".//primitive").set("provider", "pacemaker")
    done = [(step.task, step.node) for run in settle(changed) for step in run.steps if step.kind == "resource"]
    assert done.count(("start", "n1")) == done.count(("stop", "n1")) == 1


def test_invalid_cib_gives_a_one_line_error() -> None:
    for bad in ("<x", "<x/>", '<cib validate-with="pacemaker-3.7"><configuration/></cib>'):
        with pytest.raises(Problem) as caught:
            steady_state(bad)
        assert "\n" not in str(caught.value)
        assert "/tmp/" not in str(caught.value)


def test_host_environment_is_not_inherited(lab: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    tool = tmp_path / "crm_simulate"
    tool.write_text('#!/bin/sh\nenv | sort >&2\npwd >&2\necho "$@" >&2\nexit 1\n')
    tool.chmod(tool.stat().st_mode | stat.S_IXUSR)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    for name in ("CIB_file", "CIB_shadow", "PCMK_remote_port", "CIB_user"):
        monkeypatch.setenv(name, "elsewhere")
    monkeypatch.setenv("TZ", "Asia/Tokyo")
    with pytest.raises(Failed) as caught:
        simulate(lab, [Injection("--quorum", "true")])
    message = str(caught.value)
    assert "elsewhere" not in message
    assert "TZ=UTC" in message
    assert "--set-datetime=2024-01-02T12:00:00Z" in message


def test_hung_or_missing_crm_simulate(lab: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    tool = tmp_path / "crm_simulate"
    tool.write_text("#!/bin/sh\nexec sleep 60\n")
    tool.chmod(tool.stat().st_mode | stat.S_IXUSR)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    with pytest.raises(SimulationTimeout, match=r"within 0\.05 s"):
        simulate(lab, timeout=0.05)
    tool.unlink()
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(Unavailable, match="apt-get install pacemaker-cli-utils"):
        simulate(lab)


def test_a_loss_is_simulated_although_the_xml_ends_after_the_events(
    baseline: Simulation, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The wrapper shortens the output as Pacemaker 3.0.0 does."""
    ending = '<modifications/><modify_node action="Failing" node="n2"/><status code="0"/></pacemaker-result>'
    wrapper = tmp_path / "crm_simulate"
    wrapper.write_text(f"""#!/bin/sh\n{shutil.which("crm_simulate")} "$@" | sed '/<modifications/,$c {ending}'\n""")
    wrapper.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    result = simulate(baseline.after, [node_fail("n2")])
    assert result.fenced == {"n2"}
    assert {item.node for item in result.active} == {"n1", "n3"}
