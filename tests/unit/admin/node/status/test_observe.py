"""What a node finds out about itself, and that nothing which hangs can hold it up."""

from __future__ import annotations

import json
import os
import signal
import time
from collections.abc import Iterator
from dataclasses import replace
from unittest.mock import Mock

import pytest

from quorate.admin.node.status import observe
from quorate.admin.node.status.forked import run_forked
from quorate.admin.node.status.observation import Backend, Evidence, Observation, Readiness, Records
from quorate.admin.node.status.report import build_report
from quorate.agents.capacity import DAY, LAST_BACKUP, Kind
from quorate.agents.common.clustered import Diverged
from quorate.agents.galera.agent import Galera
from quorate.agents.openstack.keystone import KeystoneApi
from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.lib.cluster.status_codes import Code
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import PID_FILE, RUN_DIR
from quorate.lib.ocf.readiness import Unverified
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from quorate.lib.system.process import PidRecord
from tests.support.expiring_certificates import certificate
from tests.support.fake_host import FakeCluster, FakeHost
from tests.support.status_observations import crm_mon

# pytest may have threads, but the children use none of their locks.
pytestmark = pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")

CIB = """<cib><configuration><nodes><node uname="n1"/></nodes><resources>
<clone id="db-clone"><primitive id="db" class="ocf" provider="quorate" type="galera"/></clone>
<primitive id="proxy" class="systemd" type="haproxy"/>
<clone id="dns-clone"><primitive id="dns" class="ocf" provider="quorate" type="dns-alias"><instance_attributes>
  <nvpair name="name" value="db.example"/><nvpair name="zone" value="example"/><nvpair name="server" value="192.0.2.9"/>
  <nvpair name="addresses" value="n1=192.0.2.1 n2=192.0.2.2"/></instance_attributes></primitive></clone>
</resources><constraints><rsc_colocation rsc="dns-clone" with-rsc="db-clone"/></constraints></configuration></cib>"""


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> FakeHost:
    cluster = FakeCluster(("n1", "n2"))
    FakeHost("n2", cluster).attributes.set("quorate-db", "non-primary:u")
    host = FakeHost("n1", cluster)
    for program, output in {"cibadmin": CIB, "crm_node": "n1", "crm_mon": "<r/>"}.items():
        host.commands[program] = Result(0, output, "")
    server = host.add("mariadbd")
    host.files.make_dir(RUN_DIR, 0o700)
    host.files.write(PID_FILE.path("db"), PidRecord(server.pid, server.start).encode())
    monkeypatch.setattr(Galera, "inspect", lambda _: "Synced")
    monkeypatch.setattr(Galera, "inspect_briefly", lambda _: "Brief")
    return host


def observed(host: FakeHost, seconds: float = 60, evidence: Evidence = Evidence.FULL) -> Observation:
    return Observation.decode("host", observe.observe(host, Deadline(host.clock, seconds), evidence).encode(), "")


def test_a_job_that_hangs_or_fails_keeps_its_earlier_result(capfd: pytest.CaptureFixture[str]) -> None:
    def hang() -> Iterator[str]:
        os.write(1, b"This must not reach ssh")
        yield from ("first", "second")
        signal.pause()

    def fail() -> Iterator[str]:
        yield "before"
        raise RuntimeError

    assert run_forked({"hang": hang, "fail": fail, "none": tuple}, 3) == {"hang": "second", "fail": "before"}
    assert capfd.readouterr() == ("", "")


