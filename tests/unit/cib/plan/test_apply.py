"""Prediction, plan, loading, verification and rollback, on a cluster that is a file and Pacemaker's own scheduler."""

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
from quorate.cib.plan.apply import apply, roll_back
from quorate.cib.plan.cluster import CommandResult
from quorate.cib.plan.errors import RolledBack, StalePlan
from quorate.cib.plan.history_workarounds import resources_with_probe_records
from quorate.cib.plan.merge import digest, merged, newer_schema, version
from quorate.cib.plan.plan import Plan, load, make_plan, save
from quorate.cib.plan.predict import Instance, predict
from quorate.cib.plan.push import patch
from quorate.cib.scheduler.runner import op_will_fail, parse, simulate
from quorate.lib.errors import Failed, Problem
from tests.support.cib.fakecluster import SMALL, FakeCluster, at_rest, changed, patient

PARAMETER = ('id="d-fake" name="fake" value="one"', 'id="d-fake" name="fake" value="two"')
BAN = ("<constraints/>", '<constraints><rsc_location id="x" rsc="d" node="n1" score="-INFINITY"/></constraints>')
NEW = (
    '<clone id="web-clone">',
    '<primitive id="e" class="ocf" provider="pacemaker" type="Dummy"/><clone id="web-clone">',
)


@pytest.fixture(scope="module")
def rest() -> str:
    """SMALL, with all of it running."""
    return at_rest(SMALL)


@pytest.fixture(scope="module")
def held(rest: str) -> etree._Element:
    return parse(rest)


@pytest.fixture(scope="module")
def move(held: etree._Element) -> Plan:
    """A plan that bans d from where it runs, and changes its parameter."""
    return make_plan(held, parse(changed(BAN, PARAMETER)))


@pytest.fixture
def cluster(rest: str, tmp_path: Path) -> FakeCluster:
    return FakeCluster(rest, tmp_path)


def told(plan: Plan) -> list[str]:
    return [str(effect) for effect in plan.prediction.effects]


# -- the new configuration in the cluster's CIB ------------------------------------------------------------------


def test_what_nobody_configures_is_carried_over() -> None:
    held = parse(changed(('uname="n3"/>', 'uname="n3"/><node id="far" uname="far" type="remote"/>')))
    new = parse(
        '<cib validate-with="pacemaker-3.9"><configuration><crm_config/><nodes><node id="1" uname="n1"/></nodes>'
        "<resources/><constraints/></configuration><status/></cib>"
    )
    result = merged(held, new)
    assert [(each.get("id"), each.get("uname")) for each in result.iter("node")] == [("11", "n1"), ("far", "far")]
    assert {each.get("name") for each in result.iter("nvpair")} == {"cluster-name", "dc-version"}
    assert result.get("validate-with") == "pacemaker-3.9"
    assert result.get("epoch") == "7"
    assert len(held.findall(".//primitive")) == 2


def test_a_given_dc_version_does_not_win_and_a_given_name_does() -> None:
    new = parse(changed(('value="small"', 'value="other"'), ('value="2.1.5-abc"', 'value="9"')))
    values = {each.get("name"): each.get("value") for each in merged(parse(SMALL), new).iter("nvpair")}
    assert (values["cluster-name"], values["dc-version"]) == ("other", "2.1.5-abc")


@pytest.mark.parametrize(
    ("one", "other", "newer"),
    [
        ("pacemaker-3.7", "pacemaker-3.10", "pacemaker-3.10"),
        ("pacemaker-3.9", "pacemaker-3.7", "pacemaker-3.9"),
        ("pacemaker-next", "pacemaker-3.7", "pacemaker-next"),
        ("", "pacemaker-3.7", "pacemaker-3.7"),
    ],
)
def test_the_newer_schema(one: str, other: str, newer: str) -> None:
    assert newer_schema(one, other) == newer


def test_the_digest_is_of_the_content_alone(held: etree._Element) -> None:
    assert digest(held) == digest(parse(SMALL)) == digest(parse(SMALL.replace("\n", " ").replace("  ", "")))
    assert digest(parse(changed(PARAMETER))) != digest(held)
    assert version(held).cluster == "small"


