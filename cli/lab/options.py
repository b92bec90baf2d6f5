"""The options that ``lab`` shares with ``chaos``, which must load without the package ``docker``."""

from __future__ import annotations

from pathlib import Path

import click

from quorate.lab import layout

NAME = click.option(
    "--name", default=layout.DEFAULT_NAME, show_default=True, envvar="QUORATE_LAB", help="The lab's name."
)
TOPOLOGY = click.option(
    "--topology",
    type=click.Path(path_type=Path),
    default=None,
    help="Topology file for the lab.  [default: the bundled topology for --release and --db]",
)
SUBNET = click.option("--subnet", default=None, metavar="CIDR", help="Move the nodes' addresses to this /24.")
