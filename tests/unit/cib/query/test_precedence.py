"""lint, prove and plan agree with Pacemaker on nvpair set precedence and ``id-ref``."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.cib.lint.run import lint
from quorate.cib.plan.plan import make_plan
from quorate.cib.prove.engine import ProofOptions, prove
from quorate.cib.prove.invariants import Invariants
from quorate.cib.prove.proof import VALID
from quorate.cib.query.cluster import read_cib
from quorate.cib.scheduler.runner import node_fail, parse, simulate, steady_state
from quorate.cib.sources.document import Document, parse_document

CASES = Path(__file__).parents[3] / "support/cib/cases"

# In bootstrap.xml, cib-bootstrap-options overrides an earlier set. In score.xml, the set with the higher score wins.
fencing_cases = pytest.mark.parametrize(("name", "enabled"), [("bootstrap.xml", False), ("score.xml", True)])


def load(name: str, old: str = "", new: str = "") -> Document:
    """Load a case, optionally replacing the text *old* by *new*."""
    text = (CASES / name).read_text()
    assert old in text
    return parse_document(text.replace(old, new), name)


def without_fence_device(name: str) -> Document:
    return load(name, 'class="stonith" type="fence_ipmilan"', 'class="ocf" provider="pacemaker" type="Dummy"')


@fencing_cases
def test_query_layer_agrees_with_the_scheduler(name: str, enabled: bool) -> None:
    root = load(name).root
    assert bool(simulate(steady_state(root).after, [node_fail("n2")]).fenced) is enabled
    assert read_cib(root).fencing_enabled is enabled


@fencing_cases
def test_lint_uses_the_effective_property(name: str, enabled: bool) -> None:
    assert ("fencing-off" not in {finding.rule.id for finding in lint(load(name))}) is enabled


@fencing_cases
def test_prove_uses_the_effective_property(name: str, enabled: bool) -> None:
    options = ProofOptions(only="loss of n3", symmetry=False)
    assert prove(load(name).root, Invariants(), options).proven is enabled
    (example,) = prove(without_fence_device(name).root, Invariants(), options).counterexamples
    assert example.violation.message.endswith("no fencing device is configured" if enabled else "is false")


@fencing_cases
def test_plan_uses_the_effective_property(name: str, enabled: bool) -> None:
    current = parse(steady_state(load(name).root).after)
    all_false = load(name, '"true"', '"false"')
    all_true = load(name, '"false"', '"true"')
    assert bool(make_plan(current, all_false.root).changes) is enabled
    assert bool(make_plan(current, all_true.root).changes) is not enabled


def test_lint_follows_referenced_operations() -> None:
    def rules_for_b(document: Document) -> set[str]:
        return {finding.rule.id for finding in lint(document) if finding.element.get("id") == "b"}

    assert rules_for_b(load("idref.xml")) < rules_for_b(load("idref.xml", '<operations id-ref="ops"/>', ""))


def test_prove_follows_referenced_operations() -> None:
    proof = prove(load("idref.xml").root, Invariants(), ProofOptions(only="failure of b *"))
    assert [result.verdict for result in proof.results] == [VALID]


def test_plan_follows_referenced_operations() -> None:
    current = parse(steady_state(load("idref.xml").root).after)
    plan = make_plan(current, load("idref.xml", 'timeout="20s"', 'timeout="30s"').root)
    assert {change.subject for change in plan.changes} == {"a", "b"}
