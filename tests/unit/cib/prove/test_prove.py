"""Promises, held against the scheduler: good CIBs are proven, worse ones caught with the right counterexample."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner
from lxml import etree

from quorate.cib.generate.xml import render_cib
from quorate.cib.prove import engine, report, symmetry
from quorate.cib.prove import html as page
from quorate.cib.prove.cases import Case, FailedStart, Failure, NodeLoss, Split
from quorate.cib.prove.engine import Options, predict_event, prove
from quorate.cib.prove.invariants import NAMES, Promises, of_topology
from quorate.cib.prove.inventory import read_inventory
from quorate.cib.prove.proof import Proof
from quorate.cib.scheduler.runner import running
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology, read_topology
from quorate.cli.main import quorate_command
from quorate.lib.errors import Problem
from tests.support.cib.topologies import LAB, VIP

NODES = ("n1", "n2", "n3")
GALERA_FAILS = Failure("galera", "n1", 10000)


def cib_of(text: str, *services: str) -> str:
    return render_cib(build(parse_topology(text).only(services)))


@pytest.fixture(scope="module")
def small() -> str:
    """Galera, keystone and an address that must run with a keystone."""
    return cib_of(LAB + VIP, "galera", "keystone")


@pytest.fixture(scope="module")
def proof(small: str) -> Proof:
    return prove(parse(small), Promises(), Options(samples=2), name="small")


def parse(xml: str) -> etree._Element:
    return etree.fromstring(xml.encode())


def broken(xml: str, only: str, promises: Promises | None = None) -> dict[str, str]:
    """Promise → words of its counterexamples with their reasons, for the cases of the pattern *only*."""
    found = prove(parse(xml), promises or Promises(), Options(samples=0, only=only, jobs=1))
    return {
        example.breach.invariant: " | ".join(
            [example.breach.message, str(example.case), *example.because, *example.scores]
        )
        for example in found.broken
    }


# -- what is good is proven ----------------------------------------------------------------------------------


def test_a_good_cib_is_proven(proof: Proof) -> None:
    assert proof.broken == ()
    assert proof.services == {"galera-clone": 3, "keystone-clone": 3, "vip": 1}
    assert proof.rest["galera"] == NODES
    kinds = {result.case.kind for result in proof.results}
    assert kinds == {"loss", "loss of 2", "failure", "failed start", "split", "sequence"}
    assert {result.verdict for result in proof.results} == {"held", "remains"}


def test_two_of_three_lost_leave_exactly_nothing(proof: Proof) -> None:
    (result,) = [result for result in proof.results if result.case == Case((NodeLoss(("n2", "n3")),))]
    assert (result.verdict, result.active, result.fenced) == ("remains", {}, ())
    assert result.back == proof.rest


def test_what_nothing_watches_is_not_judged(proof: Proof) -> None:
    assert [line for line in proof.not_judged if "vip" in line] == [
        "failure of vip on n1: not judged, because no recurring monitor would notice it (Started)"
    ]


def test_interchangeable_nodes_are_asked_once(proof: Proof) -> None:
    assert proof.classes == (("n1",), ("n2", "n3"))
    assert proof.asked < proof.of
    assert sum(result.weight for result in proof.results if result.case.kind == "loss") == 3
    assert sum(result.weight for result in proof.results if result.case.kind == "split") == 3


@pytest.mark.parametrize("name", ["topology.yaml", "topologies/polling.yaml", "topologies/heartbeat.yaml"])
def test_the_lab_is_proven(name: str) -> None:
    """Losses and failures here; splits and failed starts, and what follows on what, by `make prove`."""
    root = parse(render_cib(build(read_topology(Path("lab", name)))))
    losses = prove(root, Promises(), Options(depth=1, only="loss of *", samples=0))
    failures = prove(root, Promises(), Options(depth=1, only="failure of *on n2", samples=0))
    assert [example.breach for example in (*losses.broken, *failures.broken)] == []
    assert {result.verdict for result in (*losses.results, *failures.results)} == {"held"}
    assert len(failures.results) == 6 + ("sentinel" in name)


def test_promotable_services_count_what_is_promoted() -> None:
    root = parse(render_cib(build(read_topology(Path("lab/topologies/heartbeat.yaml")))))
    result = predict_event(root, [NodeLoss(("n2",))])
    assert result.promoted == {"galera": ("n1", "n3")}
    assert result.counts["galera-clone"] == 2


# -- what is worse is caught ---------------------------------------------------------------------------------


def mandatory(xml: str) -> str:
    return xml.replace('kind="Optional"', 'kind="Mandatory"')


def with_constraint(xml: str, constraint: str) -> str:
    return xml.replace("<constraints/>", "<constraints></constraints>").replace(
        "</constraints>", f"{constraint}</constraints>"
    )


def test_without_interleave_a_failure_restarts_the_others(small: str) -> None:
    worse = mandatory(small).replace('name="interleave" value="true"', 'name="interleave" value="false"')
    found = broken(worse, "failure of galera on n1")
    assert "restart keystone" in found["undisturbed"]
    assert "order galera-then-keystone is mandatory" in found["undisturbed"]
    assert "keystone-clone is not interleaved" in found["undisturbed"]


def test_a_mandatory_order_takes_healthy_dependents_along(small: str) -> None:
    assert "required galera" in broken(mandatory(small), "failure of galera on n1")["undisturbed"]


def test_stonith_off_is_told_at_the_loss_of_a_node(small: str) -> None:
    worse = small.replace('name="stonith-enabled" value="true"', 'name="stonith-enabled" value="false"')
    found = broken(worse, "loss of n1")
    assert "n1 is lost and not fenced: stonith-enabled is false" in found["fencing"]
    assert "nothing makes sure that it ended on n1" in found["unique"]


def test_a_cluster_without_a_device_cannot_fence(small: str) -> None:
    worse = re.sub(r'<primitive id="power".*?</primitive>', "", small, flags=re.DOTALL)
    assert "no fencing device is configured" in broken(worse, "loss of n1")["fencing"]


def test_too_few_instances_are_counted_at_the_loss_itself(small: str) -> None:
    few = '<nvpair id="few" name="clone-max" value="2"/>'
    worse = small.replace('<meta_attributes id="keystone-clone-meta_attributes">', f"\\g<0>{few}")
    worse = small.replace(
        '<meta_attributes id="keystone-clone-meta_attributes">',
        f'<meta_attributes id="keystone-clone-meta_attributes">{few}',
    )
    found = broken(worse, "loss of n1", Promises(services={"keystone": 2}))
    assert "keystone-clone has 1 active; 2 promised" in found["active"]
    assert "keystone-clone has clone-max=2" in found["active"]


def test_a_ban_that_was_left_is_named(small: str) -> None:
    ban = '<rsc_location id="cli-ban-vip-on-n{0}" rsc="vip" node="n{0}" score="-INFINITY"/>'
    worse = with_constraint(small, ban.format(2) + ban.format(3))
    found = broken(worse, "loss of n1")
    assert "vip has 0 active; 1 promised" in found["active"]
    assert "cli-ban-vip-on-n2 keeps vip off n2 (-INFINITY), left behind by a ban or move command" in found["active"]
    assert "vip on n2: -INFINITY" in found["active"]


def test_without_quorum_nobody_may_go_on(small: str) -> None:
    worse = small.replace('name="no-quorum-policy" value="stop"', 'name="no-quorum-policy" value="ignore"')
    found = broken(worse, "split n2 n3 | n1")
    assert "is fenced, though it was not lost" in found["fencing"]
    assert "no-quorum-policy is ignore" in found["fencing"]


def test_a_monitor_that_fences_is_told(small: str) -> None:
    worse = small.replace('<op id="keystone-monitor-10s"', '<op id="keystone-monitor-10s" on-fail="fence"')
    found = broken(worse, "failure of keystone on n1")
    assert "n1 is fenced, though it was not lost" in found["fencing"]
    assert "operation keystone-monitor-10s has on-fail=fence" in found["fencing"]


def test_a_colocation_chain_drags_the_healthy(small: str) -> None:
    # The address must run with the worker, the worker with a galera: a galera that gives up drags both away.
    worker = '<primitive id="worker" class="ocf" provider="heartbeat" type="Dummy"/></resources>'
    chain = (
        '<rsc_colocation id="worker-with-galera" score="INFINITY" rsc="worker" with-rsc="galera-clone"/>'
        '<rsc_colocation id="vip-with-worker" score="INFINITY" rsc="vip" with-rsc="worker"/>'
    )
    worse = with_constraint(small.replace("</resources>", worker), chain)
    found = broken(worse, "failed start of galera on n1")
    assert "move vip from n1" in found["undisturbed"]
    assert "colocation vip-with-worker: vip must run with worker (INFINITY)" in found["undisturbed"]
    assert "colocation worker-with-galera" in found["undisturbed"]


def test_an_address_follows_its_server(small: str) -> None:
    result = predict_event(parse(small), [FailedStart("keystone", "n1", 10000)])
    assert result.active["vip"] == ("n2",)
    assert result.violations == ()


def test_a_preference_that_outweighs_stickiness_moves_what_is_healthy(small: str) -> None:
    worse = small.replace('node="n1" score="10"', 'node="n1" score="1000"')
    found = prove(parse(worse), Promises(), Options(samples=0, only="loss of n1", depth=1))
    (example,) = found.broken
    assert example.healing
    assert re.search("move vip from n[23] to n1", example.breach.message)
    assert "location vip-prefers-n1 draws vip to n1 (1000)" in example.because


def test_a_promise_that_is_not_made_is_not_broken(small: str) -> None:
    assert broken(mandatory(small), "failure of galera on n1", Promises(undisturbed=False)) == {}


def test_more_is_promised_than_there_is(small: str) -> None:
    found = prove(parse(small), Promises(active=2), Options(samples=0, only="nothing"))
    assert [(example.breach.subject, example.case) for example in found.broken] == [("vip", None)]


def test_the_shortest_sequence_is_told(small: str, monkeypatch: pytest.MonkeyPatch) -> None:
    # Whatever a sample of three meets, the one failure that is behind it is shown.
    events = (Failure("keystone", "n2", 10000), GALERA_FAILS, Failure("keystone", "n3", 10000))
    monkeypatch.setattr(engine._Prover, "_sample", lambda self, number: engine._Prover.run(self, Case(events), 1))
    monkeypatch.setattr(engine._Prover, "_cases", lambda self, found: ([], []))
    found = prove(parse(mandatory(small)), Promises(), Options(samples=1))
    assert [example.case for example in found.broken] == [Case((GALERA_FAILS,))]


# -- symmetry ------------------------------------------------------------------------------------------------


WORSE = mandatory(cib_of(LAB, "galera", "keystone")).replace(
    'name="interleave" value="true"', 'name="interleave" value="false"'
)


@pytest.mark.parametrize(("xml", "only"), [(cib_of(LAB, "galera"), "[ls]*"), (WORSE, "failure of [gk]*")])
def test_the_cut_loses_nothing(xml: str, only: str) -> None:
    """Every case that is not asked has the verdict, and breaks the promises, of the one that stands for it."""
    root = parse(xml)
    cut = prove(root, Promises(), Options(samples=0, only=only))
    full = prove(root, Promises(), Options(samples=0, only=only, symmetry=False))
    assert cut.of == full.of == full.asked
    assert cut.asked < full.asked

    def tally(proof: Proof) -> dict[tuple[object, ...], int]:
        found: dict[tuple[object, ...], int] = {}
        for result in proof.results:
            promises = tuple(sorted({breach.invariant for breach in result.violations}))
            key = (result.case.kind, result.verdict, promises, tuple(sorted(result.counts.items())))
            found[key] = found.get(key, 0) + result.weight
        return found

    assert tally(cut) == tally(full)


@pytest.mark.parametrize(
    "change",
    [
        lambda xml: with_constraint(xml, '<rsc_location id="l" rsc="galera-clone" node="n3" score="5"/>'),
        lambda xml: xml.replace(
            'uname="n3"/>', 'uname="n3"><utilization id="u"><nvpair id="v" name="cpu" value="1"/></utilization></node>'
        ),
        lambda xml: xml.replace(
            'uname="n3"/>',
            'uname="n3"><instance_attributes id="u"><nvpair id="v" name="a" value="b"/></instance_attributes></node>',
        ),
        lambda xml: xml.replace('value="n1 n2 n3"', 'value="n1 n2"'),
    ],
)
def test_whatever_names_a_node_sets_it_apart(change: Callable[[str], str]) -> None:
    xml = cib_of(LAB, "galera")
    rest = running(xml)
    assert symmetry.classes(read_inventory(parse(xml)), rest) == (("n1",), ("n2", "n3"))
    changed = change(xml)
    assert changed != xml
    assert symmetry.classes(read_inventory(parse(changed)), rest) == (("n1",), ("n2",), ("n3",))


@pytest.mark.parametrize("sizes", [(1, 2), (3,), (1, 1, 1, 1), (2, 2), (1, 3), (4, 1, 1)])
@pytest.mark.parametrize("even_split", ["stop", "one"])
def test_every_choice_is_stood_for(sizes: tuple[int, ...], even_split: str) -> None:
    names = iter(f"n{number}" for number in range(1, 20))
    found = tuple(tuple(next(names) for _ in range(size)) for size in sizes)
    nodes = tuple(node for members in found for node in members)
    promises = Promises(even_split=even_split)
    for count in (1, 2):
        assert sum(weight for _, weight in symmetry.losses(found, count)) == math.comb(len(nodes), count)
    split, everything = symmetry.splits(found, nodes, promises, 1)
    alone, same = symmetry.splits(tuple((node,) for node in nodes), nodes, promises, 1)
    assert everything == same == sum(weight for _, weight in split) == sum(weight for _, weight in alone)
    assert {frozenset((*item.side, *item.other)) for item, _ in split} == {frozenset(nodes)}


def test_too_many_splits_are_drawn_by_lot() -> None:
    nodes = tuple(f"n{number}" for number in range(16))
    alone = tuple((node,) for node in nodes)
    split, everything = symmetry.splits(alone, nodes, Promises(), 7)
    # An even one may be drawn from both of its sides.
    assert symmetry.MOST_SPLITS - 20 <= len(split) <= symmetry.MOST_SPLITS
    assert everything == 2**15 - 1
    assert symmetry.splits(alone, nodes, Promises(), 7)[0] == split
    assert len(symmetry.splits((nodes[:1], nodes[1:]), nodes, Promises(), 7)[0]) < 20


# -- even splits, limits, bad input --------------------------------------------------------------------------


def test_an_even_split_is_by_promise() -> None:
    text = LAB.replace("  - {name: n3, address: 172.30.77.13}\n", "").replace("n1, n2, n3", "n1, n2")
    root = parse(cib_of(text, "galera"))
    gone = predict_event(root, [Split(("n1",), ("n2",), False)], Promises(even_split="stop"))
    assert (gone.verdict, gone.active, gone.back["galera"]) == ("remains", {}, ("n1", "n2"))
    one = predict_event(root, [NodeLoss(("n2",))])
    assert (one.verdict, one.active["galera"], one.fenced) == ("held", ("n1",), ("n2",))
    assert Promises().half_goes_on(2)
    assert not Promises().half_goes_on(4)


def test_a_limit_leaves_cases_unjudged(small: str) -> None:
    found = prove(parse(small), Promises(), Options(samples=0, depth=1, limit=4, jobs=1))
    assert found.tally("not judged") > 0
    assert any("the limit of 4 simulations is reached" in line for line in found.not_judged)
    assert found.simulations <= 8
    # What was not asked is not proven, though nothing broken was found.
    assert (found.broken, found.proven) == ((), False)
    assert report.summary(found).startswith(("not proven", "nothing is proven"))
    assert report.document(found)["proven"] is False
    assert ": not proven</h1>" in page.page(found)
    late = prove(parse(small), Promises(), Options(samples=1, depth=1, time_limit=0.0))
    assert late.tally("not judged") == len(late.results)
    assert report.summary(late).startswith("nothing is proven")
    none = prove(parse(small), Promises(), Options(samples=0, only="nothing"))
    assert (none.asked, none.proven) == (0, False)


def test_what_cannot_be_asked_is_bad_input(small: str) -> None:
    with pytest.raises(Problem, match="it has no nodes"):
        prove(parse(re.sub(r"<node .*?/>", "", small)), Promises())
    with pytest.raises(Problem, match="no resource 'keystne'"):
        prove(parse(small), Promises(services={"keystne": 2}))
    with pytest.raises(Problem, match="crm_simulate refuses"):
        prove(parse(small.replace("<rsc_order", "<rsc_odour")), Promises())


def test_a_topology_declares_its_promises(tmp_path: Path) -> None:
    declared = LAB + "promises: {active: {default: 2, galera: 3}, undisturbed: false, even_split: true}\n"
    promises = of_topology(parse_topology(declared).invariants)
    assert (promises.k("galera-clone", ("galera",)), promises.k("keystone-clone", ("keystone",))) == (3, 2)
    assert [name for name in NAMES if promises.asks(name)] == ["active", "fencing", "unique", "back"]
    assert promises.half_goes_on(4)
    # The command holds the file to them: three galeras cannot be left when a node is lost.
    file = tmp_path / "topology.yaml"
    file.write_text(declared)
    command = ["cib", "prove", str(file), "-q", "--only", "loss of n1"]
    done = CliRunner().invoke(quorate_command, command, standalone_mode=False)
    assert done.return_value == 1
    assert "galera-clone has 2 active; 3 promised" in done.stdout


# -- the report ----------------------------------------------------------------------------------------------


def test_the_json_says_what_to_expect(proof: Proof) -> None:
    document = json.loads(json.dumps(report.document(proof)))
    assert (document["proven"], document["asked"], document["of"]) == (True, proof.asked, proof.of)
    (lost,) = [case for case in document["cases"] if case["case"] == "loss of n2"]
    assert lost["active"]["galera"] == ["n1", "n3"]
    assert lost["back"] == document["rest"]
    assert lost["events"] == [{"event": "loss", "nodes": ["n2"]}]


def test_the_page_needs_nothing_else(proof: Proof, small: str) -> None:
    text = page.page(proof)
    assert not re.search(r"(src|href)=", text)
    assert text.count("<tr>") == proof.asked + 1
    found = prove(parse(mandatory(small)), Promises(), Options(samples=0, only="failure of galera on n1"), name="<x>")
    worse = page.page(found)
    assert "&lt;x&gt;: promises broken" in worse
    assert "order galera-then-keystone is mandatory" in worse


def test_the_command(small: str, tmp_path: Path) -> None:
    good, bad = tmp_path / "good.xml", tmp_path / "bad.xml"
    good.write_text(small)
    bad.write_text(mandatory(small))
    html = tmp_path / "proof.html"
    run = CliRunner().invoke

    done = run(
        quorate_command,
        ["cib", "prove", str(good), "--only", "loss of n[12]", "--html", str(html)],
        standalone_mode=False,
    )
    assert (done.return_value, done.exception) == (0, None)
    assert "every promise is held: 2 cases asked" in done.stdout
    assert html.read_text().startswith("<!DOCTYPE html>")

    done = run(
        quorate_command, ["cib", "prove", str(bad), "-q", "--only", "failure of galera on n1"], standalone_mode=False
    )
    assert done.return_value == 1
    assert "broken: undisturbed: healthy, and yet: restart keystone:0 on n1" in done.stdout
    assert "after failure of galera on n1" in done.stdout

    arguments = ["cib", "prove", str(bad), "--json", "--only", "failure of galera on n1", "--without", "undisturbed"]
    done = run(quorate_command, arguments, standalone_mode=False)
    assert json.loads(done.stdout)["proven"] is True

    done = run(quorate_command, ["cib", "prove", str(good), "-q", "--limit", "1", "-j", "1"], standalone_mode=False)
    assert done.return_value == 1
    assert "every promise is held" not in done.stdout

    done = run(quorate_command, ["cib", "prove", str(good), "--service", "galera"], standalone_mode=False)
    assert isinstance(done.exception, Problem)
