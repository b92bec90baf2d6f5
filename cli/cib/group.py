"""The ``quorate cib`` group and ``init``. The other commands load on demand, because lxml and the agents are slow."""

from __future__ import annotations

import click

from quorate.cib.topology.starter import cloud_starter, starter
from quorate.cli.lazy import LazyGroup

COMMANDS = {
    "generate": "cib.generate:generate_command",
    "schema": "cib.generate:schema_command",
    "verify": "cib.verify:verify_command",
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
    if (database or frontend) and not cloud:
        raise click.UsageError("--database and --frontend need --cloud")
    click.echo(cloud_starter(database or "galera", frontend or "address") if cloud else starter(), nl=False)
