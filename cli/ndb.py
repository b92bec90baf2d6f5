"""``quorate ndb``: check and convert SQL schemas for MySQL Cluster, and set up durable commits."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import click

from quorate.cib.files import write_atomically
from quorate.lib.admin.ndb_schema import durable
from quorate.lib.errors import Failed, Problem

if TYPE_CHECKING:
    from quorate.lib.admin.ndb_schema.schema import Schema

CHARSET = click.option(
    "--charset",
    default="utf8mb4",
    show_default=True,
    metavar="NAME",
    help="Default character set, used where the file does not specify one.",
)


@click.group()
def ndb() -> None:
    """Prepare a service's database for MySQL Cluster (NDB)."""


@ndb.command("check")
@click.argument("file", metavar="FILE.sql")
@CHARSET
@click.option("--json", "as_json", is_flag=True, help="Print the findings as JSON on standard output.")
def check_command(file: str, charset: str, as_json: bool) -> int:
    """Check the tables in FILE.sql for compatibility with NDB.

    Every table is checked as if it had ENGINE=NDB. The output also lists runtime differences from InnoDB.

    \b
    Examples:
      mysqldump --no-data keystone > keystone.sql && quorate ndb check keystone.sql
      quorate ndb check keystone.sql --json

    \b
    Exit codes: 0 compatible; 1 errors found; 2 bad input.
    """
    from quorate.lib.admin.ndb_schema import report
    from quorate.lib.admin.ndb_schema.check import check

    schema = _load_schema(file, charset)
    findings = check(schema)
    if as_json:
        click.echo(json.dumps(report.as_json(file, schema, findings), indent=2))
    else:
        click.echo(report.as_text(file, schema, findings), nl=False)
    return 1 if report.errors(findings) else 0


@ndb.command("convert")
@click.argument("file", metavar="FILE.sql")
@CHARSET
@click.option("-o", "--output", metavar="FILE", help="Write atomically to FILE instead of standard output.")
@click.option("--diff", "output_format", flag_value="diff", help="Print a unified diff and the reason for each change.")
@click.option("--alter", "output_format", flag_value="alter", help="Print ALTER statements for a live database.")
@click.option("--json", "output_format", flag_value="json", help="Print the changes and their reasons as JSON.")
@click.option(
    "--small",
    is_flag=True,
    help="Shorten data node restarts by using fewer partitions and indexes. For tables with only thousands of rows.",
)
def convert_command(file: str, charset: str, output: str | None, output_format: str | None, small: bool) -> None:
    """Convert the tables in FILE.sql to ENGINE=NDB with minimal changes.

    Tables are reordered so that each follows the tables that its foreign keys reference. All other text is preserved.

    If a fix would require changes to the application, the command reports it and writes nothing.

    \b
    Examples:
      quorate ndb convert keystone.sql --small -o keystone-ndb.sql
      quorate ndb convert keystone.sql --diff
      quorate ndb convert keystone.sql --alter | mysql keystone

    \b
    Exit codes: 0 converted; 1 something cannot be converted safely; 2 bad input.
    """
    from quorate.lib.admin.ndb_schema import report
    from quorate.lib.admin.ndb_schema.convert import convert
    from quorate.lib.admin.ndb_schema.edits import diff
    from quorate.lib.admin.ndb_schema.live import alters
    from quorate.lib.admin.ndb_schema.loading import loadable

    schema = _load_schema(file, charset)
    conversion = convert(schema, charset, small=small)
    if conversion.refusals:
        for line in report.refusals(file, conversion.refusals):
            click.echo(line, err=True)
        errors = report.format_count(len(conversion.refusals), "error")
        raise Failed(f"{file}: not converted: {errors} must be fixed manually")
    if output_format == "diff":
        text = diff(file, schema.source.text, conversion.text, conversion.changes)
    elif output_format == "alter":
        text = alters(conversion)
    elif output_format == "json":
        text = json.dumps(report.changes_json(file, conversion), indent=2) + "\n"
    else:
        text = loadable(conversion)
    if output is None or output == "-":
        click.echo(text, nl=False)
    else:
        write_atomically(output, text)


@ndb.command("durable")
@click.argument("accounts", metavar="[USER[@HOST]]...", nargs=-1)
def durable_command(accounts: tuple[str, ...]) -> None:
    """Print SQL that installs a durable commit procedure for the given users.

    NDB's COMMIT returns before the data is on disk, so recent commits are lost if most data nodes fail at once. Run
    the output as root on every SQL node. Then add plugin=quorate_ndb_durable to each service's connection URL. Other
    clients use CALL quorate.durable_commit() instead of COMMIT.

    A durable commit waits for three global checkpoints. To shorten the wait, lower the gcp_interval parameter of the
    ndb-mgmd resource.

    \b
    Examples:
      quorate ndb durable keystone nova | mysql

    \b
    Exit codes: 0 written; 2 bad input.
    """
    click.echo(durable.installation(accounts), nl=False)


def _load_schema(file: str, charset: str) -> Schema:
    # sqlglot is slow to import, so load it only for the commands that need it.
    from quorate.lib.admin.ndb_schema.reading import read_schema
    from quorate.lib.admin.ndb_schema.source import load_source

    schema = read_schema(load_source(file), charset)
    if not schema.tables:
        raise Problem(f"{file}: the file defines no tables")
    return schema