# -- prediction --------------------------------------------------------------------------------------------------


def test_a_move_is_foreseen_once(move: Plan) -> None:
    assert told(move) == ["move d from n1 to n2"]
    assert [risk.code for risk in move.prediction.effects and move.risks] == ["restart-only"]
    assert Instance("d", "n2", "Started") in move.prediction.after
    assert Instance("d", "n1", "Started") in move.prediction.before


def test_a_changed_interval_begins_the_monitor_anew_and_touches_nothing(held: etree._Element) -> None:
    plan = make_plan(held, parse(changed(('interval="10s"', 'interval="11s"'))))
    assert told(plan) == []
    assert plan.prediction.reruns == ("d: end monitor every 10s on n1", "d: monitor every 11s on n1")
    assert plan.risks == ()


def test_an_interval_and_a_move_together_are_foreseen_once(held: etree._Element) -> None:
    assert told(make_plan(held, parse(changed(BAN, ('interval="10s"', 'interval="11s"'))))) == ["move d from n1 to n2"]


def test_a_restart_is_foreseen_once(held: etree._Element) -> None:
    """In a cluster a start's record says which parameters need a restart; in a simulation's it does not."""
    real = copy.deepcopy(held)
    (start,) = real.xpath(".//lrm_resource[@id='d']/lrm_rsc_op[@operation='start']")
    start.set("op-force-restart", " fake ")
    start.set("op-restart-digest", "0" * 32)
    start.set("op-digest", "0" * 32)
    assert told(make_plan(real, parse(changed(PARAMETER)))) == ["restart d on n1"]


def refreshed(held: etree._Element) -> etree._Element:
    """*held* after ``crm_resource --refresh``: what it knows of d are a probe and a monitor (from a real cluster)."""
    real = copy.deepcopy(held)
    (start,) = real.xpath(".//lrm_resource[@id='d']/lrm_rsc_op[@operation='start']")
    start.set("operation", "monitor")
    start.set("operation_key", "d_monitor_0")
    twice = copy.deepcopy(start)
    twice.set("id", "d_last_failure_0")
    start.addnext(twice)
    # Which parameters need a restart: not the one that is changed here.
    start.set("op-force-restart", " state ")
    start.set("op-restart-digest", "f2317cad3d54cec5d7d7aa7d0bf35cf8")
    return real


def test_what_was_probed_since_its_start_is_reloaded_all_the_same(held: etree._Element, tmp_path: Path) -> None:
    real = refreshed(held)
    assert [each.kind for each in simulate(merged(real, parse(changed(PARAMETER)))).actions] == ["restart"]
    plan = make_plan(real, parse(changed(PARAMETER)))
    assert told(plan) == ["reload d on n1"]
    assert [risk.code for risk in plan.risks] == ["reload-by-apply"]
    cluster = FakeCluster(etree.tostring(real, encoding="unicode"), tmp_path)
    seen: list[int] = []
    cluster.before_load = lambda: seen.append(len(resources_with_probe_records(cluster.root)))
    assert apply(plan, cluster, patience=patient(), where=tmp_path).differences == ()
    assert seen == [0]
    assert make_plan(held, parse(changed(PARAMETER))).risks[0].code == "restart-only"


def test_a_newer_pacemaker_restarts_what_was_probed_since_its_start(held: etree._Element, tmp_path: Path) -> None:
    """It writes the probe's record again, whoever takes it away."""
    real = refreshed(held)
    real.set("crm_feature_set", "3.20.0")
    plan = make_plan(real, parse(changed(PARAMETER)), lambda agent: frozenset({"fake"}))
    assert told(plan) == ["restart d on n1"]
    assert [risk.code for risk in plan.risks] == ["restart-only", "restart-probed"]
    cluster = FakeCluster(etree.tostring(real, encoding="unicode"), tmp_path)
    assert apply(plan, cluster, patience=patient(), where=tmp_path).differences == ()
    assert not [command for command in cluster.commands if "--delete-all" in command]


