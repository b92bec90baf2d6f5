"""The starter topology that ``quorate cib init`` prints."""

from __future__ import annotations

from importlib import resources


def starter() -> str:
    """Return the YAML text of the example topology, which is valid without changes."""
    return resources.files(__package__).joinpath("starter.yaml").read_text(encoding="utf-8")
