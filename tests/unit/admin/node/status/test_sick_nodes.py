"""What the status says about a sick node, and about a floating address that clients cannot reach."""

from __future__ import annotations

import json
import threading
import time
from dataclasses import replace
from unittest.mock import Mock

import pytest

from quorate.admin.node.status.addresses import probe
from quorate.admin.node.status.collection import OBSERVE
from quorate.admin.node.status.command import collect
from quorate.admin.node.status.findings import Decision, Finding, Majority, Step
from quorate.admin.node.status.model import Report, Verdict
from quorate.admin.node.status.observation import AddressTest, Check, Observation, Reach
from quorate.admin.node.status.report import build_report
from quorate.lib.system.host import Result
from tests.support.fake_host import FakeCluster, FakeHost
from tests.support.remote import FakeRemote
from tests.support.status_observations import DEAD, NODES, READY, SYNCED, crm_mon

HUNG = Finding("n3", evidence="It answers no probe", witnesses=["n1", "n2"])
SLOW = Finding("n3", "galera", Step.STOP, evidence="It sends flow control", witnesses=["n1", "n2"])
WAITING = Check(running=True, answers=False, problem="The write timed out")
ADDRESS = "192.0.2.100"
PEER = "192.0.2.2"
VIP = '<resource id="vip" resource_agent="ocf:heartbeat:IPaddr2" role="Started"><node name="n3"/></resource>'
WITH_VIP = crm_mon().replace("</resources>", f"{VIP}</resources>")


def seen(node: str, majority: Majority, check: Check = SYNCED) -> Observation:
    return Observation(node, crm_mon(), {"db": check}, readiness=READY, majority=majority)


def judge(*observations: Observation) -> Report:
    return build_report([Observation.decode("", observation.encode(), "") for observation in observations])


def blamed(report: Report) -> list[str]:
    return [row.node for row in report.problems if not row.affected_by]


@pytest.mark.parametrize("finding", [HUNG, SLOW])
@pytest.mark.parametrize("asked", [NODES[:1], NODES[:2]])
def test_the_nodes_that_wait_are_not_blamed(finding: Finding, asked: tuple[str, ...]) -> None:
    report = judge(*(seen(node, Majority(["galera"], [finding]), WAITING) for node in asked))
    assert report.summary.startswith("CRITICAL: n3: ")
    assert blamed(report) == ["n3"]


def test_a_dead_process_on_a_healthy_node_remains_a_cause() -> None:
    assert blamed(judge(seen("n1", Majority(["galera"], [HUNG]), DEAD))) == ["n3", "n1"]


def test_a_sick_node_does_not_outweigh_the_majority() -> None:
    claims = Majority(["galera"], [Finding("n1", step=Step.EVICT, witnesses=["n2", "n3"])])
    sick = replace(seen("n3", claims), crm_mon=crm_mon(("n3",)))
    report = judge(sick, *(seen(node, Majority(findings=[HUNG])) for node in NODES[:2]))
    assert report.verdict is Verdict.WARNING
    assert blamed(report) == ["n3"]


def test_one_witness_accuses_no_node() -> None:
    assert not judge(seen("n3", Majority(findings=[Finding("n1", witnesses=["n3"])]))).problems


@pytest.mark.parametrize(("check", "verdict"), [(SYNCED, Verdict.WARNING), (WAITING, Verdict.CRITICAL)])
def test_waiting_clients_are_an_outage_only_with_failing_checks(check: Check, verdict: Verdict) -> None:
    assert judge(*(seen(node, Majority(["galera"]), check) for node in NODES[:2])).verdict is verdict


def test_the_sick_node_is_named_without_pacemaker() -> None:
    late = Observation("n1", error="crm_mon is late", late=True, majority=Majority(["galera"], [HUNG]))
    assert judge(late).summary.startswith("CRITICAL: n3: ")


