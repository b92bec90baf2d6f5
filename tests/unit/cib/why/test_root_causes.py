"""``quorate cib why`` reaches the root cause, and proposes to fix that or nothing."""

from __future__ import annotations

import pytest

from quorate.cib.document import load_document, parse_document
from quorate.cib.why import NOT_PROMOTED, NOT_RUNNING, Answer, why
from tests.support.cib.builders import cib, history, meta, primitive, state
from tests.support.cib.commands import CASES, run_cib
from tests.support.cib.lint_cases import N3

BASE = f"{N3}property stonith-enabled=false;primitive p Dummy;primitive q Dummy;"
BASE += "primitive off Dummy meta target-role=Stopped;"
DB = "primitive d ocf:pacemaker:Stateful;colocation k inf: p db:Master;order o db:promote p:start;"
PODMAN = "podman image=i replicas=3"
START = ["crm resource start off"]


def summary(answer: Answer) -> tuple[str, list[str]]:
    kinds = ", ".join(sorted({cause.kind for cause in answer.root_causes}))
    return kinds, [change.crm for proposal in answer.proposals for change in proposal.changes]


def explain_case(name: str, resource: str, node: str = "") -> Answer:
    return why(load_document(str(CASES / name)), resource, node)[0]


def test_nothing_promoted() -> None:
    answer = explain_case("unpromoted.xml", "vip")
    assert "no instance of db-clone is promoted" in answer.causes[0].message
    assert summary(answer) == summary(explain_case("unpromoted.xml", "vip", "b")) == ("no promotion score", [])
    assert explain_case("unpromoted.xml", "db-clone").question == NOT_PROMOTED


def test_long_chain() -> None:
    output = run_cib("why", "s5", "--cib", CASES / "long-chain.crm")[1]
    assert "root cause: s1 is disabled: target-role=Stopped" in output
    assert "crm resource start s1" in output
    assert "delete" not in output


def test_bundle_without_quorum() -> None:
    answer = explain_case("bundle-no-quorum.xml", "app-bundle")
    assert answer.question == NOT_RUNNING
    assert [(each.kind, each.node) for each in answer.root_causes] == [
        ("no quorum", ""),
        ("fencing pending", "b"),
        ("fencing pending", "c"),
    ]
    assert summary(answer)[1] == ["crm cluster start b c"]


def test_reversed_colocation_is_the_root_cause() -> None:
    missing = why(load_document(str(CASES / "colocation-reversed.crm")), "web-clone")[1]
    assert summary(missing) == ("colocation elsewhere", [])
    assert "reversed" in missing.causes[0].message


def test_node_shutting_down() -> None:
    assert summary(explain_case("node-shutting-down.xml", "vip")) == ("node shutting down", [])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "question", "kinds", "commands"),
    [
        ("order o off q p", "p", "target-role", START),
        ("colocation k inf: off q p", "p", "target-role", START),
        ("group g off q;order o g p", "p", "target-role", START),
        ("group g q off;colocation k inf: p g", "p", "target-role", START),
        (
            "primitive r Dummy;primitive s Dummy;group g q off;clone c r;group h s p;order o g c h",
            "p",
            "target-role",
            START,
        ),
        ("primitive h heartbeat:drbddisk;order o h p;location l p -inf: n1", "p n1", "location", []),
        ("tag t q p;order o off t", "p", "target-role", START),
        ("order o p:stop off:stop;location l p -inf: n1", "p n1", "location", []),
        ("order o [ off q ] p;location l p -inf: n1", "p n1", "location", []),
        ("order o Serialize: off p;location l p -inf: n1", "p n1", "location", []),
        (
            "group g p q;location cli-ban-q-on-n1 q -inf: n1",
            "g n1",
            "ban",
            ["crm resource clear q n1", "crm resource move g n1"],
        ),
        ("clone c q;location l c -inf: n1;clone e p meta interleave=true;order o c e", "p n1", "location", []),
        ("clone c q meta clone-min=3;location l c -inf: n1;order o c p", "p", "location", []),
        (
            "primitive big Dummy utilization cpu=4;order o big p;property placement-strategy=balanced",
            "p",
            "utilization",
            ["crm node utilization n1 set cpu 4", "crm node utilization n2 set cpu 4"],
        ),
        ("clone c q;colocation k -inf: p c", "p", "anti-colocation", []),
        (DB + "ms db d meta target-role=Stopped", "p", "target-role", ["crm resource start db"]),
        (DB + "ms db d meta target-role=Slave", "p", "target-role", ["crm resource meta db set target-role Started"]),
        (DB + "ms db d meta master-max=0", "p", "promoted-max", []),
        (DB + "ms db d;order x off:start db:promote", "p", "target-role", START),
        (DB + "ms db d;location l db role=Master 500: n1", "p n2", "colocation elsewhere", []),
        (
            DB + "ms db d;node 4: n4 attributes standby=on;"
            "location drbd-fence-by-handler-db db rule $role=Master -inf: #uname ne n4",
            "p",
            "location rule, standby",
            ["crm node online n4"],
        ),
        (
            DB + f"bundle db {PODMAN} masters=1 network control-port=3123 primitive d;order x off db",
            "p",
            "target-role",
            START,
        ),
        (
            f"bundle b {PODMAN} meta target-role=Stopped;colocation k inf: p b",
            "p",
            "target-role",
            ["crm resource start b"],
        ),
        (f"bundle b {PODMAN};location cli-ban-b-on-n1 b -inf: n1", "b n1", "ban", ["crm resource clear b n1"]),
        (
            f"bundle b {PODMAN} network control-port=3123 primitive q;location l b -inf: n1;colocation k inf: p b",
            "p n1",
            "location",
            [],
        ),
        (
            "primitive ping ocf:pacemaker:ping host_list=gateway;clone c ping meta target-role=Stopped;"
            "location l p rule -inf: not_defined pingd",
            "p",
            "target-role",
            ["crm resource start c"],
        ),
    ],
)
def test_root_cause_and_proposal(text: str, question: str, kinds: str, commands: list[str]) -> None:
    answer = why(parse_document((BASE + text).replace(";", "\n"), "cib"), *question.split())[0]
    assert summary(answer) == (kinds, commands), answer


@pytest.mark.slow
def test_deep_chain_with_parallel_paths() -> None:
    resources = primitive("r0", meta("r0", "target-role=Stopped")) + "".join(primitive(f"r{n}") for n in range(1, 60))
    orders = "".join(
        f'<rsc_order id="o{n}-{m}" first="r{m}" then="r{n}"/>' for n in range(60) for m in range(max(0, n - 2), n)
    )
    assert summary(why(parse_document(cib(resources, orders), "cib"), "r59")[0]) == (
        "target-role",
        ["crm resource start r0"],
    )


def test_order_cycle() -> None:
    orders = '<rsc_order id="k" first="p" then="q"/><rsc_order id="l" first="q" then="p"/>'
    assert summary(why(parse_document(cib(primitive() + primitive("q"), orders), "cib"), "p")[0]) == ("order cycle", [])


def test_move_that_stops_another_resource_is_not_proposed() -> None:
    text = cib(
        primitive() + primitive("q"),
        '<rsc_colocation id="k" rsc="q" with-rsc="p" score="INFINITY"/>'
        '<rsc_location id="l" rsc="q" node="n2" score="-INFINITY"/>',
        states={"n1": state("n1", history("p") + history("q"))},
    )
    assert why(parse_document(text, "cib"), "p")[0].proposals == ()
