"""What blocks must not hold up the sentinel."""

from __future__ import annotations

import syslog
import threading

import pytest

from quorate.agents.sentinel.background import MAX_WAITING_MESSAGES, BackgroundLog
from tests.support.waiting import until


def test_blocked_log_delays_no_caller_and_keeps_the_oldest_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    written = []
    may_return = threading.Event()

    def write(level: int, line: str) -> None:
        written.append(line.removeprefix("INFO: "))
        assert may_return.wait(60)

    monkeypatch.setattr(syslog, "syslog", write)
    log = BackgroundLog("test", {})
    log.info("first")
    until(lambda: written, 60)
    for number in range(MAX_WAITING_MESSAGES + 5):
        log.info(str(number))
    log.close(timeout=0)
    assert written == ["first"]
    may_return.set()
    until(lambda: len(written) > MAX_WAITING_MESSAGES, 60)
    log.close(timeout=60)
    assert written == ["first", *map(str, range(MAX_WAITING_MESSAGES))]
