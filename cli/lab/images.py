"""Build the layers that contain nothing of Quorate. ``make lab`` installs the host's other packages meanwhile."""

from __future__ import annotations

import click
from rich.console import Console

from quorate.admin.workstation.progress import ConsoleProgress
from quorate.lab.docker import engine
from quorate.lab.images import layers
from quorate.lib.errors import Problem


@click.command()
@click.argument("release", type=int)
def main(release: int) -> None:
    """Build the missing package layers of Debian RELEASE."""
    try:
        with engine.errors("cannot build the images"):
            layers.ensure_stock(engine.connect(), release, ConsoleProgress(Console()))
    except (Problem, OSError) as error:
        raise click.ClickException(str(error)) from None


if __name__ == "__main__":
    main()
