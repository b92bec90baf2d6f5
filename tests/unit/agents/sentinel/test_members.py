"""The examination of a node's own members, with a simulated clock."""

from __future__ import annotations

import os
from unittest.mock import Mock

import pytest

from quorate.agents.sentinel.decide.reports import NOT_CHECKED, NOT_READY, Verdict
from quorate.agents.sentinel.observe import members
from quorate.agents.sentinel.observe.members import LIFETIME, SLOW_WRITE, CpuSample, Examiner, cpu_symptom, sample_cpu
from quorate.lib.ocf.symptoms import Cause, Examination, Symptom
from quorate.lib.probes.tcp import HealthCheckError
from tests.support.fake_host import FakeHost
from tests.support.inline_tasks import InlineTasks


@pytest.fixture
def agent(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Return the agent of an idle donor with a slow disk."""
    agent = Mock(host=FakeHost())
    agent.processes.members.return_value = []
    agent.examine.return_value = Examination(is_current=True, task="donor", symptoms=(Symptom(Cause.FLOW_CONTROL, ""),))
    clock = agent.host.clock
    monkeypatch.setattr(members, "time", Mock(monotonic=clock.monotonic, sleep=clock.sleep, thread_time=lambda: 0.0))
    monkeypatch.setattr(members, "Tasks", InlineTasks)
    monkeypatch.setattr(members, "DiskProbe", lambda path: Mock(seconds=lambda: 3 * SLOW_WRITE))
    return agent


def examine(examiner: Examiner, verdict: Verdict = NOT_CHECKED) -> Examination:
    examiner.examine()
    examination = examiner.member(examiner.agent.host.clock.monotonic(), verdict, 0).examination
    assert examination
    return examination


@pytest.mark.parametrize(
    ("cores", "runnable", "is_starved"),
    [(0.0, 12, True), (0.02, 12, True), (0.5, 12, False), (0.0, 0, False), (0.0, 4, False)],
    ids=["no CPU time", "throttled", "busy", "idle", "unlucky samples"],
)
def test_server_is_starved_if_it_wants_a_cpu_and_gets_none(cores: float, runnable: int, is_starved: bool) -> None:
    samples = [CpuSample(at=index / 10, used=cores * index / 10, is_runnable=index < runnable) for index in range(12)]
    assert (cpu_symptom(samples).severity >= 1) == is_starved


def test_sample_reads_a_real_process_and_skips_one_that_is_gone() -> None:
    sample = sample_cpu([2**30, os.getpid()])
    assert sample.is_runnable
    assert sample.used == pytest.approx(os.times().user + os.times().system, abs=0.5)


def test_examination_has_all_symptoms_and_expires(agent: Mock) -> None:
    examiner = Examiner(agent)
    examination = examine(examiner, Verdict(NOT_READY, is_broken=True))
    severities = {symptom.cause: symptom.severity for symptom in examination.symptoms}
    assert severities == {Cause.BROKEN: 1, Cause.FLOW_CONTROL: 1, Cause.CPU: 0, Cause.DISK: 3}
    assert examiner.member(agent.host.clock.monotonic() + members.MAX_GAP + 1, NOT_CHECKED, 0).examination is None


@pytest.mark.parametrize(("pause", "task"), [(0, "donor"), (LIFETIME + 1, "")])
def test_silent_server_is_not_current_but_keeps_a_recent_task(agent: Mock, pause: float, task: str) -> None:
    examiner = Examiner(agent)
    assert examine(examiner).is_current
    agent.host.clock.sleep(pause)
    agent.examine.side_effect = HealthCheckError("timed out")
    examination = examine(examiner)
    assert not examination.is_current
    assert examination.task == task


def test_sentinel_is_starved_only_after_two_late_rounds(agent: Mock, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = agent.host.clock
    monkeypatch.setattr(f"{members.__name__}.time.sleep", lambda seconds: clock.sleep(seconds + 0.25))
    examiner = Examiner(agent)
    examiner.examine()
    assert examiner.starvation(clock.monotonic()) == 0
    examiner.examine()
    assert examiner.starvation(clock.monotonic()) > 1
    assert examiner.starvation(clock.monotonic() + members.MAX_GAP) == 0
