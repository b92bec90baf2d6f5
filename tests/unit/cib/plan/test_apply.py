"""Prediction, plan files, loading, verification and rollback, against a fake cluster with the real scheduler."""

from __future__ import annotations

import copy
import json
import stat
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest
from lxml import etree

from quorate.cib.canonical.normalize import normalize
from quorate.cib.formats.schemas import SCHEMAS
from quorate.cib.plan.apply import apply, roll_back
from quorate.cib.plan.errors import RolledBack, StalePlan
from quorate.cib.plan.history_workarounds import resources_with_probe_records
from quorate.cib.plan.merge import digest, merge_configuration, merged_schema, version
from quorate.cib.plan.plan import CibPlan, load, make_plan, save
from quorate.cib.plan.predict import PredictedInstance, predict
from quorate.cib.plan.push import patch
from quorate.cib.scheduler.runner import op_will_fail, parse, simulate
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.errors import Failed, Problem, Unavailable
from quorate.lib.system.host import Result
from tests.support.cib.fakecluster import SMALL, FakeCluster, changed, fake_timeout, settled
from tests.support.remote import Call

PARAMETER = ('id="d-fake" name="fake" value="one"', 'id="d-fake" name="fake" value="two"')
BAN = ("<constraints/>", '<constraints><rsc_location id="x" rsc="d" node="n1" score="-INFINITY"/></constraints>')
NEW = (
    '<clone id="web-clone">',
    '<primitive id="e" class="ocf" provider="pacemaker" type="Dummy"/><clone id="web-clone">',
)


@pytest.fixture(scope="module")
def settled_cib() -> str:
    """The SMALL CIB with all resources running."""
    return settled(SMALL)


@pytest.fixture(scope="module")
def current(settled_cib: str) -> etree._Element:
    return parse(settled_cib)


@pytest.fixture(scope="module")
def move(current: etree._Element) -> CibPlan:
    """A plan that bans d from its current node and changes its parameter."""
    return make_plan(current, parse(changed(BAN, PARAMETER)))


@pytest.fixture
def cluster(settled_cib: str, tmp_path: Path) -> FakeCluster:
    return FakeCluster(settled_cib, tmp_path)


def actions(plan: CibPlan) -> list[str]:
    return [str(effect) for effect in plan.prediction.effects]


# -- merging -----------------------------------------------------------------------------------------------------


def test_merge_preserves_what_pacemaker_maintains() -> None:
    current = parse(changed(('uname="n3"/>', 'uname="n3"/><node id="far" uname="far" type="remote"/>')))
    new = parse(
        '<cib validate-with="pacemaker-3.9"><configuration><crm_config/><nodes><node id="1" uname="n1"/></nodes>'
        "<resources/><constraints/></configuration><status/></cib>"
    )
    result = merge_configuration(current, new)
    assert [(each.get("id"), each.get("uname")) for each in result.iter("node")] == [("11", "n1"), ("far", "far")]
    assert {each.get("name") for each in result.iter("nvpair")} == {"cluster-name", "dc-version"}
    assert result.get("validate-with") == "pacemaker-3.9"
    assert result.get("epoch") == "7"
    assert len(current.findall(".//primitive")) == 2


def test_merge_overrides_cluster_name_but_not_dc_version() -> None:
    new = parse(changed(('value="small"', 'value="other"'), ('value="2.1.5-abc"', 'value="9"')))
    values = {each.get("name"): each.get("value") for each in merge_configuration(parse(SMALL), new).iter("nvpair")}
    assert values["cluster-name"] == "other"
    assert values["dc-version"] == "2.1.5-abc"


@pytest.mark.parametrize(
    ("own", "new", "merged"),
    [
        ("pacemaker-3.7", "pacemaker-3.10", "pacemaker-3.9"),
        ("pacemaker-3.9", "pacemaker-4.0", "pacemaker-3.9"),
        ("pacemaker-4.0", "pacemaker-3.7", "pacemaker-4.0"),
        ("pacemaker-3.10", "pacemaker-3.9", "pacemaker-3.10"),
        ("pacemaker-3.7", "pacemaker-next", "pacemaker-3.7"),
        ("pacemaker-3.9", "pacemaker-3.7", "pacemaker-3.9"),
        ("pacemaker-next", "pacemaker-3.7", "pacemaker-next"),
        ("", "pacemaker-3.7", "pacemaker-3.7"),
    ],
)
def test_merged_schema(own: str, new: str, merged: str) -> None:
    assert merged_schema(own, new) == merged


