"""``quorate cib prove`` accepts correct CIBs and finds the right counterexample for faulty ones."""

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
from quorate.cib.prove import report, symmetry
from quorate.cib.prove.cases import Case, FailedStart, MonitorFailure, NodeLoss, Split
from quorate.cib.prove.counterexamples import counterexamples
from quorate.cib.prove.engine import ProofOptions, predict_event, prove
from quorate.cib.prove.explain import Explainer
from quorate.cib.prove.html import render_html
from quorate.cib.prove.invariants import NAMES, Invariants, from_topology
from quorate.cib.prove.proof import Proof
from quorate.cib.prove.simulator import NOW, SimulatedCluster
from quorate.cib.query.cluster import read_cib
from quorate.cib.scheduler.runner import steady_state
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology, read_topology
from quorate.cli.main import quorate_command
from quorate.lib.errors import Problem
from tests.support.cib.topologies import LAB, VIP

NODES = ("n1", "n2", "n3")
GALERA_FAILS = MonitorFailure("galera", "n1", 10000)


def cib_of(text: str, *services: str) -> str:
    return render_cib(build(parse_topology(text).only(services)))


@pytest.fixture(scope="module")
def small() -> str:
    """Galera, Keystone and a VIP that is colocated with Keystone."""
    return cib_of(LAB + VIP, "galera", "keystone")


@pytest.fixture(scope="module")
def proof(small: str) -> Proof:
    return prove(parse(small), Invariants(), ProofOptions(samples=2), name="small")


def parse(xml: str) -> etree._Element:
    return etree.fromstring(xml.encode())


def violations(xml: str, only: str, invariants: Invariants | None = None) -> dict[str, str]:
    """Return the counterexample text for each violated invariant, for the cases that match *only*."""
    found = prove(parse(xml), invariants or Invariants(), ProofOptions(samples=0, only=only, jobs=1))
    return {
        example.violation.invariant: " | ".join(
            [example.violation.message, str(example.case), *example.causes, *example.scores]
        )
        for example in found.counterexamples
    }


# -- correct configurations --


def test_a_good_cib_is_proven(proof: Proof) -> None:
    assert proof.counterexamples == ()
    assert proof.services == {"galera-clone": 3, "keystone-clone": 3, "vip": 1}
    assert proof.baseline["galera"] == NODES
    kinds = {result.case.kind for result in proof.results}
    assert kinds == {"loss", "loss of 2", "failure", "failed start", "split", "sequence"}
    assert {result.verdict for result in proof.results} == {"valid", "no quorum"}


def test_losing_two_of_three_nodes_stops_all_resources(proof: Proof) -> None:
    (result,) = [result for result in proof.results if result.case == Case((NodeLoss(("n2", "n3")),))]
    assert result.verdict == "no quorum"
    assert result.active == {}
    assert result.fenced == ()
    assert result.recovered == proof.baseline


def test_unmonitored_resource_is_not_checked(proof: Proof) -> None:
    assert [line for line in proof.not_checked if "vip" in line] == [
        "failure of vip on n1: not checked, because no recurring monitor is configured for role Started"
    ]


def test_interchangeable_nodes_are_simulated_once(proof: Proof) -> None:
    assert proof.classes == (("n1",), ("n2", "n3"))
    assert proof.selected < proof.covered
    assert sum(result.weight for result in proof.results if result.case.kind == "loss") == 3
    assert sum(result.weight for result in proof.results if result.case.kind == "split") == 3


@pytest.mark.parametrize("name", ["topology.yaml", "topologies/polling.yaml", "topologies/heartbeat.yaml"])
@pytest.mark.slow
def test_the_lab_is_proven(name: str) -> None:
    """Covers node losses and monitor failures. `make prove` also checks splits, failed starts and sequences."""
    root = parse(render_cib(build(read_topology(Path("lab", name)))))
    losses = prove(root, Invariants(), ProofOptions(depth=1, only="loss of *", samples=0))
    failures = prove(root, Invariants(), ProofOptions(depth=1, only="failure of *on n2", samples=0))
    assert [example.violation for example in (*losses.counterexamples, *failures.counterexamples)] == []
    assert {result.verdict for result in (*losses.results, *failures.results)} == {"valid"}
    failed = {
        event.instance for each in failures.results for event in each.case.events if isinstance(event, MonitorFailure)
    }
    assert failed >= {"galera", "rabbitmq", "haproxy", "keystone", "nova-api", "dashboard"}


