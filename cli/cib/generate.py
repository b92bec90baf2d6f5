"""The commands ``quorate cib generate`` and ``schema``."""

from __future__ import annotations

import json
from functools import partial
from pathlib import Path

import click
from lxml import etree

from quorate.cib.crmsh.render import render_crm
from quorate.cib.formats.files import refuse_overwriting, write_atomically
from quorate.cib.generate.model import Cib
from quorate.cib.generate.pcs import render_pcs
from quorate.cib.generate.xml import configuration, new_cib, render_cib, render_section
from quorate.cib.lint.check import check_change
from quorate.cib.plan.crmsh_update import refuse_replacements, render_update
from quorate.cib.plan.plan import outages
from quorate.cib.plan.update import update
from quorate.cib.sources.document import load_document
from quorate.cib.topology.build import build
from quorate.cib.topology.model import Topology
from quorate.cib.topology.reader import read_topology
from quorate.cib.topology.schema import topology_schema
from quorate.cli.access import Access, cluster_options
from quorate.cli.cib.options import ALLOW
from quorate.cli.default_tls import SITE, tls_for_cib
from quorate.cli.output import echo_data, print_warnings
from quorate.lib.errors import Failed, Unavailable

FORMATS = ("xml", "crm", "pcs")
SCOPES = ("resources", "constraints")


@click.command("generate")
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
@SITE
@ALLOW
@cluster_options
def generate_command(
    *,
    topology: str,
    access: Access,
    output: str | None,
    output_format: str | None,
    against: str | None,
    scope: str | None,
    services: str | None,
    overlays: tuple[str, ...],
    site: Path | None,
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
    refuse_overwriting(output, topology, against or topology, *overlays)
    if against is not None and (scope is not None or output_format == "pcs"):
        raise click.UsageError("--against cannot be combined with --scope or --format pcs; for pcs, use --format xml")
    if scope is not None and output_format not in (None, "xml"):
        raise click.UsageError("--scope requires --format xml")
    cluster = access.gateway_for(against)
    current = None if against is None else load_document(against, cluster).root
    parsed = read_topology(topology, overlays, default_tls=partial(tls_for_cib, current, topology, site))
    print_warnings(parsed.warnings)
    if services is not None:
        parsed = parsed.only(name.strip() for name in services.split(","))
    if current is None:
        model = build(parsed)
        text = _render(model, output_format, scope)
        print_warnings(check_change(None, new_cib(configuration(model)), allowed))
    else:
        text = _render_update(parsed, current, allowed, as_xml=output_format == "xml")
    if output is None or output == "-":
        echo_data(text)
    else:
        # With --against, write a private file, because the update can contain a password that the cluster already has.
        write_atomically(output, text, private=against is not None)


def _render_update(topology: Topology, current: etree._Element, allowed: tuple[str, ...], *, as_xml: bool) -> str:
    updated = update(current, new_cib(configuration(build(topology))), topology.implied)
    if as_xml:
        refuse_replacements(current, updated.cib)
        text = etree.tostring(updated.cib, encoding="unicode") + "\n"
    else:
        text = render_update(current, updated.cib)
    print_warnings(updated.warnings)
    print_warnings(check_change(current, updated.cib, allowed))
    try:
        print_warnings(f"if you load this, {risk.message}" for risk in outages(current, updated.cib).values())
    except (Unavailable, Failed) as error:
        print_warnings([f"the update was not checked for outages: {error}"])
    return text


def _render(model: Cib, output_format: str | None, scope: str | None) -> str:
    if output_format == "crm":
        return render_crm(model)
    if output_format == "pcs":
        return render_pcs(model)
    return render_cib(model) if scope is None else render_section(model, scope)


@click.command("schema")
def schema_command() -> None:
    """Print the JSON Schema of topology files, for completion and validation in editors.

    \b
    Example:
      quorate cib schema > topology.schema.json
      # yaml-language-server: $schema=topology.schema.json      (the first line of topology.yaml)
    """
    click.echo(json.dumps(topology_schema(), indent=2))