def test_digest_ignores_status_and_whitespace(current: etree._Element) -> None:
    assert digest(current) == digest(parse(SMALL)) == digest(parse(SMALL.replace("\n", " ").replace("  ", "")))
    assert digest(parse(changed(PARAMETER))) != digest(current)
    assert version(current).cluster == "small"


# -- prediction --------------------------------------------------------------------------------------------------


def test_move_is_predicted_once(move: CibPlan) -> None:
    assert actions(move) == ["move d from n1 to n2"]
    assert [risk.code for risk in move.prediction.effects and move.risks] == ["restart-only"]
    assert PredictedInstance("d", "n2", "Started") in move.prediction.after
    assert PredictedInstance("d", "n1", "Started") in move.prediction.before


def test_interval_change_only_reschedules_the_monitor(current: etree._Element) -> None:
    plan = make_plan(current, parse(changed(('interval="10s"', 'interval="11s"'))))
    assert actions(plan) == []
    assert plan.prediction.recurring_changes == (
        "d: cancel monitor every 10s on n1",
        "d: schedule monitor every 11s on n1",
    )
    assert plan.risks == ()


def test_move_with_interval_change_is_predicted_once(current: etree._Element) -> None:
    assert actions(make_plan(current, parse(changed(BAN, ('interval="10s"', 'interval="11s"'))))) == [
        "move d from n1 to n2"
    ]


def test_restart_is_predicted_once(current: etree._Element) -> None:
    """Start entries have op-force-restart in a real cluster, but not in a simulation."""
    real = copy.deepcopy(current)
    (start,) = real.xpath(".//lrm_resource[@id='d']/lrm_rsc_op[@operation='start']")
    start.set("op-force-restart", " fake ")
    start.set("op-restart-digest", "0" * 32)
    start.set("op-digest", "0" * 32)
    assert actions(make_plan(real, parse(changed(PARAMETER)))) == ["restart d on n1"]


def refreshed(current: etree._Element) -> etree._Element:
    """Return the CIB as after ``crm_resource --refresh`` on a real cluster: d's history is a probe and a monitor."""
    real = copy.deepcopy(current)
    (start,) = real.xpath(".//lrm_resource[@id='d']/lrm_rsc_op[@operation='start']")
    start.set("operation", "monitor")
    start.set("operation_key", "d_monitor_0")
    duplicate = copy.deepcopy(start)
    duplicate.set("id", "d_last_failure_0")
    start.addnext(duplicate)
    # Only "state" forces a restart. The tests change "fake".
    start.set("op-force-restart", " state ")
    start.set("op-restart-digest", "f2317cad3d54cec5d7d7aa7d0bf35cf8")
    return real


def test_resource_probed_after_start_is_reloaded(current: etree._Element, tmp_path: Path) -> None:
    real = refreshed(current)
    assert [each.kind for each in simulate(merge_configuration(real, parse(changed(PARAMETER)))).actions] == ["restart"]
    plan = make_plan(real, parse(changed(PARAMETER)))
    assert actions(plan) == ["reload d on n1"]
    assert [risk.code for risk in plan.risks] == ["reload-by-apply"]
    cluster = FakeCluster(etree.tostring(real, encoding="unicode"), tmp_path)
    record_counts: list[int] = []
    cluster.before_load = lambda: record_counts.append(len(resources_with_probe_records(cluster.root)))
    assert apply(plan, cluster, timeout=fake_timeout(), backup_dir=tmp_path).differences == ()
    assert record_counts == [0]
    assert make_plan(current, parse(changed(PARAMETER))).risks[0].code == "restart-only"


def test_newer_pacemaker_restarts_resource_probed_after_start(current: etree._Element, tmp_path: Path) -> None:
    """Pacemaker 2.1.7 and later recreate a deleted probe record."""
    real = refreshed(current)
    real.set("crm_feature_set", "3.20.0")
    plan = make_plan(real, parse(changed(PARAMETER)), lambda agent: frozenset({"fake"}))
    assert actions(plan) == ["restart d on n1"]
    assert [risk.code for risk in plan.risks] == ["restart-only", "restart-probed"]
    cluster = FakeCluster(etree.tostring(real, encoding="unicode"), tmp_path)
    assert apply(plan, cluster, timeout=fake_timeout(), backup_dir=tmp_path).differences == ()
    assert not [command for command in cluster.commands if "--delete-all" in command]


