"""The audits, evaluated on shortened output recorded from a real lab."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import docker
import pytest

from quorate.lab import paths
from quorate.lab.audits import galera, machine, pacemaker, rabbitmq, runner
from quorate.lab.audits.evidence import TIMED_OUT, Assessment, Audit, AuditEvidence, Query, QueryResponse
from quorate.lab.cluster.power import OFF, RUNNING
from quorate.lab.docker.lab import Lab
from quorate.lab.layout import read_topology
from quorate.lab.services import service
from quorate.lib.cluster.crm_mon import parse
from tests.support.lab.fake_cluster import fake_cluster

NODES = ("n1", "n2", "n3")
SERVICES = frozenset({"galera", "rabbitmq", "keystone", "nova-api", "dashboard"})
POWER = dict.fromkeys(NODES, RUNNING)


def evidence(query: Query, *responses: QueryResponse, **more: Any) -> AuditEvidence:
    return AuditEvidence(NODES, SERVICES, POWER, {query.name: responses}, **more)


def everywhere(query: Query, text: str) -> AuditEvidence:
    return evidence(query, *(QueryResponse(node, out=text) for node in NODES))


# -- responses and assessments ----------------------------------------------------------------------------------------


def test_problems_take_precedence_over_unknowns() -> None:
    assert Assessment("fine").value == "valid"
    assert Assessment("fine", unknowns=("n1: off",)).value == "unknown"
    both = Assessment("fine", ("broken", "broken"), ("n1: off",))
    assert both.value == "invalid"
    assert both.detail == "broken; n1: off"


def test_error_summary_prefers_the_error_line_to_the_usage_text() -> None:
    output = "Error: this command requires the 'rabbit' app to be running\n\nUsage\nrabbitmqctl [--node <node>]\n"
    assert QueryResponse("n1", 64, err=output).error_summary.startswith("Error: this command requires")
    assert QueryResponse("n1", TIMED_OUT, err="not done within 18 s").error_summary == "not done within 18 s"
    assert QueryResponse("n1", 1).error_summary == "(no output) (exit code 1)"


def test_crashing_audit_is_unknown() -> None:
    def crash(_: AuditEvidence) -> Assessment:
        raise ZeroDivisionError("by zero")

    (found,) = runner.run_audits(fake_cluster(), [Audit("broken", crash)], frozenset(), timeout=0)
    assert found.value == "unknown"
    assert found.detail == "the audit crashed: ZeroDivisionError: by zero"


@pytest.mark.parametrize(("timeout", "rounds"), [(10.0, 4), (2.0, 2), (0.0, 1)])
def test_slow_first_round_does_not_use_up_the_time_for_retries(
    monkeypatch: pytest.MonkeyPatch, timeout: float, rounds: int
) -> None:
    now = [0.0]
    calls = []

    def gather(*_: object) -> AuditEvidence:
        now[0] += 2 if calls else 20
        return AuditEvidence(NODES)

    def changing(_: AuditEvidence) -> Assessment:
        calls.append(now[0])
        return Assessment("at rest", unknowns=("it is being changed",) if len(calls) < 4 else ())

    monkeypatch.setattr(runner, "gather", gather)
    monkeypatch.setattr(runner.time, "monotonic", lambda: now[0])
    monkeypatch.setattr(runner.time, "sleep", lambda _: None)
    (finding,) = runner.run_audits(fake_cluster(), [Audit("changes", changing)], frozenset(), timeout)
    assert len(calls) == rounds
    assert finding.value == ("valid" if rounds == 4 else "unknown")


@pytest.mark.parametrize("audit", runner.AUDITS, ids=lambda audit: audit.name)
def test_no_audit_is_valid_without_responses(audit: Audit) -> None:
    unreachable = {
        query.name: tuple(QueryResponse(node, error="unreachable, the node is off") for node in NODES)
        for query in audit.queries
    }
    off = dict.fromkeys(NODES, OFF)
    assert audit.evaluate(AuditEvidence(NODES, SERVICES, off, unreachable)).value != "valid"


def test_all_audits_are_unknown_without_docker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/nobody.sock")
    client = docker.DockerClient(f"unix://{tmp_path}/nobody.sock", version="1.41")
    lab = Lab("gone", read_topology(paths.DEFAULT_TOPOLOGY), client)
    found = list(runner.audit(lab, cib()))
    assert [audit.name for audit in found] == [*(audit.name for audit in runner.AUDITS), "configuration"]
    assert {audit.value for audit in found} == {"unknown"}


def test_audit_names_are_unique() -> None:
    assert len({audit.name for audit in runner.AUDITS}) == len(runner.AUDITS)


# -- Pacemaker --------------------------------------------------------------------------------------------------------

NODE = (
    '<node name="{}" id="{}" online="true" standby="{}" standby_onfail="false" maintenance="false" pending="false"'
    ' unclean="false" health="green" shutdown="false" expected_up="true" is_dc="false" type="member"/>'
)
RESOURCE = (
    '<resource id="{}" resource_agent="{}" role="{}" active="true" orphaned="false" blocked="false" managed="{}"'
    ' failed="false" failure_ignored="false" nodes_running_on="1"{}><node name="{}" id="1" cached="true"/></resource>'
)
HISTORY = (
    '<node name="n3"><resource_history id="dashboard" orphan="false" migration-threshold="{}" fail-count="{}"'
    ' last-failure="Sun Nov 22 16:01:54 2026"/></node>'
)


def crm_mon(
    *,
    agent: str = "ocf:quorate:galera",
    roles: tuple[str, ...] = ("Started", "Started", "Started"),
    power: tuple[str, ...] = ("n1",),
    maintenance: str = "false",
    standby: str = "false",
    managed: str = "true",
    target: str = "",
    history: str = "",
    fencing: str = "",
    extra: str = "",
    dc: str = "n2",
) -> str:
    nodes = "".join(NODE.format(name, number, standby) for number, name in enumerate(NODES, 1))
    instances = "".join(
        RESOURCE.format("galera", agent, role, managed, target, node) for node, role in zip(NODES, roles, strict=False)
    )
    switch = "".join(RESOURCE.format("power", "stonith:fence_quorate_lab", "Started", "true", "", n) for n in power)
    return f"""\
