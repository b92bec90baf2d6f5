"""A proof as JSON-ready values: for programs, and for a test that compares with a real cluster."""

from __future__ import annotations

from quorate.cib.prove.cases import Event, FailedStart, Failure, NodeLoss, Split
from quorate.cib.prove.check import Violation
from quorate.cib.prove.invariants import NAMES
from quorate.cib.prove.proof import BROKEN, NOT_JUDGED, Counterexample, Proof, Result


def document(proof: Proof) -> dict[str, object]:
    """The whole proof. Resources are primitives' ids, services those of the outermost resource; nodes are sorted."""
    return {
        "file": proof.name,
        "proven": proof.proven,
        "complete": proof.judged == proof.asked > 0,
        "promises": {
            "active": proof.promises.active,
            "services": dict(proof.promises.services),
            **{name: proof.promises.asks(name) for name in NAMES[1:]},
            "even_split": proof.promises.even_split,
        },
        "assumptions": list(proof.assumptions),
        "nodes": list(proof.nodes),
        "interchangeable": [list(members) for members in proof.classes],
        "asked": proof.asked,
        "of": proof.of,
        "simulations": proof.simulations,
        "services": dict(proof.services),
        "rest": {resource: list(nodes) for resource, nodes in proof.rest.items()},
        "cases": [case(result) for result in proof.results],
        "broken": [_counterexample(example) for example in proof.broken],
        "not_judged": list(proof.not_judged),
    }


def case(result: Result) -> dict[str, object]:
    """One case: what is expected of the cluster in it, and the verdict."""
    return {
        "case": str(result.case),
        "kind": result.case.kind,
        "events": [_event(event) for event in result.case.events],
        "stands_for": result.weight,
        "verdict": result.verdict,
        "because": result.because,
        "active": {resource: list(nodes) for resource, nodes in result.active.items()},
        "promoted": {resource: list(nodes) for resource, nodes in result.promoted.items()},
        "instances": dict(result.counts),
        "fenced": list(result.fenced),
        "back": {resource: list(nodes) for resource, nodes in result.back.items()},
        "broken": [_breach(breach) for breach in result.violations],
    }


def summary(proof: Proof) -> str:
    """One sentence. It never says of a case that was not judged that it is well."""
    asked = f"{proof.asked} cases asked of the scheduler, standing for {proof.of}; {proof.simulations} simulations"
    missed = proof.tally(NOT_JUDGED)
    tail = f"; {len(proof.not_judged)} remarks on what is not judged" if proof.not_judged else ""
    if proof.broken:
        open_cases = f", {missed} not judged" if missed else ""
        return f"{len(proof.broken)} promises broken, in {proof.tally(BROKEN)} of {asked}{open_cases}{tail}"
    if not proof.judged:
        return f"nothing is proven: no case was judged; {asked}{tail}"
    if missed:
        return f"not proven: {missed} of the cases are not judged, the others hold; {asked}{tail}"
    return f"every promise is held: {asked}{tail}"


def _event(event: Event) -> dict[str, object]:
    match event:
        case NodeLoss(nodes):
            return {"event": "loss", "nodes": list(nodes)}
        case Failure() | FailedStart():
            kind = "failure" if isinstance(event, Failure) else "failed start"
            return {"event": kind, "instance": event.instance, "node": event.node, "rc": event.rc}
        case Split():
            return {
                "event": "split",
                "side": list(event.side),
                "other": list(event.other),
                "quorate": "side" if event.quorate else "none",
            }


def _breach(breach: Violation) -> dict[str, object]:
    return {"promise": breach.invariant, "subject": breach.subject, "node": breach.node, "words": breach.message}


def _counterexample(example: Counterexample) -> dict[str, object]:
    return {
        **_breach(example.breach),
        "case": None if example.case is None else str(example.case),
        "events": [] if example.case is None else [_event(event) for event in example.case.events],
        "cases": example.cases,
        "healing": example.healing,
        "actions": [str(action) for action in example.actions],
        "because": list(example.because),
        "scores": list(example.scores),
    }
