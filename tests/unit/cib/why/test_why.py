"""``quorate cib why``: each cause is named with its element, and the change that it proposes does what it says."""

from __future__ import annotations

import json
import shutil
from dataclasses import dataclass

import pytest
from click.testing import CliRunner
from lxml import etree

from quorate.cib.document import parse_document
from quorate.cib.scheduler.runner import Injection, node_up, quorum, simulate, ticket_grant
from quorate.cib.why import HERE, NOT_RUNNING, NOT_THERE, Answer, Cause, why
from quorate.cib.why.causes.registry import CAUSES
from quorate.cli.main import main, quorate_command
from tests.support.cib.topologies import LAB, VIP
from tests.support.cib.whys import cib, clone, meta, p, ran, state
from tests.unit.cib.conftest import Write

pytestmark = pytest.mark.skipif(shutil.which("crm_simulate") is None, reason="pacemaker-cli-utils is not installed")


@dataclass(frozen=True)
class Case:
    """The cause *kind* with *element* in *text*, for *resource* (on *node*); the first proposal is *crm*.

    *cure* is the same change made by hand, as (old, new) in the text, or as injections: after it the resource runs.
    Without a *cure* there is nothing to propose.
    """

    kind: str
    element: str
    text: str
    node: str = ""
    crm: str = ""
    cure: tuple[str, str] | tuple[Injection, ...] | None = None
    resource: str = "p"


def nv(id: str, name: str, value: str) -> str:
    return f'<nvpair id="{id}" name="{name}" value="{value}"/>'


STANDBY = meta("n1", "standby=on", "instance_attributes")
FAILED = {"n1": state("n1", ran("p", "stop"), "fail-count-p#monitor_10000=3 last-failure-p#monitor_10000=1700000000")}
RULE = """<rsc_location id="l" rsc="p"><rule id="r" score="-INFINITY"><expression id="e" attribute="rack" operation="eq"
 value="b"/></rule></rsc_location>"""
UTIL = {"n1": meta("n1", "cpu=2", "utilization"), "n2": meta("n2", "cpu=1", "utilization")}
NEEDY = p("p", meta("p", "cpu=4", "utilization"))
FENCE = '<primitive id="f" class="stonith" type="fence_x"/>'