def record_failure(cib: etree._Element, interval: str, result: str) -> None:
    """Add a last-failure entry for d on n1, with an outdated parameter digest."""
    (entry,) = cib.xpath(f"//node_state[@uname='n1']//lrm_resource[@id='d']/lrm_rsc_op[@interval='{interval}']")
    failure = copy.deepcopy(entry)
    failure.attrib.update({"id": "d_last_failure_0", "rc-code": result, "op-digest": "0" * 32})
    entry.addnext(failure)


def test_prediction_settles_with_degraded_unmanaged_resource(current: etree._Element) -> None:
    """Pacemaker never clears its failure, and reschedules its monitor in every transition."""
    meta = '<meta_attributes id="m"><nvpair id="m-1" name="is-managed" value="false"/></meta_attributes>'
    real = copy.deepcopy(current)
    new = parse(changed(PARAMETER))
    for cib in (real, new):
        (d,) = cib.xpath("configuration//primitive[@id='d']")
        d.append(etree.fromstring(meta))
    record_failure(real, "10000", "190")
    assert actions(make_plan(real, new)) == []


@pytest.mark.parametrize(("interval", "result"), [("10000", "190"), ("0", "1")])
def test_prediction_settles_with_old_failure(current: etree._Element, interval: str, result: str) -> None:
    """A degraded monitor or a failed first start leaves an entry with the old parameter digest."""
    real = copy.deepcopy(current)
    record_failure(real, interval, result)
    (node,) = real.xpath("//node_state[@uname='n1']")
    counts = etree.SubElement(etree.SubElement(node, "transient_attributes", id="1"), "instance_attributes", id="s")
    etree.SubElement(counts, "nvpair", id="s-1", name="fail-count-d#start_0", value="1")
    assert actions(make_plan(real, parse(changed(PARAMETER)))) == ["restart d on n1"]


@pytest.mark.parametrize("result", ["190", ""])
def test_a_degraded_first_monitor_is_not_waited_for(
    move: CibPlan, cluster: FakeCluster, tmp_path: Path, result: str
) -> None:
    """As observed on a real cluster, the monitor stays pending and only the last-failure entry has its result."""

    def mark_monitor_pending() -> None:
        root = cluster.root
        (monitor,) = root.xpath("//node_state[@uname='n2']//lrm_resource[@id='d']/lrm_rsc_op[@interval='10000']")
        monitor.set("transition-key", "9:9:0:x")
        if result:
            failure = copy.deepcopy(monitor)
            failure.set("id", "d_last_failure_0")
            failure.set("rc-code", result)
            monitor.addnext(failure)
        monitor.attrib.update({"rc-code": "193", "op-status": "-1", "call-id": "-1"})
        monitor.set("transition-magic", f"-1:193;{monitor.get('transition-key')}")
        cluster.file.write_text(etree.tostring(root, encoding="unicode"))

    original = cluster.answer

    def answer(argv: Sequence[str], stdin: str) -> Result:
        outcome = original(argv, stdin)
        if argv[1] == "--wait" and outcome.rc == 0:
            if 'rc-code="193"' not in cluster.file.read_text():
                mark_monitor_pending()
            return Result(124, "", "Timeout occurred")
        return outcome

    cluster.answer = answer  # type: ignore[method-assign]
    differences = apply(move, cluster, timeout=fake_timeout(), backup_dir=tmp_path).differences
    assert bool(differences) is not bool(result), differences


def test_removed_resource_is_stopped_and_its_history_deleted(
    current: etree._Element, cluster: FakeCluster, tmp_path: Path
) -> None:
    start = SMALL.index('<primitive id="d"')
    end = SMALL.index("</primitive>") + len("</primitive>")
    plan = make_plan(current, parse(SMALL[:start] + SMALL[end:]))
    assert actions(plan) == ["stop d on n1"]
    assert [risk.message for risk in plan.risks] == ["d is removed while running: its last active instance stops"]
    assert apply(plan, cluster, timeout=fake_timeout(), backup_dir=tmp_path).differences == ()
    assert cluster.root.find(".//lrm_resource[@id='d']") is None


