"""Click groups that import their commands on demand, because imports dominate startup time."""

from __future__ import annotations

from collections.abc import Mapping
from importlib import import_module
from typing import Any

import click


class LazyGroup(click.Group):
    """A group with *lazy_commands*, which maps command names to ``module:attribute`` relative to ``quorate.cli``."""

    def __init__(self, *args: Any, lazy_commands: Mapping[str, str], **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._lazy_commands = dict(lazy_commands)

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted({*super().list_commands(ctx), *self._lazy_commands})

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        location = self._lazy_commands.get(cmd_name)
        if location is None:
            return super().get_command(ctx, cmd_name)
        module, _, name = location.partition(":")
        command = getattr(import_module(f"quorate.cli.{module}"), name)
        assert isinstance(command, click.Command), location
        return command
