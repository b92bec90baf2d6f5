"""``quorate cib why``: causes in sentences, and the change that would alter it, for people or as JSON."""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import click

from quorate.cib.document import LIVE, Document, document_of, parse_document
from quorate.cib.query.values import format_score
from quorate.cib.why import Answer, Cause, why
from quorate.lab.cluster.lab import open_lab
from quorate.lab.docker import engine
from quorate.lib.errors import Problem


@click.command("why")
@click.argument("resource")
@click.argument("node", required=False, default="")
@click.option(
    "--cib", "source", metavar="FILE", help="A CIB (XML, crmsh text), a topology, '-' or 'live' (the default)."
)
@click.option("--lab", "lab", metavar="NAME", help="The CIB that the lab NAME holds now.")
@click.option("--at", metavar="TIME", help="The moment for rules and expiry (ISO 8601); else when the CIB was written.")
@click.option("--no-proposals", is_flag=True, help="Only the causes: no change is simulated.")
@click.option("--json", "as_json", is_flag=True, help="Everything as JSON on standard output.")
def why_command(
    resource: str, node: str, source: str | None, lab: str | None, at: str | None, no_proposals: bool, as_json: bool
) -> None:
    """Why does RESOURCE run where it does, why not on NODE, why not at all? And what would alter it?

    Every change that is proposed has been applied to a copy and simulated first.

    \b
    Examples:
      quorate cib why keystone n2
      quorate cib why vip --cib cib.xml --json
      quorate cib why galera-clone --lab default

    \b
    Exit codes: 0 answered; 2 no such resource or node, or bad input; 3 no cluster answers, or no crm_simulate.
    """
    if lab is not None and source is not None:
        raise Problem("give --cib or --lab, not both")
    document = _of_lab(lab) if lab is not None else document_of(source or LIVE)
    if at is None and (lab is not None or (source or LIVE) == LIVE):
        at = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    answers = why(document, resource, node, at=at, propose=not no_proposals)
    if as_json:
        click.echo(json.dumps({"cib": document.name, "answers": [_plain(answer) for answer in answers]}, indent=2))
    else:
        for number, answer in enumerate(answers):
            click.echo(("\n" if number else "") + "\n".join(_lines(answer)))


def _of_lab(name: str) -> Document:
    return parse_document(open_lab(name, engine.connect()).cib(), f"lab {name}")


def _lines(answer: Answer) -> Iterator[str]:
    yield f"{answer.state}."
    for cause in answer.causes:
        yield from _cause(cause, 1)
    if not answer.causes:
        yield "  No cause that is known here: no constraint, state or failure forbids it."
    if answer.scores:
        points = ", ".join(f"{node} {format_score(score)}" for node, score in sorted(answer.scores.items()))
        yield f"  scores: {points}"
    for number, proposal in enumerate(answer.proposals):
        yield f"{'What would alter it' if number == 0 else 'Or'} (simulated):"
        for change in proposal.changes:
            yield f"  {change.text}"
            yield f"      {change.crm}"
            if change.pcs != change.crm:
                yield f"      {change.pcs}"
        for action in proposal.actions:
            yield f"    then: {action}"


def _cause(cause: Cause, depth: int) -> Iterator[str]:
    yield f"{'  ' * depth}- {cause.sentence} [{cause.kind}]"
    for each in cause.because:
        yield from _cause(each, depth + 1)


def _plain(answer: Answer) -> dict[str, Any]:
    return {
        "resource": answer.resource,
        "node": answer.node or None,
        "question": answer.question,
        "state": answer.state,
        "causes": [_plain_cause(cause) for cause in answer.causes],
        "scores": {node: format_score(score) for node, score in sorted(answer.scores.items())},
        "proposals": [
            {
                "changes": [{"text": change.text, "crm": change.crm, "pcs": change.pcs} for change in proposal.changes],
                "actions": list(proposal.actions),
            }
            for proposal in answer.proposals
        ],
    }


def _plain_cause(cause: Cause) -> dict[str, Any]:
    return {
        "kind": cause.kind,
        "sentence": cause.sentence,
        "elements": list(cause.elements),
        "node": cause.node or None,
        "because": [_plain_cause(each) for each in cause.because],
    }
