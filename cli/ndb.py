"""``quorate ndb``: what MySQL Cluster will not take of a schema, and the schema as it takes it."""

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
    help="Character set of the database, for a file that does not say.",
)


@click.group()
def ndb() -> None:
    """Bring a service's tables to MySQL Cluster (NDB): check a schema, convert it, commit durably."""


@ndb.command("check")
@click.argument("file", metavar="FILE.sql")
@CHARSET
@click.option("--json", "as_json", is_flag=True, help="Print the findings as JSON on standard output.")
def check_command(file: str, charset: str, as_json: bool) -> int:
    """List what NDB will not take of the tables in FILE.sql, and what will behave differently.

    Every table is judged as it would be with ENGINE=NDB. docs/ndb.md has the rules.

    \b
    Examples:
      mysqldump --no-data keystone > keystone.sql && quorate ndb check keystone.sql
      quorate ndb check keystone.sql --json

    \b
    Exit codes: 0 NDB takes it; 1 NDB refuses something; 2 bad input.
    """
    from quorate.lib.admin.ndb_schema import report
    from quorate.lib.admin.ndb_schema.check import check

    schema = _schema(file, charset)
    findings = check(schema)
    if as_json:
        click.echo(json.dumps(report.as_json(file, schema, findings), indent=2))
    else:
        click.echo(report.as_text(file, schema, findings), nl=False)
    return 1 if report.refused(findings) else 0


@ndb.command("convert")
@click.argument("file", metavar="FILE.sql")
@CHARSET
@click.option("-o", "--output", metavar="FILE", help="Write here instead of standard output, whole or not at all.")
@click.option("--diff", "form", flag_value="diff", help="The changes as a unified diff, with a reason for each.")
@click.option("--alter", "form", flag_value="alter", help="The changes as ALTERs for a live database.")
@click.option("--json", "form", flag_value="json", help="The changes with their reasons as JSON.")
@click.option(
    "--small", is_flag=True, help="For tables of thousands of rows: fewer partitions and indexes, shorter restarts."
)
def convert_command(file: str, charset: str, output: str | None, form: str | None, small: bool) -> None:
    """Write FILE.sql with ENGINE=NDB and the smallest changes that NDB takes; all else stays byte for byte.

    A table that comes before one that its foreign keys need is moved behind it: in another order NDB refuses some.

    What cannot be converted without a change that the service would see is refused, and nothing is written.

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

    schema = _schema(file, charset)
    conversion = convert(schema, charset, small=small)
    if conversion.refusals:
        for line in report.refusals(file, conversion.refusals):
            click.echo(line, err=True)
        no = len(conversion.refusals)
        raise Failed(f"{file}: not converted: {no} thing{'' if no == 1 else 's'} cannot be converted safely")
    if form == "diff":
        text = diff(file, schema.source.text, conversion.text, conversion.changes)
    elif form == "alter":
        text = alters(conversion)
    elif form == "json":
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
    """Write the SQL of a commit that returns when it is on disk, and let these users call it.

    NDB's own COMMIT returns sooner, and is lost when most data nodes fail within that moment. Give the output to each
    SQL node, as root. Then a service has plugin=quorate_ndb_durable in its connection URL, and any other client says
    CALL quorate.durable_commit() instead of COMMIT. It waits for three global checkpoints: make them short with the
    parameter checkpoint of ndb-mgmd (docs/ndb.md).

    \b
    Examples:
      quorate ndb durable keystone nova | mysql

    \b
    Exit codes: 0 written; 2 bad input.
    """
    click.echo(durable.installation(accounts), nl=False)


def _schema(file: str, charset: str) -> Schema:
    # The SQL parser is loaded only by the command that needs it.
    from quorate.lib.admin.ndb_schema.reading import read_schema
    from quorate.lib.admin.ndb_schema.source import load_source

    schema = read_schema(load_source(file), charset)
    if not schema.tables:
        raise Problem(f"{file}: makes no table")
    return schema
