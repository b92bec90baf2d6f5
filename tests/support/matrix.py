"""Run a few cases of a large matrix by default, and the others with the slow tests."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import pytest


def slow_except(cases: Iterable[object], *representatives: object) -> list[object]:
    """Return parameters for ``parametrize`` in which all *cases* but the *representatives* are marked as slow."""
    cases = list(cases)
    assert all(case in cases for case in representatives)
    return [case if case in representatives else _slow(case) for case in cases]


def slow_after(count: int, cases: Iterable[object]) -> list[object]:
    """Return parameters for ``parametrize`` in which all but the first *count* of the *cases* are marked as slow."""
    cases = list(cases)
    return [*cases[:count], *map(_slow, cases[count:])]


def slow_if_repeated(cases: Sequence[tuple[object, ...]], *, column: int) -> list[object]:
    """Like :func:`slow_except`. The representatives are the first case for each value in *column*, counted from 0."""
    first_cases = {case[column]: case for case in reversed(cases)}
    return slow_except(cases, *first_cases.values())


def _slow(case: object) -> object:
    values = case if isinstance(case, tuple) else (case,)
    return pytest.param(*values, marks=pytest.mark.slow)
