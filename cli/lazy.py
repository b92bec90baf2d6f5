"""Click groups that import their commands on demand, because imports dominate startup time."""

from __future__ import annotations

from collections.abc import Mapping
from importlib import import_module
from typing import Any, NamedTuple

import click

from quorate.lib.errors import Unavailable


class LazyCommand(NamedTuple):
    """A command at the *location* ``module:attribute``, relative to ``quorate.cli``.

    *summary* is the first sentence of the command's help.
    """

    location: str
    summary: str


class LazyGroup(click.Group):
    """A group that imports one of its *lazy_commands* only to run it, and not to list it."""

    def __init__(self, *args: Any, lazy_commands: Mapping[str, LazyCommand], **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._lazy_commands = dict(lazy_commands)

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted({*super().list_commands(ctx), *self._lazy_commands})

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        listed = [click.Command(name, help=lazy.summary) for name, lazy in self._lazy_commands.items()]
        click.Group(commands=[*self.commands.values(), *listed]).format_commands(ctx, formatter)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in self._lazy_commands:
            return super().get_command(ctx, cmd_name)
        location = self._lazy_commands[cmd_name].location
        module, _, name = location.partition(":")
        try:
            command = getattr(import_module(f"quorate.cli.{module}"), name)
        except ModuleNotFoundError as error:
            if error.name != "docker":
                raise
            return _needs_docker(cmd_name)
        assert isinstance(command, click.Command), location
        return command


def _needs_docker(name: str) -> click.Command:
    """Return a command that only reports the missing package, so that shell completion can still list the others."""

    @click.command(name, add_help_option=False, context_settings={"ignore_unknown_options": True})
    @click.argument("arguments", nargs=-1)
    def unavailable(arguments: tuple[str, ...]) -> None:
        """Needs the Python package docker."""
        raise Unavailable(f"{name} needs the Python package docker; install it")

    return unavailable