CASES = (
    Case(
        "no quorum",
        "have-quorum",
        cib(nodes={"n3": ""}, states={"n3": state("n3", how="offline")}, quorum=False),
        "",
        "crm cluster start n3",
        (node_up("n3"), quorum(True)),
    ),
    Case(
        "no fencing device",
        "o-stonith-enabled",
        cib(properties="stonith-enabled=true"),
        "",
        "crm configure property stonith-enabled=false",
        ('value="true"', 'value="false"'),
    ),
    Case(
        "maintenance mode",
        "o-maintenance-mode",
        cib(properties="maintenance-mode=true"),
        "",
        "crm configure property maintenance-mode=false",
        (nv("o-maintenance-mode", "maintenance-mode", "true"), ""),
    ),
    Case(
        "stop-all-resources",
        "o-stop-all-resources",
        cib(properties="stop-all-resources=true"),
        "",
        "crm configure property stop-all-resources=false",
        (nv("o-stop-all-resources", "stop-all-resources", "true"), ""),
    ),
    Case(
        "target-role",
        "p-target-role",
        cib(p("p", meta("p", "target-role=Stopped"))),
        "",
        "crm resource start p",
        (nv("p-target-role", "target-role", "Stopped"), ""),
    ),
    Case(
        "target-role",
        "c-target-role",
        cib(clone("c", p(), "target-role=Stopped")),
        "",
        "crm resource start c",
        (nv("c-target-role", "target-role", "Stopped"), ""),
    ),
    Case(
        "target-role",
        "d-target-role",
        cib(defaults="target-role=Stopped"),
        "",
        "crm resource start p",
        (nv("d-target-role", "target-role", "Stopped"), ""),
    ),
    Case(
        "unmanaged",
        "p-is-managed",
        cib(p("p", meta("p", "is-managed=false"))),
        "",
        "crm resource manage p",
        (nv("p-is-managed", "is-managed", "false"), ""),
    ),
    Case(
        "resource maintenance",
        "p-maintenance",
        cib(p("p", meta("p", "maintenance=true"))),
        "",
        "crm resource maintenance p off",
        (nv("p-maintenance", "maintenance", "true"), ""),
    ),
    Case(
        "ticket",
        "t",
        cib(constraints='<rsc_ticket id="t" rsc="p" ticket="T" loss-policy="stop"/>'),
        "",
        "crm_ticket --ticket T --grant",
        (ticket_grant("T"),),
    ),
    Case(
        "ticket standby",
        "t",
        cib(
            constraints='<rsc_ticket id="t" rsc="p" ticket="T" loss-policy="stop"/>',
            tickets='<ticket_state id="T" granted="true" standby="true"/>',
        ),
        "",
        "crm_ticket --ticket T --activate",
        ('standby="true"/>', 'standby="false"/>'),
    ),
    Case(
        "clone-max",
        "c-clone-max",
        cib(clone("c", p(), "clone-max=1"), states={"n2": state("n2", ran("p"))}),
        "n1",
        "crm resource meta c set clone-max 2",
        (nv("c-clone-max", "clone-max", "1"), ""),
    ),
    Case(
        "clone-max",
        "c-clone-max",
        cib(clone("c", p(), "clone-max=0")),
        "",
        "crm resource meta c set clone-max 1",
        (nv("c-clone-max", "clone-max", "0"), ""),
    ),
    Case(
        "colocation with stopped",
        "k",
        cib(
            p() + p("q", meta("q", "target-role=Stopped")),
            '<rsc_colocation id="k" rsc="p" with-rsc="q" score="INFINITY"/>',
        ),
        "",
        "crm configure delete k",
        ('<rsc_colocation id="k" rsc="p" with-rsc="q" score="INFINITY"/>', ""),
    ),
    Case(
        "order after stopped",
        "k",
        cib(p() + p("q", meta("q", "target-role=Stopped")), '<rsc_order id="k" first="q" then="p"/>'),
        "",
        "crm configure delete k",
        ('<rsc_order id="k" first="q" then="p"/>', ""),
    ),
    Case(
        "group",
        "g",
        cib(f'<group id="g">{p("q", meta("q", "target-role=Stopped"))}{p()}</group>'),
        "",
        "crm resource start q",
        (nv("q-target-role", "target-role", "Stopped"), ""),
    ),
    Case("blocked", "p_last", cib(states={"n1": state("n1", ran("p", "stop", 1))}), "n2"),
    Case(
        "not configured",
        "p_last",
        cib(states={"n1": state("n1", ran("p", "start", 6))}),
        "",
        "crm resource cleanup p n1",
        (ran("p", "start", 6), ""),
    ),
    Case("orphan", "x", cib(states={"n1": state("n1", ran("x", "stop"))}), resource="x"),
    Case(
        "node offline",
        "n1",
        cib(states={"n1": state("n1", how="offline")}),
        "n1",
        "crm cluster start n1",
        (node_up("n1"),),
    ),
    Case(
        "node pending",
        "n1",
        cib(states={"n1": state("n1", how="pending")}),
        "n1",
        "crm cluster start n1",
        (node_up("n1"),),
    ),
    Case(
        "node unclean",
        "n1",
        cib(p() + FENCE, properties="stonith-enabled=true", states={"n1": state("n1", how="unclean")}, quorum=False),
        "n1",
        "crm cluster start n1",
        (node_up("n1"), quorum(True)),
    ),
    Case(
        "standby",
        "n1-standby",
        cib(nodes={"n1": STANDBY}),
        "n1",
        "crm node online n1",
        (nv("n1-standby", "standby", "on"), ""),
    ),
    Case(
        "standby on failure",
        "p-m",
        cib(
            p("p", '<operations><op id="p-m" name="monitor" interval="10s" on-fail="standby"/></operations>'),
            states={"n1": state("n1", ran("p", "monitor", 1, interval=10_000))},
        ),
        "n1",
        "crm resource cleanup p n1",
        (ran("p", "monitor", 1, interval=10_000), ""),
    ),
    Case(
        "node maintenance",
        "n1-maintenance",
        cib(nodes={"n1": meta("n1", "maintenance=true", "instance_attributes")}),
        "n1",
        "crm node ready n1",
        (nv("n1-maintenance", "maintenance", "true"), ""),
    ),
    Case(
        "migration-threshold",
        "p-migration-threshold",
        cib(p("p", meta("p", "migration-threshold=3 failure-timeout=1h")), states=FAILED),
        "n1",
        "crm resource cleanup p n1",
        (nv("s1-fail-count-p#monitor_10000", "fail-count-p#monitor_10000", "3"), ""),
    ),
    Case(
        "failed start",
        "p",
        cib(
            states={
                "n1": state(
                    "n1", ran("p", "start", 1), "fail-count-p#start_0=INFINITY last-failure-p#start_0=1700000000"
                )
            }
        ),
        "n1",
        "crm resource cleanup p n1",
        (nv("s1-fail-count-p#start_0", "fail-count-p#start_0", "INFINITY"), ""),
    ),
    Case(
        "not installed",
        "p_last",
        cib(states={"n1": state("n1", ran("p", "monitor", 5))}),
        "n1",
        "crm resource cleanup p n1",
        (ran("p", "monitor", 5), ""),
    ),
    Case(
        "hard error",
        "p_last",
        cib(states={"n1": state("n1", ran("p", "start", 4))}),
        "n1",
        "crm resource cleanup p n1",
        (ran("p", "start", 4), ""),
    ),
    Case(
        "on-fail=stop",
        "p-m",
        cib(
            p("p", '<operations><op id="p-m" name="monitor" interval="10s" on-fail="stop"/></operations>'),
            states={"n1": state("n1", ran("p", "monitor", 1, interval=10_000))},
        ),
        "n1",
        "crm resource cleanup p n1",
        (ran("p", "monitor", 1, interval=10_000), ""),
    ),
    Case(
        "ban",
        "cli-ban-p-on-n1",
        cib(constraints='<rsc_location id="cli-ban-p-on-n1" rsc="p" node="n1" score="-INFINITY"/>'),
        "n1",
        "crm resource clear p n1",
        ('<rsc_location id="cli-ban-p-on-n1" rsc="p" node="n1" score="-INFINITY"/>', ""),
    ),
    Case(
        "location",
        "l",
        cib(constraints='<rsc_location id="l" rsc="p" node="n1" score="-INFINITY"/>'),
        "n1",
        "crm configure delete l",
        ('<rsc_location id="l" rsc="p" node="n1" score="-INFINITY"/>', ""),
    ),
    Case(
        "location rule",
        "r",
        cib(constraints=RULE, nodes={"n1": meta("n1", "rack=b", "instance_attributes")}),
        "n1",
        "crm configure delete l",
        (RULE, ""),
    ),
    Case(
        "symmetric-cluster",
        "o-symmetric-cluster",
        cib(properties="symmetric-cluster=false"),
        "n1",
        "crm configure location p-may-run-on-n1 p 0: n1",
        ("<constraints>", '<constraints><rsc_location id="x" rsc="p" node="n1" score="0"/>'),
    ),
    Case(
        "resource-discovery",
        "l",
        cib(constraints='<rsc_location id="l" rsc="p" node="n2" score="0" resource-discovery="exclusive"/>'),
        "n1",
        "crm configure delete l",
        (' resource-discovery="exclusive"', ""),
    ),
    Case(
        "node health",
        "s1-#health-disk",
        cib(properties="node-health-strategy=migrate-on-red", states={"n1": state("n1", "", "#health-disk=red")}),
        "n1",
        "crm node status-attr n1 delete '#health-disk'",
        (nv("s1-#health-disk", "#health-disk", "red"), ""),
    ),
    Case(
        "utilization",
        "o-placement-strategy",
        cib(NEEDY, properties="placement-strategy=utilization", nodes=UTIL),
        "n1",
        "crm node utilization n1 set cpu 4",
        (nv("n1-cpu", "cpu", "2"), nv("n1-cpu", "cpu", "4")),
    ),
    Case(
        "colocation elsewhere",
        "k",
        cib(
            p() + p("q"),
            '<rsc_colocation id="k" rsc="p" with-rsc="q" score="INFINITY"/>'
            '<rsc_location id="l" rsc="q" node="n2" score="INFINITY"/>',
            states={"n2": state("n2", ran("p") + ran("q"))},
        ),
        "n1",
        "crm configure delete k",
        None,
    ),
    Case(
        "anti-colocation",
        "k",
        cib(
            p() + p("q"),
            '<rsc_colocation id="k" rsc="p" with-rsc="q" score="-INFINITY"/>',
            states={"n1": state("n1", ran("q")), "n2": state("n2", ran("p"))},
        ),
        "n1",
    ),
    Case(
        "lower score",
        "l",
        cib(constraints='<rsc_location id="l" rsc="p" node="n2" score="50"/>', states={"n2": state("n2", ran("p"))}),
        "n1",
        "crm resource move p n1",
        None,
    ),
    Case(
        "fencing pending",
        "n1",
        cib(
            p() + FENCE,
            properties="stonith-enabled=true",
            states={"n1": state("n1", ran("p"), how="unclean")},
            quorum=True,
        ),
        "n2",
    ),
    Case(
        "remote node offline",
        "r",
        cib(
            '<primitive id="r" class="ocf" provider="pacemaker" type="remote">'
            + meta("r", "target-role=Stopped")
            + "</primitive>"
            + p()
        ),
        "r",
        "crm resource start r",
        None,
    ),
)


