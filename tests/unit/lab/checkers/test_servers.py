"""The server checker finds each kind of problem, and tells a request that died with the fault from a bad failover."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict
from quorate.lab.checkers.servers import ServerChecker
from tests.support.histories import LOAD, HistoryBuilder

GOOD = ["good", "g", "ACTIVE", ""]
OUTCOMES = {"missing": [], "error": [["id", "s", "ERROR", ""]], "stuck": [["id", "s", "BUILD", "scheduling"]]}


def finish(
    run: HistoryBuilder, servers: Sequence[list[str]], consumers: Sequence[str] = (), *, strict: bool = False
) -> Verdict:
    run.wait(2).ok("create", "g", "good").ok("list", None, [GOOD, *servers], final=True)
    run.ok("allocations", None, ["good", *consumers], final=True)
    return ServerChecker(LOAD, strict).check(run.history)


def test_clean_run() -> None:
    run = HistoryBuilder().warm().ok("create", "s", "id").ok("list", None, [["id", "s", "ACTIVE", ""]])
    verdict = finish(run.ok("delete", "id").fault(), [])
    assert verdict.value == VALID
    assert verdict.metrics["booted"] == 2
    assert verdict.metrics["boots again after"] == 2.1


@pytest.mark.parametrize("kind", OUTCOMES)
def test_server_requested_after_the_fault_must_boot(kind: str) -> None:
    verdict = finish(HistoryBuilder().warm().fault().ok("create", "s", "id"), OUTCOMES[kind])
    assert verdict.value == INVALID
    assert verdict.metrics[kind] == 1


@pytest.mark.parametrize("kind", OUTCOMES)
@pytest.mark.parametrize(("strict", "value", "counted"), [(False, VALID, 1), (True, INVALID, 0)])
def test_server_in_flight_is_only_counted(kind: str, strict: bool, value: str, counted: int) -> None:
    verdict = finish(HistoryBuilder().warm().ok("create", "s", "id").fault(), OUTCOMES[kind], strict=strict)
    assert verdict.value == value
    assert verdict.metrics["in flight"] == counted


@pytest.mark.parametrize(("before", "kind"), [("ACTIVE", "missing"), ("ACTIVE", "error"), ("ERROR", "error")])
def test_build_that_ended_before_the_fault_is_not_in_flight(before: str, kind: str) -> None:
    run = HistoryBuilder().warm().ok("create", "s", "id").ok("list", None, [["id", "s", before, ""]]).fault()
    assert finish(run, OUTCOMES[kind]).metrics[kind] == 1


def test_duplicate() -> None:
    run = HistoryBuilder().warm().info("create", "s").fault()
    assert finish(run, [["a", "s", "ACTIVE", ""], ["b", "s", "ACTIVE", ""]]).metrics["duplicated"] == 1


@pytest.mark.parametrize(
    ("servers", "kind"),
    [([], "leaked"), ([["id", "s", "ACTIVE", "deleting"]], "undeleted")],
    ids=["leaked", "undeleted"],
)
def test_deletion_must_complete(servers: list[list[str]], kind: str) -> None:
    run = HistoryBuilder().warm().fault().ok("create", "s", "id").ok("list", None, [["id", "s", "ACTIVE", ""]])
    verdict = finish(run.ok("delete", "id"), servers, ["id"])
    assert verdict.value == INVALID
    assert verdict.metrics[kind] == 1


def test_no_verdict_without_final_reads() -> None:
    assert ServerChecker(LOAD).check(HistoryBuilder().warm().fault().history).value == UNKNOWN
