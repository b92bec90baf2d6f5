"""What `quorate cib prove` expects of the lab's CIB, and of worse ones, is what the running cluster does."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from lxml import etree

from quorate.cib.prove.cases import Event, FailedStart, Failure, NodeLoss
from quorate.cib.prove.engine import predict_event
from quorate.cib.prove.proof import Placement, Result
from quorate.lab.cluster import health as whole
from quorate.lab.cluster.lab import Lab
from quorate.lib.errors import Failed
from tests.support.lab.tables import kill_service

pytestmark = pytest.mark.usefixtures("polling")

MONITOR = 10_000
SERVICES = ("galera", "rabbitmq", "keystone", "nova-api", "dashboard")

# Agents of Pacemaker's own that fail on request, so that a start can fail and a ban can be left over.
CLONE = """\
<clone id="proof-clone"><meta_attributes id="proof-clone-meta">
  <nvpair id="proof-clone-threshold" name="migration-threshold" value="2"/></meta_attributes>
  <primitive id="proof" class="ocf" provider="pacemaker" type="Dummy">
    <instance_attributes id="proof-parameters">
      <nvpair id="proof-fail" name="fail_start_on" value="n2"/></instance_attributes>
    <operations><op id="proof-monitor" name="monitor" interval="10s"/></operations>
  </primitive></clone>"""
SINGLE = """\
<primitive id="proof" class="ocf" provider="pacemaker" type="Dummy">
  <meta_attributes id="proof-meta"><nvpair id="proof-threshold" name="migration-threshold" value="1"/></meta_attributes>
  <operations><op id="proof-monitor" name="monitor" interval="2s"/></operations></primitive>"""


@pytest.fixture
def load(lab: Lab) -> Iterator[Callable[[etree._Element], None]]:
    """Load a CIB; afterwards the lab has its own again, every node its power, and all is healthy."""
    before = lab.cib()
    try:
        yield lambda root: lab.load_cib(etree.tostring(root, encoding="unicode"))
    finally:
        for node in lab.nodes:
            lab.power_on(node)
        lab.load_cib(before)
        lab.cleanup()
        lab.wait_healthy(240)
        whole.wait_serving(lab)


def root_of(lab: Lab) -> etree._Element:
    return etree.fromstring(lab.cib().encode())


def places(lab: Lab) -> Placement | None:
    """Where each instance serves that is no fencing device; None while no node tells."""
    try:
        health = lab.health()
    except Failed:
        return None
    up = {node.name for node in health.nodes if node.online and not node.unclean}
    found: dict[str, set[str]] = {}
    for each in health.instances:
        if each.healthy and each.node in up and each.resource != "power":
            found.setdefault(each.resource.partition(":")[0], set()).add(each.node)
    return {resource: tuple(sorted(nodes)) for resource, nodes in sorted(found.items())}


def services(expected_places: Placement) -> Placement:
    return {resource: nodes for resource, nodes in expected_places.items() if resource != "power"}


def await_places(lab: Lab, wanted: Placement, patience: float = 90.0) -> None:
    """Until the cluster is as *wanted*: some look must show it."""
    until = time.monotonic() + patience
    while (seen := places(lab)) != services(wanted):
        assert time.monotonic() < until, f"expected {services(wanted)}, the cluster has {seen}"
        time.sleep(0.3)


def offline(lab: Lab, node: str) -> bool:
    try:
        return all(not state.online for state in lab.health().nodes if state.name == node)
    except Failed:
        return False


def await_offline(lab: Lab, node: str) -> None:
    until = time.monotonic() + 60
    while not offline(lab, node):
        assert time.monotonic() < until, f"{node} is still online"
        time.sleep(0.3)


def processes(lab: Lab) -> dict[tuple[str, str], str]:
    """Which process each service's instance is, on every node."""
    return {
        (service, node): lab.exec(node, ["cat", f"/run/quorate/{service}.pid"], check=False).out
        for node in lab.nodes
        for service in SERVICES
    }


def await_changed(lab: Lab, before: dict[tuple[str, str], str], wanted: set[tuple[str, str]]) -> None:
    """Until exactly the instances *wanted* are other processes, and all is healthy."""
    until = time.monotonic() + 120
    while True:
        now = processes(lab)
        changed = {key for key in before if now[key] != before[key]}
        if wanted <= changed and all(now.values()) and not lab.health_problems():
            assert changed == wanted
            return
        assert time.monotonic() < until, f"expected new processes of {wanted}, seen {changed}; {lab.health_problems()}"
        time.sleep(0.5)


def restarted(result: Result) -> set[tuple[str, str]]:
    """The instances that the first phases start anew, as the proof expects."""
    kinds = ("recover", "restart")
    return {(action.resource, action.node) for action in result.phases[0].actions if action.kind in kinds}


def proven(lab: Lab, *events: Event) -> Result:
    """What is expected of the lab's own CIB; nothing of it is broken."""
    result = predict_event(root_of(lab), events)
    assert result.violations == ()
    return result