def named(causes: tuple[Cause, ...]) -> dict[str, Cause]:
    found: dict[str, Cause] = {}
    for cause in causes:
        found.setdefault(cause.kind, cause)
        for kind, each in named(cause.because).items():
            found.setdefault(kind, each)
    return found


def ask(text: str, resource: str = "p", node: str = "", at: str | None = None) -> Answer:
    return why(parse_document(text, "cib.xml"), resource, node, at=at)[0]


@pytest.mark.parametrize("case", CASES, ids=lambda case: f"{case.kind} {case.element}")
def test_a_cause_is_named_and_its_cure_simulated(case: Case) -> None:
    answer = ask(case.text, case.resource, case.node)
    found = named(answer.causes)
    assert case.kind in found, answer
    assert case.element in found[case.kind].elements
    assert found[case.kind].sentence
    if case.crm:
        commands = [change.crm for proposal in answer.proposals for change in proposal.changes]
        assert case.crm in commands, answer
    if case.cure is not None:
        assert answer.question in (NOT_THERE, NOT_RUNNING)
        assert _runs_after(case), "the cure by hand"
        assert not _runs_after(Case(**{**vars(case), "cure": ()})), "without it"


def _runs_after(case: Case) -> bool:
    """Whether the resource runs where it is asked for, at the end, in a simulation of this test's own."""
    text, injections = case.text, ()
    if case.cure and isinstance(case.cure[0], str):
        old, new = case.cure
        assert text.count(str(old)) == 1
        text = text.replace(str(old), str(new))
    else:
        injections = case.cure or ()
    done = simulate(text, injections, now="2023-11-14T22:13:20Z")  # type: ignore[arg-type]
    found = {active.node for active in done.active if active.resource == case.resource and active.role == "Started"}
    return case.node in found if case.node else bool(found)


