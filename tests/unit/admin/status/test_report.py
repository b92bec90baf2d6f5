"""The verdicts of ``quorate status``."""

from __future__ import annotations

import json

import pytest
from click.testing import CliRunner

from quorate.admin.status.command import collect, show
from quorate.admin.status.observe import Check, Observation
from quorate.admin.status.report import Report, Verdict, build_report
from quorate.cli.main import quorate_command

NODES = ("n1", "n2", "n3")
SYNCED = Check(True, True, replication="Synced, Primary of 3", peers=dict.fromkeys(NODES, True))
DEAD = Check(False, False, "The service is not running")


def crm_mon(started: tuple[str, ...] = NODES, *, offline: str = "", quorum: bool = True, failure: str = "") -> str:
    nodes = "".join(f'<node name="{name}" online="{str(name != offline).lower()}"/>' for name in NODES)
    resource = '<resource id="db" resource_agent="ocf:quorate:galera" role="{}">{}</resource>'
    instances = "".join(
        resource.format("Started", f'<node name="{name}"/>') if name in started else resource.format("Stopped", "")
        for name in NODES
    )
    failures = f'<failure op_key="db_start_0" node="n3" exitcode="1" exitreason="{failure}"/>' if failure else ""
    return (
        f'<r><summary><current_dc present="true" name="n1" with_quorum="{str(quorum).lower()}"/></summary>'
        f'<nodes>{nodes}</nodes><resources><clone id="db-clone">{instances}</clone></resources>'
        f"<failures>{failures}</failures></r>"
    )


def report(view: str, **checks: Check) -> Report:
    return build_report([Observation(node, view, {"db": checks.get(node, SYNCED)}) for node in NODES])


def problems(found: Report) -> list[tuple[str, str]]:
    return [(row.node, row.cause) for row in found.problems if row.resource == "db"]


def test_old_failure_does_not_count_once_the_instance_works() -> None:
    found = report(crm_mon(failure="Disk full"))
    assert found.verdict is Verdict.OK
    assert found.as_text().splitlines()[-1].count("Started: Synced, Primary of 3") == 3


def test_started_instances_that_do_not_answer_are_not_green() -> None:
    assert report(crm_mon(), n2=DEAD).verdict is Verdict.WARNING
    found = report(crm_mon(), n1=DEAD, n2=DEAD, n3=Check(True, True, "Too many connections"))
    assert (found.verdict, found.unavailable) == (Verdict.CRITICAL, ("db",))


def test_stopped_instance_shows_its_exit_reason_without_secrets() -> None:
    found = report(crm_mon(("n1", "n2"), failure="bad URL mysql://a:sesame@db/x"), n3=DEAD)
    ((node, cause),) = problems(found)
    assert (found.verdict, node, cause.startswith("bad URL")) == (Verdict.WARNING, "n3", True)
    assert "sesame" not in found.as_text() + found.as_json()


def test_offline_node_explains_its_stopped_instance() -> None:
    assert problems(report(crm_mon(("n1", "n2"), offline="n3", failure="old"))) == [("n3", "The node is offline")]


def test_instance_that_no_peer_reaches_is_unusable() -> None:
    blocked = Check(True, True, peers={"n2": False})
    assert [node for node, _ in problems(report(crm_mon(), n1=blocked, n3=blocked))] == ["n2"]
    assert problems(report(crm_mon(), n1=blocked)) == []


def test_unchecked_node_is_unknown_unless_that_was_requested() -> None:
    local = [Observation("n1", crm_mon(), {"db": SYNCED})]
    assert build_report(local).verdict is Verdict.UNKNOWN
    assert build_report(local, complete=False).verdict is Verdict.OK


def test_majority_view_is_preferred() -> None:
    minority = Observation("n3", crm_mon(("n3",), quorum=False), {"db": SYNCED})
    majority = [Observation(node, crm_mon(("n1", "n2"), offline="n3"), {"db": SYNCED}) for node in ("n1", "n2")]
    assert build_report([minority]).verdict is Verdict.CRITICAL
    assert build_report([minority, *majority]).verdict is Verdict.WARNING


