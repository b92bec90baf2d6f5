"""The verdicts of ``quorate status``."""

from __future__ import annotations

import json
import threading
from dataclasses import replace
from unittest.mock import Mock
from xml.etree import ElementTree

import pytest
from click.testing import CliRunner

from quorate.admin.node.doctor.node import Node, Request
from quorate.admin.node.doctor.resources import Resource
from quorate.admin.node.status.capacity_warnings import CapacityWarning
from quorate.admin.node.status.collection import MEMBERS, OBSERVE
from quorate.admin.node.status.command import collect, main, show
from quorate.admin.node.status.findings import Majority
from quorate.admin.node.status.indirect import Symptom, degraded_monitors, published_symptoms
from quorate.admin.node.status.model import Report, Verdict
from quorate.admin.node.status.observation import Backend, Check, Evidence, Observation, Readiness, Records
from quorate.admin.node.status.report import build_report
from quorate.admin.workstation.deploy.cluster.pacemaker import Pacemaker, is_chosen
from quorate.agents import registry
from quorate.agents.capacity import Kind
from quorate.agents.common import recovery
from quorate.agents.common.recovery import Condition, DataState
from quorate.agents.galera.monitor import TRANSFER_IN_PROGRESS
from quorate.agents.rabbitmq.monitor import RESTORING_REPLICAS
from quorate.cli.main import quorate_command
from quorate.lib.cluster.remote import LocalRemote, TimedOut
from quorate.lib.cluster.ssh import LoginFailed, SshRemote
from quorate.lib.cluster.status_codes import Code
from quorate.lib.errors import Failed
from quorate.lib.system.host import Result
from tests.support.fake_host import FakeCluster, FakeHost
from tests.support.remote import Answer, Call, FakeRemote
from tests.support.status_observations import DEAD, NODES, READY, SYNCED, crm_mon


def report(view: str, **checks: Check) -> Report:
    return build_report([Observation(node, view, {"db": checks.get(node, SYNCED)}) for node in NODES])


def problems(found: Report) -> list[tuple[str, str]]:
    return [(row.node, row.cause) for row in found.problems if row.resource == "db"]


def test_old_failure_does_not_count_once_the_instance_works() -> None:
    found = report(crm_mon(failure="Disk full"))
    assert found.verdict is Verdict.OK
    assert found.as_text(details=True).splitlines()[-1].count("Started: Synced, Primary of 3") == 3


def test_started_instances_that_do_not_answer_are_not_green() -> None:
    assert report(crm_mon(), n2=DEAD).verdict is Verdict.WARNING
    found = report(crm_mon(), n1=DEAD, n2=DEAD, n3=Check(running=True, answers=True, problem="Too many connections"))
    assert found.verdict == Verdict.CRITICAL
    assert found.unavailable == ("db",)


def test_stopped_instance_shows_its_exit_reason_without_secrets() -> None:
    found = report(crm_mon(("n1", "n2"), failure="bad URL mysql://a:sesame@db/x"), n3=DEAD)
    ((node, cause),) = problems(found)
    assert found.verdict == Verdict.WARNING
    assert node == "n3"
    assert cause.startswith("bad URL")
    assert "sesame" not in found.as_text() + found.as_json()


def test_resource_with_nowhere_else_to_run_is_a_warning_that_deploy_does_not_wait_for() -> None:
    (row,) = seen_from_n1(SYNCED, Symptom("db", "", "db has nowhere else to run")).problems
    assert row.verdict == Verdict.WARNING
    assert row.cause == "db has nowhere else to run"
    assert is_chosen(row, ())


def test_offline_node_explains_its_stopped_instance() -> None:
    assert problems(report(crm_mon(("n1", "n2"), offline="n3", failure="old"))) == [("n3", "The node is offline")]


def test_instance_that_no_peer_reaches_is_unusable() -> None:
    blocked = Check(running=True, answers=True, peers={"n2": False})
    assert [node for node, _ in problems(report(crm_mon(), n1=blocked, n3=blocked))] == ["n2"]
    assert problems(report(crm_mon(), n1=blocked)) == []


def seen_from_n1(check: Check = SYNCED, *symptoms: Symptom, error: str = "") -> Report:
    observation = Observation(
        "n1", crm_mon(), checks={"db": check}, error=error, symptoms=list(symptoms), readiness=READY
    )
    return build_report([observation], {"n2": "n2: denied"})


