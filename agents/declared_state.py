"""Find the declarations of all state files and node attributes. Actions never import this module."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from importlib import import_module
from pkgutil import walk_packages

from quorate.lib.ocf.declare import State


def declarations() -> Iterator[tuple[str, str, State]]:
    """Yield the module name, the constant's name and the value of each declaration. Imports every agent module."""
    for package in ("quorate.lib.ocf", "quorate.agents"):
        for module_info in walk_packages(import_module(package).__path__, f"{package}."):
            module = import_module(module_info.name)
            for name, value in vars(module).items():
                # Search the module's source for the assignment, to skip a constant that the module only imports.
                if isinstance(value, State) and f"\n{name} = " in inspect.getsource(module):
                    yield module_info.name, name, value
