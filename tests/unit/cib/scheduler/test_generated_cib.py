"""Scheduler behaviour for the generated CIB, and agreement of our parsers with the scheduler."""

from __future__ import annotations

from pathlib import Path

import pytest
from lxml import etree

from quorate.agents.registry import BY_NAME
from quorate.cib.formats.duration import milliseconds
from quorate.cib.generate.xml import render_cib
from quorate.cib.query.values import as_score
from quorate.cib.scheduler.runner import op_failed, parse, simulate, steady_state
from quorate.cib.scheduler.synthetic_status import FEATURE_SET, clear_failures, set_running_status
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from tests.support.cib.topologies import LAB, SERVICES, Simulation, actions, started
from tests.support.matrix import slow_except

KINDS = ("optional", "mandatory")


@pytest.fixture(scope="module", params=KINDS)
def kind(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="module")
def running_cib(tmp_path_factory: pytest.TempPathFactory, kind: str) -> str:
    """Three nodes with every instance started."""
    cib = render_cib(build(parse_topology(f"{LAB}ordering: {kind}\n")))
    simulation = Simulation(tmp_path_factory.mktemp(kind), cib)
    simulation.start_all()
    return simulation.current_cib()


@pytest.fixture
def running(tmp_path: Path, running_cib: str) -> Simulation:
    return Simulation(tmp_path, running_cib)


def test_cold_start_respects_the_order(tmp_path: Path, kind: str) -> None:
    simulation = Simulation(tmp_path, render_cib(build(parse_topology(f"{LAB}ordering: {kind}\n"))))
    output = simulation.run("--quorum=true", "-u", "n1", "-u", "n2", "-u", "n3")
    lines = output.splitlines()

    def starts(service: str) -> list[int]:
        return [number for number, line in enumerate(lines) if f" {service}" in line and " start on " in line]

    for first, then in (
        ("galera", "keystone"),
        ("rabbitmq", "keystone"),
        ("keystone", "nova-api"),
        ("nova-api", "dashboard"),
    ):
        assert len(starts(first)) == len(starts(then)) == 3
        assert max(starts(first)) < min(starts(then))


@pytest.mark.parametrize("service", slow_except(SERVICES, "galera"))
@pytest.mark.parametrize("interval", ["shallow", "deep"])
def test_a_failed_instance_restarts_nothing_on_another_node(
    running: Simulation, kind: str, service: str, interval: str
) -> None:
    monitors = [action for action in BY_NAME[service].actions if action.name == "monitor"]
    chosen = monitors[0] if interval == "shallow" else monitors[-1]
    output = running.run("-i", f"{service}_monitor_{(chosen.interval or 0) * 1000}@n1=7")
    done = actions(output)
    assert {(service, "stop", "n1"), (service, "start", "n1")} <= done
    assert {node for _, _, node in done} == {"n1"}
    if kind == "optional":
        assert {resource for resource, _, _ in done} == {service}
    for name in SERVICES:
        assert started(output, name) == {"n1", "n2", "n3"}


def test_mandatory_order_restarts_dependents_on_the_same_node(tmp_path: Path) -> None:
    simulation = Simulation(tmp_path, render_cib(build(parse_topology(LAB + "ordering: mandatory\n"))))
    simulation.start_all()
    done = actions(simulation.run("-i", "galera_monitor_10000@n1=7"))
    assert ("keystone", "stop", "n1") in done


def test_failures_on_two_nodes_are_recovered_independently(running: Simulation) -> None:
    done = actions(running.run("-i", "galera_monitor_10000@n1=7", "-i", "keystone_monitor_10000@n2=7"))
    assert {node for resource, _, node in done if resource == "galera"} == {"n1"}
    assert "n3" not in {node for _, _, node in done}


@pytest.mark.parametrize("lost", slow_except(["n1", "n2", "n3"], "n1"))
def test_a_lost_node_is_fenced_and_survivors_are_left_alone(running: Simulation, lost: str) -> None:
    output = running.run(f"--node-fail={lost}")
    assert f"Fencing {lost} (reboot)" in output
    survivors = {"n1", "n2", "n3"} - {lost}
    # The fencing device may have to move; services may not.
    assert {action for action in actions(output) if action[0] in SERVICES} == set()
    for name in SERVICES:
        assert started(output, name) == survivors
    rejoined = running.run(f"--node-up={lost}")
    assert {node for resource, _, node in actions(rejoined) if resource in SERVICES} == {lost}
    for name in SERVICES:
        assert started(rejoined, name) == {"n1", "n2", "n3"}


