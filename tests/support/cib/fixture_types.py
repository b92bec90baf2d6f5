"""The types of the fixtures in ``tests/unit/cib/conftest.py``."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

Write = Callable[..., Path]
