"""The queue checker: lost, duplicated and unexpected messages, and indeterminate consumers."""

from __future__ import annotations

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict
from quorate.lab.checkers.queue import QueueChecker
from quorate.lab.checkers.violations import LATE_EFFECT_WINDOW
from tests.support.histories import LOAD, HistoryBuilder
from tests.support.verdicts import kinds


def check(builder: HistoryBuilder) -> Verdict:
    return QueueChecker(LOAD).check(builder.history)


def base_history(count: int = 5) -> HistoryBuilder:
    run = HistoryBuilder().warm()
    for n in range(count):
        run.ok("publish", n)
    return run.fault()


def drain(run: HistoryBuilder, *rest: int) -> HistoryBuilder:
    if rest:
        run.ok("drain", None, list(rest), final=True)
    return run.ok("drain", None, [], final=True)


def test_everything_arrives() -> None:
    verdict = check(drain(base_history().ok("consume", None, 0).ok("consume").ok("consume", None, 1), 2, 3, 4))
    assert verdict.value == VALID
    assert verdict.offending == ()
    metrics = verdict.metrics
    assert metrics["confirmed"] == 5
    assert metrics["consumed"] == 2
    assert metrics["drained"] == 3
    assert metrics["lost"] == 0


def test_the_order_does_not_matter() -> None:
    assert check(drain(base_history().ok("consume", None, 3).ok("consume", None, 0), 4, 2, 1)).value == VALID


def test_lost() -> None:
    verdict = check(drain(base_history().ok("consume", None, 0), 1, 2, 4))
    assert verdict.value == INVALID
    assert verdict.metrics["lost"] == 1
    assert kinds(verdict) == {"lost"}
    assert "publish 3" in verdict.offending[0]


def test_undrained_queue_is_unknown() -> None:
    run = base_history().ok("consume", None, 0)
    assert check(run).value == UNKNOWN
    assert check(run.ok("drain", None, [1, 2, 3], final=True)).value == UNKNOWN
    assert check(run.fail("drain", final=True)).value == UNKNOWN
    assert check(drain(run, 4)).value == VALID


def test_publish_after_the_drain_is_unknown() -> None:
    run = drain(base_history(), 0, 1, 2, 3, 4)
    assert check(run.ok("publish", 5)).value == UNKNOWN
    run = base_history(4).ok("publish", 4, at=9.0, took=2.0)
    run.now = 10.0
    assert check(drain(run, 0, 1, 2, 3)).value == UNKNOWN


def test_messages_requeued_after_an_empty_drain_are_counted() -> None:
    run = drain(base_history(), 0, 1, 2)
    assert check(run.ok("drain", None, [3, 4], final=True)).value == UNKNOWN
    assert check(drain(run)).value == VALID


def test_last_operation_must_be_a_successful_empty_drain() -> None:
    assert check(drain(base_history(), 0, 1, 2, 3).ok("consume", None, 4)).value == UNKNOWN
    assert check(base_history().ok("drain", None, [0, 1, 2, 3, 4]).info("drain", None, [])).value == UNKNOWN


def test_message_that_was_never_published_is_unexpected() -> None:
    verdict = check(drain(base_history(), 0, 1, 2, 3, 4, 77))
    assert verdict.value == INVALID
    assert kinds(verdict) == {"unexpected"}


def test_delivery_of_a_rejected_message_is_unexpected() -> None:
    verdict = check(drain(base_history().fail("publish", 5), 0, 1, 2, 3, 4, 5))
    assert verdict.value == INVALID
    assert kinds(verdict) == {"unexpected"}
    assert check(drain(base_history().fail("publish", 5), 0, 1, 2, 3, 4)).value == VALID


def test_delivery_before_the_publish_is_unexpected() -> None:
    run = base_history().ok("consume", None, 5).ok("publish", 5)
    verdict = check(drain(run, 0, 1, 2, 3, 4))
    assert verdict.value == INVALID
    assert "delivered before" in verdict.offending[0]
    overlapping = base_history().ok("publish", 5, at=9.0, took=1.0).ok("consume", None, 5, at=9.5, took=0.1)
    overlapping.now = 11.0
    assert check(drain(overlapping, 0, 1, 2, 3, 4)).value == VALID


def test_unconfirmed_message_is_optional() -> None:
    assert check(drain(base_history().info("publish", 5), 0, 1, 2, 3, 4)).value == VALID
    verdict = check(drain(base_history().info("publish", 5), 0, 1, 2, 3, 4, 5))
    assert verdict.value == VALID
    assert verdict.metrics["recovered"] == 1


