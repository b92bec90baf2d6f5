"""The ``quorate cib lint`` command."""

from __future__ import annotations

import click

from quorate.cib.agent_metadata import BuiltinCatalogue, Catalogue, InstalledCatalogue
from quorate.cib.check import check_change
from quorate.cib.document import LIVE, Document, document_of_text, is_topology, read_source, source_name
from quorate.cib.files import write_atomically
from quorate.cib.input_formats import is_compressed, read_bytes
from quorate.cib.lint import report
from quorate.cib.lint.autofix import apply_repairs
from quorate.cib.lint.rule import Rule, Severity
from quorate.cib.lint.rules import RULES
from quorate.cib.lint.run import lint, select_rules, skipped_checks
from quorate.cli.cib.generate import ALLOW
from quorate.lib.errors import Problem

_SEVERITIES = [severity.value for severity in Severity]


@click.command("lint")
@click.argument("source", metavar="CIB|TOPOLOGY|live|-", required=False)
@click.option(
    "--format",
    "output_format",
    type=click.Choice(["text", "json", "sarif"]),
    default="text",
    show_default=True,
    help="Output format.",
)
@click.option("--only", metavar="A,B", help="Run only these rules (comma-separated ids).")
@click.option("--ignore", metavar="A,B", help="Skip these rules (comma-separated ids).")
@click.option(
    "--severity",
    type=click.Choice(_SEVERITIES),
    default="note",
    show_default=True,
    help="Minimum severity to report.",
)
@click.option(
    "--agents/--no-agents",
    default=True,
    help="Check against the metadata of locally installed OCF and fence agents (default), which runs them.",
)
@click.option("--group/--no-group", default=True, help="Group repeated findings of a rule in text output (default).")
@click.option("--fix", is_flag=True, help="Apply safe fixes, in place unless -o is given.")
@click.option("-o", "--output", metavar="FILE", help="With --fix, write the result to FILE ('-' for standard output).")
@ALLOW
@click.option("--rules", "list_rules", is_flag=True, help="List all rules and exit.")
@click.pass_context
def lint_command(
    context: click.Context,
    source: str | None,
    output_format: str,
    only: str | None,
    ignore: str | None,
    severity: str,
    agents: bool,
    group: bool,
    fix: bool,
    output: str | None,
    allowed: tuple[str, ...],
    list_rules: bool,
) -> None:
    """Check CIB XML, crmsh text, a topology or the running cluster (live) for known misconfigurations.

    \b
    Examples:
      quorate cib lint cib.xml
      crm configure show | quorate cib lint - --severity warning
      quorate cib lint live --format sarif > lint.sarif
      quorate cib lint cib.xml --fix -o fixed.xml

    A finding gives the file, line, severity, rule, message and fix. The lint reference in the documentation
    explains each rule.

    \b
    Exit codes: 0 no errors or warnings; 1 errors or warnings found; 2 invalid input, unknown rule or --fix not
    possible; 3 cluster unavailable.
    """
    if list_rules:
        for rule in RULES:
            click.echo(f"{rule.id:35} {rule.severity.value:8} {rule.title}")
        return
    if source is None:
        raise click.UsageError("Missing argument 'CIB|TOPOLOGY|live|-'.")
    if output is not None and not fix:
        raise click.UsageError("-o requires --fix.")
    rules = select_rules(_split_ids(only), _split_ids(ignore), Severity(severity))
    catalogue = InstalledCatalogue() if agents else BuiltinCatalogue()
    if fix:
        document = _fix(source, output, rules, catalogue, allowed)
    else:
        document = document_of_text(read_source(source), source_name(source))
    findings = lint(document, rules, catalogue, Severity(severity))
    for message in skipped_checks(document, rules, catalogue) if agents else ():
        click.echo(f"{document.name}: {message}", err=True)
    as_text = report.as_grouped_text if group else report.as_text
    if fix and output == "-":
        # The fixed CIB went to standard output, so report on standard error.
        click.echo("\n".join(as_text(document, findings)), nl=bool(findings), err=True)
    elif output_format == "json":
        click.echo(report.as_json(document, findings))
    elif output_format == "sarif":
        click.echo(report.as_sarif(document, findings, rules))
    else:
        for line in as_text(document, findings):
            click.echo(line)
        click.echo(f"{document.name}: {report.summary(findings)}", err=True)
    context.exit(1 if any(finding.rule.severity is not Severity.NOTE for finding in findings) else 0)


def _fix(
    source: str, output: str | None, rules: list[Rule], catalogue: Catalogue, allowed: tuple[str, ...]
) -> Document:
    """Repair *source*, write the result to *output* or in place, and return the repaired document."""
    if output is None and (source in (LIVE, "-") or is_compressed(read_bytes(source))):
        raise Problem(f"{source_name(source)}: cannot be fixed in place; specify an output file with -o")
    text = read_source(source)
    document = document_of_text(text, source_name(source))
    if is_topology(text):
        raise Problem(f"{source}: --fix supports only CIB XML and crmsh text; edit the topology manually")
    fixed_text, repaired = apply_repairs(document, text, lint(document, rules, catalogue))
    target = output or source
    fixed = document_of_text(fixed_text, target)
    for warning in check_change(document.root, fixed.root, allowed, catalogue):
        click.echo(f"warning: {warning}", err=True)
    if target == "-":
        click.echo(fixed_text, nl=False)
    elif repaired or output is not None:
        write_atomically(target, fixed_text)
    click.echo(f"findings fixed: {len(repaired)}", err=True)
    return fixed


def _split_ids(text: str | None) -> list[str]:
    return [name.strip() for name in (text or "").split(",") if name.strip()]