def test_promotable_services_count_promoted_instances() -> None:
    root = parse(render_cib(build(read_topology(Path("lab/topologies/heartbeat.yaml")))))
    result = predict_event(root, [NodeLoss(("n2",))])
    assert result.promoted == {"galera": ("n1", "n3")}
    assert result.counts["galera-clone"] == 2


# -- faulty configurations --


def mandatory(xml: str) -> str:
    return xml.replace('kind="Optional"', 'kind="Mandatory"')


def with_constraint(xml: str, constraint: str) -> str:
    return xml.replace("<constraints/>", "<constraints></constraints>").replace(
        "</constraints>", f"{constraint}</constraints>"
    )


def not_interleaved(xml: str) -> str:
    return mandatory(xml).replace('name="interleave" value="true"', 'name="interleave" value="false"')


def test_without_interleave_a_failure_restarts_the_others(small: str) -> None:
    faulty = not_interleaved(small)
    found = violations(faulty, "failure of galera on n1")
    assert "restart keystone" in found["undisturbed"]
    assert "order galera-then-keystone is mandatory" in found["undisturbed"]
    assert "keystone-clone is not interleaved" in found["undisturbed"]


def test_mandatory_order_may_restart_dependents_on_the_same_node(small: str) -> None:
    result = predict_event(parse(mandatory(small)), [GALERA_FAILS])
    assert ("restart", "keystone", "n1") in {(each.kind, each.resource, each.node) for each in result.phases[0].actions}
    assert result.verdict == "valid"


def test_disabled_fencing_is_reported_on_node_loss(small: str) -> None:
    faulty = small.replace('name="stonith-enabled" value="true"', 'name="stonith-enabled" value="false"')
    found = violations(faulty, "loss of n1")
    assert "n1 is lost and not fenced: stonith-enabled is false" in found["fencing"]
    assert "may still be active on n1" in found["unique"]


def test_a_cluster_without_a_device_cannot_fence(small: str) -> None:
    faulty = re.sub(r'<primitive id="power".*?</primitive>', "", small, flags=re.DOTALL)
    assert "no fencing device is configured" in violations(faulty, "loss of n1")["fencing"]


def test_clone_minimum_applies_before_recovery(small: str) -> None:
    few = '<nvpair id="few" name="clone-max" value="2"/>'
    faulty = small.replace(
        '<meta_attributes id="keystone-clone-meta_attributes">',
        f'<meta_attributes id="keystone-clone-meta_attributes">{few}',
    )
    found = violations(faulty, "loss of n1", Invariants(services={"keystone": 2}))
    assert "keystone-clone has 1 active; 2 required" in found["active"]
    assert "keystone-clone has clone-max=2" in found["active"]


def test_leftover_ban_is_reported(small: str) -> None:
    ban = '<rsc_location id="cli-ban-vip-on-n{0}" rsc="vip" node="n{0}" score="-INFINITY"/>'
    faulty = with_constraint(small, ban.format(2) + ban.format(3))
    found = violations(faulty, "loss of n1")
    assert "vip has 0 active; 1 required" in found["active"]
    assert "cli-ban-vip-on-n2 keeps vip off n2 (-INFINITY), created by a ban or move command" in found["active"]
    assert "vip on n2: -INFINITY" in found["active"]


def test_ignoring_quorum_fences_healthy_nodes(small: str) -> None:
    faulty = small.replace('name="no-quorum-policy" value="stop"', 'name="no-quorum-policy" value="ignore"')
    found = violations(faulty, "split n2 n3 | n1")
    assert "is fenced, though it was not lost" in found["fencing"]
    assert "no-quorum-policy is ignore" in found["fencing"]


