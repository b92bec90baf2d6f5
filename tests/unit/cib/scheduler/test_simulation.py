"""What crm_simulate prints, read as values; and what it is told and asked."""

from __future__ import annotations

import stat
from pathlib import Path

import pytest
from lxml import etree

from quorate.cib.generate.xml import render_cib
from quorate.cib.query.values import INFINITY
from quorate.cib.scheduler.result import Active, NodeState, Planned, Simulation, Step, parse_simulation
from quorate.cib.scheduler.runner import (
    Injection,
    TooLong,
    node_down,
    node_fail,
    node_up,
    op_failed,
    op_will_fail,
    quorum,
    running,
    settle,
    simulate,
    ticket_revoke,
)
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Failed, Problem, Unavailable
from tests.support.cib.topologies import LAB

PRINTED = """\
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
def rest(lab: str) -> Simulation:
    return running(lab)


def test_everything_that_is_printed_is_read() -> None:
    read = parse_simulation(PRINTED, '<cib have-quorum="1"/>', "a word on stderr\n")
    assert read.actions == (
        Planned("fence", "", "", "n2", reason="peer is no longer part of the cluster"),
        Planned("shutdown", "", "", "n1"),
        Planned("unfence", "", "", "n1", reason="required by x start"),
        Planned("move", "vip", "vip", "n2", "n1"),
        Planned("promote", "db", "db:1", "n1", role="Unpromoted", next_role="Promoted"),
        Planned("start", "api", "api:0", "n3", role="Stopped", next_role="Promoted"),
        Planned("restart", "web", "web", "n1", reason="required db start"),
        Planned("stop", "x", "x", "n3", reason="no quorum", blocked=True),
    )
    assert read.steps == (
        Step("fence", "reboot", "", "n2"),
        Step("fence", "on", "", "n1"),
        Step("pseudo", "db-clone_stop_0", "", ""),
        Step("resource", "monitor", "web", "n1", 10000),
    )
    assert read.fenced == {"n2"}
    flags = {"failed": True, "managed": False, "orphaned": True, "blocked": True}
    assert read.active == {
        Active("vip", "vip", "vip", "n1", "Started", **flags),
        Active("vip", "vip", "vip", "n2", "Started", **flags),
        Active("db", "db:1", "db-clone", "n1", "Promoted"),
        Active("web", "web", "g-clone", "n3", "Started"),
        Active("in", "in", "b", "b-0", "Started"),
    }
    assert read.nodes == (
        NodeState("n1", True, standby=True),
        NodeState("n2", False, unclean=True, maintenance=True),
        NodeState("db-bundle-0", True, kind="remote", guest=True),
    )
    assert read.online == {"n1", "db-bundle-0"}
    assert read.offline == {"n2"}
    assert [(score.resource, score.node, score.score) for score in read.scores] == [
        ("db:0", "n1", -INFINITY),
        ("db:1", "n2", 100),
    ]
    assert read.quorum
    assert read.errors == "a word on stderr\nInvalid resource name: foo"
    assert [str(action) for action in read.actions[3:]] == [
        "move vip from n2 to n1",
        "promote db:1 on n1 (Unpromoted to Promoted)",
        "start api:0 on n3 (Stopped to Promoted)",
        "restart web on n1: required db start",
        "stop x on n3: no quorum (blocked)",
    ]
    assert str(read.actions[0]) == "fence n2: peer is no longer part of the cluster"


@pytest.mark.parametrize(("printed", "said"), [("", "no XML"), ("<pacemaker-result/>", "no cluster status")])
def test_other_output_is_refused(printed: str, said: str) -> None:
    with pytest.raises(Failed, match=said):
        parse_simulation(printed, "<cib/>")


def test_a_cib_without_status_comes_to_rest_with_everything_started(rest: Simulation) -> None:
    assert rest.where("galera") == ("n1", "n2", "n3")
    assert (rest.quorum, rest.online, rest.at_rest, rest.errors) == (True, {"n1", "n2", "n3"}, True, "")


def test_a_lost_node_is_fenced_and_comes_back(rest: Simulation) -> None:
    lost = simulate(rest.after, [node_fail("n2")])
    assert lost.fenced == lost.offline == {"n2"}
    assert {action.node for action in lost.actions if action.kind == "stop"} == {"n2"}
    assert lost.where("galera") == ("n1", "n3")
    assert settle(lost.after, [node_up("n2")])[-1].where("galera") == ("n1", "n2", "n3")


def test_an_orderly_departure_needs_no_fencing_and_a_lost_quorum_stops_all(rest: Simulation) -> None:
    left = simulate(rest.after, [node_down("n2"), quorum(False)])
    assert (left.fenced, left.quorum, left.active) == (frozenset(), False, frozenset())


def test_a_failed_operation_is_recovered_and_scored(rest: Simulation) -> None:
    failed = simulate(etree.fromstring(rest.after), [op_failed("galera", "monitor", "n1", interval=10000)], scores=True)
    assert [(action.kind, action.resource, action.node) for action in failed.actions] == [("recover", "galera", "n1")]
    assert [step.task for step in failed.steps if step.resource == "galera"] == ["stop", "start", "monitor", "monitor"]
    own = [score.score for score in failed.scores if score.resource == "galera:0" and score.node == "n1"]
    assert max(own) == 100, "it stays where it is: one failure is not yet too many"


def test_failures_that_are_too_many_end_on_the_node(rest: Simulation) -> None:
    # Without a feature set in the CIB the scheduler would not find the count.
    once = simulate(rest.after, [op_failed("galera", "monitor", "n1", interval=10000)])
    count = 'name="fail-count-galera#monitor_10000" value='
    many = once.after.replace(f'{count}"1"', f'{count}"1000"')
    assert [(action.kind, action.node) for action in simulate(many).actions] == [("stop", "n1")]


def test_a_failing_start_ends_the_transition(rest: Simulation) -> None:
    events = [op_failed("galera", "monitor", "n1", interval=10000), op_will_fail("galera", "start", "n1")]
    assert any(active.failed and active.node == "n1" for active in simulate(rest.after, events).active)


def test_a_plan_that_is_not_carried_out_changes_nothing(rest: Simulation) -> None:
    plan = simulate(rest.after, [node_fail("n2")], run=False)
    assert plan.fenced == {"n2"}
    assert plan.steps == ()
    assert {action.kind for action in plan.actions} == {"fence", "stop"}


def test_promotable_clones_are_promoted_as_their_agents_would_have_it() -> None:
    cib = render_cib(build(parse_topology(Path("lab/topologies/heartbeat.yaml").read_text())))
    rest = running(cib)
    assert sorted(active.role for active in rest.active if active.resource == "galera") == ["Promoted"] * 3
    # Their dependents wait for a promotion.
    assert rest.where("keystone") == ("n1", "n2", "n3")
    # A node that is gone has left no score behind, which would promote an instance the moment it is back.
    assert settle(rest.after, [node_fail("n2")])[-1].after.count('name="master-galera"') == 2


def test_a_node_that_the_cib_does_not_have_is_named(lab: str) -> None:
    for injection in (node_up("nx"), node_fail("nx"), op_failed("galera", "start", "nx")):
        with pytest.raises(Problem, match="no node 'nx'"):
            simulate(lab, [injection])
    assert ticket_revoke("t").node == ""


def test_a_failure_is_not_taken_for_a_change_of_the_operation(rest: Simulation) -> None:
    # crm_simulate alone would restart it for ever, as its definition seems to have changed since it failed.
    transitions = settle(rest.after, [op_failed("galera", "start", "n1", 1)])
    assert [[action.kind for action in transition.actions] for transition in transitions] == [["recover"], []]
    assert simulate(rest.after, [Injection("--op-inject", "foo_start_0@n1=1")]).errors == "Invalid resource name: foo"


def test_a_cancelled_monitor_is_no_sign_of_life() -> None:
    vip = """<primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2">
      <operations><op id="vip-monitor" name="monitor" interval="10s"/></operations></primitive>"""
    topology = LAB + "extra:\n  resources: |\n" + "".join(f"    {line.strip()}\n" for line in vip.splitlines())
    fatal = parse_topology(topology.replace("dc-deadtime: 2s", "dc-deadtime: 2s, start-failure-is-fatal: true"))
    rest = running(render_cib(build(fatal.only(["galera"]))))
    (node,) = rest.where("vip")
    events = [op_failed("vip", "monitor", node, interval=10000)]
    moved = settle(rest.after, events, lasting=[op_will_fail("vip", "start", node)])[-1]
    assert len(moved.where("vip")) == 1
    assert moved.where("vip") != (node,)


def test_what_gets_another_agent_is_started_once() -> None:
    """The cluster deletes its history and starts it, all in one transition."""
    root = etree.fromstring(
        '<cib validate-with="pacemaker-3.7" epoch="1" num_updates="0" admin_epoch="0"><configuration><crm_config>'
        '<cluster_property_set id="o"><nvpair id="o1" name="stonith-enabled" value="false"/></cluster_property_set>'
        '</crm_config><nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes><resources>'
        '<primitive id="d" class="ocf" provider="heartbeat" type="Dummy"/></resources><constraints/>'
        "</configuration></cib>"
    )
    changed = etree.fromstring(running(root).after.encode())
    changed.find(".//primitive").set("provider", "pacemaker")
    done = [(step.task, step.node) for run in settle(changed) for step in run.steps if step.kind == "resource"]
    assert done.count(("start", "n1")) == done.count(("stop", "n1")) == 1


def test_what_is_no_cib_is_refused_in_one_line() -> None:
    for bad in ("<x", "<x/>", '<cib validate-with="pacemaker-3.7"><configuration/></cib>'):
        with pytest.raises(Problem) as caught:
            running(bad)
        assert "\n" not in str(caught.value)
        assert "/tmp/" not in str(caught.value)


def test_the_machine_plays_no_part(lab: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    tool = tmp_path / "crm_simulate"
    tool.write_text('#!/bin/sh\nenv | sort >&2\npwd >&2\necho "$@" >&2\nexit 1\n')
    tool.chmod(tool.stat().st_mode | stat.S_IXUSR)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    for name in ("CIB_file", "CIB_shadow", "PCMK_remote_port", "CIB_user"):
        monkeypatch.setenv(name, "elsewhere")
    monkeypatch.setenv("TZ", "Asia/Tokyo")
    with pytest.raises(Failed) as caught:
        simulate(lab, [Injection("--quorum", "true")])
    said = str(caught.value)
    assert "elsewhere" not in said
    assert "TZ=UTC" in said
    assert "--set-datetime=2024-01-02T12:00:00Z" in said


def test_a_tool_that_hangs_or_is_missing(lab: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    tool = tmp_path / "crm_simulate"
    tool.write_text("#!/bin/sh\nexec sleep 60\n")
    tool.chmod(tool.stat().st_mode | stat.S_IXUSR)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    with pytest.raises(TooLong, match=r"within 0\.05 s"):
        simulate(lab, timeout=0.05)
    tool.unlink()
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(Unavailable, match="apt-get install pacemaker-cli-utils"):
        simulate(lab)
