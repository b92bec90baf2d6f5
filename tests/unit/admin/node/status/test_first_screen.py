"""What an operator reads first: what the clients see, one cause for each sick node, and one next step."""

from __future__ import annotations

import json
import os
import socket
from collections.abc import Mapping
from dataclasses import replace

import pytest

from quorate.admin.node.status.activities import LOCK_FILE, MARKERS, Change, read_change
from quorate.admin.node.status.capacity_warnings import CapacityWarning
from quorate.admin.node.status.clients import ClientState
from quorate.admin.node.status.findings import Decision, Finding, LateRequest, Majority, Step
from quorate.admin.node.status.model import Report, Verdict
from quorate.admin.node.status.observation import AddressTest, Backend, Check, Observation, Reach, Readiness
from quorate.admin.node.status.report import build_report
from quorate.agents.capacity import Kind
from quorate.lib.cluster.status_codes import Code
from tests.support.fake_host import FakeHost

NODES = ("n1", "n2", "n3")
SERVICES = ("galera", "rabbitmq", "sentinel", "haproxy", "memcached", "keystone", "nova-api")
WORKS = Check(running=True, answers=True)
WAITS = Check(running=True, answers=False, problem="It timed out")
LATE = Check(running=True, answers=None, problem="The check did not finish in time", late=True)
DEAD = Check(running=False, answers=False, problem="The service is not running")
PROXY = replace(WORKS, backends=[Backend("galera", "galera", node) for node in NODES])
WITHOUT_N3 = replace(
    WORKS, backends=[*PROXY.backends[:2], Backend("galera", "galera", "n3", "weight 0", is_withdrawn=True)]
)
HUNG = Finding("n3", evidence="Plain requests fail or are late", witnesses=["n1", "n2"])
UNANSWERED = [LateRequest(observer, "n3", "galera", "plain", seconds=1.2) for observer in ("n1", "n2")]


def pacemaker(states: Mapping[str, str] = {}, *, holder: str = "n1", n3: str = 'online="true"') -> str:
    """Return the output of crm_mon. *states* has the role of each ``RESOURCE on NODE`` that is not Started."""
    xml = '<r><summary><current_dc present="true" name="n1" with_quorum="true"/></summary><nodes>'
    xml += f'<node name="n1" online="true"/><node name="n2" online="true"/><node name="n3" {n3}/></nodes><resources>'
    xml += (
        f'<resource id="vip" resource_agent="ocf:heartbeat:IPaddr2" role="Started"><node name="{holder}"/></resource>'
    )
    for name in SERVICES:
        xml += f'<clone id="{name}-clone">'
        for node in NODES:
            role = states.get(f"{name} on {node}", "Started")
            place = "" if role == "Stopped" else f'<node name="{node}"/>'
            xml += f'<resource id="{name}" resource_agent="ocf:quorate:{name}" role="{role}">{place}</resource>'
        xml += "</clone>"
    return xml + "</resources></r>"


def seen(node: str, checks: Mapping[str, Check] = {}, heard: tuple[str, ...] = NODES, **fields: object) -> Observation:
    """Return the observation of *node*, whose sentinel finds everything ready on the nodes that it has *heard*."""
    observation = Observation(
        node,
        pacemaker(),
        {**dict.fromkeys(SERVICES, WORKS), "haproxy": PROXY, **checks},
        readiness={name: dict.fromkeys(SERVICES, Readiness("ready")) for name in heard},
    )
    return replace(observation, **fields)


def judge(*observations: Observation) -> Report:
    report = build_report([Observation.decode("", observation.encode(), "") for observation in observations])
    assert all(bool(row.verdict) == bool(row.code) for row in report.rows)
    assert report.as_text().count("Next step:") == min(3, len(report.causes))
    assert sum(len(cause.affected) for cause in report.causes) == sum(bool(row.affected_by) for row in report.rows)
    return report


def causes(report: Report) -> list[tuple[Code, list[str]]]:
    return [(cause.code, cause.nodes) for cause in report.causes]


def test_a_healthy_cluster() -> None:
    assert judge(*map(seen, NODES)).as_text().splitlines() == [
        "OK: APIs, SQL, RPC working",
        "The failure of any one node would be survived.",
        "",
        "NODE  PACEMAKER  APIS  SQL  RPC  ROLES       CAUSE",
        "n1    online     2/2   1/1  1/1  writer,VIP  -",
        "n2    online     2/2   1/1  1/1  -           -",
        "n3    online     2/2   1/1  1/1  -           -",
    ]