def test_one_node_gives_a_verdict_and_says_what_it_is_based_on() -> None:
    found = seen_from_n1()
    assert found.summary == "OK: 3 instances, checked on n1; n2, n3 only as seen from there"
    assert found.indirect == {"n2": "n2: denied", "n3": ""}
    assert "n2: denied" in found.as_text(details=True)


@pytest.mark.parametrize(
    ("found", "verdict"),
    [
        (seen_from_n1(replace(SYNCED, peers={"n2": True, "n3": False})), Verdict.WARNING),
        (seen_from_n1(replace(SYNCED, members=["n1", "n2"])), Verdict.WARNING),
        (seen_from_n1(replace(SYNCED, members=list(NODES))), Verdict.OK),
        (seen_from_n1(SYNCED, Symptom("db", "n3", "transfer", joining=True)), Verdict.WARNING),
        (seen_from_n1(SYNCED, Symptom("db", "n3", "diverged", diverged=True)), Verdict.CRITICAL),
        (seen_from_n1(SYNCED, Symptom("db", "n1", "contradicted by the live check")), Verdict.OK),
        (seen_from_n1(DEAD, Symptom("db", "n2", "failed"), Symptom("db", "n3", "failed")), Verdict.CRITICAL),
        (seen_from_n1(error="attrd does not answer"), Verdict.UNKNOWN),
    ],
)
def test_what_one_node_knows_about_the_others_counts(found: Report, verdict: Verdict) -> None:
    assert found.verdict is verdict


def test_published_states_are_symptoms() -> None:
    cluster = FakeCluster(NODES)
    for node, state in zip(NODES, ("run:u", "transfer:u", "wait:u:9:normal"), strict=True):
        FakeHost(node, cluster).attributes.set("quorate-db", state)
    host = FakeHost("n3", cluster)
    host.attributes.set("quorate-db-data", recovery.RecoveryReport(NODES, data=DataState(Condition.DIVERGED)).encode())
    (service,) = Node(host, Request("n3", [Resource("db", "ocf:quorate:galera")]), registry.BY_NAME).services()
    found = [(each.node, each.joining, each.diverged) for each in published_symptoms(service.agent)]
    assert found == [("n3", False, True), ("n2", True, False), ("n3", False, False)]


@pytest.mark.parametrize(
    ("other", "degraded"),
    [
        ('interval="60000" rc-code="0" last-rc-change="100"', True),
        ('interval="60000" rc-code="0" last-rc-change="300"', False),
        ('interval="10000" rc-code="0" last-rc-change="300"', True),
        ('interval="60000" rc-code="193" op-status="-1" last-rc-change="300"', True),
        ('operation="start" interval="0" rc-code="0" last-rc-change="300"', False),
    ],
)
def test_a_degraded_result_counts_until_a_later_one_replaces_it(other: str, degraded: bool) -> None:
    cib = ElementTree.fromstring(f"""<cib><status><node_state uname="n2"><lrm_resource id="db"><lrm_rsc_op {other}/>
        <lrm_rsc_op interval="60000" rc-code="190" last-rc-change="200" exit-reason="Disk alarm"/>
        </lrm_resource></node_state></status></cib>""")
    expected = [Symptom("db", "n2", "Its last monitor was degraded: Disk alarm", degraded=True)]
    assert list(degraded_monitors(cib)) == (expected if degraded else [])


def test_the_result_of_a_rare_monitor_is_no_symptom() -> None:
    cib = ElementTree.fromstring("""<cib><status><node_state uname="n2"><lrm_resource id="mq">
        <lrm_rsc_op interval="300000" rc-code="190" last-rc-change="200" exit-reason="queues without mirrors"/>
        </lrm_resource></node_state></status></cib>""")
    assert not list(degraded_monitors(cib))


def answer(call: Call) -> str:
    if call.argv == MEMBERS:
        return f"{call.node}\n{' '.join(NODES)}\n"
    return Observation(call.node, crm_mon(), {"db": SYNCED}, readiness=READY).encode()


@pytest.mark.parametrize(
    ("reply", "verdict"),
    [(answer, Verdict.OK), (LoginFailed("denied"), Verdict.OK), (TimedOut("hung"), Verdict.UNKNOWN)],
)
def test_a_node_tries_its_own_peers(
    reply: Answer, verdict: Verdict, local: LocalRemote, monkeypatch: pytest.MonkeyPatch
) -> None:
    others = FakeRemote(default=answer).on(OBSERVE, reply, node="n3")
    monkeypatch.setattr(SshRemote, "run", lambda _, *args, **options: others.run(*args, **options))
    found = collect(local, "true")
    assert found.verdict == verdict
    assert found.checked[:2] == NODES[:2]
    assert ("n3" in found.checked) == (reply is answer)
    assert collect(local).checked == ("n1",)


