"""``quorate cib why``: explain a resource's placement, as text or JSON."""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import click

from quorate.cib.document import LIVE
from quorate.cib.query.values import format_score
from quorate.cib.why import Answer, Cause, why
from quorate.cli.access import Access, cluster_options
from quorate.cli.output import echo


@click.command("why")
@click.argument("resource")
@click.argument("node", required=False, default="")
@click.option(
    "--cib",
    "source",
    default=LIVE,
    metavar="FILE",
    help="CIB (XML or crmsh), topology file, '-' for stdin, or 'live' (default).",
)
@cluster_options
@click.option(
    "--at",
    metavar="TIME",
    help="Evaluate rules and failure expiry at TIME (ISO 8601). Default: now, or a CIB file's last change.",
)
@click.option("--no-proposals", is_flag=True, help="Report only the causes; do not simulate changes.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def why_command(
    resource: str, node: str, source: str, access: Access, at: str | None, no_proposals: bool, as_json: bool
) -> None:
    """Explain why RESOURCE is or is not running, optionally on NODE.

    Also proposes commands that would change the placement. Each proposal is verified by simulating it on a copy of
    the CIB. The cluster is not modified.

    \b
    Examples:
      quorate cib why keystone n2
      quorate cib why vip --cib cib.xml --json
      quorate cib why galera-clone --host root@n1

    \b
    Exit codes: 0 success; 2 unknown resource or node, or invalid input; 3 cluster unreachable or crm_simulate missing.
    """
    document = access.document(source)
    if at is None and source == LIVE:
        at = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    answers = why(document, resource, node, at=at, propose=not no_proposals)
    if as_json:
        click.echo(
            json.dumps({"cib": document.name, "answers": [_answer_json(answer) for answer in answers]}, indent=2)
        )
    else:
        for number, answer in enumerate(answers):
            echo(("\n" if number else "") + "\n".join(_answer_lines(answer)))


def _answer_lines(answer: Answer) -> Iterator[str]:
    yield f"{answer.state}."
    for cause in answer.causes:
        yield from _cause_lines(cause, 1)
    if not answer.causes:
        yield "  No cause found in the constraints, node states or failure history."
    # Repeat the root causes only where they are hard to spot.
    if any(each.underlying for cause in answer.causes for each in cause.underlying):
        yield from (f"  root cause: {cause.message}" for cause in answer.root_causes)
    if answer.scores:
        scores = ", ".join(f"{node} {format_score(score)}" for node, score in sorted(answer.scores.items()))
        yield f"  scores: {scores}"
    for number, proposal in enumerate(answer.proposals):
        yield f"{'To change this' if number == 0 else 'Alternatively'} (simulated):"
        for change in proposal.changes:
            yield f"  {change.text}"
            yield f"      {change.crm}"
            if change.pcs != change.crm:
                yield f"      {change.pcs}"
        for action in proposal.actions:
            yield f"    result: {action}"


def _cause_lines(cause: Cause, depth: int) -> Iterator[str]:
    yield f"{'  ' * depth}- {cause.message} [{cause.kind}]"
    for each in cause.underlying:
        yield from _cause_lines(each, depth + 1)


def _answer_json(answer: Answer) -> dict[str, Any]:
    return {
        "resource": answer.resource,
        "node": answer.node or None,
        "question": answer.question,
        "state": answer.state,
        "causes": [_cause_json(cause) for cause in answer.causes],
        "root_causes": [_cause_json(cause) for cause in answer.root_causes],
        "scores": {node: format_score(score) for node, score in sorted(answer.scores.items())},
        "proposals": [
            {
                "changes": [{"text": change.text, "crm": change.crm, "pcs": change.pcs} for change in proposal.changes],
                "actions": list(proposal.actions),
            }
            for proposal in answer.proposals
        ],
    }


def _cause_json(cause: Cause) -> dict[str, Any]:
    return {
        "kind": cause.kind,
        "message": cause.message,
        "elements": list(cause.elements),
        "node": cause.node or None,
        "underlying": [_cause_json(each) for each in cause.underlying],
    }
