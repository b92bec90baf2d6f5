"""The command ``quorate cib verify``."""

from __future__ import annotations

import json

import click

from quorate.cib.generate.xml import render_cib
from quorate.cib.lint.rules.fence_parameters import RULES
from quorate.cib.lint.run import lint, skipped_checks
from quorate.cib.pacemaker.agent_metadata import InstalledCatalogue
from quorate.cib.scheduler.verify import verify
from quorate.cib.sources.document import is_topology, parse_document, read_source, source_name
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology, read_topology
from quorate.cli.access import Access, cluster_options
from quorate.cli.output import print_warnings
from quorate.lib.errors import Failed, Problem, Unavailable


@click.command("verify")
@click.argument("file", metavar="TOPOLOGY|CIB|live")
@click.option("--json", "as_json", is_flag=True, help="Print the verdict as JSON on standard output.")
@click.option(
    "--overlay", "overlays", metavar="FILE", multiple=True, help="Merge FILE into the topology. Can be repeated."
)
@cluster_options
def verify_command(file: str, as_json: bool, overlays: tuple[str, ...], access: Access) -> None:
    """Validate a topology or CIB with Pacemaker's schema and crm_verify.

    A CIB may be XML or crmsh text. Warnings from crm_verify count as errors. The parameters of fencing devices are
    checked too.

    \b
    Examples:
      quorate cib verify topology.yaml
      quorate cib verify live --host root@n1 --json

    \b
    Exit codes: 0 valid; 1 invalid; 2 bad input; 3 crm_verify is not installed.
    """
    warnings: tuple[str, ...] = ()
    try:
        text = read_source(file, access.gateway_for(file))
        if overlays or is_topology(text):
            topology = read_topology(file, overlays) if overlays else parse_topology(text, source_name(file))
            warnings = topology.warnings
            text = render_cib(build(topology))
        elif not text.lstrip().startswith("<"):
            text = parse_document(text, file).xml()
        warnings += verify(text, file)
        errors, skipped = _check_fence_parameters(text, file)
        warnings += skipped
        if errors:
            raise Failed(f"{file}: {'; '.join(errors)}")
    except Problem as problem:
        if as_json:
            _print_verdict(file, problem, warnings)
        else:
            print_warnings(warnings)
        raise
    if as_json:
        _print_verdict(file, None, warnings)
    else:
        print_warnings(warnings)
        click.echo(f"{file}: valid")


def _check_fence_parameters(xml: str, name: str) -> tuple[list[str], tuple[str, ...]]:
    """Return the mistakes in the parameters of fencing devices, and the checks that had to be skipped."""
    document = parse_document(xml, name)
    agents = InstalledCatalogue()
    errors = [finding.message for finding in lint(document, RULES, agents)]
    return errors, tuple(skipped_checks(document, RULES, agents))


def _print_verdict(file: str, problem: Problem | None, warnings: tuple[str, ...]) -> None:
    # null means unknown: Pacemaker's tools are not installed.
    valid = None if isinstance(problem, Unavailable) else problem is None
    verdict = {
        "file": file,
        "valid": valid,
        "problem": None if problem is None else str(problem),
        "warnings": list(warnings),
    }
    click.echo(json.dumps(verdict, indent=2))