@pytest.mark.parametrize(
    ("majority", "view", "code"),
    [
        (Majority(late=UNANSWERED, silent=["n3"]), pacemaker(), Code.NODE_UNRESPONSIVE),
        (Majority(["galera"], [HUNG]), pacemaker(), Code.NODE_SICK),
        (Majority(findings=[replace(HUNG, service="galera", step=Step.CUT_OFF), HUNG]), pacemaker(), Code.NODE_SICK),
        (Majority(), pacemaker(n3='online="false" unclean="true"'), Code.NODE_UNCLEAN),
    ],
)
@pytest.mark.parametrize("asked", [("n1",), ("n2",), ("n1", "n2")])
def test_a_hung_node_is_the_only_cause(majority: Majority, view: str, code: Code, asked: tuple[str, ...]) -> None:
    no_server = replace(WORKS, backends=[replace(server, problem="DOWN (L7TOUT)") for server in PROXY.backends])
    checks = {"galera": WAITS, "keystone": WAITS, "memcached": LATE, "haproxy": no_server}
    report = judge(*(seen(node, checks, NODES[:2], majority=majority, crm_mon=view) for node in asked))
    assert causes(report) == [(code, ["n3"])]
    assert report.headline.endswith(f"Cause: {code} on n3")
    assert report.redundancy.survives is False


@pytest.mark.parametrize(
    "address",
    [
        'role="Started" failed="true"><node name="n1"/><node name="n3"/>',
        'role="Starting"><node name="n1"/>',
    ],
)
def test_the_node_that_takes_over_an_address_is_not_blamed(address: str) -> None:
    view = pacemaker(n3='online="true" unclean="true"').replace('role="Started"><node name="n1"/>', address, 1)
    view = view.replace("</r>", '<failures><failure op_key="vip_stop_0" node="n3"/></failures></r>')
    report = judge(seen("n2", heard=NODES[:2], crm_mon=view))
    assert causes(report)[0] == (Code.NODE_UNCLEAN, ["n3"])
    assert ("vip" in report.unavailable) == ("Starting" in address)


def test_an_eviction_is_not_shown_as_its_own_obstacle() -> None:
    finding = replace(HUNG, step=Step.EVICT, obstacle="the sentinels have already evicted a node")
    decision = Decision("n3", step=Step.EVICT, witnesses=["n1", "n2"], is_open=True)
    assert "Only reported" in judge(seen("n1", majority=Majority(findings=[finding]))).as_text()
    text = judge(seen("n1", majority=Majority(findings=[finding], decisions=[decision]))).as_text()
    assert "Only reported" not in text
    assert "Next step: wait" in text


def test_the_node_that_is_not_heard_is_named_and_not_its_listener() -> None:
    assert causes(judge(seen("n1", heard=NODES[:2]))) == [(Code.SENTINEL_SILENT, ["n3"])]
    assert judge(seen("n3", heard=("n3",))).causes[0].nodes == ["n3"]


def test_without_evidence_no_node_is_blamed() -> None:
    report = judge(seen("n1", {"galera": WAITS}), seen("n2", {"galera": replace(WAITS, problem="No commit")}))
    assert causes(report) == [(Code.SHARED_FAILURE, [])]
    assert report.causes[0].further == ["galera on n1: It timed out", "galera on n2: No commit"]


def test_evidence_against_one_instance_outranks_the_waiting_of_its_peers() -> None:
    majority = Majority(findings=[replace(HUNG, service="galera")])
    report = judge(*(seen(node, {"galera": WAITS}, majority=majority) for node in NODES))
    assert causes(report) == [(Code.INSTANCE_SICK, ["n3"])]


def test_a_full_disk_comes_before_what_it_causes() -> None:
    view = pacemaker({"galera on n3": "Starting", "rabbitmq on n3": "Stopped"})
    full = [CapacityWarning(Kind.DISK, "/data", "The disk is full", value=1.0)]
    healthy = [seen(node, {"haproxy": WITHOUT_N3}, crm_mon=view) for node in NODES[:2]]
    sick = seen("n3", {"galera": DEAD, "rabbitmq": DEAD, "haproxy": WITHOUT_N3}, crm_mon=view, shortages=full)
    report = judge(*healthy, sick)
    assert report.headline == "WARNING: APIs, SQL, RPC working. Cause: disk-full on n3"
    assert len(report.causes[0].further) == 2
    assert judge(seen("n1"), seen("n2"), seen("n3", shortages=full)).redundancy.survives is False
    nearly_full = replace(sick, shortages=[replace(full[0], value=0.9)])
    assert causes(judge(*healthy, nearly_full)) == [(Code.IN_TRANSITION, ["n3"])]