def test_there_is_a_case_for_every_function() -> None:
    assert len({case.kind for case in CASES}) >= 35
    assert len(CAUSES) == len(set(CAUSES))


def test_more_instances_than_nodes_hold() -> None:
    text = cib(clone("c", p(), "clone-max=3"), states={"n1": state("n1", ran("p")), "n2": state("n2", ran("p"))})
    cause = named(ask(text, "c", "n1").causes)["clone-node-max"]
    assert (
        cause.sentence
        == "clone-node-max=1 of c, by default: 2 nodes hold at most 2 of the 3 instances that clone-max asks for"
    )
    wanted = cib(clone("c", p(), "clone-max=3 clone-node-max=0"))
    assert "c-clone-node-max" in named(ask(wanted, "c").causes)["clone-node-max"].elements


def test_what_is_blocked_stays_though_its_score_forbids_it() -> None:
    failed = state("n1", ran("p", "stop", 1), "fail-count-p#stop_0=INFINITY last-failure-p#stop_0=1700000000")
    found = named(ask(cib(states={"n1": failed}), "p", "n1").causes)
    assert "p_last" in found["blocked"].elements
    assert found["failed start"].elements == ("p",)


def test_a_bundle_runs_in_its_containers() -> None:
    bundle = (
        '<bundle id="b"><docker image="i" replicas="1"/><network ip-range-start="10.0.0.9" control-port="3121"/>'
        + p("p")
        + "</bundle>"
    )
    assert named(ask(cib(bundle), "p", "n1").causes)["bundle"].elements == ("b",)


