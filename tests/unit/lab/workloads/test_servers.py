"""The final reads of the server workload wait for Nova, so that a slow deletion is not taken for a failed one."""

from __future__ import annotations

import pytest

from quorate.lab.checkers.base import INVALID, VALID, Verdict
from quorate.lab.checkers.servers import LIST, ServerChecker
from quorate.lab.workloads import servers
from tests.support.histories import LOAD, HistoryBuilder

State = tuple[list[list[str]], list[str]]
"""The servers that Nova lists, and the consumers that placement lists."""

STAGES: dict[str, State] = {
    "deleting": ([["id", "s", "ACTIVE", "deleting"]], ["id"]),
    "deleted": ([["id", "s", "DELETED", ""]], []),
    "allocated": ([], ["id"]),
}
GONE: State = ([], [])


def verdict_after(*states: State) -> Verdict:
    """Delete a server, and run the final reads. Each list finds the next of *states*, and the last one stays."""
    run = HistoryBuilder().warm().fault().ok("create", "s", "id").ok("list", None, [["id", "s", "ACTIVE", ""]])
    run.ok("delete", "id")
    remaining = iter(states)
    listed, consumers = GONE
    final = servers.Servers().final()
    call = next(final)
    while True:
        if call.f == LIST:
            listed, consumers = next(remaining, states[-1])
        run.ok(call.f, None, listed if call.f == LIST else consumers, final=True)
        try:
            call = final.send(run.history.of(LOAD)[-1])
        except StopIteration:
            return ServerChecker(LOAD).check(run.history)


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(servers, "_SETTLE_INTERVAL", 0.0)


@pytest.mark.parametrize("stage", STAGES)
def test_a_deletion_may_finish_after_the_load(stage: str) -> None:
    assert verdict_after(STAGES[stage], STAGES[stage], GONE).value == VALID


@pytest.mark.parametrize("stage", STAGES)
def test_a_deletion_that_never_finishes_is_a_violation(stage: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(servers, "SETTLE_TIMEOUT", 0.01)
    assert verdict_after(STAGES[stage]).value == INVALID