def test_many_errors_of_one_node_have_one_next_step() -> None:
    checks = {name: Check(True, True, f"No port for {name}") for name in SERVICES}
    assert causes(judge(seen("n1"), seen("n2", checks), seen("n3"))) == [(Code.NOT_READY, ["n2"])]


def test_diverged_data_is_never_folded_away() -> None:
    diverged = Check(True, True, "It has diverged", diverged=True)
    report = judge(seen("n1", majority=Majority(findings=[HUNG])), seen("n3", {"galera": diverged}))
    assert causes(report) == [(Code.DIVERGED, ["n3"]), (Code.NODE_SICK, ["n3"])]


@pytest.mark.parametrize(
    ("stand_ins", "reach", "verdict", "state"),
    [
        ({"vip": "n1"}, Reach.CONNECTED, Verdict.WARNING, ClientState.WORKING),
        ({"vip": "n1"}, Reach.FAILED_ON_WORKING_LINK, Verdict.CRITICAL, ClientState.FAILING),
        ({}, Reach.CONNECTED, Verdict.CRITICAL, ClientState.FAILING),
    ],
)
def test_an_address_with_a_stand_in_is_no_outage(
    stand_ins: dict[str, str], reach: Reach, verdict: Verdict, state: ClientState
) -> None:
    fields = {"crm_mon": pacemaker(holder="n3"), "majority": Majority(findings=[HUNG]), "stand_ins": stand_ins}
    tests = {"vip": AddressTest("192.0.2.100", "n3", reach)}
    checks = {"haproxy": WITHOUT_N3}
    report = judge(seen("n1", checks, NODES[:2], **fields), seen("n2", checks, NODES[:2], addresses=tests, **fields))
    assert report.verdict is verdict
    assert report.clients[0].state is state
    assert causes(report) == [(Code.NODE_SICK, ["n3"])]


def test_a_stand_in_also_covers_a_holder_without_a_carrier() -> None:
    fields = {"crm_mon": pacemaker(holder="n3"), "majority": Majority(findings=[replace(HUNG, service="link eth1")])}
    holder = seen("n3", addresses={"vip": AddressTest("192.0.2.100", "n3", Reach.NO_CARRIER)}, **fields)
    report = judge(seen("n1", stand_ins={"vip": "n1"}, **fields), holder)
    assert report.headline == "WARNING: APIs, SQL, RPC working. Cause: link-sick on n3"


@pytest.mark.parametrize(
    ("late", "headline"),
    [
        (LateRequest("n2", "n3", "galera", "replication", seconds=7), "WARNING: SQL degraded; APIs, RPC working"),
        (LateRequest("n2", "n1", "keystone", "plain", "192.0.2.100", 5), "WARNING: APIs degraded; SQL, RPC working"),
        (LateRequest("n2", "n3", "galera", "plain", seconds=0.5), "OK: APIs, SQL, RPC working"),
    ],
)
def test_the_status_is_not_ok_while_the_sentinels_requests_fail(late: LateRequest, headline: str) -> None:
    report = judge(seen("n1", majority=Majority(late=[late])))
    assert report.headline.partition(". ")[0] == headline
    assert causes(report) == ([(Code.REQUESTS_FAIL, [])] if report.verdict else [])


@pytest.mark.parametrize(("owner", "code"), [("process 1 on ws", Code.RESTORE_RUNNING), ("", Code.RESTORE_UNFINISHED)])
def test_a_restore_is_named_first_and_is_the_cause_of_its_outage(owner: str, code: Code) -> None:
    view = pacemaker({f"{name} on {node}": "Stopped" for name in ("keystone", "nova-api") for node in NODES})
    report = judge(seen("n1", crm_mon=view, change=Change(owner, is_restore=True)))
    assert report.headline.startswith("CRITICAL: A restore is ")
    assert causes(report) == [(code, [])]
    assert [activity.code for activity in report.activities] == [code]


def test_a_running_change_is_named_but_not_to_its_own_command() -> None:
    report = judge(seen("n1", change=Change("process 1 on ws", is_unfinished=True)))
    assert report.headline == "OK: A change is running. APIs, SQL, RPC working"
    own = Change(f"process {os.getpid()} on {socket.gethostname()}", is_unfinished=True)
    assert judge(seen("n1", change=own)).activities == ()


def test_standby_is_named_first_and_leaves_no_redundancy() -> None:
    view = pacemaker({f"{name} on n3": "Stopped" for name in SERVICES}, n3='online="true" standby="true"')
    report = judge(seen("n1", {"haproxy": WITHOUT_N3}, NODES[:2], crm_mon=view))
    assert report.headline == "WARNING: n3 is in standby. APIs, SQL, RPC working. Cause: standby on n3"
    assert report.redundancy.reasons[0] == "galera works on 2 of 3 nodes"