def test_a_node_reports_its_services_proxy_records_and_sentinel(
    host: FakeHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    statistics = "# pxname,svname,status,weight,scur,check_status\n"
    statistics += "galera,n1,UP,1,0,L7OK\ngalera,n2,DOWN,1,0,* L4CON\ngalera,n3,UP,0,0,L7OK\n\n"
    host.serve("/run/haproxy/admin.sock", statistics.encode())
    sentinel = {
        "readiness": {"n2": {"db": {"agent": "galera", "state": "not ready", "reason": "A lock", "withdrawn": True}}},
        "reports": [{"instance": "db", "reason": each, "outcome": each} for each in ("reported", "pending")],
    }
    host.serve(f"{RUN_DIR}/sentinel.sock", json.dumps(sentinel).encode() + b"\n")
    monkeypatch.setattr(observe, "address_records", lambda *_: {"192.0.2.1": 5, "192.0.2.7": 5})
    found = observed(host)
    assert found.error == ""
    assert found.crm_mon == "<r/>"
    assert found.checks["db"].replication == "Synced"
    assert found.checks["proxy"].backends == [
        Backend("galera", "galera", "n1"),
        Backend("galera", "galera", "n2", "DOWN (L4CON)"),
        Backend("galera", "galera", "n3", "weight 0", is_withdrawn=True),
    ]
    assert found.aliases == {"dns": Records("db.example", ["db"], ["192.0.2.7", "n1"], ["n2"])}
    assert found.readiness == {"n2": {"db": Readiness("not ready", "A lock", True)}}
    assert found.reported == {"db": "reported"}
    assert [each.node for each in found.symptoms] == ["n2"]


def test_what_does_not_answer_is_an_error_of_its_own(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise OcfError(ERR_GENERIC, "attrd is down")

    monkeypatch.setattr(type(host.attributes), "all", refuse)
    found = observed(host)
    assert "attrd is down" in found.error
    assert list(found.checks) == ["db"]
    assert found.readiness == {}
    assert found.aliases["dns"].error.startswith("Cannot read the records of db.example")


def test_a_hung_proxy_with_another_agent_is_noticed(host: FakeHost) -> None:
    host.serve("/run/haproxy/admin.sock")
    assert observed(host).checks["proxy"].answers is False


@pytest.mark.parametrize("reason", ["", "the cluster is in maintenance mode"])
def test_nothing_is_written_while_unmanaged(host: FakeHost, reason: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def inspect(agent: Galera) -> str:
        if not agent.may_change("write"):
            raise Unverified("unmanaged")
        return "Synced"

    monkeypatch.setattr(Galera, "inspect", inspect)
    monkeypatch.setattr(type(host.attributes), "unmanaged_reason", lambda *_: reason)
    assert observed(host).checks["db"].unverified == bool(reason)


@pytest.mark.parametrize(("waited", "late"), [(5, False), (60, True)])
def test_only_the_agents_own_timeout_is_a_verdict(
    host: FakeHost, waited: float, late: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    def inspect(_: Galera) -> str:
        host.clock.sleep(waited)
        raise HealthCheckError("No answer", timed_out=True)

    monkeypatch.setattr(Galera, "inspect", inspect)
    check = observed(host).checks["db"]
    assert check.late == late
    assert check.answers == (None if late else False)


def test_a_check_that_never_returns_is_late(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Galera, "inspect", lambda _: signal.pause())
    found = observed(host, 3)
    assert found.checks["db"].late is True
    assert found.crm_mon == "<r/>"


def test_jobs_take_turns_if_there_is_time() -> None:
    def job() -> Iterator[tuple[float, float]]:
        began = time.monotonic()
        time.sleep(0.2)
        yield began, time.monotonic()

    first, second, third = sorted(run_forked(dict.fromkeys("abc", job), 120, spread=90).values())
    assert third[0] >= min(first[1], second[1])


def test_hung_jobs_do_not_take_the_turn_of_another() -> None:
    def hang() -> Iterator[str]:
        signal.pause()
        yield "woken"

    assert run_forked({"a": hang, "b": hang, "c": lambda: iter(["done"])}, 3, spread=0.3) == {"c": "done"}


def test_a_node_reports_the_peers_of_its_database(host: FakeHost) -> None:
    peers = '<instance_attributes><nvpair name="peers" value="n1=192.0.2.1 n2=192.0.2.2"/></instance_attributes>'
    host.commands["cibadmin"] = Result(0, CIB.replace('"galera"/>', f'"galera">{peers}</primitive>'), "")
    assert observed(host).peers == {"db": ["n1", "n2"]}


def serve_verdict(host: FakeHost, **verdict: object) -> None:
    document = {"node": "n1", "readiness": {"n1": {"db": verdict}}}
    host.serve(f"{RUN_DIR}/sentinel.sock", json.dumps(document).encode() + b"\n")


@pytest.mark.parametrize(
    ("evidence", "state", "age", "brief"),
    [
        (Evidence.RECENT, "ready", 9.0, True),
        (Evidence.RECENT, "not ready", None, False),
        (Evidence.RECENT, "unknown", None, False),
        (Evidence.FRESH, "ready", 2.0, True),
        (Evidence.FRESH, "ready", 9.0, False),
        (Evidence.FRESH, "ready", None, False),
        (Evidence.FULL, "ready", 0.0, False),
    ],
)
def test_the_full_check_runs_only_without_other_evidence(
    host: FakeHost, evidence: Evidence, state: str, age: float | None, brief: bool
) -> None:
    serve_verdict(host, state=state, age=age)
    check = observed(host, evidence=evidence).checks["db"]
    assert check.brief == brief
    assert check.replication == ("Brief" if brief else "Synced")


def test_a_degraded_monitor_gets_the_full_check(host: FakeHost) -> None:
    history = '<lrm_resource id="db"><lrm_rsc_op interval="60000" rc-code="190"/></lrm_resource>'
    cib = CIB.replace("</cib>", f'<status><node_state uname="n1">{history}</node_state></status></cib>')
    host.commands["cibadmin"] = Result(0, cib, "")
    serve_verdict(host, state="ready", age=0.5)
    assert observed(host, evidence=Evidence.RECENT).checks["db"].replication == "Synced"


def test_the_full_check_explains_a_failed_brief_one(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Galera, "inspect_briefly", Mock(side_effect=HealthCheckError("Not serving")))
    monkeypatch.setattr(Galera, "inspect", Mock(side_effect=Diverged(ERR_GENERIC, "Replication is off")))
    serve_verdict(host, state="ready", age=0.5)
    assert observed(host, evidence=Evidence.RECENT).checks["db"].diverged


def test_a_late_cib_keeps_what_pacemaker_and_the_sentinel_know(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(observe, "Node", Mock(side_effect=TimeoutError("timed out")))
    serve_verdict(host, state="ready", age=0.5)
    result = observed(host, evidence=Evidence.RECENT)
    assert result.node == "n1"
    assert result.late is True
    assert result.crm_mon == "<r/>"
    assert result.readiness["n1"]["db"].age == 0.5


def test_a_node_passes_on_the_findings_that_it_understands(host: FakeHost) -> None:
    findings = [{"node": "n2", "step": "stop"}, {"node": "n1", "step": "from a later version"}]
    host.serve(f"{RUN_DIR}/sentinel.sock", json.dumps({"majority": {"findings": findings}}).encode() + b"\n")
    majority = observed(host).majority
    assert majority is not None
    assert [finding.node for finding in majority.findings] == ["n2"]


def test_a_node_reports_what_will_run_out(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(type(host.files), "executable", lambda *_: True)
    host.clock.sleep(time.time() - host.clock.time())
    pair = f'<nvpair name="{LAST_BACKUP}" value="{time.time() - DAY:.0f}"/>'
    properties = f"<crm_config><cluster_property_set>{pair}</cluster_property_set></crm_config>"
    host.commands["cibadmin"] = Result(0, CIB.replace("<nodes>", f"{properties}<nodes>"), "")
    host.commands["my_print_defaults"] = Result(0, "--tcert=/etc/sst.crt\n--tca=/etc/missing.pem\n", "")
    host.files.put("/etc/sst.crt", certificate(31).decode())
    assert observed(host).shortages == []
    host.clock.sleep(2 * DAY)
    host.files.free_bytes = 10**8
    found = observed(host)
    subjects = {warning.kind: warning.subject for warning in found.shortages}
    assert subjects == {Kind.BACKUP: "", Kind.CERTIFICATE: "/etc/sst.crt", Kind.DISK: "/var/lib/mysql"}
    assert found.unmeasured == ["certificate of db: /etc/missing.pem has no readable certificate"]
    assert found.checks["db"].problem == ""


def test_a_node_does_not_wait_for_its_checks_while_a_peer_hangs(
    host: FakeHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Galera, "inspect", lambda _: signal.pause())
    monkeypatch.setattr(observe, "HURRIED_SHARE", 0.0001)
    document = {"node": "n1", "majority": {"findings": [{"node": "n2"}]}}
    host.serve(f"{RUN_DIR}/sentinel.sock", json.dumps(document).encode() + b"\n")
    began = time.monotonic()
    assert observed(host, 600, Evidence.RECENT).checks["db"].late
    assert time.monotonic() - began < 60


def test_a_node_names_the_resource_of_an_address_that_has_a_stand_in(host: FakeHost) -> None:
    address = """<primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2">
        <instance_attributes><nvpair name="ip" value="2001:DB8:0::1"/></instance_attributes></primitive>"""
    host.commands["cibadmin"] = Result(0, CIB.replace("</resources>", f"{address}</resources>"), "")
    document = {"majority": {"stand_ins": {"2001:db8::1": "n2"}}}
    host.serve(f"{RUN_DIR}/sentinel.sock", json.dumps(document).encode() + b"\n")
    assert observed(host).stand_ins == {"vip": "n2"}


def beside_sentinel(host: FakeHost, agent: str, state: str, *, managed: bool = True) -> None:
    """Make the resource db a started instance of *agent*, for which the sentinel reports *state*."""
    view = crm_mon().replace(":galera", f":{agent}").replace(" role=", f' managed="{str(managed).lower()}" role=')
    host.commands["crm_mon"] = Result(0, view, "")
    host.commands["cibadmin"] = Result(0, CIB.replace('"galera"', f'"{agent}"'), "")
    serve_verdict(host, state=state, reason="The sentinel's reason")


@pytest.mark.parametrize("agent", [KeystoneApi, RabbitMQ])
@pytest.mark.parametrize(("state", "code"), [("ready", None), ("not ready", Code.NOT_READY)])
def test_the_sentinels_verdict_replaces_an_expensive_check(
    host: FakeHost, agent: type[Daemon], state: str, code: Code | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    for method in ("inspect", "inspect_briefly"):
        monkeypatch.setattr(agent, method, lambda _: "Checked live")
    beside_sentinel(host, agent.name, state)
    found = observed(host, evidence=Evidence.RECENT)
    assert found.delegated == ["db"]
    report = build_report([replace(found, symptoms=[])])
    row = next(row for row in report.rows if (row.resource, row.node) == ("db", "n1"))
    assert (row.code, row.cause) == (code, "The sentinel's reason" if code else "")
    assert report.checked == ("n1",)


def test_an_api_without_a_verdict_is_not_ok(host: FakeHost) -> None:
    beside_sentinel(host, "keystone", "unknown")
    report = build_report([replace(observed(host, evidence=Evidence.RECENT), symptoms=[])])
    assert [row.code for row in report.problems if row.resource == "db"] == [Code.NOT_VERIFIED]


def test_a_missing_process_outranks_the_sentinels_verdict(host: FakeHost) -> None:
    beside_sentinel(host, "keystone", "ready")
    host.files.remove(PID_FILE.path("db"))
    assert observed(host, evidence=Evidence.RECENT).checks["db"].running is False


def test_different_keys_outrank_the_sentinels_verdict(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(KeystoneApi, "check_consistency", Mock(side_effect=OcfError(ERR_GENERIC, "The keys differ")))
    beside_sentinel(host, "keystone", "ready")
    assert observed(host, evidence=Evidence.RECENT).checks["db"].problem == "The keys differ"


@pytest.mark.parametrize("error", [None, OcfError(ERR_GENERIC, "See probe_path")])
def test_one_request_can_confirm_but_not_refute_the_degraded_monitor_of_an_api(
    host: FakeHost, error: OcfError | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(KeystoneApi, "inspect_briefly", Mock(side_effect=error, return_value=""))
    beside_sentinel(host, "keystone", "ready")
    history = '<lrm_resource id="db"><lrm_rsc_op interval="60000" rc-code="190"/></lrm_resource>'
    status = f'<status><node_state uname="n1">{history}</node_state></status></cib>'
    host.commands["cibadmin"] = Result(0, CIB.replace('"galera"', '"keystone"').replace("</cib>", status), "")
    report = build_report([observed(host, evidence=Evidence.RECENT)])
    codes = [row.code for row in report.problems if "db" in (row.resource, row.concerns)]
    assert codes == [Code.NOT_READY if error else Code.DEGRADED]


def test_an_unmanaged_instance_gets_a_live_check(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(KeystoneApi, "inspect", lambda _: "Checked live")
    beside_sentinel(host, "keystone", "unknown", managed=False)
    assert observed(host, evidence=Evidence.RECENT).checks["db"].replication == "Checked live"


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can raise a priority")
def test_no_check_runs_at_a_raised_priority(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Galera, "inspect", lambda _: str(os.nice(0)))
    before = os.nice(0)
    os.setpriority(os.PRIO_PROCESS, 0, -10)
    try:
        assert observed(host, evidence=Evidence.RECENT).checks["db"].replication == "0"
    finally:
        os.setpriority(os.PRIO_PROCESS, 0, before)


def test_a_hung_check_leaves_its_instance_to_the_sentinel(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Galera, "inspect_briefly", lambda _: signal.pause())
    monkeypatch.setattr(observe, "QUICK_SHARE", 0.001)
    beside_sentinel(host, "galera", "ready")
    began = time.monotonic()
    assert observed(host, 600, Evidence.RECENT).delegated == ["db"]
    assert time.monotonic() - began < 60
