"""Find the part that a lab test belongs to, according to ``tests/lab/parts.yaml``."""

from __future__ import annotations

from pathlib import Path

import yaml

PARTS: dict[str, list[str]] = yaml.safe_load((Path(__file__).parents[2] / "lab/parts.yaml").read_text())
"""The entries of each part."""


def entry_of(node_id: str) -> str | None:
    """Return the most specific entry that covers the test with pytest's *node_id*, or None if there is none."""
    name = node_id.removeprefix("tests/lab/")
    covering = [
        entry
        for entries in PARTS.values()
        for entry in entries
        if name == entry or name.startswith((f"{entry}::", f"{entry}["))
    ]
    return max(covering, key=len, default=None)
