"""Render a proof as JSON-compatible data and as a one-line summary."""

from __future__ import annotations

from quorate.cib.prove.cases import Event, FailedStart, MonitorFailure, NodeLoss, Split
from quorate.cib.prove.check import InvariantViolation
from quorate.cib.prove.invariants import NAMES
from quorate.cib.prove.proof import INVALID, UNKNOWN, CaseResult, Counterexample, Proof


def document(proof: Proof) -> dict[str, object]:
    """Return the JSON report. Placements are keyed by primitive id, instance counts by top-level resource id."""
    return {
        "file": proof.name,
        "verdict": proof.verdict,
        "proven": proof.proven,
        "complete": proof.checked == proof.selected > 0,
        "invariants": {
            "active": proof.invariants.active,
            "services": dict(proof.invariants.services),
            # NAMES[0] is "active", which is a count. The other invariants are on or off.
            **{name: proof.invariants.is_enabled(name) for name in NAMES[1:]},
            "even_split": proof.invariants.even_split,
        },
        "assumptions": list(proof.assumptions),
        "nodes": list(proof.nodes),
        "interchangeable": [list(members) for members in proof.classes],
        "selected": proof.selected,
        "covered": proof.covered,
        "simulations": proof.simulations,
        "services": dict(proof.services),
        "baseline": {resource: list(nodes) for resource, nodes in proof.baseline.items()},
        "cases": [_case(result) for result in proof.results],
        "counterexamples": [_counterexample(example) for example in proof.counterexamples],
        "not_checked": list(proof.not_checked),
        "unknown": list(proof.unknown),
        "disabled": list(proof.disabled),
    }


def _case(result: CaseResult) -> dict[str, object]:
    """Return the predicted state and the verdict of one case."""
    return {
        "case": str(result.case),
        "kind": result.case.kind,
        "events": [_event(event) for event in result.case.events],
        "covers": result.weight,
        "verdict": result.verdict,
        "reason": result.reason,
        "active": {resource: list(nodes) for resource, nodes in result.active.items()},
        "promoted": {resource: list(nodes) for resource, nodes in result.promoted.items()},
        "instances": dict(result.counts),
        "fenced": list(result.fenced),
        "waiting_for_fencing": list(result.waiting_for_fencing),
        "recovered": {resource: list(nodes) for resource, nodes in result.recovered.items()},
        "violations": [_violation(violation) for violation in result.violations],
    }


def summary(proof: Proof) -> str:
    """Return a one-line verdict. It reports success only if every selected case was checked."""
    simulations = _counted(proof.simulations, "simulation")
    scope = f"{_counted(proof.selected, 'case')} (covering {proof.covered} by symmetry; {simulations})"
    unknown = proof.tally(UNKNOWN)
    notes = "; some faults were not checked" if proof.not_checked else ""
    if proof.disabled:
        notes += f"; not checked because of target-role=Stopped: {', '.join(proof.disabled)}"
    if proof.counterexamples:
        unchecked = f", {unknown} unknown" if unknown else ""
        count = len(proof.counterexamples)
        return f"invariant violations: {count}, in {proof.tally(INVALID)} of {scope}{unchecked}{notes}"
    if not proof.proven:
        return f"not proven: no violation found, but the verdict is unknown in {unknown} of {scope}{notes}"
    return f"all invariants hold in {scope}{notes}"


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"


def _event(event: Event) -> dict[str, object]:
    match event:
        case NodeLoss(nodes):
            return {"event": "loss", "nodes": list(nodes)}
        case MonitorFailure() | FailedStart():
            kind = "failure" if isinstance(event, MonitorFailure) else "failed start"
            return {"event": kind, "instance": event.instance, "node": event.node, "rc": event.rc}
        case Split():
            return {
                "event": "split",
                "side": list(event.side),
                "other": list(event.other),
                "quorate": "side" if event.quorate else "none",
            }


def _violation(violation: InvariantViolation) -> dict[str, object]:
    return {
        "invariant": violation.invariant,
        "subject": violation.subject,
        "node": violation.node,
        "message": violation.message,
    }


def _counterexample(example: Counterexample) -> dict[str, object]:
    return {
        **_violation(example.violation),
        "case": None if example.case is None else str(example.case),
        "events": [] if example.case is None else [_event(event) for event in example.case.events],
        "cases": example.cases,
        "healing": example.healing,
        "actions": [str(action) for action in example.actions],
        "causes": list(example.causes),
        "scores": list(example.scores),
    }