def test_message_with_an_indeterminate_acknowledgement_counts_as_delivered() -> None:
    assert check(drain(base_history().info("consume", None, 0), 1, 2, 3, 4)).value == VALID
    verdict = check(drain(base_history().info("consume", None, 0), 0, 1, 2, 3, 4))
    assert verdict.value == VALID
    assert verdict.metrics["redelivered"] == 1
    assert verdict.metrics["duplicated"] == 0
    verdict = check(
        drain(base_history(), 4).info("drain", None, [0, 1, 2, 3], final=True).ok("drain", None, [], final=True)
    )
    assert verdict.value == VALID


def test_result_of_a_failed_consume_is_ignored() -> None:
    run = base_history()
    run.op("fail", "consume", None, 0)
    assert check(drain(run, 1, 2, 3, 4)).value == INVALID


def test_delivery_after_the_acknowledgement_is_a_duplicate() -> None:
    verdict = check(drain(base_history().ok("consume", None, 0).ok("consume", None, 0), 0, 1, 2, 3, 4))
    assert verdict.value == VALID
    assert verdict.metrics["redelivered"] == 0
    assert verdict.metrics["duplicated"] == 2


def test_concurrent_deliveries_are_a_redelivery() -> None:
    run = base_history().ok("consume", None, 0, at=9.0, took=1.0).ok("consume", None, 0, at=9.5, took=1.0)
    run.now = 11.0
    verdict = check(drain(run, 1, 2, 3, 4))
    assert verdict.metrics["redelivered"] == 1
    assert verdict.metrics["duplicated"] == 0


def test_indeterminate_consume_explains_at_most_one_missing_message() -> None:
    verdict = check(drain(base_history().info("consume").info("consume"), 1, 3, 4))
    assert verdict.value == UNKNOWN
    assert verdict.metrics["uncertain"] == 2
    assert verdict.metrics["lost"] == 0
    verdict = check(drain(base_history().info("consume").info("consume"), 3, 4))
    assert verdict.value == INVALID
    assert verdict.metrics["uncertain"] == 2
    assert verdict.metrics["lost"] == 1
    assert check(drain(base_history().info("consume"), 0, 1, 2, 3, 4)).value == VALID


def test_indeterminate_consume_does_not_explain_a_much_later_message() -> None:
    run = base_history().info("consume").wait(LATE_EFFECT_WINDOW + 1).ok("publish", 5)
    verdict = check(drain(run, 0, 1, 2, 3, 4))
    assert verdict.value == INVALID
    assert verdict.metrics["lost"] == 1
    # An early consume explains only the early message.
    run = base_history().info("consume").wait(LATE_EFFECT_WINDOW + 1).ok("publish", 5)
    verdict = check(drain(run, 0, 1, 2, 3))
    assert verdict.metrics["lost"] == 1
    assert verdict.metrics["uncertain"] == 1
    assert "publish 5" in verdict.offending[0]
    # Two early consumes do not explain the late message either.
    run = base_history().info("consume").info("consume").wait(LATE_EFFECT_WINDOW + 1).ok("publish", 5)
    assert check(drain(run, 0, 1, 2, 3)).metrics["lost"] == 1
    # Two late consumes explain both messages.
    run = base_history().wait(LATE_EFFECT_WINDOW + 1).ok("publish", 5).info("consume").info("consume")
    assert check(drain(run, 0, 1, 2, 3)).value == UNKNOWN


def test_indeterminate_drain_explains_many_missing_messages() -> None:
    assert check(drain(base_history().info("drain", final=True))).value == UNKNOWN
    verdict = check(drain(base_history().info("drain", 2, final=True), 4))
    assert verdict.value == INVALID
    assert verdict.metrics["uncertain"] == 2
    assert verdict.metrics["lost"] == 2
    assert (
        check(drain(base_history().ok("consume", None, 0).ok("consume", None, 1).info("drain", 2), 4)).value == UNKNOWN
    )


def test_insufficient_traffic_is_unknown() -> None:
    assert check(drain(HistoryBuilder().warm().fault())).value == UNKNOWN
    verdict = check(drain(HistoryBuilder().fault().ok("publish", 0), 0))
    assert verdict.value == UNKNOWN
    assert "before the fault" in verdict.message