def fail(cib: etree._Element, interval: str, result: str) -> None:
    """d has failed on n1, with other parameters than today's."""
    (former,) = cib.xpath(f"//node_state[@uname='n1']//lrm_resource[@id='d']/lrm_rsc_op[@interval='{interval}']")
    failure = copy.deepcopy(former)
    failure.attrib.update({"id": "d_last_failure_0", "rc-code": result, "op-digest": "0" * 32})
    former.addnext(failure)


def test_what_is_degraded_and_unmanaged_can_be_planned(held: etree._Element) -> None:
    """Pacemaker clears no failure of it, and begins its monitor anew in every transition."""
    meta = '<meta_attributes id="m"><nvpair id="m-1" name="is-managed" value="false"/></meta_attributes>'
    real, new = copy.deepcopy(held), parse(changed(PARAMETER))
    for cib in (real, new):
        (d,) = cib.xpath("configuration//primitive[@id='d']")
        d.append(etree.fromstring(meta))
    fail(real, "10000", "190")
    assert told(make_plan(real, new)) == []


@pytest.mark.parametrize(("interval", "result"), [("10000", "190"), ("0", "1")])
def test_what_failed_once_can_be_planned(held: etree._Element, interval: str, result: str) -> None:
    """Degraded from its start on, or started at the second attempt: the failure keeps the parameters of that time."""
    real = copy.deepcopy(held)
    fail(real, interval, result)
    (node,) = real.xpath("//node_state[@uname='n1']")
    counts = etree.SubElement(etree.SubElement(node, "transient_attributes", id="1"), "instance_attributes", id="s")
    etree.SubElement(counts, "nvpair", id="s-1", name="fail-count-d#start_0", value="1")
    assert told(make_plan(real, parse(changed(PARAMETER)))) == ["restart d on n1"]


@pytest.mark.parametrize("result", ["190", ""])
def test_a_degraded_first_monitor_is_not_waited_for(
    move: Plan, cluster: FakeCluster, tmp_path: Path, result: str
) -> None:
    """Its entry looks under way for ever (from a real cluster): only the last failure says what became of it."""

    def seems_under_way() -> None:
        root = cluster.root
        (began,) = root.xpath("//node_state[@uname='n2']//lrm_resource[@id='d']/lrm_rsc_op[@interval='10000']")
        began.set("transition-key", "9:9:0:x")
        if result:
            known = copy.deepcopy(began)
            known.set("id", "d_last_failure_0")
            known.set("rc-code", result)
            began.addnext(known)
        began.attrib.update({"rc-code": "193", "op-status": "-1", "call-id": "-1"})
        began.set("transition-magic", f"-1:193;{began.get('transition-key')}")
        cluster.file.write_text(etree.tostring(root, encoding="unicode"))

    waited = cluster.run

    def run(argv: Sequence[str], *, timeout: float = 60.0, stdin: str = "") -> CommandResult:
        done = waited(argv, timeout=timeout, stdin=stdin)
        if argv[1] == "--wait" and done.rc == 0:
            if 'rc-code="193"' not in cluster.file.read_text():
                seems_under_way()
            return CommandResult(124, "", "Timeout occurred")
        return done

    cluster.run = run  # type: ignore[method-assign]
    differences = apply(move, cluster, patience=patient(), where=tmp_path).differences
    assert bool(differences) is not bool(result), differences


def test_a_removed_resource_stops_and_is_gone(held: etree._Element, cluster: FakeCluster, tmp_path: Path) -> None:
    start, end = SMALL.index('<primitive id="d"'), SMALL.index("</primitive>") + len("</primitive>")
    plan = make_plan(held, parse(SMALL[:start] + SMALL[end:]))
    assert told(plan) == ["stop d on n1"]
    assert [risk.words for risk in plan.risks] == ["d is removed while it runs: its last active instance stops"]
    assert apply(plan, cluster, how="cibadmin", patience=patient(), where=tmp_path).differences == ()
    assert cluster.root.find(".//lrm_resource[@id='d']") is None