def test_colocation_chain_may_follow_its_failed_primary(small: str) -> None:
    # The VIP is colocated with the worker and the worker with Galera, so banning Galera from a node moves both.
    worker = '<primitive id="worker" class="ocf" provider="heartbeat" type="Dummy"/></resources>'
    chain = (
        '<rsc_colocation id="worker-with-galera" score="INFINITY" rsc="worker" with-rsc="galera-clone"/>'
        '<rsc_colocation id="vip-with-worker" score="INFINITY" rsc="vip" with-rsc="worker"/>'
    )
    root = parse(with_constraint(small.replace("</resources>", worker), chain))
    result = predict_event(root, [FailedStart("galera", "n1", 10000)])
    assert result.active["vip"] == result.active["worker"] != ("n1",)
    assert result.verdict == "valid"


def test_vip_may_follow_its_failed_primary(small: str) -> None:
    result = predict_event(parse(small), [FailedStart("keystone", "n1", 10000)])
    assert result.active["vip"] == ("n2",)
    assert result.violations == ()


def test_leftover_move_causes_failback(small: str) -> None:
    faulty = small.replace('node="n1" score="10"', 'node="n1" score="1000"').replace("vip-prefers-n1", "cli-prefer-vip")
    found = prove(parse(faulty), Invariants(), ProofOptions(samples=0, only="loss of n1", depth=1))
    (example,) = found.counterexamples
    assert example.healing
    assert re.search("move vip from n[23] to n1", example.violation.message)
    assert "location cli-prefer-vip prefers n1 for vip (1000), created by a ban or move command" in example.causes


def test_disabled_invariant_is_not_checked(small: str) -> None:
    assert violations(not_interleaved(small), "failure of galera on n1", Invariants(undisturbed=False)) == {}


def test_baseline_violation_has_no_case(small: str) -> None:
    found = prove(parse(small), Invariants(active=2), ProofOptions(samples=0, only="loss of n2"))
    assert [(example.violation.subject, example.case) for example in found.counterexamples] == [("vip", None)]


def test_counterexample_is_minimized(small: str) -> None:
    # Only the Galera failure is needed to reproduce the violation.
    events = (MonitorFailure("keystone", "n2", 10000), GALERA_FAILS, MonitorFailure("keystone", "n3", 10000))
    root = parse(not_interleaved(small))
    cib = read_cib(root, NOW)
    baseline = steady_state(root)
    options = ProofOptions()
    start = SimulatedCluster(baseline, baseline.after)
    explainer = Explainer(cib, Invariants(), start, options.timeout, options.time_limit)
    found = counterexamples([predict_event(root, events)], (), lambda case: predict_event(root, case.events), explainer)
    assert [example.case for example in found] == [Case((GALERA_FAILS,))]


# -- symmetry --


NOT_INTERLEAVED = not_interleaved(cib_of(LAB, "galera", "keystone"))


@pytest.mark.parametrize(("xml", "only"), [(cib_of(LAB, "galera"), "[ls]*"), (NOT_INTERLEAVED, "failure of [gk]*")])
@pytest.mark.slow
def test_symmetry_reduction_preserves_results(xml: str, only: str) -> None:
    """Each skipped case has the same verdict and violations as its representative."""
    root = parse(xml)
    reduced = prove(root, Invariants(), ProofOptions(samples=0, only=only))
    full = prove(root, Invariants(), ProofOptions(samples=0, only=only, symmetry=False))
    assert reduced.covered == full.covered == full.selected
    assert reduced.selected < full.selected

    def tally(proof: Proof) -> dict[tuple[object, ...], int]:
        found: dict[tuple[object, ...], int] = {}
        for result in proof.results:
            invariants = tuple(sorted({violation.invariant for violation in result.violations}))
            key = (result.case.kind, result.verdict, invariants, tuple(sorted(result.counts.items())))
            found[key] = found.get(key, 0) + result.weight
        return found

    assert tally(reduced) == tally(full)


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
def test_node_specific_configuration_breaks_symmetry(change: Callable[[str], str]) -> None:
    xml = cib_of(LAB, "galera")
    baseline = steady_state(xml)
    assert symmetry.classes(read_cib(parse(xml)), baseline) == (("n1",), ("n2", "n3"))
    changed = change(xml)
    assert changed != xml
    assert symmetry.classes(read_cib(parse(changed)), baseline) == (("n1",), ("n2",), ("n3",))


