"""What a prober makes of answers, waits and errors."""

from __future__ import annotations

import errno
import math
import threading
import time
from collections.abc import Iterator
from contextlib import nullcontext

import pytest

from quorate.agents.sentinel.decide.reports import Target
from quorate.agents.sentinel.observe import probes
from quorate.agents.sentinel.observe.probes import Plan, Probes
from quorate.lib.ocf.readiness import Unverified
from quorate.lib.probes.mysql import LoginRefused
from quorate.lib.probes.tcp import HealthCheckError, NotConnectedError
from tests.support.calling import RecordingLog
from tests.support.waiting import until

TARGET = Target("n2", "galera")
REFUSED = NotConnectedError("n2", OSError(errno.ECONNREFUSED, "refused"))
UNREACHABLE = NotConnectedError("n2", OSError(errno.EHOSTUNREACH, "no route"))


class Server:
    """A request waits for *may_answer*, and then raises *error* if that is set."""

    def __init__(self) -> None:
        self.error: Exception | None = None
        self.requests = 0
        self.may_answer = threading.Event()
        self.may_answer.set()
        self.log = RecordingLog()
        self.probes = Probes(self.log)

    def send(self, deadline: object) -> None:
        self.requests += 1
        self.may_answer.wait()
        if self.error:
            raise self.error

    def follow(self, **options: bool) -> None:
        self.probes.follow({TARGET: Plan(key=1, probe=lambda _: nullcontext(self.send), interval=0.01, **options)})

    def more_requests(self) -> None:
        count = self.requests + 3
        until(lambda: self.requests >= count, 20)

    def delay(self, ahead: float = 0.0, counts_from: float = -math.inf) -> float | None:
        return self.probes.delays(time.monotonic() + ahead, counts_from).get(TARGET)


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Iterator[Server]:
    for name in ("INTERVAL", "RETRY_INTERVAL", "UNPROVEN_INTERVAL"):
        monkeypatch.setattr(probes, name, 0.01)
    created = Server()
    yield created
    created.may_answer.set()
    created.probes.follow({})


def test_request_under_way_counts_with_its_age_but_not_with_a_stall_of_the_sentinel(server: Server) -> None:
    server.may_answer.clear()
    server.follow()
    until(lambda: server.requests, 20)
    assert server.delay(ahead=100) >= 100
    assert server.delay(ahead=100, counts_from=time.monotonic() + 99) < 50


@pytest.mark.parametrize(
    ("error", "if_expected", "otherwise"),
    [
        (HealthCheckError("late", timed_out=True), math.inf, math.inf),
        (UNREACHABLE, math.inf, math.inf),
        (REFUSED, math.inf, None),
        (HealthCheckError("closed"), math.inf, None),
    ],
)
def test_refusal_is_a_failure_only_of_a_service_that_should_run(
    server: Server, error: Exception, if_expected: float, otherwise: float | None
) -> None:
    server.error = error
    server.follow(is_expected=True)
    server.more_requests()
    assert server.delay() == if_expected
    server.follow(is_expected=False)
    assert server.delay() == otherwise


@pytest.mark.parametrize("error", [Unverified("no account"), LoginRefused(1045, "denied"), KeyError("bug")])
def test_probe_that_cannot_try_accuses_no_peer(server: Server, error: Exception) -> None:
    server.error = error
    server.follow(is_expected=True)
    server.more_requests()
    until(lambda: server.delay() is None, 20)
    assert len(server.log.lines) == isinstance(error, KeyError)


def test_guess_counts_once_it_has_been_answered(server: Server) -> None:
    server.error = UNREACHABLE
    server.follow(is_guess=True)
    server.more_requests()
    assert server.delay() is None
    server.error = None
    server.more_requests()
    server.probes.follow({})
    server.error = UNREACHABLE
    server.follow(is_guess=True)
    until(lambda: server.delay() == math.inf, 20)


def test_api_beside_a_late_target_is_tested_again_and_again(server: Server) -> None:
    """A slow node's API can still answer the first request in time."""
    apis = {node: Server() for node in ("n2", "n3")}
    plans = {
        Target(node, "keystone"): Plan(key=1, probe=lambda _, api=api: nullcontext(api.send), interval=3600)
        for node, api in apis.items()
    }
    server.may_answer.clear()
    server.probes.follow({TARGET: Plan(key=1, probe=lambda _: nullcontext(server.send), interval=0.01), **plans})

    def requests_after_a_sample() -> int:
        server.delay(ahead=probes.SUSPECT_INTERVAL)
        return apis["n2"].requests

    until(lambda: requests_after_a_sample() >= 3, 20)
    assert apis["n3"].requests <= 1
