"""``quorate cib why`` reports each cause with its CIB element, and its proposals work."""

from __future__ import annotations

import json
from dataclasses import dataclass

import pytest
from click.testing import CliRunner
from lxml import etree

from quorate.cib.document import parse_document
from quorate.cib.generate.xml import render_cib
from quorate.cib.scheduler.runner import Injection, node_up, quorum, simulate, ticket_grant
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.cib.why import NOT_ON_NODE, NOT_RUNNING, RUNNING, Answer, Cause, why
from quorate.cib.why.causes.registry import FINDERS
from quorate.cli.main import main, quorate_command
from tests.support.cib.builders import cib, clone, history, meta, primitive, state
from tests.support.cib.topologies import LAB, VIP
from tests.unit.cib.conftest import Write


@dataclass(frozen=True)
class Case:
    """For *resource* (on *node*) in the CIB *text*, expect the cause *kind* at *element* and the proposal *crm*.

    *fix* is the same change made independently, as an (old, new) text replacement or as injections. If it is given, the
    resource must run after it.
    """

    kind: str
    element: str
    text: str
    node: str = ""
    crm: str = ""
    fix: tuple[str, str] | tuple[Injection, ...] | None = None
    resource: str = "p"


def nvpair(id: str, name: str, value: str) -> str:
    return f'<nvpair id="{id}" name="{name}" value="{value}"/>'


STANDBY = meta("n1", "standby=on", "instance_attributes")
FAILED = {
    "n1": state("n1", history("p", "stop"), "fail-count-p#monitor_10000=3 last-failure-p#monitor_10000=1700000000")
}
RULE = """<rsc_location id="l" rsc="p"><rule id="r" score="-INFINITY"><expression id="e" attribute="rack" operation="eq"
 value="b"/></rule></rsc_location>"""
CAPACITIES = {"n1": meta("n1", "cpu=2", "utilization"), "n2": meta("n2", "cpu=1", "utilization")}
NEEDS_FOUR_CPUS = primitive("p", meta("p", "cpu=4", "utilization"))
FENCE = '<primitive id="f" class="stonith" type="fence_x"/>'