def test_active_twice() -> None:
    text = cib(
        p("p", meta("p", "multiple-active=block")), states={"n1": state("n1", ran("p")), "n2": state("n2", ran("p"))}
    )
    document = parse_document(text, "cib.xml")
    answer = why(document, "p", "n2", propose=False)[0]
    # Pacemaker touches neither.
    assert answer.question == HERE
    assert "p runs on n1 (Started), n2 (Started)" in answer.state
    assert named(answer.causes)["multiply active"].elements == ("p-multiple-active",)


def test_where_it_is_and_why() -> None:
    text = cib(
        p("p", meta("p", "resource-stickiness=7")),
        '<rsc_location id="l" rsc="p" node="n2" score="50"/>',
        states={"n2": state("n2", ran("p"))},
    )
    answer = ask(text)
    assert (answer.question, answer.node) == (HERE, "n2")
    assert [cause.kind for cause in answer.causes] == ["preference", "stickiness"]
    assert answer.scores == {"n1": 0, "n2": 57}
    # Without the preference it would stay, for its stickiness.
    assert [each.changes[0].crm for each in answer.proposals] == ["crm resource move p n1", "crm resource ban p n2"]


def test_the_only_node_is_said_to_be_with_the_causes_of_the_others() -> None:
    text = cib(nodes={"n1": STANDBY}, states={"n2": state("n2", ran("p"))})
    cause = named(ask(text).causes)["only node"]
    assert [each.kind for each in cause.because] == ["standby"]


def test_what_it_follows() -> None:
    text = cib(
        p() + p("q"),
        '<rsc_colocation id="k" rsc="p" with-rsc="q" score="INFINITY"/>',
        states={"n2": state("n2", ran("p") + ran("q"))},
    )
    assert named(ask(text).causes)["colocation"].elements == ("k",)


def test_a_clone_is_everywhere_it_can_be_and_the_other_nodes_are_explained() -> None:
    text = cib(clone("c", p()), nodes={"n1": STANDBY}, states={"n2": state("n2", ran("p"))})
    here, there = why(parse_document(text, "cib.xml"), "c")
    assert (here.question, here.node, there.question, there.node) == (HERE, "n2", NOT_THERE, "n1")
    assert named(here.causes)["clone"].elements == ("c",)
    assert [change.crm for each in there.proposals for change in each.changes] == ["crm node online n1"]


def test_two_obstacles_are_proposed_together_and_nothing_that_is_not_needed() -> None:
    text = cib(
        p("p", meta("p", "target-role=Stopped")),
        '<rsc_location id="l" rsc="p" node="n1" score="-INFINITY"/>',
        nodes={"n2": meta("n2", "standby=on", "instance_attributes")},
    )
    (proposal,) = ask(text).proposals
    assert proposal.changes[0].crm == "crm resource start p"
    assert len(proposal.changes) == 2
    assert proposal.actions[-1].startswith("start p on")


def test_what_is_about_to_start_needs_no_change() -> None:
    answer = ask(cib())
    assert answer.question == NOT_RUNNING
    assert [cause.kind for cause in answer.causes] == ["planned"]
    assert answer.proposals == ()


def test_a_failure_that_is_forgiven_is_none() -> None:
    text = cib(p("p", meta("p", "migration-threshold=3 failure-timeout=1h")), states=FAILED)
    assert "migration-threshold" in named(ask(text, "p", "n1", "2023-11-14T23:00:00Z").causes)
    assert "migration-threshold" not in named(ask(text, "p", "n1", "2023-11-14T23:20:00Z").causes)