@pytest.mark.timeout(300)
@pytest.mark.core
def test_failures_are_recovered_in_their_place(lab: Lab) -> None:
    """A keystone and a broker, on two nodes: two proven cases, both at once."""
    keystone = proven(lab, Failure("keystone", "n1", MONITOR))
    rabbitmq = proven(lab, Failure("rabbitmq", "n3", MONITOR))
    before = processes(lab)
    kill_service(lab, "keystone", "n1")
    kill_service(lab, "rabbitmq", "n3")
    wanted = restarted(keystone) | restarted(rabbitmq)
    assert wanted == {("keystone", "n1"), ("rabbitmq", "n3")}
    await_changed(lab, before, wanted)
    await_places(lab, keystone.active)
    assert services(keystone.active) == services(rabbitmq.active)


@pytest.mark.timeout(400)
def test_a_lost_node(lab: Lab) -> None:
    result = proven(lab, NodeLoss(("n2",)))
    before = processes(lab)
    lab.power_off("n2")
    await_offline(lab, "n2")
    await_places(lab, result.active)
    assert result.fenced == ("n2",)
    # It is fencing that gives it its power back.
    lab.wait_healthy(180)
    await_places(lab, result.recovered)
    now = processes(lab)
    assert {key[1] for key in before if now[key] != before[key]} == {"n2"}


@pytest.mark.timeout(500)
def test_two_lost_nodes_leave_what_was_said(lab: Lab) -> None:
    result = proven(lab, NodeLoss(("n2", "n3")))
    assert result.verdict == "no quorum"
    try:
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(lab.power_off, ("n2", "n3")))
        await_places(lab, result.active, 150)
        assert lab.running() == ("n1",), "without quorum nobody is fenced"
    finally:
        for node in ("n2", "n3"):
            lab.power_on(node)
        lab.wait_healthy(240)
    await_places(lab, result.recovered)


@pytest.mark.timeout(300)
def test_a_start_that_fails(lab: Lab, load: Callable[[etree._Element], None]) -> None:
    root = root_of(lab)
    add(root, CLONE)
    result = predict_event(root, [FailedStart("proof", "n2", MONITOR)])
    assert result.active["proof"] == ("n1", "n3")
    load(root)
    await_places(lab, result.active)


@pytest.mark.timeout(300)
def test_worse_a_ban_that_was_left(lab: Lab, load: Callable[[etree._Element], None]) -> None:
    root = root_of(lab)
    add(root, SINGLE)
    constraints = root.find("configuration/constraints")
    assert constraints is not None
    for node in ("n1", "n2"):
        ban = {"id": f"cli-ban-proof-on-{node}", "rsc": "proof", "node": node, "score": "-INFINITY"}
        etree.SubElement(constraints, "rsc_location", ban)
    result = predict_event(root, [Failure("proof", "n3", 2000)])
    assert [breach.message for breach in result.violations if breach.invariant == "active"] == [
        "proof has 0 active; 1 required"
    ]
    load(root)
    await_places(lab, {**result.active, "proof": ("n3",)})
    lab.exec("n3", ["sh", "-c", "rm /run/Dummy-proof.state /run/resource-agents/Dummy-proof.state 2>/dev/null; true"])
    await_places(lab, result.active)


@pytest.mark.timeout(400)
def test_worse_mandatory_orders_across_nodes(lab: Lab, load: Callable[[etree._Element], None]) -> None:
    """One killed keystone restarts what starts after it, on every node."""
    root = root_of(lab)
    for order in root.iterfind("configuration/constraints/rsc_order"):
        order.set("kind", "Mandatory")
    for pair in root.iterfind("configuration/resources//nvpair[@name='interleave']"):
        pair.set("value", "false")
    result = predict_event(root, [Failure("keystone", "n1", MONITOR)])
    wanted = restarted(result)
    assert {node for resource, node in wanted if resource == "nova-api"} == set(lab.nodes)
    assert any(breach.invariant == "undisturbed" for breach in result.violations)
    load(root)
    lab.wait_healthy(120)
    before = processes(lab)
    kill_service(lab, "keystone", "n1")
    await_changed(lab, before, wanted)


@pytest.mark.timeout(400)
def test_worse_a_monitor_that_fences(lab: Lab, load: Callable[[etree._Element], None]) -> None:
    """One killed keystone takes its whole node."""
    root = root_of(lab)
    for operation in root.iterfind("configuration/resources//primitive[@id='keystone']/operations/op[@name='monitor']"):
        operation.set("on-fail", "fence")
    result = predict_event(root, [Failure("keystone", "n1", MONITOR)])
    assert result.fenced == ("n1",)
    assert [breach.invariant for breach in result.violations if breach.invariant == "fencing"]
    load(root)
    kill_service(lab, "keystone", "n1")
    await_offline(lab, "n1")
    lab.wait_healthy(180)
    await_places(lab, result.recovered)


def add(root: etree._Element, xml: str) -> None:
    resources = root.find("configuration/resources")
    assert resources is not None
    resources.append(etree.fromstring(xml))