def test_all_instances_restart_at_once(current: etree._Element) -> None:
    plan = make_plan(
        current, parse(changed(('id="web-fake" name="fake" value="one"', 'id="web-fake" name="fake" value="2"')))
    )
    assert actions(plan) == [f"restart web on {node}" for node in ("n1", "n2", "n3")]
    assert [risk.code for risk in plan.risks] == ["restart-all"]


def test_already_pending_actions_are_marked(settled_cib: str) -> None:
    stopped = parse(settled_cib)
    for resource in stopped.xpath("status/node_state[@uname='n1']//lrm_resource[@id='d']"):
        resource.getparent().remove(resource)
    plan = make_plan(stopped, parse(changed(NEW)))
    assert {effect.resource: effect.already_pending for effect in plan.prediction.effects} == {"d": True, "e": False}
    assert [effect.resource for effect in plan.prediction.caused] == ["e"]


def test_promotion_of_new_instances_is_marked_as_assumed(current: etree._Element) -> None:
    promotable = (
        '<clone id="s-clone"><meta_attributes id="s-meta"><nvpair id="s-p" name="promotable" value="true"/>'
        '</meta_attributes><primitive id="s" class="ocf" provider="pacemaker" type="Stateful"/></clone>'
        '<clone id="web-clone">'
    )
    prediction = predict(current, merge_configuration(current, parse(changed((NEW[0], promotable)))))
    assert prediction.assumed_promotions == ("s",)
    assert sorted(each.role for each in prediction.after if each.resource == "s") == ["Promoted", *["Unpromoted"] * 2]


# -- plan files --------------------------------------------------------------------------------------------------


def test_plan_file_round_trips_with_mode_0600(move: CibPlan, tmp_path: Path) -> None:
    file = tmp_path / "x.plan"
    save(move, str(file))
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert load(str(file)) == move
    file.chmod(0o644)
    save(move, str(file))
    assert stat.S_IMODE(file.stat().st_mode) == 0o600


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("{", "not JSON"),
        ("[]", "is not a plan"),
        ('{"format": 1}', "is not a plan"),
        ('{"format": 99, "configuration": "x"}', "format 99"),
        ('{"format": 2, "configuration": "<configuration/>"}', "invalid plan"),
    ],
)
def test_invalid_plan_file_is_rejected(text: str, message: str, tmp_path: Path) -> None:
    file = tmp_path / "x.plan"
    file.write_text(text)
    with pytest.raises(Problem, match=message):
        load(str(file))
    with pytest.raises(Problem, match="cannot be read"):
        load(str(tmp_path / "none"))


# -- apply -------------------------------------------------------------------------------------------------------


def test_apply_loads_the_plan_and_writes_a_backup(move: CibPlan, cluster: FakeCluster, tmp_path: Path) -> None:
    before = cluster.file.read_text()
    outcome = apply(move, cluster, timeout=fake_timeout(), backup_dir=tmp_path / "backups")
    assert outcome.differences == ()
    assert normalize(cluster.root) == normalize(changed(BAN, PARAMETER))
    assert outcome.backup is not None
    assert outcome.backup.read_text() == before
    assert [stat.S_IMODE(path.stat().st_mode) for path in (outcome.backup, outcome.backup.parent)] == [0o600, 0o700]


def test_empty_plan_changes_nothing(current: etree._Element, cluster: FakeCluster, tmp_path: Path) -> None:
    outcome = apply(make_plan(current, parse(SMALL)), cluster, timeout=fake_timeout(), backup_dir=tmp_path / "backups")
    assert outcome.differences == ()
    assert outcome.backup is None
    assert cluster.commands == [("cibadmin", "--query")]


@pytest.mark.parametrize("when", ["before", "during load"])
def test_stale_plan_is_rejected(when: str, move: CibPlan, cluster: FakeCluster, tmp_path: Path) -> None:
    if when == "before":
        cluster.bump_epoch()
    else:
        cluster.before_load = cluster.bump_epoch
    with pytest.raises(StalePlan, match="changed") as raised:
        apply(move, cluster, timeout=fake_timeout(), backup_dir=tmp_path / "backups")
    assert raised.value.exit_code == 4
    assert normalize(cluster.root) == normalize(SMALL)