def test_the_loss_of_one_api_of_three_leaves_redundancy() -> None:
    assert judge(seen("n1"), seen("n2", {"nova-api": DEAD})).redundancy.survives is True


def test_only_a_lock_that_has_not_ended_counts() -> None:
    host = FakeHost("n1")
    assert read_change(host) == Change()
    host.files.put(LOCK_FILE, f"{host.clock.time() + 60:.0f} process 1 on ws\n")
    host.files.put(f"{MARKERS}/restore", "")
    assert read_change(host) == Change("process 1 on ws", is_restore=True)
    host.clock.sleep(61)
    assert read_change(host) == Change(is_restore=True)


def test_the_table_fits_80_columns_with_long_names() -> None:
    report = judge(seen("n1", shortages=[CapacityWarning(Kind.CERTIFICATE, "/a.pem", "It expires")]))
    names = [f"controller-{number}.{'very-long-' * 6}example.org" for number in range(3)]
    nodes = tuple(replace(node, name=name, state="maintenance") for node, name in zip(report.nodes, names, strict=True))
    shortages = (replace(report.shortages[0], nodes=names[:1]),)
    table = replace(report, nodes=nodes, shortages=shortages, indirect={}).as_text().splitlines()[-4:]
    assert max(map(len, table)) == 80
    assert len({line.split()[0] for line in table}) == 4


def test_the_json_has_the_codes() -> None:
    document = json.loads(judge(seen("n1"), seen("n2", {"nova-api": DEAD})).as_json())
    (cause,) = document["causes"]
    assert (cause["code"], cause["nodes"], cause["runbook"]) == ("not-running", ["n2"], Code.NOT_RUNNING.runbook)
    assert {row["code"] for row in document["rows"]} == {None, "not-running"}
    assert document["clients"][0] == {"group": "APIs", "state": "working", "resources": []}


def test_a_node_of_version_0_4_is_understood() -> None:
    document = json.loads(seen("n1", majority=Majority(findings=[replace(HUNG, step=Step.STOP)])).encode())
    for fields, names in [(document, ("stand_ins", "change")), (document["majority"], ("late", "silent", "stand_ins"))]:
        for name in names:
            del fields[name]
    for check in document["checks"].values():
        del check["lacks_credentials"]
    document["shortages"] = [{"kind": "backup", "subject": "", "cause": "It is old", "nodes": []}]
    report = build_report([Observation.decode("n1", json.dumps(document), "")])
    assert causes(report) == [(Code.NODE_SICK, ["n3"]), (Code.BACKUP_OLD, [])]


@pytest.mark.parametrize("asked", [NODES, NODES[:1]])
def test_maintenance_is_one_cause_although_it_prevents_several_checks(asked: tuple[str, ...]) -> None:
    view = pacemaker().replace(' role="', ' managed="false" role="')
    checks = {name: Check(True, True, f"{name} is not verified", unverified=True) for name in ("galera", "rabbitmq")}
    verdicts = dict.fromkeys(SERVICES, Readiness("ready")) | dict.fromkeys(checks, Readiness("unknown", "Unmanaged"))
    report = judge(*(seen(node, checks, crm_mon=view, readiness=dict.fromkeys(NODES, verdicts)) for node in asked))
    assert report.headline == "WARNING: Maintenance is on. SQL, RPC unknown; APIs working. Cause: maintenance"


def test_a_minority_blames_the_quorum_and_does_not_claim_an_outage() -> None:
    view = pacemaker().replace('with_quorum="true"', 'with_quorum="false"')
    report = judge(seen("n1", {"galera": WAITS, "rabbitmq": DEAD}, crm_mon=view))
    assert report.headline == "CRITICAL: APIs, SQL, RPC unknown. Cause: no-quorum"


def test_a_fence_device_whose_failure_pacemaker_ignores_is_a_warning() -> None:
    device = """<resource id="bmc" resource_agent="stonith:fence_ipmilan" role="Started" active="true"
        failure_ignored="true"><node name="n1"/></resource></resources>
        <node_history><node name="n1"><resource_history id="bmc"><operation_history call="7" rc="1"/>
        </resource_history></node></node_history>"""
    report = judge(seen("n1", crm_mon=pacemaker().replace("</resources>", device)))
    assert causes(report) == [(Code.FENCE_DEVICE_FAILS, [])]
    assert report.redundancy.survives is False
