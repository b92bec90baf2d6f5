"""Run a few cases of a large matrix by default, and the others with the slow tests."""

from __future__ import annotations

from collections.abc import Iterable

import pytest


def slow_except(cases: Iterable[object], *representatives: object) -> list[object]:
    """Return parameters for ``parametrize`` in which all *cases* but the *representatives* are marked as slow."""
    cases = list(cases)
    assert all(case in cases for case in representatives)
    return [case if case in representatives else _slow(case) for case in cases]


def _slow(case: object) -> object:
    values = case if isinstance(case, tuple) else (case,)
    return pytest.param(*values, marks=pytest.mark.slow)