def test_status_updates_do_not_invalidate_the_plan(move: CibPlan, cluster: FakeCluster, tmp_path: Path) -> None:
    root = cluster.root
    root.set("num_updates", "99")
    cluster.file.write_text(etree.tostring(root, encoding="unicode"))
    assert apply(move, cluster, timeout=fake_timeout(), backup_dir=tmp_path).differences == ()


def test_different_digest_or_cluster_name_is_rejected(move: CibPlan, settled_cib: str, tmp_path: Path) -> None:
    other = FakeCluster(settled_cib.replace('value="one"', 'value="else"', 1), tmp_path)
    with pytest.raises(StalePlan, match="the epoch is the same"):
        apply(move, other, timeout=fake_timeout(), backup_dir=tmp_path)
    other_cluster = FakeCluster(settled_cib.replace('value="small"', 'value="big"'), tmp_path)
    with pytest.raises(Problem, match="'big', but the plan was made for 'small'") as raised:
        apply(move, other_cluster, timeout=fake_timeout(), backup_dir=tmp_path)
    assert raised.value.exit_code == 2


def test_a_refused_load_changes_nothing(move: CibPlan, cluster: FakeCluster, tmp_path: Path) -> None:
    cluster.load_error = Result(78, "", "Update does not conform to the configured schema")
    with pytest.raises(Failed, match=r"nothing was changed: .* Update does not conform"):
        apply(move, cluster, rollback=True, timeout=fake_timeout(), backup_dir=tmp_path)
    assert normalize(cluster.root) == normalize(SMALL)


class LostReplyCluster(FakeCluster):
    """Loses the reply to the load command or, with *fail_query*, to the first query after waiting."""

    fail_query = False

    def answer(self, argv: Sequence[str], stdin: str) -> Result:
        loaded = ("crm_resource", "--wait") in {command[:2] for command in self.commands}
        result = super().answer(argv, stdin)
        if not self.fail_query and argv[:2] == ["cibadmin", "--patch"]:
            return Result(124, "", "Call cib_apply_diff failed (-62): Timer expired")
        if self.fail_query and loaded and argv == ["cibadmin", "--query"]:
            self.fail_query = False
            return Result(102, "", "Could not connect to the CIB API: Transport endpoint is not connected")
        return result


@pytest.mark.parametrize("fail_query", [False, True])
def test_apply_tolerates_a_lost_reply(fail_query: bool, move: CibPlan, settled_cib: str, tmp_path: Path) -> None:
    cluster = LostReplyCluster(settled_cib, tmp_path)
    cluster.fail_query = fail_query
    outcome = apply(move, cluster, rollback=True, timeout=fake_timeout(), backup_dir=tmp_path / "backups")
    assert outcome.differences == ()
    assert normalize(cluster.root) == normalize(changed(BAN, PARAMETER))


@pytest.mark.parametrize("arrived", [True, False])
def test_a_load_that_loses_its_connection_is_checked_and_not_repeated(
    arrived: bool, move: CibPlan, cluster: FakeCluster, tmp_path: Path
) -> None:
    def lose(call: Call) -> Unreachable:
        if arrived:
            cluster.answer(call.argv, (call.stdin or b"").decode())
        return Unreachable("lost")

    waits = [Unreachable("lost"), None]
    cluster.remote.on("cibadmin --patch", lose)
    cluster.remote.on("crm_resource --wait", lambda _: waits.pop(0))
    if arrived:
        assert apply(move, cluster, timeout=fake_timeout(), backup_dir=tmp_path).differences == ()
    else:
        with pytest.raises(Failed, match="may still be running") as raised:
            apply(move, cluster, timeout=fake_timeout(), backup_dir=tmp_path)
        assert raised.value.__notes__[0].startswith("CIB backup: ")
    assert sum(line.startswith("cibadmin --patch") for line in cluster.remote.lines()) == 1