def test_without_interleave_a_failure_would_spread(tmp_path: Path) -> None:
    # Negative control: interleave is what confines a mandatory order to one node.
    cib = render_cib(build(parse_topology(LAB + "ordering: mandatory\n")))
    simulation = Simulation(tmp_path, cib.replace('name="interleave" value="true"', 'name="interleave" value="false"'))
    simulation.start_all()
    done = actions(simulation.run("-i", "galera_monitor_10000@n1=7"))
    assert {node for _, _, node in done} == {"n1", "n2", "n3"}


@pytest.mark.parametrize("text", ["INFINITY", "+INFINITY", "-INFINITY", "infinity", "+12", "2000000", "red", "much"])
def test_scores_are_read_as_the_scheduler_reads_them(text: str) -> None:
    rule = '<rule id="q" score-attribute="x"><expression id="e" attribute="x" operation="defined"/></rule>'
    root = _one_node(
        f'<nvpair id="x" name="x" value="{text}"/>', "", f'<rsc_location id="l" rsc="r">{rule}</rsc_location>'
    )
    (found,) = {each.score for each in simulate(root, run=False, scores=True).scores if each.resource == "r"}
    assert as_score(text) == found


@pytest.mark.parametrize("text", ["20", "20S", "20 s", "500ms", "2m", "2min", "1hr", "PT1M30S", "20000us", "20x", "1d"])
def test_times_are_read_as_the_scheduler_reads_them(text: str) -> None:
    operation = f'<operations><op id="m" name="monitor" interval="{text}" timeout="20"/></operations>'
    found = [each.interval for each in simulate(_one_node("", operation, "")).steps if each.interval]
    expected = milliseconds(text)
    assert found == ([] if expected is None else [expected])


def _one_node(attributes: str, operations: str, constraints: str) -> etree._Element:
    """Return a CIB with one node and the resource ``r``. Validation is off, because some test values are invalid."""
    root = etree.fromstring(
        '<cib validate-with="none" admin_epoch="0" epoch="1" num_updates="0"><configuration><crm_config>'
        '<cluster_property_set id="o"><nvpair id="s" name="stonith-enabled" value="false"/></cluster_property_set>'
        f'</crm_config><nodes><node id="1" uname="n1"><instance_attributes id="a">{attributes}</instance_attributes>'
        '</node></nodes><resources><primitive id="r" class="ocf" provider="pacemaker" type="Dummy">'
        f"{operations}</primitive></resources><constraints>{constraints}</constraints></configuration><status/></cib>"
    )
    set_running_status(root)
    return root


def test_the_status_of_a_newer_pacemaker_is_understood() -> None:
    """Newer versions record membership as timestamps. If those were read as false, every node would be fenced."""
    baseline = steady_state(render_cib(build(parse_topology(LAB)))).after
    newer = baseline.replace('in_ccm="true"', 'in_ccm="1797893450"').replace('crmd="online"', 'crmd="1797893450"')
    assert newer.count("1797893450") == 6
    newer = newer.replace(f'crm_feature_set="{FEATURE_SET}"', 'crm_feature_set="3.20.0"')
    failure = (op_failed("keystone", "monitor", "n1", interval=10000),)
    actual = simulate(newer, failure)
    expected = simulate(baseline, failure)
    assert actual.fenced == frozenset()
    assert ("keystone", "n1") in {(step.resource, step.node) for step in actual.steps if step.kind == "resource"}
    assert actual.active == expected.active


def test_clear_failures_affects_only_the_given_instances() -> None:
    """Instances of a globally unique clone have separate fail counts; other resources use the primitive's id."""
    names = ("u:0", "u:1", "web", "db")
    failure = '<lrm_resource id="{0}"><lrm_rsc_op id="{0}_last_failure_0"/></lrm_resource>'
    history = "".join(failure.format(name) for name in names)
    counts = "".join(f'<nvpair id="{name}" name="fail-count-{name}#start_0"/>' for name in names)
    node = (
        f"<lrm><lrm_resources>{history}</lrm_resources></lrm>"
        f"<transient_attributes><instance_attributes>{counts}</instance_attributes></transient_attributes>"
    )
    root = parse(f'<cib><status><node_state uname="n1">{node}</node_state></status></cib>')
    clear_failures(root, {("u:0", "n1"), ("web", "n1"), ("db", "n2")})
    assert [each.getparent().get("id") for each in root.iter("lrm_rsc_op")] == ["u:1", "db"]
    assert [each.get("id") for each in root.iter("nvpair")] == ["u:1", "db"]
