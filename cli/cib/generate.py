"""The ``quorate cib`` group and its commands ``init``, ``generate``, ``schema`` and ``verify``.

Each command imports what it needs, because lxml and the agents take longer to load than the rest of the CLI.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import TYPE_CHECKING

import click

from quorate.cli.access import Access, cluster_options
from quorate.cli.lazy import LazyGroup
from quorate.cli.output import echo, echo_data
from quorate.lib.errors import Failed, Problem, Unavailable

if TYPE_CHECKING:
    from quorate.cib.generate.model import Cib
    from quorate.cib.topology.model import Topology
    from quorate.lib.cluster.gateway import Gateway

FORMATS = ("xml", "crm", "pcs")
SCOPES = ("resources", "constraints")
ALLOW = click.option(
    "--allow",
    "allowed",
    metavar="RULE",
    multiple=True,
    help="Accept a new error of this lint rule, or with 'cold-start' a resource that cannot start. Can be repeated.",
)

COMMANDS = {
    "lint": "cib.lint:lint_command",
    "prove": "cib.prove:prove_command",
    "diff": "cib.plan:diff_command",
    "drift": "cib.plan:drift_command",
    "plan": "cib.plan:plan_command",
    "apply": "cib.plan:apply_command",
    "rollback": "cib.plan:rollback_command",
    "import": "cib.migrate:import_command",
    "migrate": "cib.migrate:migrate_command",
}


@click.group(cls=LazyGroup, lazy_commands=COMMANDS)
def cib() -> None:
    """Generate, check and apply the cluster configuration (CIB)."""


@cib.command("init")
@click.option("--cloud", is_flag=True, help="Include all services that booting a server needs.")
@click.option("--database", type=click.Choice(("galera", "ndb")), help="With --cloud: Galera (the default) or NDB.")
@click.option(
    "--frontend",
    type=click.Choice(("address", "dns")),
    help="With --cloud: one floating address (the default), or round-robin DNS aliases.",
)
def init_command(cloud: bool, database: str | None, frontend: str | None) -> None:
    """Print a commented example topology to start from.

    \b
    Examples:
      quorate cib init > topology.yaml
      quorate cib init --cloud --database ndb --frontend dns > topology.yaml
    """
    from quorate.cib.topology.starter import cloud_starter, starter

    if (database or frontend) and not cloud:
        raise click.UsageError("--database and --frontend need --cloud")
    click.echo(cloud_starter(database or "galera", frontend or "address") if cloud else starter(), nl=False)


@cib.command("generate")
@click.argument("topology")
@click.option("-o", "--output", metavar="FILE", help="Write to FILE, atomically, instead of standard output.")
@click.option(
    "--format",
    "output_format",
    type=click.Choice(FORMATS),
    help="Output XML (the default), crmsh text or a pcs shell script.",
)
@click.option(
    "--against",
    metavar="live|CIB",
    help="Output only the changes to this cluster ('-' reads its CIB), for `crm configure load update`. With "
    "--format xml, output its whole CIB with the changes, for `pcs cluster cib-push NEW diff-against=OLD`.",
)
@click.option("--scope", type=click.Choice(SCOPES), help="Output only this XML section, for cibadmin --scope.")
@click.option("--services", metavar="A,B", help="Include only these services (comma-separated).")
@click.option(
    "--overlay", "overlays", metavar="FILE", multiple=True, help="Merge FILE into the topology. Can be repeated."
)
@ALLOW
@cluster_options
def generate_command(
    topology: str,
    access: Access,
    output: str | None,
    output_format: str | None,
    against: str | None,
    scope: str | None,
    services: str | None,
    overlays: tuple[str, ...],
    allowed: tuple[str, ...],
) -> None:
    """Generate a CIB from the file TOPOLOGY. The output is deterministic.

    With --against, the output changes only what the topology states, and is valid until the cluster's configuration
    changes. Without it, the output is a complete configuration: do not load that into a cluster that is in use.
    A result with a new lint error, or in which a resource cannot start, is refused. A warning names each resource
    whose instances would all stop or restart at once.

    \b
    Examples:
      quorate cib generate topology.yaml --against live | crm configure load update -
      quorate cib generate topology.yaml --against live --host root@n1 -o update.crm
      quorate cib generate topology.yaml --against old.xml --format xml -o new.xml
      quorate cib generate topology.yaml -o cib.xml
      quorate cib generate topology.yaml --format pcs -o cib.sh && sh cib.sh
      quorate cib generate base.yaml --overlay production.yaml --services galera,rabbitmq
    """
    from quorate.cib.formats.files import refuse_overwriting, write_atomically
    from quorate.cib.generate.xml import configuration, new_cib
    from quorate.cib.lint.check import check_change
    from quorate.cib.topology.build import build
    from quorate.cib.topology.reader import read_topology

    refuse_overwriting(output, topology, against or topology, *overlays)
    if against is not None and (scope is not None or output_format == "pcs"):
        raise click.UsageError("--against cannot be combined with --scope or --format pcs; for pcs, use --format xml")
    if scope is not None and output_format not in (None, "xml"):
        raise click.UsageError("--scope requires --format xml")
    cluster = access.gateway_for(against)
    parsed = read_topology(topology, overlays)
    _warn(parsed.warnings)
    if services is not None:
        parsed = parsed.only(name.strip() for name in services.split(","))
    if against is None:
        model = build(parsed)
        text = _render(model, output_format, scope)
        _warn(check_change(None, new_cib(configuration(model)), allowed))
    else:
        text = _render_update(parsed, against, cluster, allowed, as_xml=output_format == "xml")
    if output is None or output == "-":
        echo_data(text)
    else:
        # An update can repeat a password that the cluster already has.
        write_atomically(output, text, private=against is not None)


def _render_update(
    topology: Topology, against: str, cluster: Gateway | None, allowed: tuple[str, ...], *, as_xml: bool
) -> str:
    from lxml import etree

    from quorate.cib.generate.xml import configuration, new_cib
    from quorate.cib.lint.check import check_change
    from quorate.cib.plan.crmsh_update import refuse_replacements, render_update
    from quorate.cib.plan.plan import outages
    from quorate.cib.plan.update import update
    from quorate.cib.sources.document import load_document
    from quorate.cib.topology.build import build

    current = load_document(against, cluster).root
    updated = update(current, new_cib(configuration(build(topology))), topology.implied)
    if as_xml:
        refuse_replacements(current, updated.cib)
        text = etree.tostring(updated.cib, encoding="unicode") + "\n"
    else:
        text = render_update(current, updated.cib)
    _warn(updated.warnings)
    _warn(check_change(current, updated.cib, allowed))
    try:
        _warn(f"if you load this, {risk.message}" for risk in outages(current, updated.cib).values())
    except (Unavailable, Failed) as error:
        _warn([f"the update was not checked for outages: {error}"])
    return text


def _render(model: Cib, output_format: str | None, scope: str | None) -> str:
    if output_format == "crm":
        from quorate.cib.crmsh.render import render_crm

        return render_crm(model)
    if output_format == "pcs":
        from quorate.cib.generate.pcs import render_pcs

        return render_pcs(model)
    from quorate.cib.generate.xml import render_cib, render_section

    return render_cib(model) if scope is None else render_section(model, scope)


@cib.command("schema")
def schema_command() -> None:
    """Print the JSON Schema of topology files, for completion and validation in editors.

    \b
    Example:
      quorate cib schema > topology.schema.json
      # yaml-language-server: $schema=topology.schema.json      (the first line of topology.yaml)
    """
    from quorate.cib.topology.schema import topology_schema

    click.echo(json.dumps(topology_schema(), indent=2))


@cib.command("verify")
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
    from quorate.cib.generate.xml import render_cib
    from quorate.cib.scheduler.verify import verify
    from quorate.cib.sources.document import is_topology, parse_document, read_source
    from quorate.cib.topology.build import build
    from quorate.cib.topology.reader import read_topology

    warnings: tuple[str, ...] = ()
    try:
        text = read_source(file, access.gateway_for(file))
        if overlays or is_topology(text):
            topology = read_topology(file, overlays)
            warnings = topology.warnings
            text = render_cib(build(topology))
        elif not text.lstrip().startswith("<"):
            text = parse_document(text, file).xml()
        verify(text, file)
        errors, skipped = _check_fence_parameters(text, file)
        warnings += skipped
        if errors:
            raise Failed(f"{file}: {'; '.join(errors)}")
    except Problem as problem:
        if as_json:
            _print_verdict(file, problem, warnings)
        else:
            _warn(warnings)
        raise
    if as_json:
        _print_verdict(file, None, warnings)
    else:
        _warn(warnings)
        click.echo(f"{file}: valid")


def _check_fence_parameters(xml: str, name: str) -> tuple[list[str], tuple[str, ...]]:
    """Return the mistakes in the parameters of fencing devices, and the checks that had to be skipped."""
    from quorate.cib.lint.rules.fence_parameters import RULES
    from quorate.cib.lint.run import lint, skipped_checks
    from quorate.cib.pacemaker.agent_metadata import InstalledCatalogue
    from quorate.cib.sources.document import parse_document

    document, agents = parse_document(xml, name), InstalledCatalogue()
    return [finding.message for finding in lint(document, RULES, agents)], tuple(
        skipped_checks(document, RULES, agents)
    )


def _warn(warnings: Iterable[str]) -> None:
    for warning in warnings:
        echo(f"warning: {warning}", err=True)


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