@pytest.fixture
def local(monkeypatch: pytest.MonkeyPatch) -> LocalRemote:
    """This machine, as root on n1."""
    remote = LocalRemote()
    remote.nodes = ("n1",)
    monkeypatch.setattr(remote, "run", FakeRemote(default=answer).run)
    monkeypatch.setattr("os.geteuid", lambda: 0)
    return remote


def test_a_node_needs_no_ssh_client(local: LocalRemote) -> None:
    assert collect(local, "no-such-ssh").verdict is Verdict.OK


def test_a_name_from_a_node_is_no_part_of_a_command_to_paste() -> None:
    found = report(crm_mon(("n1", "n2")).replace('"db', '"$(reboot)'))
    steps = [row.next_step for row in found.problems]
    assert any("RESOURCE" in step for step in steps)
    assert not any("$(" in step for step in steps)


@pytest.mark.parametrize("reply", [LoginFailed("denied"), Result(127, "", ""), '{"node": "n3", "checks": []}'])
def test_a_named_node_without_a_result_is_unknown(reply: Answer) -> None:
    assert collect(FakeRemote(default=answer).on(OBSERVE, reply, node="n3")).verdict is Verdict.UNKNOWN


def test_a_node_cannot_control_the_terminal_or_forge_a_line() -> None:
    evil = "\x1b[2J\x9b\u202e\nOK: fine"
    view = crm_mon(("n1", "n2")).replace('name="n1" with', 'name="{x}" with')
    text = report(view, n1=Check(running=True, answers=True, problem=evil, replication=evil)).as_text(details=True)
    assert all(line.isprintable() and not line.startswith("OK") for line in text.split("\n"))


def test_majority_view_is_preferred() -> None:
    minority = Observation("n3", crm_mon(("n3",), quorum=False), {"db": SYNCED})
    majority = [Observation(node, crm_mon(("n1", "n2"), offline="n3"), {"db": SYNCED}) for node in ("n1", "n2")]
    assert build_report([minority]).verdict is Verdict.CRITICAL
    assert build_report([minority, *majority]).verdict is Verdict.WARNING


@pytest.mark.parametrize(("checks", "verdict"), [({"db": SYNCED}, Verdict.CRITICAL), ({}, Verdict.UNKNOWN)])
def test_without_pacemaker(checks: dict[str, Check], verdict: Verdict) -> None:
    assert build_report([Observation("n1", checks=checks, error="Pacemaker does not respond")]).verdict is verdict


def test_observation_survives_a_login_banner() -> None:
    sent = Observation(
        "n1",
        crm_mon(),
        checks={"db": replace(SYNCED, backends=[Backend("a", "a", "n1", "DOWN")])},
        error="",
        symptoms=[Symptom("db", "n2", "failed")],
        readiness=READY,
        reported={"db": "exited"},
        aliases={"dns": Records("a.example", ["db"], ["n1"], ["n2"])},
    )
    assert Observation.decode("host", f"Welcome\n{sent.encode()}\n", "") == sent


