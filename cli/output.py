"""Print text that may come from a node, without letting it control the terminal."""

from __future__ import annotations

import sys
from collections.abc import Iterable

import click

from quorate.lib.untrusted import printable


def echo(text: str, *, err: bool = False, colour: str | None = None) -> None:
    """Print lines for a person to read, without control characters."""
    text = printable(text, keep="\n")
    click.echo(click.style(text, fg=colour) if colour else text, err=err)


def print_warnings(warnings: Iterable[str]) -> None:
    """Print each of *warnings* to standard error, after the prefix ``warning:``."""
    for warning in warnings:
        echo(f"warning: {warning}", err=True)


def echo_data(text: str) -> None:
    """Print a configuration. A file or another program gets it unchanged, and only a terminal gets it filtered."""
    click.echo(printable(text, keep="\n\t") if sys.stdout.isatty() else text, nl=False)
