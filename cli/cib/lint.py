"""The ``quorate cib lint`` command."""

from __future__ import annotations

import click

from quorate.admin.workstation.nodeconfig import lint_rules
from quorate.cib.lint import report
from quorate.cib.lint.rule import LintSeverity
from quorate.cib.lint.rules import RULES
from quorate.cib.lint.run import lint, select_rules, skipped_checks
from quorate.cib.pacemaker.agent_metadata import BuiltinCatalogue, InstalledCatalogue
from quorate.cli.access import Access, cluster_options
from quorate.cli.output import echo
from quorate.lib.table import aligned

_ALL_RULES = (*RULES, *lint_rules.RULES)
_SEVERITIES = [severity.value for severity in LintSeverity]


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
@click.option("--rules", "list_rules", is_flag=True, help="List all rules and exit.")
@cluster_options
@click.pass_context
def lint_command(
    context: click.Context,
    *,
    source: str | None,
    access: Access,
    output_format: str,
    only: str | None,
    ignore: str | None,
    severity: str,
    agents: bool,
    group: bool,
    list_rules: bool,
) -> None:
    """Check CIB XML, crmsh text, a topology or the running cluster (live) for known misconfigurations.

    \b
    Examples:
      quorate cib lint cib.xml
      crm configure show | quorate cib lint - --severity warning
      quorate cib lint live --format sarif > lint.sarif

    A finding gives the file, line, severity, rule, message and fix. The lint reference in the documentation
    explains each rule. The rules crm-verify-error and crm-verify-warning run crm_verify.

    \b
    Exit codes: 0 no errors or warnings; 1 errors or warnings found; 2 invalid input or unknown rule;
    3 tool or cluster unavailable.
    """
    if list_rules:
        for line in aligned([(rule.id, rule.severity.value, rule.title) for rule in _ALL_RULES]):
            click.echo(line)
        return
    if source is None:
        raise click.UsageError("Missing argument 'CIB|TOPOLOGY|live|-'.")
    rules = select_rules(_split_ids(only), _split_ids(ignore), LintSeverity(severity), _ALL_RULES)
    catalogue = InstalledCatalogue() if agents else BuiltinCatalogue()
    document = access.document(source)
    findings = lint(document, rules, catalogue, LintSeverity(severity))
    if agents:
        for message in skipped_checks(document, rules, catalogue):
            echo(f"{document.name}: {message}", err=True)
    as_text = report.as_grouped_text if group else report.as_text
    if output_format == "json":
        click.echo(report.as_json(document, findings))
    elif output_format == "sarif":
        click.echo(report.as_sarif(document, findings, rules))
    else:
        for line in as_text(document, findings):
            echo(line)
        echo(f"{document.name}: {report.summary(findings)}", err=True)
    context.exit(1 if any(finding.rule.severity is not LintSeverity.NOTE for finding in findings) else 0)


def _split_ids(text: str | None) -> list[str]:
    return [name.strip() for name in (text or "").split(",") if name.strip()]
