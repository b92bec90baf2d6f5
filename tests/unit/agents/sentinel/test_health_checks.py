"""The sentinel's health check of one instance."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from quorate.agents.sentinel.watch.health_checks import MIN_CHECK_TIMEOUT, CheckResult, HealthChecker
from quorate.lib.ocf.agent import ActionContext
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import Parameter
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import read_process
from tests.support.calling import RecordingLog
from tests.support.fake_host import FakeHost


class Instance:
    """A process whose agent answers each check with *check*. It is ready while *ready* has its name."""

    def __init__(self, check: Callable[[Deadline], str] = lambda _: "", **given: str) -> None:
        self.host = FakeHost()
        self.process = self.host.add("keystone")
        self.deadlines: list[Deadline] = []
        self.ready: set[str] = set()
        deadlines = self.deadlines

        class Stub(Daemon):
            name = "stub"
            parameters = (Parameter("check_timeout", "time", "7s", shortdesc="Health check timeout"),)

            def sentinel_check(self, deadline: Deadline) -> str:
                assert deadline is self.deadline
                deadlines.append(deadline)
                self.liveness.healthy = not (detail := check(deadline))
                return detail

        context = ActionContext(self.host, RecordingLog(), instance="a", action="monitor", timeout=20)
        self.checker = HealthChecker(Stub.create(context, given), self.ready.__contains__)

    def check(self) -> CheckResult:
        return self.checker.check(read_process(self.host, self.process.pid))


@pytest.mark.parametrize(
    ("given", "seconds"), [({}, 7), ({"check_timeout": "3s"}, 3), ({"check_timeout": "200ms"}, MIN_CHECK_TIMEOUT)]
)
def test_each_check_gets_the_agents_whole_timeout(given: dict[str, str], seconds: float) -> None:
    instance = Instance(**given)
    for _ in range(2):
        assert instance.check() == CheckResult(healthy=True)
        assert instance.deadlines[-1].remaining() == pytest.approx(seconds)
        instance.host.clock.sleep(100)


@pytest.mark.parametrize(("share", "timed_out"), [(0.9, False), (1.0, True)])
def test_only_a_failure_at_the_deadline_is_a_timeout(share: float, timed_out: bool) -> None:
    instance = Instance(lambda deadline: deadline.clock.sleep(share * deadline.remaining()) or "no answer")
    assert instance.check() == CheckResult("no answer", timed_out=timed_out)


@pytest.mark.parametrize("state", ["T", "t"])
def test_suspended_process_fails_without_a_request(state: str) -> None:
    instance = Instance()
    instance.process.state = state
    assert instance.check().detail == f"keystone (pid {instance.process.pid}) is suspended by SIGSTOP or a debugger"
    assert not instance.deadlines


def test_successful_readiness_check_replaces_most_health_checks() -> None:
    instance = Instance()
    instance.ready.add("a")
    assert [instance.check().healthy for _ in range(4)] == [True] * 4
    assert len(instance.deadlines) == 2
    instance.ready.clear()
    instance.check()
    assert len(instance.deadlines) == 3
