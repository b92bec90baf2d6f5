"""``quorate cib``: from a topology file to a checked CIB."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import click

from quorate.cli.lazy import LazyGroup
from quorate.lib.errors import Problem, Unavailable

if TYPE_CHECKING:
    from quorate.cib.generate.model import Cib

# The libraries come with the command that needs them: lxml and the agents' declarations cost more than the rest of
# the command line.
FORMATS = ("xml", "crm", "pcs")
SCOPES = ("resources", "constraints")


COMMANDS = {
    "lint": "cib.lint:lint_command",
    "prove": "cib.prove:prove_command",
    "diff": "cib.plan:diff_command",
    "drift": "cib.plan:drift_command",
    "plan": "cib.plan:plan_command",
    "apply": "cib.plan:apply_command",
    "rollback": "cib.plan:rollback_command",
    "why": "cib.why:why_command",
}


@click.group(cls=LazyGroup, elsewhere=COMMANDS)
def cib() -> None:
    """Generate and verify the cluster's configuration (CIB) from a topology file."""


@cib.command("init")
def init_command() -> None:
    """Print a commented starter topology that generates as it is.

    \b
    Example:
      quorate cib init > topology.yaml
    """
    from quorate.cib.topology.starter import starter

    click.echo(starter(), nl=False)


@cib.command("generate")
@click.argument("topology")
@click.option("-o", "--output", metavar="FILE", help="Write here instead of standard output, whole or not at all.")
@click.option("--format", "form", type=click.Choice(FORMATS), default="xml", show_default=True)
@click.option("--scope", type=click.Choice(SCOPES), help="Only this section, as XML for cibadmin --scope.")
@click.option("--services", metavar="A,B", help="Only these services of the topology.")
@click.option("--overlay", "overlays", metavar="FILE", multiple=True, help="Changes on top of TOPOLOGY; repeatable.")
def generate_command(
    topology: str, output: str | None, form: str, scope: str | None, services: str | None, overlays: tuple[str, ...]
) -> None:
    """Render TOPOLOGY as a CIB: XML, crmsh text, or pcs commands. The same file gives the same bytes.

    \b
    Examples:
      quorate cib generate topology.yaml -o cib.xml && crm configure load xml replace cib.xml
      quorate cib generate topology.yaml --format crm -o cib.crm && crm configure load update cib.crm
      quorate cib generate topology.yaml --format pcs -o cib.sh && sh cib.sh
      quorate cib generate topology.yaml --scope constraints | cibadmin --replace --scope constraints --xml-pipe
      quorate cib generate base.yaml --overlay production.yaml --services galera,rabbitmq
    """
    from quorate.cib.files import write_atomically
    from quorate.cib.topology.build import build
    from quorate.cib.topology.reader import read_topology

    if scope is not None and form != "xml":
        raise click.UsageError("--scope goes with --format xml alone")
    read = read_topology(topology, overlays)
    _warn(read.warnings)
    if services is not None:
        read = read.only(name.strip() for name in services.split(","))
    text = _render(build(read), form, scope)
    if output is None or output == "-":
        click.echo(text, nl=False)
    else:
        write_atomically(output, text)


def _render(made: Cib, form: str, scope: str | None) -> str:
    if form == "crm":
        from quorate.cib.crmsh.render import render_crm

        return render_crm(made)
    if form == "pcs":
        from quorate.cib.generate.pcs import render_pcs

        return render_pcs(made)
    from quorate.cib.generate.xml import render_cib, render_section

    return render_cib(made) if scope is None else render_section(made, scope)


@cib.command("schema")
def schema_command() -> None:
    """Print the JSON Schema of topology files, for editors that complete and check them.

    \b
    Example:
      quorate cib schema > topology.schema.json
      # yaml-language-server: $schema=topology.schema.json      (the first line of topology.yaml)
    """
    from quorate.cib.topology.schema import topology_schema

    click.echo(json.dumps(topology_schema(), indent=2))


@cib.command("verify")
@click.argument("file", metavar="TOPOLOGY|CIB")
@click.option("--json", "as_json", is_flag=True, help="Print the verdict as JSON on standard output.")
@click.option("--overlay", "overlays", metavar="FILE", multiple=True, help="Changes on top of a topology; repeatable.")
def verify_command(file: str, as_json: bool, overlays: tuple[str, ...]) -> None:
    """Check a topology, or a CIB in XML or crmsh text, with Pacemaker's schema and crm_verify, which must keep silent.

    \b
    Examples:
      quorate cib verify topology.yaml
      cibadmin --query > now.xml && quorate cib verify now.xml --json

    \b
    Exit codes: 0 good; 1 crm_verify or the schema objects; 2 bad input; 3 crm_verify is not installed.
    """
    from quorate.cib.document import is_topology, parse_document
    from quorate.cib.generate.xml import render_cib
    from quorate.cib.topology.build import build
    from quorate.cib.topology.reader import read_topology
    from quorate.cib.verify import verify
    from quorate.cib.yaml_source import read_text

    warnings: tuple[str, ...] = ()
    try:
        text = read_text(file)
        if overlays or is_topology(text):
            topology = read_topology(file, overlays)
            warnings = topology.warnings
            text = render_cib(build(topology))
        elif not text.lstrip().startswith("<"):
            text = parse_document(text, file).xml()
        verify(text, file)
    except Problem as problem:
        if as_json:
            _print_verdict(file, problem, warnings)
        raise
    if as_json:
        _print_verdict(file, None, warnings)
    else:
        _warn(warnings)
        click.echo(f"{file}: good")


def _warn(warnings: tuple[str, ...]) -> None:
    for warning in warnings:
        click.echo(f"warning: {warning}", err=True)


def _print_verdict(file: str, problem: Problem | None, warnings: tuple[str, ...]) -> None:
    # null: not known, because what would tell is not installed.
    valid = None if isinstance(problem, Unavailable) else problem is None
    verdict = {
        "file": file,
        "valid": valid,
        "problem": None if problem is None else str(problem),
        "warnings": list(warnings),
    }
    click.echo(json.dumps(verdict, indent=2))