DATED = """<rsc_location id="l" rsc="p"><rule id="r" score="-INFINITY" boolean-op="and"><expression id="e"
 attribute="#uname" operation="eq" value="n1"/><date_expression id="d" operation="lt" end="2023-12-01"/></rule>
 </rsc_location>"""


def test_a_rule_holds_until_its_date() -> None:
    text = cib(constraints=DATED)
    assert named(ask(text, "p", "n1", "2023-11-30T00:00:00Z").causes)["location rule"].elements == ("l", "r")
    later = named(ask(text, "p", "n1", "2023-12-02T00:00:00Z").causes)
    assert "location rule" not in later
    assert later["rule out of date"].elements == ("l", "r")


def test_why_what_it_depends_on_is_down_is_followed() -> None:
    orders = '<rsc_order id="k1" first="r" then="q"/><rsc_order id="k2" first="q" then="p"/>'
    text = cib(p() + p("q") + p("r", meta("r", "target-role=Stopped")), orders)
    answer = ask(text)
    first = answer.causes[0]
    assert (first.kind, first.elements) == ("order after stopped", ("k2",))
    assert [each.elements for each in first.because] == [("k1",)]
    assert named(answer.causes)["target-role"].elements == ("r-target-role",)


def test_a_constraint_that_no_cause_explains_is_found_by_leaving_it_out() -> None:
    # p is not where q is, q must be with s, and s may only be on n2: so may q, and p is on n1.
    text = cib(
        p() + p("q") + p("s"),
        '<rsc_colocation id="k1" rsc="q" with-rsc="s" score="INFINITY"/>'
        '<rsc_colocation id="k2" rsc="p" with-rsc="q" score="-50"/>'
        '<rsc_location id="l" rsc="s" node="n1" score="-INFINITY"/>',
        states={"n1": state("n1", ran("p")), "n2": state("n2", ran("q") + ran("s"))},
    )
    answer = ask(text, "p", "n2")
    assert "k2 -50" in named(answer.causes)["lower score"].sentence


def test_a_topology_is_asked_as_it_would_be_at_rest() -> None:
    document = parse_document(etree.tostring(_lab(), encoding="unicode"), "lab")
    (answer,) = why(document, "vip", "n2", propose=False)
    assert answer.state.endswith("the CIB has no status, so this is its configuration at rest")
    assert named(answer.causes)["lower score"].elements == ("vip-prefers-n1", "rsc-options-resource-stickiness")


def _lab() -> etree._Element:
    from quorate.cib.generate.xml import render_cib
    from quorate.cib.topology.build import build
    from quorate.cib.topology.reader import parse_topology

    return etree.fromstring(render_cib(build(parse_topology(LAB + VIP, "lab"))).encode())


def test_the_command_answers_in_words_and_json(write: Write) -> None:
    path = str(write(cib(nodes={"n1": STANDBY}), "cib.xml"))
    said = CliRunner().invoke(quorate_command, ["cib", "why", "p", "n1", "--cib", path])
    assert said.exit_code == 0
    assert "  - n1 is in standby (n1-standby) [standby]" in said.output
    assert "      crm node online n1\n      pcs node unstandby n1\n" in said.output
    document = json.loads(CliRunner().invoke(quorate_command, ["cib", "why", "p", "--cib", path, "--json"]).output)
    assert document["answers"][0]["question"] == "not running"


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["q"], "there is no resource 'q'; known here: p"),
        (["pp"], "there is no resource 'pp'; did you mean 'p'?"),
        (["p", "nn1"], "there is no node 'nn1'; did you mean 'n1'?"),
        (["p", "--at", "noon"], "'noon' is not a moment such as"),
        (["p", "--lab", "x"], "give --cib or --lab, not both"),
    ],
)
def test_bad_input_is_one_sentence(
    write: Write, arguments: list[str], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    path = str(write(cib(), "cib.xml"))
    with pytest.raises(SystemExit) as caught:
        main(["cib", "why", *arguments, "--cib", path])
    assert caught.value.code == 2
    assert said in capsys.readouterr().err