def test_all_instances_restart_at_once(held: etree._Element) -> None:
    plan = make_plan(
        held, parse(changed(('id="web-fake" name="fake" value="one"', 'id="web-fake" name="fake" value="2"')))
    )
    assert told(plan) == [f"restart web on {node}" for node in ("n1", "n2", "n3")]
    assert [risk.code for risk in plan.risks] == ["restart-all"]


def test_what_would_happen_anyway_is_told_apart(rest: str) -> None:
    stopped = parse(rest)
    for resource in stopped.xpath("status/node_state[@uname='n1']//lrm_resource[@id='d']"):
        resource.getparent().remove(resource)
    plan = make_plan(stopped, parse(changed(NEW)))
    assert {effect.resource: effect.already for effect in plan.prediction.effects} == {"d": True, "e": False}
    assert [effect.resource for effect in plan.prediction.caused] == ["e"]


def test_who_is_promoted_after_a_start_is_a_guess(held: etree._Element) -> None:
    fresh = (
        '<clone id="s-clone"><meta_attributes id="s-meta"><nvpair id="s-p" name="promotable" value="true"/>'
        '</meta_attributes><primitive id="s" class="ocf" provider="pacemaker" type="Stateful"/></clone>'
        '<clone id="web-clone">'
    )
    prediction = predict(held, merged(held, parse(changed((NEW[0], fresh)))))
    assert prediction.guessed == ("s",)
    assert sorted(each.role for each in prediction.after if each.resource == "s") == ["Promoted", *["Unpromoted"] * 2]


# -- the file ----------------------------------------------------------------------------------------------------


def test_a_plan_survives_its_file(move: Plan, tmp_path: Path) -> None:
    file = tmp_path / "x.plan"
    save(move, str(file))
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert load(str(file)) == move
    file.chmod(0o644)
    save(move, str(file))
    assert stat.S_IMODE(file.stat().st_mode) == 0o600


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("{", "not JSON"),
        ("[]", "is not a plan"),
        ('{"format": 1}', "is not a plan"),
        ('{"format": 99, "configuration": "x"}', "form 99"),
        ('{"format": 1, "configuration": "<configuration/>"}', "no whole plan"),
    ],
)
def test_what_is_no_plan_is_refused_in_one_sentence(text: str, words: str, tmp_path: Path) -> None:
    file = tmp_path / "x.plan"
    file.write_text(text)
    with pytest.raises(Problem, match=words):
        load(str(file))
    with pytest.raises(Problem, match="cannot be read"):
        load(str(tmp_path / "none"))


# -- apply -------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("how", ["crm", "cibadmin"])
def test_it_does_what_was_planned(how: str, move: Plan, cluster: FakeCluster, tmp_path: Path) -> None:
    before = cluster.file.read_text()
    done = apply(move, cluster, how=how, patience=patient(), where=tmp_path / "copies")
    assert done.differences == ()
    assert normalize(cluster.root) == normalize(changed(BAN, PARAMETER))
    assert done.copy is not None
    assert done.copy.read_text() == before
    assert [stat.S_IMODE(path.stat().st_mode) for path in (done.copy, done.copy.parent)] == [0o600, 0o700]
    assert (cluster.files, cluster.shadows) == ({}, {})


def test_nothing_to_do_touches_nothing(held: etree._Element, cluster: FakeCluster, tmp_path: Path) -> None:
    done = apply(make_plan(held, parse(SMALL)), cluster, patience=patient(), where=tmp_path / "copies")
    assert (done.differences, done.copy) == ((), None)
    assert cluster.commands == [("cibadmin", "--query")]