CASES = (
    Case(
        "no quorum",
        "have-quorum",
        cib(nodes={"n3": ""}, states={"n3": state("n3", membership="offline")}, quorum=False),
        "",
        "crm cluster start n3",
        (node_up("n3"), quorum(True)),
    ),
    Case(
        "no fencing device",
        "o-stonith-enabled",
        cib(properties="stonith-enabled=true"),
        "",
        "",
        ('value="true"', 'value="false"'),
    ),
    Case(
        "maintenance mode",
        "o-maintenance-mode",
        cib(properties="maintenance-mode=true"),
        "",
        "crm configure property maintenance-mode=false",
        (nvpair("o-maintenance-mode", "maintenance-mode", "true"), ""),
    ),
    Case(
        "stop-all-resources",
        "o-stop-all-resources",
        cib(properties="stop-all-resources=true"),
        "",
        "crm configure property stop-all-resources=false",
        (nvpair("o-stop-all-resources", "stop-all-resources", "true"), ""),
    ),
    Case(
        "target-role",
        "p-target-role",
        cib(primitive("p", meta("p", "target-role=Stopped"))),
        "",
        "crm resource start p",
        (nvpair("p-target-role", "target-role", "Stopped"), ""),
    ),
    Case(
        "target-role",
        "c-target-role",
        cib(clone("c", primitive(), "target-role=Stopped")),
        "",
        "crm resource start c",
        (nvpair("c-target-role", "target-role", "Stopped"), ""),
    ),
    Case(
        "target-role",
        "d-target-role",
        cib(defaults="target-role=Stopped"),
        "",
        "crm resource start p",
        (nvpair("d-target-role", "target-role", "Stopped"), ""),
    ),
    Case(
        "unmanaged",
        "p-is-managed",
        cib(primitive("p", meta("p", "is-managed=false"))),
        "",
        "crm resource manage p",
        (nvpair("p-is-managed", "is-managed", "false"), ""),
    ),
    Case(
        "resource maintenance",
        "p-maintenance",
        cib(primitive("p", meta("p", "maintenance=true"))),
        "",
        "crm resource maintenance p off",
        (nvpair("p-maintenance", "maintenance", "true"), ""),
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
        cib(clone("c", primitive(), "clone-max=1"), states={"n2": state("n2", history("p"))}),
        "n1",
        "crm resource meta c set clone-max 2",
        (nvpair("c-clone-max", "clone-max", "1"), ""),
    ),
    Case(
        "clone-max",
        "c-clone-max",
        cib(clone("c", primitive(), "clone-max=0")),
        "",
        "crm resource meta c set clone-max 1",
        (nvpair("c-clone-max", "clone-max", "0"), ""),
    ),
    Case(
        "colocation with stopped",
        "k",
        cib(
            primitive() + primitive("q", meta("q", "target-role=Stopped")),
            '<rsc_colocation id="k" rsc="p" with-rsc="q" score="INFINITY"/>',
        ),
        "",
        "crm resource start q",
        ('<rsc_colocation id="k" rsc="p" with-rsc="q" score="INFINITY"/>', ""),
    ),
    Case(
        "order after stopped",
        "k",
        cib(primitive() + primitive("q", meta("q", "target-role=Stopped")), '<rsc_order id="k" first="q" then="p"/>'),
        "",
        "crm resource start q",
        ('<rsc_order id="k" first="q" then="p"/>', ""),
    ),
    Case(
        "group",
        "g",
        cib(f'<group id="g">{primitive("q", meta("q", "target-role=Stopped"))}{primitive()}</group>'),
        "",
        "crm resource start q",
        (nvpair("q-target-role", "target-role", "Stopped"), ""),
    ),
    Case("blocked", "p_last", cib(states={"n1": state("n1", history("p", "stop", 1))}), "n2"),
    Case(
        "not configured",
        "p_last",
        cib(states={"n1": state("n1", history("p", "start", 6))}),
        "",
        "crm resource cleanup p n1",
        (history("p", "start", 6), ""),
    ),
    Case("orphan", "x", cib(states={"n1": state("n1", history("x", "stop"))}), resource="x"),
    Case(
        "node offline",
        "n1",
        cib(states={"n1": state("n1", membership="offline")}),
        "n1",
        "crm cluster start n1",
        (node_up("n1"),),
    ),
    Case(
        "node pending",
        "n1",
        cib(states={"n1": state("n1", membership="pending")}),
        "n1",
        "crm cluster start n1",
        (node_up("n1"),),
    ),
    Case(
        "node unclean",
        "n1",
        cib(
            primitive() + FENCE,
            properties="stonith-enabled=true",
            states={"n1": state("n1", membership="unclean")},
            quorum=False,
        ),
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
        (nvpair("n1-standby", "standby", "on"), ""),
    ),
    Case(
        "standby on failure",
        "p-m",
        cib(
            primitive("p", '<operations><op id="p-m" name="monitor" interval="10s" on-fail="standby"/></operations>'),
            states={"n1": state("n1", history("p", "monitor", 1, interval=10_000))},
        ),
        "n1",
        "crm resource cleanup p n1",
        (history("p", "monitor", 1, interval=10_000), ""),
    ),
    Case(
        "node maintenance",
        "n1-maintenance",
        cib(nodes={"n1": meta("n1", "maintenance=true", "instance_attributes")}),
        "n1",
        "crm node ready n1",
        (nvpair("n1-maintenance", "maintenance", "true"), ""),
    ),
    Case(
        "migration-threshold",
        "p-migration-threshold",
        cib(primitive("p", meta("p", "migration-threshold=3 failure-timeout=1h")), states=FAILED),
        "n1",
        "crm resource cleanup p n1",
        (nvpair("s1-fail-count-p#monitor_10000", "fail-count-p#monitor_10000", "3"), ""),
    ),
    Case(
        "failed start",
        "p",
        cib(
            states={
                "n1": state(
                    "n1", history("p", "start", 1), "fail-count-p#start_0=INFINITY last-failure-p#start_0=1700000000"
                )
            }
        ),
        "n1",
        "crm resource cleanup p n1",
        (nvpair("s1-fail-count-p#start_0", "fail-count-p#start_0", "INFINITY"), ""),
    ),
    Case(
        "not installed",
        "p_last",
        cib(states={"n1": state("n1", history("p", "monitor", 5))}),
        "n1",
        "crm resource cleanup p n1",
        (history("p", "monitor", 5), ""),
    ),
    Case(
        "hard error",
        "p_last",
        cib(states={"n1": state("n1", history("p", "start", 4))}),
        "n1",
        "crm resource cleanup p n1",
        (history("p", "start", 4), ""),
    ),
    Case(
        "on-fail=stop",
        "p-m",
        cib(
            primitive("p", '<operations><op id="p-m" name="monitor" interval="10s" on-fail="stop"/></operations>'),
            states={"n1": state("n1", history("p", "monitor", 1, interval=10_000))},
        ),
        "n1",
        "crm resource cleanup p n1",
        (history("p", "monitor", 1, interval=10_000), ""),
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
        "",
        ('<rsc_location id="l" rsc="p" node="n1" score="-INFINITY"/>', ""),
    ),
    Case(
        "location rule",
        "r",
        cib(constraints=RULE, nodes={"n1": meta("n1", "rack=b", "instance_attributes")}),
        "n1",
        "",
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
        "",
        (' resource-discovery="exclusive"', ""),
    ),
    Case(
        "node health",
        "s1-#health-disk",
        cib(properties="node-health-strategy=migrate-on-red", states={"n1": state("n1", "", "#health-disk=red")}),
        "n1",
        "crm node status-attr n1 delete '#health-disk'",
        (nvpair("s1-#health-disk", "#health-disk", "red"), ""),
    ),
    Case(
        "utilization",
        "o-placement-strategy",
        cib(NEEDS_FOUR_CPUS, properties="placement-strategy=utilization", nodes=CAPACITIES),
        "n1",
        "crm node utilization n1 set cpu 4",
        (nvpair("n1-cpu", "cpu", "2"), nvpair("n1-cpu", "cpu", "4")),
    ),
    Case(
        "colocation elsewhere",
        "k",
        cib(
            primitive() + primitive("q"),
            '<rsc_colocation id="k" rsc="p" with-rsc="q" score="INFINITY"/>'
            '<rsc_location id="l" rsc="q" node="n2" score="INFINITY"/>',
            states={"n2": state("n2", history("p") + history("q"))},
        ),
        "n1",
        "",
        None,
    ),
    Case(
        "anti-colocation",
        "k",
        cib(
            primitive() + primitive("q"),
            '<rsc_colocation id="k" rsc="p" with-rsc="q" score="-INFINITY"/>',
            states={"n1": state("n1", history("q")), "n2": state("n2", history("p"))},
        ),
        "n1",
    ),
    Case(
        "lower score",
        "l",
        cib(
            constraints='<rsc_location id="l" rsc="p" node="n2" score="50"/>', states={"n2": state("n2", history("p"))}
        ),
        "n1",
        "crm resource move p n1",
        None,
    ),
    Case(
        "fencing pending",
        "n1",
        cib(
            primitive() + FENCE,
            properties="stonith-enabled=true",
            states={"n1": state("n1", history("p"), membership="unclean")},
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
            + primitive()
        ),
        "r",
        "crm resource start r",
        None,
    ),
)