def test_missing_local_tools_are_found_before_any_change(
    move: CibPlan, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", "/nonexistent")
    with pytest.raises(Unavailable, match="this machine needs crm_diff and crm_simulate"):
        apply(move, cluster)
    assert cluster.commands == []


def test_apply_upgrades_the_schema(move: CibPlan, cluster: FakeCluster, tmp_path: Path) -> None:
    apply(replace(move, schema="pacemaker-3.9"), cluster, timeout=fake_timeout(), backup_dir=tmp_path)
    assert cluster.root.get("validate-with") == "pacemaker-3.9"


def test_a_backup_from_pacemaker_3_does_not_bring_its_schema(settled_cib: str, cluster: FakeCluster) -> None:
    backup = changed(PARAMETER, ("pacemaker-3.7", "pacemaker-4.0"), cib=settled_cib)
    assert roll_back(backup, cluster, timeout=fake_timeout()).differences == ()
    assert cluster.root.get("validate-with") == "pacemaker-3.9"


@pytest.mark.parametrize(("own", "other"), [("pacemaker-3.9", "pacemaker-4.0"), ("pacemaker-4.0", "pacemaker-3.9")])
def test_a_plan_from_the_other_release_keeps_the_schema(settled_cib: str, own: str, other: str) -> None:
    live = parse(changed(("pacemaker-3.7", own), cib=settled_cib))
    plan = make_plan(live, parse(changed(PARAMETER, ("pacemaker-3.7", other))))
    assert plan.schema == own
    assert actions(plan) == ["restart d on n1"]


def failing(settled_cib: str, directory: Path) -> FakeCluster:
    return FakeCluster(settled_cib, directory, [op_will_fail("e", "start", node) for node in ("n1", "n2", "n3")])


@pytest.fixture(scope="module")
def addition(current: etree._Element) -> CibPlan:
    """A plan that adds e. If its start fails, it stays failed on that node instead of moving."""
    start = '<operations><op id="e-start" name="start" interval="0" on-fail="block"/></operations>'
    return make_plan(current, parse(changed((NEW[0], NEW[1].replace("/>", f">{start}</primitive>")))))


def test_deviation_from_the_plan_is_reported(addition: CibPlan, settled_cib: str, tmp_path: Path) -> None:
    node = addition.prediction.effects[0].node
    outcome = apply(addition, failing(settled_cib, tmp_path), timeout=fake_timeout(), backup_dir=tmp_path)
    assert outcome.differences == (f"e on {node} has failed",)
    assert outcome.backup is not None


def test_failure_is_rolled_back_on_request(addition: CibPlan, settled_cib: str, tmp_path: Path) -> None:
    cluster = failing(settled_cib, tmp_path)
    with pytest.raises(RolledBack, match=r"e on n\d has failed; rolled back") as raised:
        apply(addition, cluster, rollback=True, timeout=fake_timeout(), backup_dir=tmp_path / "backups")
    assert raised.value.exit_code == 5
    assert normalize(cluster.root) == normalize(SMALL)


class ConcurrentlyEditedCluster(FakeCluster):
    """Another client adds a constraint during the first wait."""

    addition = '<rsc_location id="cli-ban" rsc="web-clone" node="n2" score="-INFINITY"/>'

    def answer(self, argv: Sequence[str], stdin: str) -> Result:
        if argv[:2] == ["crm_resource", "--wait"] and self.addition:
            self.bump_epoch()
            root = self.root
            section = root.find("configuration/constraints")
            assert section is not None
            section.append(etree.fromstring(self.addition))
            self.file.write_text(etree.tostring(root, encoding="unicode"))
            self.addition = ""
            self.idle = False
        return super().answer(argv, stdin)


def test_concurrent_change_prevents_rollback(move: CibPlan, settled_cib: str, tmp_path: Path) -> None:
    cluster = ConcurrentlyEditedCluster(settled_cib, tmp_path)
    with pytest.raises(Failed, match=r"not rolled back, because another client .*CIB backup: .*Z\.xml"):
        apply(move, cluster, rollback=True, timeout=fake_timeout(), backup_dir=tmp_path / "backups")
    assert cluster.root.find(".//rsc_location[@id='cli-ban']") is not None
    assert cluster.root.find(".//nvpair[@id='d-fake']").get("value") == "two"


def test_rollback_cleans_up_new_failures(settled_cib: str, current: etree._Element, tmp_path: Path) -> None:
    """Otherwise d would stay banned from the nodes where it failed to start with the new parameter."""
    plan = make_plan(current, parse(changed(PARAMETER)))
    assert actions(plan) == ["restart d on n1"]
    cluster = FakeCluster(settled_cib, tmp_path, [op_will_fail("d", "start", node) for node in ("n1", "n2", "n3")])
    with pytest.raises(RolledBack):
        apply(plan, cluster, rollback=True, timeout=fake_timeout(), backup_dir=tmp_path / "backups")
    assert ("crm_resource", "--cleanup", "--resource", "d") in cluster.commands
    assert not [command for command in cluster.commands if "--cleanup" in command and "web" in command]
    assert normalize(cluster.root) == normalize(SMALL)


def test_probe_record_does_not_count_as_an_earlier_failure(current: etree._Element, tmp_path: Path) -> None:
    real = refreshed(current)
    plan = make_plan(real, parse(changed(BAN)))
    cluster = FakeCluster(etree.tostring(real, encoding="unicode"), tmp_path, [op_will_fail("d", "start", "n2")])
    with pytest.raises(RolledBack):
        apply(plan, cluster, rollback=True, timeout=fake_timeout(), backup_dir=tmp_path / "backups")
    assert ("crm_resource", "--cleanup", "--resource", "d") in cluster.commands


def test_apply_times_out_if_the_cluster_does_not_settle(move: CibPlan, cluster: FakeCluster, tmp_path: Path) -> None:
    cluster.never_settles = True
    outcome = apply(move, cluster, timeout=fake_timeout(7), backup_dir=tmp_path)
    assert outcome.differences[0] == "the cluster did not settle within 7 s (Pending actions: start of d)"
    assert outcome.seconds == pytest.approx(7)


def test_failed_rollback_names_the_backup(move: CibPlan, cluster: FakeCluster, tmp_path: Path) -> None:
    cluster.never_settles = True
    with pytest.raises(
        Failed, match=r"restored the configuration from .*Z\.xml, but verification failed: the cluster did not settle"
    ):
        apply(move, cluster, rollback=True, timeout=fake_timeout(7), backup_dir=tmp_path)


def test_rollback_restores_a_backup(move: CibPlan, cluster: FakeCluster, settled_cib: str, tmp_path: Path) -> None:
    apply(move, cluster, timeout=fake_timeout(), backup_dir=tmp_path)
    outcome = roll_back(settled_cib, cluster, timeout=fake_timeout(), backup_dir=tmp_path / "again")
    assert outcome.differences == ()
    assert normalize(cluster.root) == normalize(SMALL)
    assert outcome.backup is not None
    assert normalize(outcome.backup.read_text()) == normalize(changed(BAN, PARAMETER))
    with pytest.raises(Problem, match="the backup is of 'big'"):
        roll_back(settled_cib.replace('value="small"', 'value="big"'), cluster)


def test_patch_requires_the_epoch_but_not_num_updates(current: etree._Element) -> None:
    root = etree.fromstring(patch(current, merge_configuration(current, parse(changed(PARAMETER)))))
    source = root.find("version/source")
    assert source is not None
    assert dict(source.attrib) == {"admin_epoch": "0", "epoch": current.get("epoch")}
    assert [each.get("path", "").rpartition("/")[2] for each in root.iterfind("change")] == [
        "cib",
        "nvpair[@id='d-fake']",
    ]


@pytest.mark.skipif((SCHEMAS / "pacemaker-4.0.rng").exists(), reason="Pacemaker 3 cannot write that format")
def test_v1_patch_format_is_rejected(current: etree._Element) -> None:
    old = parse(etree.tostring(current, encoding="unicode"))
    old.attrib.pop("crm_feature_set")
    with pytest.raises(Failed, match="v1 patch"):
        patch(old, merge_configuration(old, parse(changed(PARAMETER))))


def test_json_omits_the_configuration_by_default(move: CibPlan) -> None:
    data = json.loads(json.dumps(move.as_json(include_configuration=True)))
    assert data.pop("configuration") == move.configuration
    assert data.pop("schema") == "pacemaker-3.7"
    assert data == json.loads(json.dumps(move.as_json()))
    assert set(data) == {"format", "base", "changes", "prediction", "risks"}