@pytest.mark.parametrize("how", ["crm", "cibadmin"])
@pytest.mark.parametrize("when", ["before", "at the last moment"])
def test_a_cluster_that_changed_since_is_refused(
    how: str, when: str, move: Plan, cluster: FakeCluster, tmp_path: Path
) -> None:
    if when == "before":
        cluster.another_hand()
    else:
        cluster.before_load = cluster.another_hand
    with pytest.raises(StalePlan, match="changed") as refusal:
        apply(move, cluster, how=how, patience=patient(), where=tmp_path / "copies")
    assert refusal.value.exit_code == 4
    assert normalize(cluster.root) == normalize(SMALL)
    assert (cluster.files, cluster.shadows) == ({}, {})


def test_the_state_may_have_moved_on(move: Plan, cluster: FakeCluster, tmp_path: Path) -> None:
    root = cluster.root
    root.set("num_updates", "99")
    cluster.file.write_text(etree.tostring(root, encoding="unicode"))
    assert apply(move, cluster, how="cibadmin", patience=patient(), where=tmp_path).differences == ()


def test_another_content_under_the_same_epoch_and_another_cluster_are_refused(
    move: Plan, rest: str, tmp_path: Path
) -> None:
    other = FakeCluster(rest.replace('value="one"', 'value="else"', 1), tmp_path)
    with pytest.raises(StalePlan, match="is not the one"):
        apply(move, other, patience=patient(), where=tmp_path)
    stranger = FakeCluster(rest.replace('value="small"', 'value="big"'), tmp_path)
    with pytest.raises(Problem, match="'big', and the plan was made for 'small'") as refusal:
        apply(move, stranger, patience=patient(), where=tmp_path)
    assert refusal.value.exit_code == 2


@pytest.mark.parametrize("how", ["crm", "cibadmin"])
def test_a_refused_load_changes_nothing(how: str, move: Plan, cluster: FakeCluster, tmp_path: Path) -> None:
    cluster.refusal = CommandResult(78, "", "Update does not conform to the configured schema")
    with pytest.raises(Failed, match=r"nothing was changed: .* Update does not conform"):
        apply(move, cluster, how=how, rollback=True, patience=patient(), where=tmp_path)
    assert normalize(cluster.root) == normalize(SMALL)


class Mute(FakeCluster):
    """Its answer to a load is lost; or, with *later*, that to the first question after it."""

    later = False

    def run(self, argv: Sequence[str], *, timeout: float = 60.0, stdin: str = "") -> CommandResult:
        loaded = ("crm_resource", "--wait") in {command[:2] for command in self.commands}
        ran = super().run(argv, timeout=timeout, stdin=stdin)
        if not self.later and (argv[:2] == ["cibadmin", "--patch"] or argv[:4] == ["crm", "-F", "cib", "commit"]):
            return CommandResult(124, "", "Call cib_apply_diff failed (-62): Timer expired")
        if self.later and loaded and argv == ["cibadmin", "--query"]:
            self.later = False
            return CommandResult(102, "", "Could not connect to the CIB API: Transport endpoint is not connected")
        return ran


@pytest.mark.parametrize("how", ["crm", "cibadmin"])
@pytest.mark.parametrize("later", [False, True])
def test_a_lost_answer_ends_nothing(how: str, later: bool, move: Plan, rest: str, tmp_path: Path) -> None:
    cluster = Mute(rest, tmp_path)
    cluster.later = later
    done = apply(move, cluster, how=how, rollback=True, patience=patient(), where=tmp_path / "copies")
    assert done.differences == ()
    assert normalize(cluster.root) == normalize(changed(BAN, PARAMETER))


def test_crm_cannot_raise_the_schema(move: Plan, cluster: FakeCluster, tmp_path: Path) -> None:
    with pytest.raises(Problem, match=r"needs the schema pacemaker-3\.9, the cluster has pacemaker-3\.7"):
        apply(replace(move, schema="pacemaker-3.9"), cluster, patience=patient(), where=tmp_path)


def failing(rest: str, folder: Path) -> FakeCluster:
    return FakeCluster(rest, folder, [op_will_fail("e", "start", node) for node in ("n1", "n2", "n3")])


@pytest.fixture(scope="module")
def addition(held: etree._Element) -> Plan:
    return make_plan(held, parse(changed(NEW)))


