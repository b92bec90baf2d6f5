"""``quorate cib lint``: known mistakes in any CIB."""

from __future__ import annotations

import click

from quorate.cib.agent_metadata import BuiltinCatalogue, InstalledCatalogue
from quorate.cib.document import LIVE, document_of_text, is_topology, read_source, source_name
from quorate.cib.files import write_atomically
from quorate.cib.lint import report
from quorate.cib.lint.autofix import mend
from quorate.cib.lint.rule import Severity
from quorate.cib.lint.rules import RULES
from quorate.cib.lint.run import choose, lint
from quorate.lib.errors import Problem

_SEVERITIES = [severity.value for severity in Severity]


@click.command("lint")
@click.argument("source", metavar="CIB|TOPOLOGY|live|-", required=False)
@click.option("--format", "form", type=click.Choice(["text", "json", "sarif"]), default="text", show_default=True)
@click.option("--only", metavar="A,B", help="Only these rules.")
@click.option("--ignore", metavar="A,B", help="All rules but these.")
@click.option(
    "--severity",
    type=click.Choice(_SEVERITIES),
    default="note",
    show_default=True,
    help="Leave out what is less severe than this.",
)
@click.option("--agents/--no-agents", default=True, help="Ask the agents installed here for their metadata.")
@click.option("--fix", is_flag=True, help="Mend what can be mended safely; in place, or to -o.")
@click.option("-o", "--output", metavar="FILE", help="Where the mended CIB goes (- is standard output).")
@click.option("--rules", "list_rules", is_flag=True, help="List the rules, and do nothing else.")
@click.pass_context
def lint_command(
    context: click.Context,
    source: str | None,
    form: str,
    only: str | None,
    ignore: str | None,
    severity: str,
    agents: bool,
    fix: bool,
    output: str | None,
    list_rules: bool,
) -> None:
    """Look for known mistakes in a CIB: XML, crmsh text, a topology, or that of the running cluster (live).

    \b
    Examples:
      quorate cib lint cib.xml
      crm configure show | quorate cib lint - --severity warning
      quorate cib lint live --format sarif > lint.sarif
      quorate cib lint cib.xml --fix -o better.xml

    What is found goes to standard output, one line each: file, line, severity, rule, message, fix. Each rule is
    described in docs/lint.md.

    \b
    Exit codes: 0 no error and no warning (notes do not count); 1 there is an error or a warning; 2 bad input, an
    unknown rule, or a file that cannot be mended; 3 no cluster answers.
    """
    if list_rules:
        for rule in RULES:
            click.echo(f"{rule.id:35} {rule.severity.value:8} {rule.title}")
        return
    if source is None:
        raise click.UsageError("Missing argument 'CIB|TOPOLOGY|live|-'.")
    if output is not None and not fix:
        raise click.UsageError("-o goes with --fix.")
    rules = choose(_words(only), _words(ignore), Severity(severity))
    catalogue = InstalledCatalogue() if agents else BuiltinCatalogue()
    if fix and source in (LIVE, "-") and output is None:
        raise Problem(f"{source_name(source)}: --fix mends a file; say with -o where the mended CIB shall go")
    text = read_source(source)
    document = document_of_text(text, source_name(source))
    if fix:
        if is_topology(text):
            raise Problem(f"{source}: --fix mends a CIB; a topology is changed by hand")
        mended, done = mend(document, text, lint(document, rules, catalogue))
        target = output or source
        if target == "-":
            click.echo(mended, nl=False)
        elif done or output is not None:
            write_atomically(target, mended)
        click.echo(f"mended: {len(done)}", err=True)
        document = document_of_text(mended, target)
    findings = lint(document, rules, catalogue)
    if fix and output == "-":
        # Standard output is the CIB.
        for line in report.as_text(document, findings):
            click.echo(line, err=True)
    elif form == "json":
        click.echo(report.as_json(document, findings))
    elif form == "sarif":
        click.echo(report.as_sarif(document, findings, rules))
    else:
        for line in report.as_text(document, findings):
            click.echo(line)
        click.echo(f"{document.name}: {report.summary(findings)}", err=True)
    context.exit(1 if any(finding.rule.severity is not Severity.NOTE for finding in findings) else 0)


def _words(text: str | None) -> list[str]:
    return [word.strip() for word in (text or "").split(",") if word.strip()]