@pytest.mark.parametrize("sizes", [(1, 2), (3,), (1, 1, 1, 1), (2, 2), (1, 3), (4, 1, 1)])
@pytest.mark.parametrize("even_split", ["stop", "one"])
def test_weights_cover_all_combinations(sizes: tuple[int, ...], even_split: str) -> None:
    names = iter(f"n{number}" for number in range(1, 20))
    found = tuple(tuple(next(names) for _ in range(size)) for size in sizes)
    nodes = tuple(node for members in found for node in members)
    invariants = Invariants(even_split=even_split)
    for count in (1, 2):
        assert sum(weight for _, weight in symmetry.losses(found, count)) == math.comb(len(nodes), count)
    split, total = symmetry.splits(found, nodes, invariants, 1)
    alone, same = symmetry.splits(tuple((node,) for node in nodes), nodes, invariants, 1)
    assert total == same == sum(weight for _, weight in split) == sum(weight for _, weight in alone)
    assert {frozenset((*item.side, *item.other)) for item, _ in split} == {frozenset(nodes)}


def test_splits_are_sampled_in_large_clusters() -> None:
    nodes = tuple(f"n{number}" for number in range(16))
    alone = tuple((node,) for node in nodes)
    split, total = symmetry.splits(alone, nodes, Invariants(), 7)
    # Both halves of an even split may be sampled, and they count as one.
    assert symmetry.MAX_SPLITS - 20 <= len(split) <= symmetry.MAX_SPLITS
    assert total == 2**15 - 1
    assert symmetry.splits(alone, nodes, Invariants(), 7)[0] == split
    assert len(symmetry.splits((nodes[:1], nodes[1:]), nodes, Invariants(), 7)[0]) < 20


# -- even splits, limits and invalid input --


def test_even_split_setting_decides_quorum() -> None:
    text = LAB.replace("  - {name: n3, address: 172.30.77.13}\n", "").replace("n1, n2, n3", "n1, n2")
    root = parse(cib_of(text, "keystone"))
    inquorate = predict_event(root, [Split(("n1",), ("n2",), quorate=False)], Invariants(even_split="stop"))
    assert inquorate.verdict == "no quorum"
    assert inquorate.active == {}
    assert inquorate.recovered["keystone"] == ("n1", "n2")
    one = predict_event(root, [NodeLoss(("n2",))])
    assert one.verdict == "valid"
    assert one.active["keystone"] == ("n1",)
    assert one.fenced == ("n2",)
    assert Invariants().half_keeps_quorum(2)
    assert not Invariants().half_keeps_quorum(4)


def test_limits_give_unknown_verdicts(small: str) -> None:
    found = prove(parse(small), Invariants(), ProofOptions(samples=0, depth=1, limit=4, jobs=1))
    assert found.tally("unknown") > 0
    assert any("the limit of 4 simulations is reached" in line for line in found.unknown)
    assert found.simulations <= 8
    # Unchecked cases prevent a proof, even if no violation was found.
    assert found.counterexamples == ()
    assert found.proven is False
    assert report.summary(found).startswith("not proven")
    assert report.document(found)["proven"] is False
    assert ": not proven</h1>" in render_html(found)


def test_unusable_cib_is_rejected(small: str) -> None:
    with pytest.raises(Problem, match="has no cluster nodes"):
        prove(parse(re.sub(r"<node .*?/>", "", small)), Invariants())
    with pytest.raises(Problem, match="no resource 'keystne'"):
        prove(parse(small), Invariants(services={"keystne": 2}))
    with pytest.raises(Problem, match="Pacemaker rejects the CIB"):
        prove(parse(small.replace("<rsc_order", "<rsc_odour")), Invariants())