def by_kind(causes: tuple[Cause, ...]) -> dict[str, Cause]:
    found: dict[str, Cause] = {}
    for cause in causes:
        found.setdefault(cause.kind, cause)
        for kind, each in by_kind(cause.underlying).items():
            found.setdefault(kind, each)
    return found


def explain(text: str, resource: str = "p", node: str = "", at: str | None = None) -> Answer:
    return why(parse_document(text, "cib.xml"), resource, node, at=at)[0]


@pytest.mark.parametrize("case", CASES, ids=lambda case: f"{case.kind} {case.element}")
def test_cause_is_reported_and_its_fix_starts_the_resource(case: Case) -> None:
    answer = explain(case.text, case.resource, case.node)
    found = by_kind(answer.causes)
    assert case.kind in found, answer
    assert case.element in found[case.kind].elements
    assert found[case.kind].message
    commands = [change.crm for proposal in answer.proposals for change in proposal.changes]
    assert not [each for each in commands if "configure delete" in each or "stonith-enabled" in each]
    if case.crm:
        assert case.crm in commands, answer
    if case.fix is not None:
        assert answer.question in (NOT_ON_NODE, NOT_RUNNING)
        assert _runs_after(case), "the fix must start the resource"
        assert not _runs_after(Case(**{**vars(case), "fix": ()})), "the resource must not start without the fix"


def _runs_after(case: Case) -> bool:
    """Return whether the resource runs on the requested node after the fix, in an independent simulation."""
    text, injections = case.text, ()
    if case.fix and isinstance(case.fix[0], str):
        old, new = case.fix
        assert text.count(str(old)) == 1
        text = text.replace(str(old), str(new))
    else:
        injections = case.fix or ()
    result = simulate(text, injections, now="2023-11-14T22:13:20Z")  # type: ignore[arg-type]
    found = {active.node for active in result.active if active.resource == case.resource and active.role == "Started"}
    return case.node in found if case.node else bool(found)


def test_cases_cover_the_cause_kinds() -> None:
    assert len({case.kind for case in CASES}) >= 35
    assert len(FINDERS) == len(set(FINDERS))


