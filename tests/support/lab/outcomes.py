"""Judge the outcome of a scenario that should be valid."""

from __future__ import annotations

import pytest

from quorate.lab.chaos.runner import Outcome
from quorate.lab.checkers.availability import Availability
from quorate.lab.checkers.base import VALID


def print_verdicts(outcome: Outcome) -> None:
    lines = (f"{verdict.checker}: {verdict.message}" for verdict in outcome.verdicts)
    print(f"{outcome.scenario.name} with the seed {outcome.seed}: {outcome.value}", *lines, sep="\n  ", flush=True)


def assert_valid(outcome: Outcome) -> None:
    """Assert that every verdict is valid. A known failure ends the test as xfailed, so call this last.

    A known failure exempts only the clients' availability. The data checks and the audits must still be valid.
    """
    assert outcome.error == "", outcome.error
    failed = {each.checker: (each.message, each.offending) for each in outcome.verdicts if each.value != VALID}
    excusable = {Availability(workload).name for workload in outcome.scenario.workloads}
    if outcome.known_failure and failed.keys() <= excusable:
        pytest.xfail(outcome.known_failure)
    assert failed == {}, failed