@pytest.mark.parametrize("at", [1_800_000_000, 1e300])
def test_an_open_decision_is_shown_once_and_is_no_problem(at: float) -> None:
    decision = Decision(
        "n3", "galera", Step.STOP, evidence="Flow control", witnesses=["n1", "n2"], undo="Run this", at=at, is_open=True
    )
    majority = Majority(decisions=[replace(decision, node="n2", is_open=False), decision])
    report = judge(*(seen(node, majority) for node in NODES))
    assert report.verdict is Verdict.OK
    assert "n1, n2 decided to stop galera on n3" in report.as_text()
    assert "Evidence: Flow control\n  To undo it: Run this" in report.as_text()
    assert [entry["node"] for entry in json.loads(report.as_json())["decisions"]] == ["n3"]


def test_an_obstacle_is_shown() -> None:
    report = judge(seen("n1", Majority(findings=[replace(SLOW, obstacle="n2 is joining")])))
    assert "Obstacle: n2 is joining" in report.as_text()


def test_a_sick_node_is_not_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate.admin.node.status.collection._SICK_SHARE", 0.0001)
    released = threading.Event()
    remote = FakeRemote(NODES[::-1], lambda call: seen(call.node, Majority(findings=[HUNG])).encode())
    remote.on(OBSERVE, lambda _: str(released.wait(30)), node="n3")
    began = time.monotonic()
    report = collect(remote, timeout=600)
    released.set()
    assert time.monotonic() - began < 20
    assert blamed(report) == ["n3"]


def test_an_address_on_a_hung_node_is_critical() -> None:
    assert judge(replace(seen("n1", Majority(findings=[HUNG])), crm_mon=WITH_VIP)).summary.startswith("CRITICAL: n3: ")


@pytest.mark.parametrize(
    ("results", "holder", "verdict"),
    [
        ({"n1": Reach.FAILED, "n2": Reach.FAILED}, "n3", Verdict.CRITICAL),
        ({"n1": Reach.FAILED, "n2": Reach.FAILED}, "the former holder", Verdict.OK),
        ({"n1": Reach.FAILED, "n2": Reach.CONNECTED}, "n3", Verdict.OK),
        ({"n1": Reach.FAILED}, "n3", Verdict.UNKNOWN),
        ({"n1": Reach.FAILED_ON_WORKING_LINK}, "n3", Verdict.CRITICAL),
        ({"n3": Reach.NO_CARRIER}, "n3", Verdict.CRITICAL),
        ({"n1": Reach.NO_CARRIER}, "n3", Verdict.OK),
    ],
)
def test_the_verdict_on_an_address(results: dict[str, Reach], holder: str, verdict: Verdict) -> None:
    observations = [
        replace(seen(node, Majority()), crm_mon=WITH_VIP, addresses={"vip": AddressTest(ADDRESS, holder, reach)})
        for node, reach in results.items()
    ]
    assert judge(*observations).verdict is verdict


def probed(*, own: str = "192.0.2.1", flag: str = "LOWER_UP", listens: bool = True, up: str = "") -> Reach | None:
    host = FakeHost("n1", FakeCluster(NODES))
    host.commands["ip"] = Result(0, json.dumps([{"flags": [flag], "addr_info": [{"local": own, "prefixlen": 24}]}]), "")
    host.commands["ss"] = Result(0, f"LISTEN 0 4096 {ADDRESS}:443 0.0.0.0:*\n" if listens else "", "")
    for address in (ADDRESS, PEER):
        host.sockets[address, 443] = Mock(side_effect=TimeoutError)
    host.serve((up, 443))
    tests = list(probe(host, ADDRESS, "n3", ["n2.example", "198.51.100.2", PEER]))
    return tests[-1].reach if tests else None


def test_a_node_tests_an_address_and_its_own_link() -> None:
    assert probed(up=ADDRESS) is Reach.CONNECTED
    assert probed(up=PEER) is Reach.FAILED_ON_WORKING_LINK
    assert probed() is Reach.FAILED
    assert probed(own=ADDRESS, flag="NO-CARRIER") is Reach.NO_CARRIER


def test_a_node_that_cannot_test_an_address_says_nothing() -> None:
    assert probed(flag="NO-CARRIER") is None
    assert probed(own="198.51.100.1") is None
    assert probed(listens=False) is None
    assert probed(own=ADDRESS, up=ADDRESS) is None