<pacemaker-result api-version="2.25" request="crm_mon -1 --inactive --output-as=xml">
  <summary>
    <current_dc present="true" version="" name="{dc}" id="2" with_quorum="true" mixed_version="false"/>
    <cluster_options stonith-enabled="true" no-quorum-policy="stop" maintenance-mode="{maintenance}"
      stop-all-resources="false"/>
  </summary>
  <nodes>{nodes}</nodes>
  <resources>{switch}<clone id="galera-clone" multi_state="false" unique="false">{instances}{extra}</clone></resources>
  <node_history>{history}</node_history>
  <fence_history>{fencing}</fence_history>
  <failures>
    <failure op_key="galera_monitor_10000" node="n2" exitstatus="not running" exitreason="" exitcode="7"/>
  </failures>
</pacemaker-result>"""


CIB = """\
<cib validate-with="pacemaker-3.7" epoch="7" num_updates="75" admin_epoch="0">
  <configuration>
    <crm_config><cluster_property_set id="cib-bootstrap-options">
      <nvpair id="cib-bootstrap-options-stonith-enabled" name="stonith-enabled" value="true"/>
    </cluster_property_set></crm_config>
    <nodes><node id="1" uname="n1"/><node id="2" uname="n2"/><node id="3" uname="n3"/></nodes>
    <resources>
      <primitive id="power" class="stonith" type="fence_quorate_lab"/>
      <clone id="galera-clone"><meta_attributes id="galera-clone-meta_attributes">{meta}</meta_attributes>
        <primitive id="galera" class="ocf" provider="quorate" type="galera"/></clone>
    </resources>
    <constraints>{constraints}</constraints>
  </configuration>
  <status/>
