"""The switch waits only for operations that can complete."""

from __future__ import annotations

from pathlib import Path

from quorate.cib.migrate.switch import has_runnable_actions
from quorate.cib.query.cluster import read_cib
from quorate.cib.scheduler.runner import parse

# Recorded with Pacemaker 2.1.5, minutes after maintenance mode began.
RECORDED = (Path(__file__).parent / "degraded-in-maintenance.xml").read_text()


def test_does_not_wait_for_the_cancellation_of_a_degraded_monitor() -> None:
    assert not has_runnable_actions(read_cib(parse(RECORDED)))


def test_waits_for_the_cancellation_of_any_other_monitor() -> None:
    assert has_runnable_actions(
        read_cib(parse(RECORDED.replace('rc-code="190"', 'rc-code="0"').replace("0:190", "0:0")))
    )
