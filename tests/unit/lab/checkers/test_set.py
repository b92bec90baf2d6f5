"""The set checker: lost, unexpected, duplicated and diverged elements."""

from __future__ import annotations

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict
from quorate.lab.checkers.sets import SetChecker
from quorate.lab.checkers.violations import LATE_EFFECT_WINDOW
from tests.support.histories import LOAD, NODES, HistoryBuilder
from tests.support.verdicts import kinds


def check(builder: HistoryBuilder) -> Verdict:
    return SetChecker(LOAD, "insert", "read").check(builder.history)


def base_history(*acknowledged: int) -> HistoryBuilder:
    run = HistoryBuilder().warm()
    for n in acknowledged or (0, 1, 2, 3):
        run.ok("insert", n)
    return run.fault()


def read(run: HistoryBuilder, *present: int, node: str = "n1", start: int = 0, end: int = 10) -> HistoryBuilder:
    return run.ok("read", [start, end], list(present), node=node, final=True)


def read_all(run: HistoryBuilder, *present: int) -> HistoryBuilder:
    for node in NODES:
        read(run, *present, node=node)
    return run


def test_all_elements_on_all_nodes_is_valid() -> None:
    verdict = check(read_all(base_history(), 0, 1, 2, 3))
    assert verdict.value == VALID
    assert verdict.offending == ()
    assert verdict.metrics["acknowledged"] == 4
    assert verdict.metrics["nodes read"] == 3


def test_lost_on_one_node_is_lost() -> None:
    run = read(read(read(base_history(), 0, 1, 2, 3), 0, 1, 3, node="n2"), 0, 1, 2, 3, node="n3")
    verdict = check(run)
    assert verdict.value == INVALID
    assert verdict.metrics["lost"] == 1
    assert "missing on n2" in verdict.offending[0]
    assert "insert 2" in verdict.offending[0]


def test_lost_on_all_nodes_is_lost_once() -> None:
    assert check(read_all(base_history(), 0, 1, 3)).metrics["lost"] == 1


def test_element_that_was_never_added_is_unexpected() -> None:
    verdict = check(read_all(base_history(), 0, 1, 2, 3, 9))
    assert verdict.value == INVALID
    assert kinds(verdict) == {"unexpected"}


def test_rejected_element_is_unexpected() -> None:
    verdict = check(read_all(base_history().fail("insert", 7), 0, 1, 2, 3, 7))
    assert verdict.value == INVALID
    assert verdict.metrics["unexpected"] == 1
    assert check(read_all(base_history().fail("insert", 7), 0, 1, 2, 3)).value == VALID


def test_twice_in_one_read() -> None:
    verdict = check(read_all(base_history(), 0, 1, 1, 2, 3))
    assert verdict.value == INVALID
    assert kinds(verdict) == {"duplicated"}


def test_indeterminate_element_is_optional() -> None:
    run = base_history().info("insert", 4)
    assert check(read_all(run, 0, 1, 2, 3)).value == VALID
    verdict = check(read_all(base_history().info("insert", 4), 0, 1, 2, 3, 4))
    assert verdict.value == VALID
    assert verdict.metrics["recovered"] == 1


def test_nodes_must_agree_on_an_indeterminate_element() -> None:
    run = read(base_history().info("insert", 4).wait(LATE_EFFECT_WINDOW + 1), 0, 1, 2, 3)
    for node in ("n2", "n3"):
        read(run, 0, 1, 2, 3, 4, node=node)
    verdict = check(run)
    assert verdict.value == INVALID
    assert kinds(verdict) == {"diverged"}


def test_indeterminate_element_must_not_disappear() -> None:
    run = read(read(base_history().info("insert", 4), 0, 1, 2, 3, 4), 0, 1, 2, 3, node="n2")
    verdict = check(read(run, 0, 1, 2, 3, 4, node="n3"))
    assert verdict.value == INVALID
    assert kinds(verdict) == {"diverged"}


def test_late_add_between_final_reads_is_unknown() -> None:
    run = read(base_history().info("insert", 4), 0, 1, 2, 3)
    for node in ("n2", "n3"):
        read(run, 0, 1, 2, 3, 4, node=node)
    verdict = check(run)
    assert verdict.value == UNKNOWN
    assert "late write" in verdict.message


def test_a_node_that_was_not_read() -> None:
    assert check(read(read(base_history(), 0, 1, 2, 3), 0, 1, 2, 3, node="n2")).value == UNKNOWN
    assert check(base_history()).value == UNKNOWN
    failed = read(read(base_history(), 0, 1, 2, 3), 0, 1, 2, 3, node="n2").fail("read", [0, 10], node="n3", final=True)
    assert check(failed).value == UNKNOWN


def test_nodes_default_to_those_with_final_reads() -> None:
    run = base_history()
    run.header = {}
    assert check(run).value == UNKNOWN
    assert check(read(run, 0, 1, 2, 3)).value == VALID


def test_a_range_that_was_not_read() -> None:
    run = base_history()
    for node in NODES:
        read(run, 0, 1, node=node, end=2)
    verdict = check(run)
    assert verdict.value == UNKNOWN
    assert verdict.message == "2 elements were not read on every node at the end"
    for node in NODES:
        read(run, 2, 3, node=node, start=2, end=4)
    assert check(run).value == VALID


def test_final_reads_must_cover_indeterminate_elements() -> None:
    run = base_history().info("insert", 40)
    assert check(read_all(run, 0, 1, 2, 3)).value == UNKNOWN


def test_read_under_load_does_not_replace_a_final_read() -> None:
    run = base_history()
    for node in NODES:
        run.ok("read", [0, 10], [0, 1, 2, 3], node=node)
    assert check(run).value == UNKNOWN


def test_add_concurrent_with_the_final_read_is_not_lost() -> None:
    run = base_history().ok("insert", 4, at=5.0, took=1.0)
    for node in NODES:
        run.ok("read", [0, 10], [0, 1, 2, 3], node=node, final=True, at=5.5)
    assert check(run).value == UNKNOWN


def test_insufficient_traffic_is_unknown() -> None:
    assert check(read_all(HistoryBuilder().warm().fault())).value == UNKNOWN
    verdict = check(read_all(HistoryBuilder().fault().ok("insert", 0), 0))
    assert verdict.value == UNKNOWN
    assert "before the fault" in verdict.message


def test_loss_is_invalid_even_with_insufficient_traffic() -> None:
    assert check(read_all(HistoryBuilder().ok("insert", 0))).value == INVALID