</cib>"""
PROMOTABLE = (
    '<nvpair id="a" name="promotable" value="true"/><nvpair id="b" name="promoted-max" value="{}"/>'
    '<nvpair id="c" name="clone-max" value="3"/>'
)


def cib(meta: str = "", constraints: str = "") -> str:
    return CIB.format(meta=meta, constraints=constraints)


def cluster_evidence(mon: str = "", config: str = "") -> AuditEvidence:
    found = everywhere(pacemaker.CRM_MON, mon or crm_mon())
    responses = tuple(QueryResponse(node, out=config or cib()) for node in NODES)
    return AuditEvidence(NODES, SERVICES, POWER, {**found.responses, pacemaker.CIB.name: responses})


def test_a_healthy_cluster_is_valid() -> None:
    for evaluate in (
        pacemaker.membership,
        pacemaker.resources,
        pacemaker.maintenance,
        pacemaker.constraints,
        pacemaker.cib_consistency,
    ):
        assert evaluate(cluster_evidence()).value == "valid", evaluate.__name__
    past = pacemaker.failures(cluster_evidence())
    assert past.value == "valid"
    assert "galera_monitor_10000 on n2: not running" in past.detail


@pytest.mark.parametrize(
    ("mon", "config", "message"),
    [
        (crm_mon(roles=("Started", "Started", "Stopped")), cib(), "galera-clone is not Started on n3"),
        (crm_mon(roles=("Started", "Started", "Stopping")), cib(), "galera-clone is not Started on n3"),
        (crm_mon(power=("n1", "n3")), cib(), "power is active on n1, n3 at once"),
        (
            crm_mon(extra=RESOURCE.format("galera", "ocf:quorate:galera", "Started", "true", "", "n3")),
            cib(),
            "galera is active 2 times on n3",
        ),
        (
            crm_mon(agent="ocf:heartbeat:galera", roles=("Promoted", "Promoted", "Unpromoted")),
            cib(PROMOTABLE.format(3)),
            "galera-clone is Promoted on 2 of 3 nodes",
        ),
        (
            crm_mon(agent="ocf:heartbeat:galera", roles=("Promoted", "Promoted", "Unpromoted")),
            cib(PROMOTABLE.format(1)),
            "galera-clone is promoted on n1, n2: more than 1",
        ),
    ],
)
def test_misplaced_resources_are_invalid(mon: str, config: str, message: str) -> None:
    assessment = pacemaker.resources(cluster_evidence(mon, config))
    assert assessment.value == "invalid"
    assert message in assessment.detail


def test_heartbeat_galera_is_valid_when_all_instances_are_promoted() -> None:
    mon = crm_mon(agent="ocf:heartbeat:galera", roles=("Promoted", "Promoted", "Promoted"))
    assert pacemaker.resources(cluster_evidence(mon, cib(PROMOTABLE.format(3)))).value == "valid"


def test_instance_on_a_powered_off_node_is_reported() -> None:
    found = pacemaker.misplaced(parse(crm_mon()), {"galera-clone": 0}, NODES, ("n1", "n2"))
    assert found == ["galera is shown active on n3, which is powered off"]


def test_two_dcs_are_invalid() -> None:
    responses = (
        QueryResponse("n1", out=crm_mon(dc="n1")),
        QueryResponse("n2", out=crm_mon()),
        QueryResponse("n3", out=crm_mon()),
    )
    assessment = pacemaker.membership(evidence(pacemaker.CRM_MON, *responses))
    assert assessment.value == "invalid"
    assert assessment.detail == "more than one DC: n1, n2"


def test_other_nodes_are_audited_when_one_is_powered_off() -> None:
    responses = (QueryResponse("n1", error="unreachable, the node is off"), QueryResponse("n2", out=crm_mon()))
    assessment = pacemaker.membership(evidence(pacemaker.CRM_MON, *responses))
    assert assessment.value == "unknown"
    assert assessment.detail == "n1: unreachable, the node is off"
    assert pacemaker.maintenance(evidence(pacemaker.CRM_MON, *responses)).value == "valid"


@pytest.mark.parametrize(
    ("history", "message"),
    [
        (HISTORY.format(5, 4), ""),
        (HISTORY.format(5, 5), "dashboard has failed 5 times on n3: migration-threshold reached"),
        (HISTORY.format(5, "INFINITY"), "dashboard has failed INFINITY times on n3: migration-threshold reached"),
        (HISTORY.format(5, 1000000), "dashboard has failed INFINITY times on n3: migration-threshold reached"),
    ],
)
def test_failures_are_invalid_only_at_migration_threshold(history: str, message: str) -> None:
    assessment = pacemaker.failures(cluster_evidence(crm_mon(history=history)))
    assert assessment.value == ("invalid" if message else "valid")
    assert message in assessment.detail


def test_pending_fencing_is_invalid() -> None:
    event = '<fence_event action="reboot" target="n3" client="pacemaker-controld.46" origin="n2" status="{}"/>'
    assert pacemaker.failures(cluster_evidence(crm_mon(fencing=event.format("success")))).value == "valid"
    assert (
        pacemaker.failures(cluster_evidence(crm_mon(fencing=event.format("pending")))).detail
        == "fencing (reboot) of n3 is pending"
    )


@pytest.mark.parametrize(
    ("mon", "message"),
    [
        (crm_mon(maintenance="true"), "the cluster has maintenance-mode set"),
        (crm_mon(standby="true"), "n1 is in standby"),
        (crm_mon(managed="false"), "galera is not managed"),
        (crm_mon(target=' target_role="Stopped"'), "galera has target-role=Stopped"),
    ],
)
def test_unmanaged_or_disabled_resources_are_invalid(mon: str, message: str) -> None:
    assessment = pacemaker.maintenance(cluster_evidence(mon))
    assert assessment.value == "invalid"
    assert message in assessment.detail


BAN = '<rsc_location id="cli-ban-power-on-n3" rsc="power" role="Started" node="n3" score="-INFINITY"/>'


def test_only_move_and_ban_constraints_count_as_leftovers() -> None:
    order = '<rsc_order id="haproxy-then-keystone" first="haproxy-clone" then="keystone-clone" kind="Optional"/>'
    assert pacemaker.cli_constraints(cib(constraints=order)) == []
    assert pacemaker.cli_constraints(cib(constraints=order + BAN)) == ["cli-ban-power-on-n3"]


def test_configuration_changes_are_listed() -> None:
    assert pacemaker.changes(cib(), cib()) == []
    assert pacemaker.changes(cib(), cib(constraints=BAN)) == ["rsc_location cli-ban-power-on-n3 was added"]
    assert pacemaker.changes(cib(constraints=BAN), cib()) == ["rsc_location cli-ban-power-on-n3 was removed"]
    fencing_off = cib().replace('"stonith-enabled" value="true"', '"stonith-enabled" value="false"')
    (change,) = pacemaker.changes(cib(), fencing_off)
    assert change.startswith("nvpair cib-bootstrap-options-stonith-enabled was")


def test_side_effects_of_a_cleanup_are_not_configuration_changes() -> None:
    left = '<nodes><node id="1" uname="n1"><instance_attributes id="nodes-1"/></node><node id="2"'
    stamp = '<nvpair id="cib-bootstrap-options-last-lrm-refresh" name="last-lrm-refresh" value="1795363407"/>'
    after = cib().replace('<nodes><node id="1" uname="n1"/><node id="2"', left)
    after = after.replace("</cluster_property_set>", f"{stamp}</cluster_property_set>")
    assert pacemaker.changes(cib(), after) == []


def copies(*texts: str, earlier: AuditEvidence | None = None) -> AuditEvidence:
    responses = (QueryResponse(node, out=text) for node, text in zip(NODES, texts, strict=True))
    return evidence(pacemaker.CIB, *responses, earlier=earlier)


def version(epoch: int, updates: int) -> str:
    return cib().replace('epoch="7" num_updates="75"', f'epoch="{epoch}" num_updates="{updates}"')


def test_persistently_outdated_cib_is_invalid() -> None:
    first = copies(version(7, 75), version(7, 75), version(6, 90))
    assert pacemaker.cib_consistency(first).value == "unknown"
    again = pacemaker.cib_consistency(copies(version(7, 80), version(7, 80), version(6, 90), earlier=first))
    assert again.value == "invalid"
    assert again.detail == "CIB versions did not converge: n1 has 0.7.80, n2 has 0.7.80, n3 has 0.6.90"


def test_lower_num_updates_on_the_dc_is_valid() -> None:
    """Observed after three partitions merged: n1 became DC, and n2 and n3 rejected its CIB until the next change."""
    first = copies(version(7, 20), version(7, 75), version(7, 75))
    assert pacemaker.cib_consistency(first).value == "unknown"
    again = pacemaker.cib_consistency(copies(version(7, 22), version(7, 75), version(7, 75), earlier=first))
    assert again.value == "valid"
    assert again.detail == (
        "the same configuration on 3 nodes, but num_updates differs (n1 has 0.7.22, n2 has 0.7.75, n3 has 0.7.75)"
    )


def test_different_configuration_is_invalid_regardless_of_num_updates() -> None:
    first = copies(version(7, 20), version(7, 75), version(7, 75))
    other = version(7, 80).replace('value="true"', 'value="false"')
    for earlier in (None, first):
        assessment = pacemaker.cib_consistency(
            copies(version(7, 80), version(7, 85), other.replace("80", "90"), earlier=earlier)
        )
        assert assessment.value == "invalid"
        assert (
            assessment.detail
            == "CIB configurations differ at the same epoch: n1 has 0.7.80, n2 has 0.7.85, n3 has 0.7.90"
        )


def test_outdated_admin_epoch_is_invalid() -> None:
    new = version(7, 75).replace('admin_epoch="0"', 'admin_epoch="1"')
    old = version(9, 75)
    first = copies(new, new, old)
    assert pacemaker.cib_consistency(copies(new, new, old, earlier=first)).value == "invalid"


def test_changing_cib_is_valid_if_every_node_catches_up() -> None:
    first = copies(version(7, 75), version(7, 75), version(7, 70))
    assert (
        pacemaker.cib_consistency(copies(version(8, 1), version(8, 2), version(7, 76), earlier=first)).value == "valid"
    )


def test_different_cibs_with_the_same_version_are_invalid() -> None:
    assessment = pacemaker.cib_consistency(copies(cib(), cib(), cib(constraints=BAN)))
    assert assessment.value == "invalid"
    assert assessment.detail.startswith("CIB configurations differ at the same epoch: n1 has 0.7.75")


def test_first_crm_verify_error_is_reported() -> None:
    output = (
        "(is_op_dup) \terror: Operation power-monitor-b is duplicate of power-monitor-60s\n"
        "crm_verify: Errors found during check: config not valid\n"
    )
    assessment = pacemaker.cib_validity(evidence(pacemaker.VERIFY, QueryResponse("n1", 78, err=output)))
    assert assessment.value == "invalid"
    assert "power-monitor-b is duplicate of power-monitor-60s" in assessment.detail


# -- RabbitMQ --------------------------------------------------------------------------------------------------------

STATUS: dict[str, Any] = json.loads(
    '{"alarms":[],"cluster_name":"rabbit@n1","disk_nodes":["rabbit@n1","rabbit@n2","rabbit@n3"],"maintenance_status":'
    '{"rabbit@n1":"not under maintenance","rabbit@n2":"not under maintenance","rabbit@n3":"not under maintenance"},'
    '"partitions":{},"ram_nodes":[],"running_nodes":["rabbit@n3","rabbit@n2","rabbit@n1"]}'
)
QUEUES: list[dict[str, Any]] = json.loads(
    '[{"name":"mirrored","type":"classic","members":"","online":"","slave_pids":["#PID<12767.1438.0>",'
    '"#PID<12766.517.0>"],"synchronised_slave_pids":["#PID<12766.517.0>","#PID<12767.1438.0>"],"state":"running"},'
    '{"name":"quorum","type":"quorum","members":["rabbit@n1","rabbit@n3","rabbit@n2"],"online":["rabbit@n1",'
    '"rabbit@n3","rabbit@n2"],"slave_pids":"","synchronised_slave_pids":"","state":"running"},'
    '{"name":"reply_1","type":"classic","members":"","online":"","slave_pids":"","synchronised_slave_pids":"",'
    '"state":"running"}]'
)
ALARM = {"node": "rabbit@n3", "resource": "memory", "type": "resource_limit"}


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({}, ""),
        ({"running_nodes": ["rabbit@n1", "rabbit@n2"]}, "the running nodes are n1, n2"),
        ({"disk_nodes": ["rabbit@n1"]}, "the members are n1"),
        ({"disk_nodes": ["rabbit@n1", "rabbit@n2", "rabbit@n3", "rabbit@old"]}, "the members are n1, n2, n3, old"),
        ({"partitions": {"rabbit@n1": ["rabbit@n2"]}}, 'partitions: {"rabbit@n1": ["rabbit@n2"]}'),
        ({"alarms": [ALARM]}, f"alarms: {json.dumps([ALARM])}"),
        ({"maintenance_status": {"rabbit@n2": "marked for maintenance"}}, "rabbit@n2 is marked for maintenance"),
    ],
)
def test_rabbitmq_cluster_problems_are_reported(change: dict[str, Any], message: str) -> None:
    assessment = rabbitmq.cluster(everywhere(rabbitmq.STATUS, json.dumps({**STATUS, **change})))
    assert assessment.value == ("invalid" if message else "valid")
    assert message in assessment.detail


def test_one_unclustered_broker_is_reported() -> None:
    alone = {**STATUS, "disk_nodes": ["rabbit@n2"], "running_nodes": ["rabbit@n2"]}
    responses = (QueryResponse("n1", out=json.dumps(STATUS)), QueryResponse("n2", out=json.dumps(alone)))
    assert rabbitmq.cluster(evidence(rabbitmq.STATUS, *responses)).detail.startswith("n2 sees: the members are n2")


def test_stopped_broker_is_invalid() -> None:
    output = "Error: this command requires the 'rabbit' app to be running on the target node.\n"
    assessment = rabbitmq.cluster(evidence(rabbitmq.STATUS, QueryResponse("n3", 64, err=output)))
    assert assessment.value == "invalid"
    assert "the 'rabbit' app" in assessment.detail


@pytest.mark.parametrize(("mirrors", "broken", "rc"), [(True, 0, 0), (False, 0, 0), (True, 69, 69)])
def test_queue_query_omits_mirror_columns_if_unsupported(tmp_path: Path, mirrors: bool, broken: int, rc: int) -> None:
    tool = tmp_path / "rabbitmqctl"
    refusal = "" if mirrors else "case $* in *slave_pids*) exit 64;; esac; "
    tool.write_text(f"#!/bin/sh\n{refusal}echo $*; exit {broken}\n")
    tool.chmod(0o755)
    path = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    result = subprocess.run(rabbitmq.QUEUES.argv, env=path, capture_output=True, text=True, check=False)
    assert result.returncode == rc
    assert result.stdout.count("list_queues") == 1
    assert ("synchronised_slave_pids" in result.stdout) is mirrors


@pytest.mark.parametrize(
    ("parameters", "synchronised", "verdict"),
    [
        ({"mirror": "exactly"}, 1, "valid"),
        ({"mirror": "exactly"}, 0, "invalid"),
        ({"mirror": "exactly", "mirror_count": "3"}, 1, "invalid"),
        ({"mirror": "exactly", "mirror_count": "5"}, 2, "valid"),
        ({"mirror_count": "2"}, 1, "invalid"),
    ],
)
def test_a_queue_needs_the_configured_mirrors(parameters: dict[str, str], synchronised: int, verdict: str) -> None:
    pairs = "".join(f'<nvpair name="{name}" value="{value}"/>' for name, value in parameters.items())
    primitive = f'<primitive type="rabbitmq"><instance_attributes>{pairs}</instance_attributes></primitive>'
    cib = f"<configuration><resources><clone>{primitive}</clone></resources></configuration>"
    queue = {**QUEUES[0], "synchronised_slave_pids": QUEUES[0]["slave_pids"][:synchronised]}
    responses = {
        rabbitmq.QUEUES.name: (QueryResponse("n1", out=json.dumps([queue])),),
        pacemaker.CIB.name: (QueryResponse("n1", out=cib),),
    }
    assert rabbitmq.queues(AuditEvidence(NODES, SERVICES, POWER, responses)).value == verdict


def test_fully_replicated_queues_are_valid() -> None:
    assert [message for queue in QUEUES for message in rabbitmq.queue_problems(queue, NODES)] == []
    assert rabbitmq.queues(evidence(rabbitmq.QUEUES, QueryResponse("n1", out=json.dumps(QUEUES)))).value == "valid"
    assert rabbitmq.queues(evidence(rabbitmq.QUEUES, QueryResponse("n1", out="[\n\n]"))).value == "valid"


@pytest.mark.parametrize(
    ("queue", "change", "message"),
    [
        (0, {"synchronised_slave_pids": ["#PID<12766.517.0>"]}, "has 1 synchronised mirrors of 2, not 2"),
        (0, {"slave_pids": [], "synchronised_slave_pids": []}, "has 0 synchronised mirrors of 0, not 2"),
        (1, {"online": ["rabbit@n1", "rabbit@n2"]}, "has members online on n1, n2 only"),
        (1, {"online": [], "state": "minority"}, "is minority"),
        (2, {"state": "down"}, "is down"),
    ],
)
def test_missing_queue_replica_is_reported(queue: int, change: dict[str, Any], message: str) -> None:
    assert message in "; ".join(rabbitmq.queue_problems({**QUEUES[queue], **change}, NODES))


# -- Galera ----------------------------------------------------------------------------------------------------------


def state(
    committed: int = 1845, after: int | None = None, table: str = "2048426882", comment: str = "Synced", size: int = 3
) -> str:
    return (
        f"WSREP_LOCAL_STATE_COMMENT\t{comment}\nWSREP_CLUSTER_SIZE\t{size}\n"
        "WSREP_CLUSTER_STATE_UUID\t7e26d004-e68d-11f1-896f-32e51e23c55d\nWSREP_CLUSTER_STATUS\tPrimary\n"
        f"WSREP_READY\tON\nbefore\t{committed}\nchaos_set.numbers\t{table}\nkeystone.access_rule\t0\n"
        f"after\t{committed if after is None else after}\n"
    )


def galera_evidence(*texts: str, earlier: AuditEvidence | None = None) -> AuditEvidence:
    responses = (QueryResponse(node, out=text) for node, text in zip(NODES, texts, strict=True))
    return evidence(galera.STATE, *responses, earlier=earlier)


def test_equal_nodes_of_one_component_are_valid() -> None:
    same = galera_evidence(state(), state(), state())
    assert galera.component(same).value == "valid"
    assert galera.data(same).detail == "2 identical tables on 3 nodes at seqno 1845"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (state(comment="Donor/Desynced"), "n3: wsrep_local_state_comment is Donor/Desynced"),
        (state(size=2), "n3: wsrep_cluster_size is 2"),
        (state().replace("Primary", "non-Primary"), "n3: wsrep_cluster_status is non-Primary"),
        (state().replace("7e26d004", "11111111"), "the nodes have different cluster state UUIDs"),
    ],
)
def test_galera_node_outside_the_synced_primary_component_is_invalid(text: str, message: str) -> None:
    assessment = galera.component(galera_evidence(state(), state(), text))
    assert assessment.value == "invalid"
    assert assessment.detail == message


def test_unreachable_database_is_invalid() -> None:
    refusal = "ERROR 2002 (HY000): Can't connect to local server through socket '/run/mysqld/mysqld.sock' (2)\n"
    assessment = galera.component(evidence(galera.STATE, QueryResponse("n1", 1, err=refusal)))
    assert assessment.value == "invalid"
    assert "Can't connect" in assessment.detail


def test_checksum_mismatch_is_invalid() -> None:
    assessment = galera.data(galera_evidence(state(), state(), state(table="3036305396")))
    assert assessment.value == "invalid"
    assert assessment.detail == "table chaos_set.numbers differs: n1 2048426882, n2 2048426882, n3 3036305396"


def test_missing_table_is_reported() -> None:
    without = state().replace("chaos_set.numbers\t2048426882\n", "")
    assert "n3 missing" in galera.data(galera_evidence(state(), state(), without)).detail


def test_checksum_mismatch_during_writes_is_unknown() -> None:
    busy = galera_evidence(state(10), state(12), state(14, table="1"))
    assert galera.data(busy).value == "unknown"
    assert galera.data(busy).detail == "cannot compare the tables that are being written to: chaos_set.numbers"


def test_tables_with_heartbeats_may_be_identical_in_different_rounds() -> None:
    def heartbeats(nova: str, cinder: str, earlier: AuditEvidence | None) -> AuditEvidence:
        tables = (f"nova.services\t{a}\ncinder.services\t{b}\n" for a, b in zip(nova, cinder, strict=True))
        return galera_evidence(*(state(10, 12) + text for text in tables), earlier=earlier)

    second = heartbeats("223", "334", heartbeats("111", "112", None))
    assert galera.data(second).detail == "cannot compare the tables that are being written to: cinder.services"
    assert galera.data(heartbeats("445", "555", second)).value == "valid"


@pytest.mark.parametrize("third", [QueryResponse("n3", error="unreachable"), QueryResponse("n3", 1, err="ERROR 2002")])
def test_round_without_one_node_shows_no_table_to_be_identical(third: QueryResponse) -> None:
    earlier = evidence(galera.STATE, QueryResponse("n1", out=state(10)), QueryResponse("n2", out=state(10)), third)
    assert galera.data(galera_evidence(state(15), state(17), state(19, table="1"), earlier=earlier)).value == "unknown"


def test_table_that_was_identical_and_stays_different_is_invalid() -> None:
    first = galera_evidence(state(10), state(10), state(10))
    second = galera_evidence(state(11), state(12), state(13, table="1"), earlier=first)
    assert galera.data(galera_evidence(state(15), state(17), state(19, table="1"), earlier=second)).value == "invalid"


def test_writes_of_the_readiness_checks_are_ignored() -> None:
    states = (state(seqno) + f"quorate_readiness.writes\t{seqno}\n" for seqno in (10, 12, 14))
    assert galera.data(galera_evidence(*states)).detail == "2 identical tables on 3 nodes at seqno 14"


def test_node_that_catches_up_is_valid() -> None:
    earlier = galera_evidence(state(10), state(12), state(14))
    assert galera.data(galera_evidence(state(15), state(17), state(16), earlier=earlier)).value == "valid"


def test_persistent_checksum_mismatch_during_writes_is_invalid() -> None:
    earlier = galera_evidence(state(10), state(12), state(14, table="1"))
    still = galera.data(galera_evidence(state(15), state(17), state(19, table="1"), earlier=earlier))
    assert still.value == "invalid"
    assert still.detail == "table chaos_set.numbers differs: n1 2048426882, n2 2048426882, n3 1"
    moving = galera.data(galera_evidence(state(15), state(17), state(19, table="2"), earlier=earlier))
    assert moving.value == "unknown"


def test_persistently_lagging_node_is_invalid() -> None:
    earlier = galera_evidence(state(10), state(20), state(20))
    assessment = galera.data(galera_evidence(state(10), state(25), state(25), earlier=earlier))
    assert assessment.value == "invalid"
    assert "n1 is at seqno 10, another node had 20 in the previous check" in assessment.detail


def test_failed_checksum_query_is_unknown() -> None:
    broken = QueryResponse(
        "n3", 1, out="WSREP_CLUSTER_STATUS\tPrimary\nbefore\t7\n", err="ERROR 1205 (HY000) at line 9: Lock"
    )
    responses = (QueryResponse("n1", out=state()), QueryResponse("n2", out=state()), broken)
    assessment = galera.data(evidence(galera.STATE, *responses))
    assert assessment.value == "unknown"
    assert "n3 could not be checksummed: ERROR 1205" in assessment.detail


# -- machines --------------------------------------------------------------------------------------------------------

SAVED = """\
# Generated by iptables-save v1.8.9 (nf_tables) on Sun Nov 22 16:02:28 2026
*filter
:INPUT ACCEPT [0:0]
:FORWARD ACCEPT [0:0]
:OUTPUT ACCEPT [0:0]
COMMIT
*nat
:PREROUTING ACCEPT [0:0]
:OUTPUT ACCEPT [0:0]
:DOCKER_OUTPUT - [0:0]
:DOCKER_POSTROUTING - [0:0]
-A OUTPUT -d 127.0.0.11/32 -j DOCKER_OUTPUT
-A POSTROUTING -d 127.0.0.11/32 -j DOCKER_POSTROUTING
-A DOCKER_OUTPUT -d 127.0.0.11/32 -p tcp -m tcp --dport 53 -j DNAT --to-destination 127.0.0.11:41395
-A DOCKER_POSTROUTING -s 127.0.0.11/32 -p tcp -m tcp --sport 41395 -j SNAT --to-source :53
COMMIT
"""


def test_a_fresh_packet_filter_has_no_rules() -> None:
    assert machine.rules(SAVED) == []


def test_rules_chains_and_policies_are_found() -> None:
    chain = ":QUORATE-CHAOS - [0:0]\n-A INPUT -j QUORATE-CHAOS\n-A QUORATE-CHAOS -s 10.9.9.9/32 -j DROP\nCOMMIT\n*nat"
    assert machine.rules(SAVED.replace("COMMIT\n*nat", chain)) == [
        "leftover chain QUORATE-CHAOS in table filter",
        "leftover rule -A INPUT -j QUORATE-CHAOS",
        "leftover rule -A QUORATE-CHAOS -s 10.9.9.9/32 -j DROP",
    ]
    assert machine.rules(SAVED.replace(":FORWARD ACCEPT", ":FORWARD DROP")) == ["the policy of FORWARD is DROP"]


PROCESSES = [
    # pid, parent, session, start, state, threads, command, user
    [1, 0, 1, 100, "S", 1, "docker-init", "root"],
    [7, 1, 1, 101, "S", 1, "pacemakerd", "root"],
    [42, 7, 42, 102, "S", 1, "pacemaker-execd", "root"],
    [225, 1, 225, 1302114, "S", 20, "beam.smp", "rabbitmq"],
    [1661, 1, 1661, 1309430, "S", 1, "uwsgi_python3", "keystone"],
    [1668, 1661, 1661, 1309440, "S", 1, "uwsgi_python3", "keystone"],
    [1925, 1, 1925, 1311343, "S", 1, "uwsgi_python3", "nova"],
]
RECORDS = {"keystone": [1661, 1309430], "nova-api": [1925, 1311343], "rabbitmq": [225, 1302114]}
STRAY = [2497, 1, 2496, 1400000, "S", 1, "uwsgi_python3", "keystone"]


def host_evidence(
    more: list[list[Any]] | None = None, records: dict[str, list[int]] | None = None, free: int = 76 << 30
) -> AuditEvidence:
    output = {
        "processes": PROCESSES + (more or []),
        "records": RECORDS if records is None else records,
        "disks": {"/": [252 << 30, free], "/run": [64 << 20, 60 << 20]},
    }
    return everywhere(machine.MACHINE, json.dumps(output))


def test_one_instance_per_service_is_valid() -> None:
    assert machine.orphans(host_evidence()).value == "valid"
    assert machine.orphans(host_evidence(records={})).value == "valid"


def test_second_instance_is_reported_with_or_without_a_pid_file() -> None:
    known = machine.orphans(host_evidence([STRAY]))
    assert "n1: uwsgi_python3 (pid 2497) of keystone is not part of the instance with pid 1661" in known.problems
    unknown = machine.orphans(host_evidence([STRAY], records={}))
    assert "n1: keystone runs 2 times: uwsgi_python3 (pid 1661), uwsgi_python3 (pid 2497)" in unknown.problems


def test_pid_file_with_a_reused_pid_is_ignored() -> None:
    stale = machine.orphans(host_evidence(records={"keystone": [1661, 1]}))
    assert stale.value == "valid"


@pytest.mark.parametrize(
    "more",
    [
        # rabbitmqctl, run by an agent.
        [[900, 42, 900, 5, "S", 1, "rabbitmq-cluste", "root"], [901, 900, 900, 6, "S", 9, "beam.smp", "rabbitmq"]],
        # rabbitmqctl, run by an audit.
        [[900, 0, 900, 5, "S", 1, "timeout", "root"], [901, 900, 900, 6, "S", 9, "beam.smp", "rabbitmq"]],
        # A zombie.
        [[901, 1, 901, 6, "Z", 1, "beam.smp", "rabbitmq"]],
    ],
)
def test_transient_process_is_not_a_second_instance(more: list[list[Any]]) -> None:
    assert machine.orphans(host_evidence(more)).value == "valid"
    assert machine.orphans(host_evidence(more, records={})).value == "valid"


def test_zombie_with_threads_counts_as_running() -> None:
    assert machine.orphans(host_evidence([[901, 1, 901, 6, "Z", 4, "beam.smp", "rabbitmq"]])).value == "invalid"


def test_unconfigured_services_are_not_audited() -> None:
    other = AuditEvidence(NODES, frozenset({"galera"}), POWER, host_evidence([STRAY]).responses)
    assert machine.orphans(other).value == "valid"


def test_a_stopped_process_is_found() -> None:
    assert machine.stopped(host_evidence()).value == "valid"
    stopped = machine.stopped(host_evidence([[2469, 1, 2469, 9, "T", 1, "corosync", "root"]]))
    assert "n2: corosync (pid 2469) is stopped by a signal" in stopped.problems


def test_a_full_disk_is_found() -> None:
    assert machine.disks(host_evidence()).value == "valid"
    assert (
        "n1: the disk of / is full: 1024 of 258048 MiB are free" in machine.disks(host_evidence(free=1 << 30)).problems
    )


def test_stopped_node_and_broken_gateway_are_reported() -> None:
    snapshot = AuditEvidence(NODES, SERVICES, {**POWER, "n2": "paused"}, machine_problems=("gateway is exited",))
    assert machine.power(snapshot).problems == ("n2 is paused", "gateway is exited")
    assert machine.power(AuditEvidence(NODES, SERVICES, POWER, machine_problems=())).value == "valid"


def test_audits_refer_to_known_services() -> None:
    for audit in runner.AUDITS:
        if audit.service:
            assert service(audit.service).clone == f"{audit.service}-clone"