def test_clone_max_exceeds_node_capacity() -> None:
    text = cib(
        clone("c", primitive(), "clone-max=3"),
        states={"n1": state("n1", history("p")), "n2": state("n2", history("p"))},
    )
    cause = by_kind(explain(text, "c", "n1").causes)["clone-node-max"]
    assert (
        cause.message
        == "clone-node-max=1 on c (default): 2 nodes can host only 2 of the 3 instances allowed by clone-max"
    )
    no_capacity = cib(clone("c", primitive(), "clone-max=3 clone-node-max=0"))
    assert "c-clone-node-max" in by_kind(explain(no_capacity, "c").causes)["clone-node-max"].elements


def test_blocked_resource_stays_on_a_banned_node() -> None:
    failed = state("n1", history("p", "stop", 1), "fail-count-p#stop_0=INFINITY last-failure-p#stop_0=1700000000")
    found = by_kind(explain(cib(states={"n1": failed}), "p", "n1").causes)
    assert "p_last" in found["blocked"].elements
    assert found["failed start"].elements == ("p",)


def test_multiply_active_resource() -> None:
    text = cib(
        primitive("p", meta("p", "multiple-active=block")),
        states={"n1": state("n1", history("p")), "n2": state("n2", history("p"))},
    )
    document = parse_document(text, "cib.xml")
    answer = why(document, "p", "n2", propose=False)[0]
    # With multiple-active=block, Pacemaker stops neither instance.
    assert answer.question == RUNNING
    assert "p is running on n1 (Started), n2 (Started)" in answer.state
    assert by_kind(answer.causes)["multiply active"].elements == ("p-multiple-active",)


def test_running_resource_is_explained_by_preference_and_stickiness() -> None:
    text = cib(
        primitive("p", meta("p", "resource-stickiness=7")),
        '<rsc_location id="l" rsc="p" node="n2" score="50"/>',
        states={"n2": state("n2", history("p"))},
    )
    answer = explain(text)
    assert (answer.question, answer.node) == (RUNNING, "n2")
    assert [cause.kind for cause in answer.causes] == ["preference", "stickiness"]
    assert answer.scores == {"n1": 0, "n2": 57}
    # Deleting the preference is not proposed, because stickiness would keep the resource in place.
    assert [each.changes[0].crm for each in answer.proposals] == ["crm resource move p n1", "crm resource ban p n2"]


def test_only_eligible_node_lists_why_others_are_excluded() -> None:
    text = cib(nodes={"n1": STANDBY}, states={"n2": state("n2", history("p"))})
    cause = by_kind(explain(text).causes)["only node"]
    assert [each.kind for each in cause.underlying] == ["standby"]


def test_placement_is_explained_by_colocation() -> None:
    text = cib(
        primitive() + primitive("q"),
        '<rsc_colocation id="k" rsc="p" with-rsc="q" score="INFINITY"/>',
        states={"n2": state("n2", history("p") + history("q"))},
    )
    assert by_kind(explain(text).causes)["colocation"].elements == ("k",)


def test_missing_clone_instances_are_explained() -> None:
    text = cib(clone("c", primitive()), nodes={"n1": STANDBY}, states={"n2": state("n2", history("p"))})
    running, missing = why(parse_document(text, "cib.xml"), "c")
    assert (running.question, running.node, missing.question, missing.node) == (RUNNING, "n2", NOT_ON_NODE, "n1")
    assert by_kind(running.causes)["clone"].elements == ("c",)
    assert [change.crm for each in missing.proposals for change in each.changes] == ["crm node online n1"]


def test_combined_proposal_is_minimal() -> None:
    text = cib(
        primitive("p", meta("p", "target-role=Stopped")),
        '<rsc_location id="l" rsc="p" node="n1" score="-INFINITY"/>',
        nodes={"n2": meta("n2", "standby=on", "instance_attributes")},
    )
    (proposal,) = explain(text).proposals
    assert proposal.changes[0].crm == "crm resource start p"
    assert len(proposal.changes) == 2
    assert proposal.actions[-1].startswith("start p on")


def test_pending_start_gets_no_proposal() -> None:
    answer = explain(cib())
    assert answer.question == NOT_RUNNING
    assert [cause.kind for cause in answer.causes] == ["planned"]
    assert answer.proposals == ()


def test_expired_failure_is_not_a_cause() -> None:
    text = cib(primitive("p", meta("p", "migration-threshold=3 failure-timeout=1h")), states=FAILED)
    assert "migration-threshold" in by_kind(explain(text, "p", "n1", "2023-11-14T23:00:00Z").causes)
    assert "migration-threshold" not in by_kind(explain(text, "p", "n1", "2023-11-14T23:20:00Z").causes)


