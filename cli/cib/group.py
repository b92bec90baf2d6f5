"""The ``quorate cib`` group and ``init``. The other commands load on demand, because lxml and the agents are slow."""

from __future__ import annotations

import click

from quorate.cib.topology.starter import cloud_starter, starter
from quorate.cli.lazy import LazyCommand, LazyGroup

COMMANDS = {
    "generate": LazyCommand("cib.generate:generate_command", "Generate a CIB from the file TOPOLOGY."),
    "schema": LazyCommand(
        "cib.generate:schema_command",
        "Print the JSON Schema of topology files, for completion and validation in editors.",
    ),
    "verify": LazyCommand(
        "cib.verify:verify_command", "Validate a topology or CIB with Pacemaker's schema and crm_verify."
    ),
    "lint": LazyCommand(
        "cib.lint:lint_command",
        "Check CIB XML, crmsh text, a topology or the running cluster (live) for known misconfigurations.",
    ),
    "prove": LazyCommand(
        "cib.prove:prove_command", "Simulate faults with Pacemaker's scheduler and check the availability invariants."
    ),
    "diff": LazyCommand(
        "cib.plan:diff_command", "Show the semantic differences between the configurations OLD and NEW (default: live)."
    ),
    "drift": LazyCommand(
        "cib.plan:drift_command",
        "Show how the cluster has drifted from TOPOLOGY: '+' is in the cluster only, '-' in the topology only.",
    ),
    "plan": LazyCommand(
        "cib.plan:plan_command",
        "Show what loading NEW (a topology or CIB) would change, and which actions Pacemaker would take.",
    ),
    "apply": LazyCommand(
        "cib.plan:apply_command",
        "Apply PLAN (from `quorate cib plan --save`), wait for the cluster to settle, and verify the result.",
    ),
    "rollback": LazyCommand(
        "cib.plan:rollback_command",
        "Restore the configuration from BACKUP (written by `quorate cib apply`) and verify the result.",
    ),
    "import": LazyCommand(
        "cib.migrate:import_command", "Describe an existing cluster as a topology, and list what cannot be imported."
    ),
    "migrate": LazyCommand(
        "cib.migrate:migrate_command",
        "Switch running resources to or from the ocf:quorate agents, without restarting them.",
    ),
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
    if (database or frontend) and not cloud:
        raise click.UsageError("--database and --frontend need --cloud")
    click.echo(cloud_starter(database or "galera", frontend or "address") if cloud else starter(), nl=False)