def test_what_differs_from_the_plan_is_named(addition: Plan, rest: str, tmp_path: Path) -> None:
    node = addition.prediction.effects[0].node
    done = apply(addition, failing(rest, tmp_path), how="cibadmin", patience=patient(), where=tmp_path)
    assert done.differences == (f"e on {node} has failed",)
    assert done.copy is not None


@pytest.mark.parametrize("how", ["crm", "cibadmin"])
def test_a_failure_is_taken_back_on_demand(how: str, addition: Plan, rest: str, tmp_path: Path) -> None:
    cluster = failing(rest, tmp_path)
    with pytest.raises(RolledBack, match=r"e on n\d has failed; .*is in force again") as end:
        apply(addition, cluster, how=how, rollback=True, patience=patient(), where=tmp_path / "copies")
    assert end.value.exit_code == 5
    assert normalize(cluster.root) == normalize(SMALL)


class Busy(FakeCluster):
    """While it is waited for, somebody else puts *addition* into the section *section*."""

    section, addition = "constraints", '<rsc_location id="cli-ban" rsc="web-clone" node="n2" score="-INFINITY"/>'

    def run(self, argv: Sequence[str], *, timeout: float = 60.0, stdin: str = "") -> CommandResult:
        if argv[:2] == ["crm_resource", "--wait"] and self.addition:
            self.another_hand()
            root = self.root
            place = root.find(f"configuration/{self.section}")
            assert place is not None
            place.append(etree.fromstring(self.addition))
            self.file.write_text(etree.tostring(root, encoding="unicode"))
            self.addition = ""
            self.idle = False
        return super().run(argv, timeout=timeout, stdin=stdin)


MARK = (
    '<instance_attributes id="nodes-13"><nvpair id="q" name="quorate-galera-left-behind" value="u:1"/>'
    "</instance_attributes>"
)


def test_what_somebody_else_did_meanwhile_is_not_taken_back(move: Plan, rest: str, tmp_path: Path) -> None:
    cluster = Busy(rest, tmp_path)
    with pytest.raises(Failed, match=r"not taken back, for somebody else .* the former CIB is .*Z\.xml"):
        apply(move, cluster, how="cibadmin", rollback=True, patience=patient(), where=tmp_path / "copies")
    assert cluster.root.find(".//rsc_location[@id='cli-ban']") is not None
    assert cluster.root.find(".//nvpair[@id='d-fake']").get("value") == "two"


def test_the_marks_of_our_agents_are_theirs_alone(move: Plan, rest: str, held: etree._Element, tmp_path: Path) -> None:
    """They say that a node's data are no longer the cluster's, which no configuration changes."""
    cluster = Busy(rest, tmp_path)
    cluster.section, cluster.addition = "nodes/node[@uname='n3']", MARK
    done = apply(move, cluster, how="cibadmin", rollback=True, patience=patient(), where=tmp_path / "copies")
    assert done.differences == ()
    marked = parse(cluster.file.read_text())
    assert make_plan(marked, parse(changed(BAN, PARAMETER))).changes == ()
    # Neither a plan without the mark nor an older copy takes it away, and no copy brings one back.
    back = make_plan(marked, parse(SMALL))
    assert apply(back, cluster, how="cibadmin", patience=patient(), where=tmp_path / "copies").differences == ()
    assert roll_back(rest, cluster, patience=patient(), where=tmp_path / "copies").differences == ()
    assert [each.get("value") for each in cluster.root.iterfind("configuration/nodes//nvpair")] == ["u:1"]
    fresh = FakeCluster(rest, tmp_path)
    old = etree.tostring(marked, encoding="unicode")
    assert roll_back(old, fresh, patience=patient(), where=tmp_path / "copies").differences == ()
    assert fresh.root.find("configuration/nodes//nvpair") is None