def test_topology_declares_invariants(tmp_path: Path) -> None:
    declared = LAB + "invariants: {active: {default: 2, galera: 3}, undisturbed: false, progress: false}\n"
    invariants = from_topology(parse_topology(declared))
    assert invariants.min_active("galera-clone", ("galera",)) == 3
    assert invariants.min_active("keystone-clone", ("keystone",)) == 2
    assert [name for name in NAMES if not invariants.is_enabled(name)] == ["undisturbed", "progress"]
    # The command uses the file's invariants: three Galera instances cannot survive the loss of a node.
    file = tmp_path / "topology.yaml"
    file.write_text(declared)
    command = ["cib", "prove", str(file), "-q", "--only", "loss of n1"]
    result = CliRunner().invoke(quorate_command, command)
    assert result.exit_code == 1
    assert "galera-clone has 2 active; 3 required" in result.stdout


# -- reports --


def test_json_report_contains_the_predicted_placement(proof: Proof) -> None:
    document = json.loads(json.dumps(report.document(proof)))
    assert document["proven"] is True
    assert document["selected"] == proof.selected
    assert document["covered"] == proof.covered
    (lost,) = [case for case in document["cases"] if case["case"] == "loss of n2"]
    assert lost["active"]["galera"] == ["n1", "n3"]
    assert lost["recovered"] == document["baseline"]
    assert lost["events"] == [{"event": "loss", "nodes": ["n2"]}]


def test_html_report_is_self_contained_and_escaped(proof: Proof, small: str) -> None:
    text = render_html(proof)
    assert not re.search(r"(src|href)=", text)
    assert text.count("<tr>") == proof.selected + 1
    found = prove(
        parse(not_interleaved(small)), Invariants(), ProofOptions(samples=0, only="failure of galera on n1"), name="<x>"
    )
    faulty = render_html(found)
    assert "&lt;x&gt;: invariants violated" in faulty
    assert "order galera-then-keystone is mandatory" in faulty


def test_command_output_and_exit_codes(small: str, tmp_path: Path) -> None:
    good = tmp_path / "good.xml"
    bad = tmp_path / "bad.xml"
    good.write_text(small)
    bad.write_text(not_interleaved(small))
    html = tmp_path / "proof.html"
    run = CliRunner().invoke

    result = run(
        quorate_command,
        ["cib", "prove", str(good), "--only", "loss of n[12]", "--html", str(html)],
        standalone_mode=False,
    )
    assert result.return_value == 0
    assert result.exception is None
    assert "all invariants hold in 2 cases" in result.stdout
    assert html.read_text().startswith("<!DOCTYPE html>")
    assert "loss of n1" not in result.stdout
    assert "loss of n1" in run(quorate_command, ["cib", "prove", str(good), "--only", "loss of n1", "--table"]).stdout

    result = run(
        quorate_command, ["cib", "prove", str(bad), "-q", "--only", "failure of galera on n1"], standalone_mode=False
    )
    assert "failed cases: failure of galera on n1\n" in result.stdout
    assert result.return_value == 1
    assert "violated: undisturbed: healthy instance disrupted: restart keystone:1 on n2" in result.stdout
    assert "after failure of galera on n1" in result.stdout

    arguments = ["cib", "prove", str(bad), "--json", "--only", "failure of galera on n1", "--without", "undisturbed"]
    result = run(quorate_command, arguments, standalone_mode=False)
    assert json.loads(result.stdout)["proven"] is True

    result = run(quorate_command, ["cib", "prove", str(good), "-q", "--limit", "1", "-j", "1"], standalone_mode=False)
    assert result.return_value == 4
    assert "all invariants hold" not in result.stdout

    result = run(quorate_command, ["cib", "prove", str(good), "--service", "galera"], standalone_mode=False)
    assert isinstance(result.exception, Problem)