EXPIRING_BAN = """<rsc_location id="l" rsc="p"><rule id="r" score="-INFINITY" boolean-op="and"><expression id="e"
 attribute="#uname" operation="eq" value="n1"/><date_expression id="d" operation="lt" end="2023-12-01"/></rule>
 </rsc_location>"""


def test_date_rule_applies_until_it_expires() -> None:
    text = cib(constraints=EXPIRING_BAN)
    assert by_kind(explain(text, "p", "n1", "2023-11-30T00:00:00Z").causes)["location rule"].elements == ("l", "r")
    later = by_kind(explain(text, "p", "n1", "2023-12-02T00:00:00Z").causes)
    assert "location rule" not in later
    assert later["rule not in effect"].elements == ("l", "r")


def test_stopped_dependencies_are_explained_recursively() -> None:
    orders = '<rsc_order id="k1" first="r" then="q"/><rsc_order id="k2" first="q" then="p"/>'
    text = cib(primitive() + primitive("q") + primitive("r", meta("r", "target-role=Stopped")), orders)
    answer = explain(text)
    first = answer.causes[0]
    assert (first.kind, first.elements) == ("order after stopped", ("k2",))
    assert [each.elements for each in first.underlying] == [("k1",)]
    assert by_kind(answer.causes)["target-role"].elements == ("r-target-role",)


def test_negative_colocation_appears_in_the_score_breakdown() -> None:
    # s is banned from n1 and q must run with s, so both are on n2. p avoids q, so it is on n1.
    text = cib(
        primitive() + primitive("q") + primitive("s"),
        '<rsc_colocation id="k1" rsc="q" with-rsc="s" score="INFINITY"/>'
        '<rsc_colocation id="k2" rsc="p" with-rsc="q" score="-50"/>'
        '<rsc_location id="l" rsc="s" node="n1" score="-INFINITY"/>',
        states={"n1": state("n1", history("p")), "n2": state("n2", history("q") + history("s"))},
    )
    answer = explain(text, "p", "n2")
    assert "k2 -50" in by_kind(answer.causes)["lower score"].message


def test_topology_is_explained_in_its_steady_state() -> None:
    document = parse_document(etree.tostring(_lab(), encoding="unicode"), "lab")
    (answer,) = why(document, "vip", "n2", propose=False)
    assert answer.state.endswith("(simulated steady state: the CIB has no status section)")
    assert by_kind(answer.causes)["lower score"].elements == ("vip-prefers-n1", "rsc-options-resource-stickiness")


def _lab() -> etree._Element:
    return etree.fromstring(render_cib(build(parse_topology(LAB + VIP, "lab"))).encode())


def test_command_prints_text_and_json(write: Write) -> None:
    path = str(write(cib(nodes={"n1": STANDBY}), "cib.xml"))
    result = CliRunner().invoke(quorate_command, ["cib", "why", "p", "n1", "--cib", path])
    assert result.exit_code == 0
    assert "  - n1 is in standby (n1-standby) [standby]" in result.output
    assert "      crm node online n1\n      pcs node unstandby n1\n" in result.output
    document = json.loads(CliRunner().invoke(quorate_command, ["cib", "why", "p", "--cib", path, "--json"]).output)
    assert document["answers"][0]["question"] == "not running"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["q"], "there is no resource 'q'; expected one of: p"),
        (["pp"], "there is no resource 'pp'; did you mean 'p'?"),
        (["p", "nn1"], "there is no node 'nn1'; did you mean 'n1'?"),
        (["p", "--at", "noon"], "'noon' is not a valid time"),
        (["p", "--lab", "x"], "apply only to the configuration 'live'"),
    ],
)
def test_invalid_input_exits_with_a_message(
    write: Write, arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    path = str(write(cib(), "cib.xml"))
    with pytest.raises(SystemExit) as caught:
        main(["cib", "why", *arguments, "--cib", path])
    assert caught.value.code == 2
    assert message in capsys.readouterr().err


def test_cluster_with_our_agents_is_advised_the_safe_cleanup() -> None:
    resources = primitive() + '<primitive id="q" class="ocf" provider="quorate" type="sentinel"/>'
    answer = explain(cib(resources, states={"n1": state("n1", history("p", "start", 6))}), "p", "")
    commands = {(change.crm, change.pcs) for proposal in answer.proposals for change in proposal.changes}
    assert ("quorate-recover p --cleanup --node n1",) * 2 in commands