@pytest.mark.parametrize(("checks", "verdict"), [({"db": SYNCED}, Verdict.CRITICAL), ({}, Verdict.UNKNOWN)])
def test_without_pacemaker(checks: dict[str, Check], verdict: Verdict) -> None:
    assert build_report([Observation("n1", checks=checks, error="no response")]).verdict is verdict


def test_observation_survives_a_login_banner() -> None:
    sent = Observation("n1", crm_mon(), {"db": SYNCED})
    assert Observation.decode("host", f"Welcome\n{sent.encode()}\n", "") == sent


@pytest.mark.parametrize(("hosts", "ssh"), [(["n1"], "false"), (["-oProxyCommand=x"], "ssh"), (["n1"], "no-such-ssh")])
def test_unreachable_host_and_bad_input_are_unknown(hosts: list[str], ssh: str) -> None:
    assert show(lambda: collect(hosts, local=False, command=ssh, timeout=5), as_json=False, watch=None) == 3


def test_json_has_named_verdicts(capsys: pytest.CaptureFixture[str]) -> None:
    assert show(lambda: report(crm_mon(), n2=DEAD), as_json=True, watch=None) == 1
    document = json.loads(capsys.readouterr().out)
    assert [row["verdict"] for row in document["rows"]] == ["OK", "WARNING", "OK"]


def test_cluster_without_resources_is_unknown() -> None:
    assert report(crm_mon().replace("resources>", "other>")).verdict is Verdict.UNKNOWN


def test_unmanaged_instances_are_usable_but_not_green() -> None:
    found = report(crm_mon().replace('id="db"', 'id="db" managed="false"'))
    assert (found.verdict, found.unavailable, len(found.problems)) == (Verdict.WARNING, (), 1)


def test_lost_node_is_one_cause_and_has_no_usable_instance() -> None:
    view = crm_mon(offline="n3").replace('online="false"', 'online="false" unclean="true"')
    found = build_report([Observation(node, view, {"db": DEAD}) for node in ("n1", "n2")])
    assert found.unavailable == ("db",)
    causes = [line for line in found.as_text().splitlines()[4:] if line and not line.startswith(" ")]
    assert causes == ["n3: The node is unclean", f"db on n1, n2: {DEAD.problem}"]


def test_minority_reports_its_quorum_instead_of_an_outage() -> None:
    found = build_report([Observation("n1", crm_mon(("n1",), quorum=False), {"db": DEAD})], complete=False)
    assert found.summary.startswith("CRITICAL: cluster: No quorum")
    assert all("quorum" in row.next_step for row in found.problems)


@pytest.mark.parametrize("command", [["status"], ["lab", "status"]])
@pytest.mark.parametrize("options", [["--bogus"], ["--watch", "n1"]])
def test_usage_error_is_unknown(command: list[str], options: list[str]) -> None:
    assert CliRunner().invoke(quorate_command, command + options).exit_code == Verdict.UNKNOWN


def test_error_is_json_if_that_was_requested() -> None:
    result = CliRunner().invoke(quorate_command, ["status", "n1", "--json", "--ssh", "no-such-ssh"])
    assert json.loads(result.output)["verdict"] == "UNKNOWN"


def test_restart_loop_shows_the_exit_reason() -> None:
    view = crm_mon(failure="Wrong cookie").replace('"><node name="n3"/>', '" pending="Starting"><node name="n3"/>')
    assert problems(report(view, n3=Check(True, False, "connection refused"))) == [("n3", "Wrong cookie")]


def test_missing_safeguard_warns_but_leaves_the_resource_available() -> None:
    found = report(crm_mon(), **dict.fromkeys(NODES, Check(True, True, missing_safeguard="No guard")))
    assert (found.summary, found.unavailable) == ("WARNING: n1, n2, n3: No guard", ())
