"""The checkers of the scenario group ``health``."""

from __future__ import annotations

import pytest

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID
from quorate.lab.checkers.during_fault import GivesVerdict, NamesCause
from quorate.lab.checkers.sets import SetChecker
from quorate.lab.history import FAULT, HEALING, INJECTED, SET_ASIDE, STATUS
from tests.support.histories import LOAD, NODES, HistoryBuilder


def held() -> HistoryBuilder:
    """A fault on n1 from second 10 to 35."""
    return HistoryBuilder().mark(FAULT, at=10).mark(INJECTED, at=10.5, nodes=["n1"]).mark(HEALING, at=35)


def test_aborted_run_is_unknown() -> None:
    assert NamesCause(("disk",)).check(HistoryBuilder().fault().history).value == UNKNOWN


def test_every_sample_needs_a_verdict() -> None:
    built = held().mark(STATUS, at=12, verdict="WARNING", summary="slow")
    assert GivesVerdict().check(built.history).value == VALID
    verdict = GivesVerdict().check(built.mark(STATUS, at=16, verdict="UNKNOWN", summary="no answer").history)
    assert verdict.value == INVALID
    assert verdict.offending == ("no answer",)


def test_status_must_name_every_cause() -> None:
    built = held().mark(STATUS, at=12, problems=[]).mark(STATUS, at=16, problems=["WARNING: galera on n1: The Disk"])
    assert NamesCause(("galera on n1: .*disk",)).check(built.history).metrics == {"fault to cause named (s)": 6}
    verdict = NamesCause(("disk", "lock")).check(built.history)
    assert verdict.value == INVALID
    assert verdict.offending == ("WARNING: galera on n1: The Disk",)


@pytest.mark.parametrize(
    ("delay", "copy", "expected"), [(1, [1, 2], VALID), (1, [1], INVALID), (20, [1, 2], INVALID), (-1, [2], INVALID)]
)
def test_missing_row_must_be_in_the_kept_copy_and_precede_the_detection(
    delay: int, copy: list[int], expected: str
) -> None:
    built = HistoryBuilder().warm().ok("add", 1).wait(5).fault()
    built.ok("add", 2, at=built.now + delay).wait(30).mark(SET_ASIDE, workload=LOAD, elements=copy)
    for node in NODES:
        built.ok("read", [0, 10], [1], node=node, final=True)
    verdict = SetChecker(LOAD, "add", "read").check(built.history)
    assert verdict.value == expected
    assert verdict.metrics.get("only in the kept copy") == (1 if expected == VALID else None)