def test_failures_that_the_change_brought_are_forgotten_with_it(
    rest: str, held: etree._Element, tmp_path: Path
) -> None:
    """Otherwise d would stay banned from where it failed to start with the new parameter."""
    plan = make_plan(held, parse(changed(PARAMETER)))
    assert told(plan) == ["restart d on n1"]
    cluster = FakeCluster(rest, tmp_path, [op_will_fail("d", "start", node) for node in ("n1", "n2", "n3")])
    with pytest.raises(RolledBack):
        apply(plan, cluster, how="cibadmin", rollback=True, patience=patient(), where=tmp_path / "copies")
    assert ("crm_resource", "--cleanup", "--resource", "d") in cluster.commands
    assert not [command for command in cluster.commands if "--cleanup" in command and "web" in command]
    assert normalize(cluster.root) == normalize(SMALL)


def test_a_probe_that_found_it_running_is_no_failure_that_was_there_before(
    held: etree._Element, tmp_path: Path
) -> None:
    real = refreshed(held)
    plan = make_plan(real, parse(changed(BAN)))
    cluster = FakeCluster(etree.tostring(real, encoding="unicode"), tmp_path, [op_will_fail("d", "start", "n2")])
    with pytest.raises(RolledBack):
        apply(plan, cluster, how="cibadmin", rollback=True, patience=patient(), where=tmp_path / "copies")
    assert ("crm_resource", "--cleanup", "--resource", "d") in cluster.commands


def test_a_cluster_that_does_not_come_to_rest_ends_at_the_deadline(
    move: Plan, cluster: FakeCluster, tmp_path: Path
) -> None:
    cluster.waits_in_vain = True
    done = apply(move, cluster, how="cibadmin", patience=patient(7), where=tmp_path)
    assert done.differences[0] == "the cluster has not come to rest after 7 s (Pending actions: start of d)"
    assert done.seconds == pytest.approx(7)


def test_a_rollback_that_fails_names_the_copy(move: Plan, cluster: FakeCluster, tmp_path: Path) -> None:
    cluster.waits_in_vain = True
    with pytest.raises(
        Failed, match=r"the former configuration \(.*Z\.xml\) was loaded again, but: the cluster has not"
    ):
        apply(move, cluster, how="cibadmin", rollback=True, patience=patient(7), where=tmp_path)


def test_a_copy_is_rolled_back_to(move: Plan, cluster: FakeCluster, rest: str, tmp_path: Path) -> None:
    apply(move, cluster, how="cibadmin", patience=patient(), where=tmp_path)
    done = roll_back(rest, cluster, patience=patient(), where=tmp_path / "again")
    assert done.differences == ()
    assert normalize(cluster.root) == normalize(SMALL)
    assert done.copy is not None
    assert normalize(done.copy.read_text()) == normalize(changed(BAN, PARAMETER))
    with pytest.raises(Problem, match="the copy is of 'big'"):
        roll_back(rest.replace('value="small"', 'value="big"'), cluster)


def test_the_patch_is_for_one_epoch_and_any_number_of_updates(held: etree._Element) -> None:
    root = etree.fromstring(patch(held, merged(held, parse(changed(PARAMETER)))))
    source = root.find("version/source")
    assert source is not None
    assert dict(source.attrib) == {"admin_epoch": "0", "epoch": held.get("epoch")}
    assert [each.get("path", "").rpartition("/")[2] for each in root.iterfind("change")] == [
        "cib",
        "nvpair[@id='d-fake']",
    ]


def test_a_cib_of_the_stone_age_has_no_such_patch(held: etree._Element) -> None:
    old = parse(etree.tostring(held, encoding="unicode"))
    old.attrib.pop("crm_feature_set")
    with pytest.raises(Failed, match="old form"):
        patch(old, merged(old, parse(changed(PARAMETER))))


def test_a_plan_tells_all_of_it_as_json_but_no_configuration(move: Plan) -> None:
    whole = json.loads(json.dumps(move.as_json(whole=True)))
    assert whole.pop("configuration") == move.configuration
    assert whole.pop("schema") == "pacemaker-3.7"
    assert whole == json.loads(json.dumps(move.as_json()))
    assert set(whole) == {"format", "base", "changes", "prediction", "risks"}