@pytest.mark.parametrize(("host", "ssh"), [("n1", "false"), ("-oProxyCommand=x", "ssh"), ("n1", "no-such-ssh")])
def test_unreachable_host_and_bad_input_are_unknown(host: str, ssh: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.argv", ["quorate-status", f"--host={host}", "--ssh", ssh])
    assert main() == Verdict.UNKNOWN


def test_json_has_named_verdicts(capsys: pytest.CaptureFixture[str]) -> None:
    assert show(lambda: report(crm_mon(), n2=DEAD), as_json=True, watch=None) == 1
    document = json.loads(capsys.readouterr().out)
    assert [row["verdict"] for row in document["rows"]] == ["OK", "WARNING", "OK"]


def test_cluster_without_resources_is_unknown() -> None:
    assert report(crm_mon().replace("resources>", "other>")).verdict is Verdict.UNKNOWN


def test_unmanaged_instances_are_usable_but_not_green() -> None:
    found = report(crm_mon().replace('id="db"', 'id="db" managed="false"'))
    assert found.verdict == Verdict.WARNING
    assert found.unavailable == ()
    assert len(found.problems) == 1


def test_lost_node_is_one_cause_and_has_no_usable_instance() -> None:
    view = crm_mon(offline="n3").replace('online="false"', 'online="false" unclean="true"')
    found = build_report([Observation(node, view, {"db": DEAD}) for node in ("n1", "n2")])
    assert found.unavailable == ("db",)
    assert [(cause.code, cause.nodes) for cause in found.causes] == [
        (Code.NOT_RUNNING, ["n1", "n2"]),
        (Code.NODE_UNCLEAN, ["n3"]),
    ]


@pytest.mark.parametrize("quorum", [True, False])
def test_waiting_for_fencing_is_advised_only_with_quorum(quorum: bool) -> None:
    view = crm_mon(offline="n3", quorum=quorum).replace('online="false"', 'online="false" unclean="true"')
    text = build_report([Observation("n1", view, {"db": DEAD})]).as_text()
    assert ("wait for fencing" in text) == quorum
    assert ("stonith_admin --confirm n3" in text) == (not quorum)


@pytest.mark.parametrize(
    ("events", "has_failed"),
    [
        ([("n3", "failed", 35)], True),
        ([("n3", "pending", None), ("n3", "failed", 35), ("n3", "success", 10)], True),
        ([("n3", "pending", None)], False),
        ([("n3", "success", 35), ("n3", "failed", 10)], False),
        ([("n2", "failed", 35)], False),
    ],
)
def test_a_confirmation_is_advised_after_fencing_has_failed(
    events: list[tuple[str, str, int | None]], has_failed: bool
) -> None:
    root = ElementTree.fromstring(crm_mon(offline="n3").replace('online="false"', 'online="false" unclean="true"'))
    history = ElementTree.SubElement(root, "fence_history")
    for node, status, second in events:
        times = {"completed": f"2026-12-31 16:13:{second}Z"} if second else {}
        ElementTree.SubElement(history, "fence_event", times, action="reboot", target=node, status=status)
    text = build_report([Observation("n1", ElementTree.tostring(root, "unicode"), {"db": DEAD})]).as_text()
    assert ("stonith_admin --confirm n3" in text) == has_failed
    assert ("wait for fencing" in text) == (not has_failed)


def test_an_unclean_node_is_the_cause_of_every_start_that_waits() -> None:
    view = crm_mon((), offline="n3").replace('online="false"', 'online="false" unclean="true"')
    found = build_report([Observation(node, view, {"db": DEAD}) for node in ("n1", "n2")])
    assert found.summary == "CRITICAL: n3: The node is unclean; no usable instance of db"
    assert "Affected by it: db on n1, n2\n" in found.as_text()


def test_minority_reports_its_quorum_instead_of_an_outage() -> None:
    found = build_report([Observation("n1", crm_mon(("n1",), quorum=False), {"db": DEAD})])
    assert found.summary.startswith("CRITICAL: cluster: No quorum")
    assert all("quorum" in row.next_step for row in found.problems)


@pytest.mark.parametrize("options", [["--bogus"], ["--watch", "n1"]])
def test_usage_error_is_unknown(options: list[str]) -> None:
    assert CliRunner().invoke(quorate_command, ["status", *options]).exit_code == Verdict.UNKNOWN


def test_error_is_json_if_that_was_requested() -> None:
    result = CliRunner().invoke(quorate_command, ["status", "--host", "n1", "--json", "--ssh", "no-such-ssh"])
    assert json.loads(result.output)["verdict"] == "UNKNOWN"


def test_restart_loop_shows_the_exit_reason() -> None:
    view = crm_mon(failure="Wrong cookie").replace('"><node name="n3"/>', '" pending="Starting"><node name="n3"/>')
    assert problems(report(view, n3=Check(running=True, answers=False, problem="connection refused"))) == [
        ("n3", "Wrong cookie")
    ]


def test_missing_safeguard_warns_but_leaves_the_resource_available() -> None:
    found = report(crm_mon(), **dict.fromkeys(NODES, Check(running=True, answers=True, missing_safeguard="No guard")))
    assert found.summary == "WARNING: n1, n2, n3: No guard"
    assert found.unavailable == ()


def test_unreplicated_queues_warn_but_leave_the_resource_available() -> None:
    found = report(crm_mon(), n1=Check(running=True, answers=True, unreplicated="One replica"))
    assert [(row.pacemaker, row.cause) for row in found.problems] == [("unreplicated", "One replica")]
    assert found.unavailable == ()


def test_a_hung_crm_mon_is_unknown_and_keeps_the_checks() -> None:
    late = "crm_mon did not answer in time"
    assert build_report([Observation("n1", checks={"db": SYNCED}, error=late, late=True)]).verdict is Verdict.UNKNOWN
    assert problems(build_report([Observation("n1", checks={"db": DEAD}, error=late, late=True)])) == [
        ("n1", DEAD.problem)
    ]


def test_a_node_that_hangs_does_not_delay_the_others_results() -> None:
    released = threading.Event()
    remote = FakeRemote(default=answer).on(OBSERVE, lambda _: str(released.wait(60)), node="n3")
    found = collect(remote, timeout=3)
    released.set()
    assert found.checked == NODES[:2]
    assert found.verdict == Verdict.UNKNOWN
    assert "no answer" in found.summary


@pytest.mark.parametrize(
    ("offline", "evidence", "checked"),
    [("n3", Evidence.RECENT, NODES[:2]), ("", Evidence.RECENT, NODES), ("n3", Evidence.FRESH, NODES)],
    ids=["lost", "busy", "rollout"],
)
def test_only_a_lost_node_is_not_waited_for(
    offline: str, evidence: Evidence, checked: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    released = threading.Event()

    def reply(call: Call) -> str:
        if call.node == "n3":
            released.wait(0.3 if "n3" in checked else 20)
        return Observation(call.node, crm_mon(offline=offline), {"db": SYNCED}).encode()

    monkeypatch.setattr("quorate.admin.node.status.collection._SHORT_LOGIN_SHARE", 0.0001 if "n3" in checked else 0.002)
    result = collect(FakeRemote(default=reply), timeout=600, evidence=evidence)
    released.set()
    assert result.checked == checked


@pytest.mark.parametrize(("heard", "verdict"), [(NODES, Verdict.OK), (NODES[:2], Verdict.UNKNOWN)])
def test_a_slow_node_is_not_waited_for_beside_sentinels(
    heard: tuple[str, ...], verdict: Verdict, monkeypatch: pytest.MonkeyPatch
) -> None:
    released = threading.Event()

    def reply(call: Call) -> str:
        if call.node == "n3":
            released.wait(60)
        readiness = {node: READY[node] for node in heard}
        return Observation(call.node, crm_mon(), {"db": SYNCED}, readiness=readiness, majority=Majority()).encode()

    monkeypatch.setattr("quorate.admin.node.status.collection._QUICK_SHARE", 0.001)
    monkeypatch.setattr("quorate.admin.node.status.collection._STRAGGLER_SHARE", 0.001)
    result = collect(FakeRemote(default=reply), timeout=600)
    released.set()
    assert "n3" not in result.checked
    assert result.verdict is verdict


def test_a_timeout_shows_what_the_sentinels_know_without_advice_about_logins() -> None:
    result = collect(FakeRemote(default=answer).on(OBSERVE, TimedOut("busy"), node="n3"))
    assert [(row.node, row.verdict) for row in result.problems] == [("n3", Verdict.UNKNOWN)]
    assert "Started: ready (sentinel)" in result.as_text(details=True)
    for late in (result, collect(FakeRemote(default=TimedOut("busy")))):
        assert {"--timeout" in step and "prompt" not in step for step in next_steps(late)} == {True}


def test_the_sentinels_results_are_shown_with_their_age_if_pacemaker_is_late() -> None:
    readiness = {"n1": {"db": Readiness("ready", age=3.2)}, "n2": {"db": Readiness("not ready", "A lock")}}
    result = build_report([Observation("n1", error="crm_mon is late", readiness=readiness, late=True)])
    assert result.verdict == Verdict.WARNING
    assert problems(result) == [("n2", "A lock")]
    assert "up to 3 s old" in result.as_text(details=True)


def test_the_members_that_a_remote_host_lists_are_not_contacted(monkeypatch: pytest.MonkeyPatch) -> None:
    nodes = FakeRemote(("192.0.2.1", "n2", "n3"), answer)
    nodes.on((), lambda call: answer(replace(call, node="n1")), node="192.0.2.1")
    monkeypatch.setattr(SshRemote, "run", lambda _, *args, **options: nodes.run(*args, **options))
    assert collect(SshRemote(["192.0.2.1"], "true"), "true").checked == ("n1",)
    assert {call.node for call in nodes.calls} == {"192.0.2.1"}


def test_an_unverified_instance_is_unknown_and_says_what_is_missing() -> None:
    found = report(
        crm_mon(),
        n2=Check(running=True, answers=True, problem="Writes are not verified: run accounts.sql", unverified=True),
    )
    assert found.summary == "UNKNOWN: db on n2: Writes are not verified: run accounts.sql"
    assert "Started: not verified" in found.as_text(details=True)


LATE = Check(running=True, answers=None, problem="The check did not finish in time", late=True)


@pytest.mark.parametrize(
    ("monitor", "cause"),
    [("Overloaded", "No answer. Overloaded"), ("Not ready: No answer", "No answer")],
    ids=["adds", "repeats"],
)
def test_monitor_explains_why_the_sentinel_finds_an_instance_not_ready(monitor: str, cause: str) -> None:
    """An overloaded API needs longer to time out than the status waits by default."""
    readiness = {**READY, "n1": {"db": Readiness("not ready", "No answer")}}
    observed = Observation("n1", crm_mon(), {"db": LATE}, symptoms=[Symptom("db", "n1", monitor)], readiness=readiness)
    assert problems(build_report([observed])) == [("n1", cause)]


@pytest.mark.parametrize(
    ("reason", "code"),
    [(RESTORING_REPLICAS, Code.JOINING), (TRANSFER_IN_PROGRESS, Code.JOINING), ("Disk alarm", Code.NOT_READY)],
)
def test_the_monitor_shows_whether_an_instance_that_is_not_ready_only_needs_time(reason: str, code: Code) -> None:
    cib = ElementTree.fromstring(f"""<cib><status><node_state uname="n1"><lrm_resource id="db">
        <lrm_rsc_op interval="10000" rc-code="190" exit-reason="{reason}"/>
        </lrm_resource></node_state></status></cib>""")
    readiness = {**READY, "n1": {"db": Readiness("not ready", "No answer")}}
    observed = Observation("n1", crm_mon(), {"db": LATE}, symptoms=list(degraded_monitors(cib)), readiness=readiness)
    assert [(row.node, row.code) for row in build_report([observed]).problems] == [("n1", code)]


def test_a_refused_login_of_the_monitors_is_no_outage() -> None:
    reason = "Monitor login refused: set parameter credentials_file; account root@localhost, error 1045: Access denied"
    monitor = f'<lrm_rsc_op interval="10000" rc-code="190" exit-reason="{reason[:80]}"/>'
    entry = f'<lrm_resource id="db">{monitor}</lrm_resource>'
    states = "".join(f'<node_state uname="{node}">{entry}</node_state>' for node in NODES)
    symptoms = list(degraded_monitors(ElementTree.fromstring(f"<cib><status>{states}</status></cib>")))
    verdicts = {node: {"db": Readiness("unknown", reason)} for node in NODES}
    observed = Observation("n1", crm_mon(), delegated=["db"], symptoms=symptoms, readiness=verdicts)
    found = build_report([observed])
    assert found.verdict == Verdict.UNKNOWN
    assert found.unavailable == ()
    assert {(row.code, row.cause) for row in found.problems} == {(Code.NOT_VERIFIED, reason)}


def slow_monitors(readiness: Readiness) -> Report:
    """Judge an overloaded cluster, in which no live check has finished and every monitor is degraded."""
    symptoms = [Symptom("db", node, "The tool timed out", degraded=True) for node in NODES]
    verdicts = {node: {"db": readiness} for node in NODES}
    return build_report([Observation("n1", crm_mon(), {"db": LATE}, symptoms=symptoms, readiness=verdicts)])


def test_a_degraded_monitor_is_no_outage_while_the_sentinel_finds_the_instance_ready() -> None:
    found = slow_monitors(Readiness("ready"))
    assert found.verdict == Verdict.WARNING
    assert found.unavailable == ()
    assert found.summary == "WARNING: n1, n2, n3: db is ready for clients. The tool timed out"
    assert "UNUSABLE" not in found.as_text(details=True)
    assert slow_monitors(Readiness("unknown", "No account")).unavailable == ("db",)


def test_a_rolling_restart_waits_for_a_peer_that_is_ready_but_degraded(monkeypatch: pytest.MonkeyPatch) -> None:
    pacemaker = Pacemaker(Mock(health=lambda: Mock(failures=())), Mock(), timeout=1e-9)
    monkeypatch.setattr(pacemaker, "report", lambda *_: slow_monitors(Readiness("ready")))
    monkeypatch.setattr(pacemaker, "status", lambda: Mock(instances=(), nodes=()))
    pacemaker.wait_ready("another resource", lambda row: row.resource == "mq")
    with pytest.raises(Failed, match=r"db on n2: .*The tool timed out"):
        pacemaker.wait_ready("the peer", lambda row: (row.resource, row.node) == ("db", "n2"))


def test_one_status_cannot_use_up_a_short_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    pacemaker = Pacemaker(Mock(), Mock(), timeout=900)
    report = Mock(return_value=Mock(problems=()))
    monkeypatch.setattr(pacemaker, "report", report)
    pacemaker.wait_ready("the peers", lambda row: True, 120)
    pacemaker.wait_ready("the cluster", lambda row: True)
    assert [each.args for each in report.call_args_list] == [(60, Evidence.FRESH), (180, Evidence.FRESH)]


def test_a_degraded_monitor_hides_no_evidence_that_clients_fail() -> None:
    monitor = Symptom("db", "n3", "The tool timed out", degraded=True)
    assert problems(seen_from_n1(SYNCED, monitor, Symptom("db", "n3", "failed"))) == [("n3", "failed")]
    blocked = seen_from_n1(replace(SYNCED, peers={"n2": True, "n3": False}), monitor)
    assert problems(blocked) == [("n3", "Its port accepts no connection from n1")]


@pytest.mark.parametrize(
    ("check", "readiness", "verdict", "cause"),
    [
        (LATE, Readiness("ready"), Verdict.OK, ""),
        (LATE, Readiness("not ready", "The disk hangs"), Verdict.WARNING, "The disk hangs"),
        (LATE, None, Verdict.UNKNOWN, LATE.problem),
        (SYNCED, Readiness("not ready", "An older result"), Verdict.OK, ""),
        (replace(SYNCED, brief=True), Readiness("not ready", "A lock"), Verdict.WARNING, "A lock"),
        (SYNCED, Readiness("ready", withdrawn=True), Verdict.WARNING, "still withdrawn"),
        (None, Readiness("ready"), Verdict.OK, ""),
        (None, Readiness("not ready", "A lock", withdrawn=True), Verdict.WARNING, "A lock"),
        (None, Readiness("unknown", "No account"), Verdict.UNKNOWN, "No account"),
        (None, None, Verdict.UNKNOWN, "no sentinel"),
    ],
)
def test_the_sentinel_stands_in_for_a_missing_check(
    check: Check | None, readiness: Readiness | None, verdict: Verdict, cause: str
) -> None:
    verdicts = {**READY, "n3": {"db": readiness} if readiness else {}}
    observations = [Observation("n1", crm_mon(), {"db": SYNCED}, readiness=verdicts)]
    observations += [Observation("n3", crm_mon(), {"db": check})] if check else []
    found = build_report(observations)
    assert found.verdict == verdict
    assert cause in found.rows[-1].cause
    assert (", withdrawn" in found.as_text(details=True)) == bool(readiness and readiness.withdrawn)


def test_a_simulated_failure_shows_the_sentinels_reason() -> None:
    view = crm_mon(("n1", "n2"), failure="Simulated failure")
    observations = [Observation(node, view, {"db": SYNCED}) for node in ("n1", "n2")]
    observations.append(Observation("n3", view, {"db": DEAD}, reported={"db": "The disk hangs"}))
    assert problems(build_report(observations)) == [("n3", "The disk hangs")]


def after_waiting_for_n2(n2: str, role: str = 'role="Stopped">') -> Report:
    """Judge a database on n2 and n3, whose start on n3 has failed for lack of n2. The unrelated node n1 is offline."""
    state = recovery.RecoveryState(FakeHost("n3"), "db", "n3", NODES[1:], "/data")
    view = crm_mon((), offline="n1", failure=state.needs_operator("n2 may have newer data").reason)
    view = view.replace('"n2" online="true"', f'"n2" {n2}').replace('role="Stopped">', role, 1)
    return build_report([Observation("n3", view, {"db": DEAD}, peers={"db": ["n2", "n3"]})])


@pytest.mark.parametrize("role", ['role="Stopped">', 'role="Stopped" pending="Starting"><node name="n3"/>'])
@pytest.mark.parametrize("n2", ['online="true"', 'online="false" pending="true"'])
def test_a_start_without_a_node_is_not_advised_once_it_is_back(n2: str, role: str) -> None:
    found = after_waiting_for_n2(n2, role)
    assert ("n3", "An earlier start failed: n2 may have newer data") in problems(found)
    assert "quorate-recover db --dry-run" in found.as_text()
    assert "quorate-recover" not in (found.as_text() + found.as_json()).replace("quorate-recover db --dry-run", "")


@pytest.mark.parametrize("n2", ['online="false"', 'online="true" standby="true"'])
def test_a_start_without_a_node_is_advised_while_it_is_absent(n2: str) -> None:
    assert ("n3", "n2 may have newer data. Run: quorate-recover db") in problems(after_waiting_for_n2(n2))


def test_a_start_without_a_node_is_not_advised_once_the_cluster_runs() -> None:
    failure = "n1 may have newer data. Run: quorate-recover db"
    for started, is_advised in (((), True), (("n2",), False)):
        view = crm_mon(started, offline="n1", failure=failure)
        text = build_report([Observation("n3", view, {"db": DEAD}, peers={"db": list(NODES)})]).as_text()
        assert (failure in text) == ("bring back n1, which is safest" in text) == is_advised


def next_steps(found: Report) -> list[str]:
    return [line.partition("Next step: ")[2] for line in found.as_text().splitlines() if "Next step: " in line]


def test_a_start_without_a_node_is_advised_only_once() -> None:
    view = crm_mon((), offline="n1", failure="n1 may have newer data. Run: quorate-recover db")
    failure = view.partition("<failures>")[2].partition("</failures>")[0]
    view = view.replace(failure, failure + failure.replace('"n3"', '"n2"'))
    found = build_report([Observation(node, view, {"db": DEAD}, peers={"db": list(NODES)}) for node in ("n2", "n3")])
    assert [row.node for row in found.rows if "bring back n1" in row.next_step] == ["n2", "n3"]
    (step,) = (step for step in next_steps(found) if "bring back n1" in step)
    assert step.endswith("run that command once, as root on n2 or n3")


def test_a_cause_on_several_nodes_shows_one_command_and_has_one_for_each_row() -> None:
    found = report(crm_mon(("n1",)))
    commands = [f"crm_resource --why --resource db --node {node}" for node in ("n2", "n3")]
    assert [row.next_step.partition("run: ")[2] for row in found.problems] == commands
    assert [step.partition("run: ")[2] for step in next_steps(found)] == commands[:1]
    assert len(next_steps(report(crm_mon(), n2=DEAD, n3=DEAD))) == 1


@pytest.mark.parametrize(
    ("mode", "command"), [("true", "crm maintenance off"), ("false", "crm resource manage db-clone")]
)
def test_the_command_that_ends_a_maintenance_is_complete(mode: str, command: str) -> None:
    view = crm_mon().replace('id="db"', 'id="db" managed="false"')
    view = view.replace("</summary>", f'<cluster_options maintenance-mode="{mode}"/></summary>')
    assert next_steps(report(view)) == [f"end the maintenance with: {command}"]


def test_disabled_fencing_is_a_warning_unless_there_is_no_device() -> None:
    view = crm_mon().replace("</summary>", '<cluster_options stonith-enabled="false"/></summary>')
    assert report(view).verdict is Verdict.OK
    device = '<resource id="power" resource_agent="stonith:fence_ipmilan" role="Started"><node name="n1"/></resource>'
    found = report(view.replace("</resources>", f"{device}</resources>"))
    assert found.verdict == Verdict.WARNING
    assert next_steps(found) == ["crm_attribute --name stonith-enabled --update true"]


def test_a_capacity_warning_is_no_problem_that_a_change_waits_for() -> None:
    warning = CapacityWarning(Kind.DISK, "/data", "Nearly full")
    report = build_report([Observation(node, crm_mon(), {"db": SYNCED}, shortages=[warning] * 2) for node in NODES])
    assert report.summary == "WARNING: n1, n2, n3: Nearly full"
    assert report.as_text().count(warning.next_step) == 1
    assert report.health is Verdict.OK
    assert report.problems == []
    outage = build_report([Observation(node, crm_mon(), {"db": DEAD}, shortages=[warning]) for node in NODES])
    assert outage.verdict is Verdict.CRITICAL
    assert DEAD.problem in outage.summary
