"""The running cluster behaves as ``quorate cib prove`` predicts, with the lab's CIB and with faulty ones."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from lxml import etree

from quorate.cib.prove.cases import Event, FailedStart, MonitorFailure, NodeLoss
from quorate.cib.prove.engine import predict_event
from quorate.cib.prove.proof import CaseResult, Placement
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from quorate.lib.errors import Failed
from tests.support.lab.recovery import wait_until
from tests.support.lab.tables import kill_service

pytestmark = [pytest.mark.stage("tools"), pytest.mark.usefixtures("polling")]

MONITOR_INTERVAL_MS = 10_000
SERVICES = ("galera", "rabbitmq", "keystone", "nova-api", "dashboard")

# Dummy resources, which can be made to fail on demand.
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
    """A function that loads a CIB. Afterwards, the original CIB is restored and all nodes are powered on."""
    before = lab.cib()
    try:
        yield lambda root: lab.reset_cib(etree.tostring(root, encoding="unicode"))
    finally:
        for node in lab.nodes:
            lab.power.on(node)
        lab.wait_online(120)
        lab.reset_cib(before)
        lab.cleanup()
        lab.wait_healthy(240)
        health.wait_serving(lab)


def root_of(lab: Lab) -> etree._Element:
    return etree.fromstring(lab.cib().encode())


def placement(lab: Lab) -> Placement | None:
    """Return the nodes of each healthy resource except the fencing device, or None if no node responds."""
    try:
        status = lab.health()
    except Failed:
        return None
    up = {node.name for node in status.nodes if node.online and not node.unclean}
    found: dict[str, set[str]] = {}
    for each in status.instances:
        if each.healthy and each.node in up and each.resource != "power":
            found.setdefault(each.resource.partition(":")[0], set()).add(each.node)
    return {resource: tuple(sorted(nodes)) for resource, nodes in sorted(found.items())}


def services(expected: Placement) -> Placement:
    return {resource: nodes for resource, nodes in expected.items() if resource != "power"}


def await_placement(lab: Lab, expected: Placement, timeout: float = 90.0) -> None:
    """Wait until the *expected* placement is observed at least once."""
    deadline = time.monotonic() + timeout
    while (actual := placement(lab)) != services(expected):
        assert time.monotonic() < deadline, f"expected {services(expected)}, the cluster has {actual}"
        time.sleep(0.3)


def is_offline(lab: Lab, node: str) -> bool:
    try:
        return all(not state.online for state in lab.health().nodes if state.name == node)
    except Failed:
        return False


def await_offline(lab: Lab, node: str) -> None:
    deadline = time.monotonic() + 60
    while not is_offline(lab, node):
        assert time.monotonic() < deadline, f"{node} is still online"
        time.sleep(0.3)


def processes(lab: Lab) -> dict[tuple[str, str], str]:
    """Map each (service, node) to the content of its pid file."""
    return {
        (service, node): lab.exec(node, ["cat", f"/run/quorate/{service}.pid"], check=False).out
        for node in lab.nodes
        for service in SERVICES
    }


def await_changed(lab: Lab, before: dict[tuple[str, str], str], expected: set[tuple[str, str]]) -> None:
    """Wait until the *expected* instances have restarted and the lab is healthy. No other may have restarted."""
    deadline = time.monotonic() + 120
    while True:
        now = processes(lab)
        changed = {key for key in before if now[key] != before[key]}
        if expected <= changed and all(now.values()) and not lab.health_problems():
            assert changed == expected
            return
        assert time.monotonic() < deadline, (
            f"expected new processes of {expected}, seen {changed}; {lab.health_problems()}"
        )
        time.sleep(0.5)


def restarted(result: CaseResult) -> set[tuple[str, str]]:
    """Return the (service, node) pairs that are predicted to restart in the first phase. An alias has no process."""
    actions = (each for each in result.phases[0].actions if each.kind in ("recover", "restart"))
    return {(action.resource, action.node) for action in actions if not action.resource.startswith("dns-")}


def proven(lab: Lab, *events: Event) -> CaseResult:
    """Predict *events* for the live CIB, and assert that no invariant is violated."""
    result = predict_event(root_of(lab), events)
    assert result.violations == ()
    return result


def test_failed_resources_are_recovered_in_place(lab: Lab) -> None:
    """Check two predictions at once: Keystone fails on one node and RabbitMQ on another."""
    keystone = proven(lab, MonitorFailure("keystone", "n1", MONITOR_INTERVAL_MS))
    rabbitmq = proven(lab, MonitorFailure("rabbitmq", "n3", MONITOR_INTERVAL_MS))
    before = processes(lab)
    kill_service(lab, "keystone", "n1")
    kill_service(lab, "rabbitmq", "n3")
    expected = restarted(keystone) | restarted(rabbitmq)
    assert expected == {("keystone", "n1"), ("rabbitmq", "n3")}
    await_changed(lab, before, expected)
    await_placement(lab, keystone.active)
    assert services(keystone.active) == services(rabbitmq.active)


@pytest.mark.timeout(400)
def test_node_loss(lab: Lab) -> None:
    result = proven(lab, NodeLoss(("n2",)))
    before = processes(lab)
    lab.power.off("n2")
    try:
        await_offline(lab, "n2")
        await_placement(lab, result.active)
        assert result.fenced == ("n2",)
        # Fencing powers the node on again.
        lab.wait_healthy(180)
    finally:
        lab.power.on("n2")
    await_placement(lab, result.recovered)
    now = processes(lab)
    assert {node for resource, node in before if now[resource, node] != before[resource, node]} == {"n2"}


@pytest.mark.timeout(500)
def test_quorum_loss(lab: Lab) -> None:
    """A service stops without waiting for the fencing, even if its alias has stopped in an earlier transition."""

    def runs(program: str) -> bool:
        return not lab.exec("n1", ["pidof", program], check=False).rc

    result = proven(lab, NodeLoss(("n2", "n3")))
    assert result.verdict == "no quorum"
    # Without the ban, it depends on timing whether Keystone's stop is in the same transition as that of its alias.
    alias = ["--resource", "dns-identity-clone", "--node", "n1"]
    lab.exec("n1", ["crm_resource", "--ban", *alias])
    try:
        lab.settle()
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(lab.power.off, ("n2", "n3")))
        wait_until("memcached stops", lambda: not runs("memcached"), 60)
        assert lab.exec("n1", ["mariadb", "-e", "CREATE DATABASE without_quorum"], check=False, timeout=60).rc
        assert lab.running() == ("n1",), "a node was fenced without quorum"
        print(report := lab.exec("n1", ["quorate-status", "--json"], check=False, timeout=60).out)
        wait_until("the back ends stop", lambda: not runs("mariadbd") and not runs("beam.smp"), 150)
        for node in ("n2", "n3"):
            assert f"stonith_admin --confirm {node}" in report
            lab.exec("n1", ["stonith_admin", "--confirm", node])
        await_placement(lab, result.active)
    finally:
        lab.exec("n1", ["crm_resource", "--clear", *alias])
        for node in ("n2", "n3"):
            lab.power.on(node)
        lab.wait_healthy(240)
    await_placement(lab, result.recovered)


@pytest.mark.timeout(300)
def test_start_failure(lab: Lab, load: Callable[[etree._Element], None]) -> None:
    root = root_of(lab)
    add(root, CLONE)
    result = predict_event(root, [FailedStart("proof", "n2", MONITOR_INTERVAL_MS)])
    assert result.active["proof"] == ("n1", "n3")
    load(root)
    await_placement(lab, result.active)


@pytest.mark.timeout(300)
def test_leftover_bans_prevent_failover(lab: Lab, load: Callable[[etree._Element], None]) -> None:
    root = root_of(lab)
    add(root, SINGLE)
    constraints = root.find("configuration/constraints")
    assert constraints is not None
    for node in ("n1", "n2"):
        ban = {"id": f"cli-ban-proof-on-{node}", "rsc": "proof", "node": node, "score": "-INFINITY"}
        etree.SubElement(constraints, "rsc_location", ban)
    result = predict_event(root, [MonitorFailure("proof", "n3", 2000)])
    assert [violation.message for violation in result.violations if violation.invariant == "active"] == [
        "proof has 0 active; 1 required"
    ]
    load(root)
    await_placement(lab, {**result.active, "proof": ("n3",)})
    lab.exec("n3", ["sh", "-c", "rm /run/Dummy-proof.state /run/resource-agents/Dummy-proof.state 2>/dev/null; true"])
    await_placement(lab, result.active)


@pytest.mark.timeout(400)
def test_mandatory_orders_without_interleave_restart_other_nodes(
    lab: Lab, load: Callable[[etree._Element], None]
) -> None:
    """Killing one Keystone instance restarts its dependents on every node."""
    root = root_of(lab)
    for order in root.iterfind("configuration/constraints/rsc_order"):
        order.set("kind", "Mandatory")
    for pair in root.iterfind("configuration/resources//nvpair[@name='interleave']"):
        pair.set("value", "false")
    result = predict_event(root, [MonitorFailure("keystone", "n1", MONITOR_INTERVAL_MS)])
    expected = restarted(result)
    assert {node for resource, node in expected if resource == "nova-api"} == set(lab.nodes)
    assert any(violation.invariant == "undisturbed" for violation in result.violations)
    load(root)
    lab.wait_healthy(120)
    before = processes(lab)
    kill_service(lab, "keystone", "n1")
    await_changed(lab, before, expected)


@pytest.mark.timeout(400)
def test_monitor_with_on_fail_fence(lab: Lab, load: Callable[[etree._Element], None]) -> None:
    """Killing one Keystone instance gets its node fenced."""
    root = root_of(lab)
    for operation in root.iterfind("configuration/resources//primitive[@id='keystone']/operations/op[@name='monitor']"):
        operation.set("on-fail", "fence")
    result = predict_event(root, [MonitorFailure("keystone", "n1", MONITOR_INTERVAL_MS)])
    assert result.fenced == ("n1",)
    # The operator has asked for this fencing.
    assert "fencing" not in {violation.invariant for violation in result.violations}
    load(root)
    kill_service(lab, "keystone", "n1")
    await_offline(lab, "n1")
    lab.wait_healthy(180)
    await_placement(lab, result.recovered)


def add(root: etree._Element, xml: str) -> None:
    resources = root.find("configuration/resources")
    assert resources is not None
    resources.append(etree.fromstring(xml))
