"""The options that several ``quorate cib`` commands share."""

from __future__ import annotations

import click

ALLOW = click.option(
    "--allow",
    "allowed",
    metavar="RULE",
    multiple=True,
    help="Accept a new error of this lint rule, or with 'cold-start' a resource that cannot start. Can be repeated.",
)
TIMEOUT = click.option(
    "--timeout",
    type=click.FloatRange(min=1),
    default=300.0,
    show_default=True,
    help="Seconds to wait for the cluster to settle.",
)
