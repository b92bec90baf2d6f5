"""``quorate collect``: write a support bundle."""

from __future__ import annotations

import time
from pathlib import Path

import click

from quorate.admin.workstation import bundle
from quorate.cli.access import Access, cluster_options
from quorate.cli.output import echo, print_warnings

INCOMPLETE = 4


@click.command()
@cluster_options
@click.option(
    "-o",
    "--output",
    type=click.Path(path_type=Path),
    help="New tar archive or directory to write.  [default: quorate-DATE-TIME.tar.gz]",
)
def collect(access: Access, output: Path | None) -> int:
    """Collect the logs, the CIB and the state of each named node for a bug report, with secrets redacted.

    Exits with 4 if a node or a part is missing from the bundle, and with 1 if no node could be reached.

    \b
    Examples:
      quorate collect --host root@n1 --host root@n2 --host root@n3
      quorate collect --lab quorate -o report.tar.gz
    """
    target = output or Path(time.strftime("quorate-%Y%m%d-%H%M%S.tar.gz"))
    problems = bundle.collect(access.remote(), target)
    print_warnings(problems)
    echo(f"Wrote {target}. It has host names, addresses and user names, so look through it before you share it.")
    return INCOMPLETE if problems else 0
