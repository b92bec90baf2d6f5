"""What a sentinel reports about its own database or broker."""

from types import SimpleNamespace

import pytest

from quorate.agents.common.engine import Confirmation, Engine
from quorate.agents.sentinel.observe import members
from tests.support.calling import RecordingLog
from tests.support.fake_host import FakeClock


@pytest.mark.parametrize(("limit", "seconds", "excused"), [(30, 1, 3), (30, 21, 10), (30, 300, 30), (0, 300, 3)])
def test_a_task_excuses_the_member_until_it_has_had_time_to_catch_up(monkeypatch, limit, seconds, excused):
    clock = FakeClock()
    monkeypatch.setattr(members, "time", clock)
    answers = ["", *["is booting"] * seconds, *[""] * (excused + 1)]
    tasks = iter(answers)
    engine = Engine(nodes=("n1",), longest_catch_up=limit)
    engine.confirm = lambda deadline: Confirmation(is_current=True, task=next(tasks))
    agent = SimpleNamespace(log=RecordingLog(), engine=lambda: engine)
    reported = []
    member = members.LocalMember(agent, lambda: reported.append(member.report(clock.monotonic()).confirmation.task))
    member.refresh()
    for _ in answers:
        member._confirm()
        clock.sleep(1)
    assert reported == ["", *["is booting"] * (seconds + excused), ""]


def test_a_task_is_still_reported_while_the_busy_server_answers_slowly(monkeypatch):
    clock = FakeClock()
    monkeypatch.setattr(members, "time", clock)
    engine = Engine(nodes=("n1",))
    engine.confirm = lambda deadline: Confirmation(is_current=True, task="runs a schema change")
    member = members.LocalMember(SimpleNamespace(log=RecordingLog(), engine=lambda: engine), lambda: None)
    member.refresh()
    member._confirm()
    reported = [member.report(clock.monotonic() + age).confirmation for age in (4, 12, 13)]
    assert reported == [engine.confirm(None), Confirmation(is_current=False, task="runs a schema change"), None]


@pytest.mark.parametrize(("has_shared_tasks", "waited", "asks"), [(True, 3, True), (True, 1, False), (False, 8, False)])
def test_a_shared_task_is_looked_for_before_any_member_is_suspected(has_shared_tasks, waited, asks):
    engine = Engine(nodes=("n1",), has_shared_tasks=has_shared_tasks)
    agent = SimpleNamespace(log=RecordingLog(), engine=lambda: engine, context=SimpleNamespace(instance="db"))
    member = members.LocalMember(agent, lambda: None)
    member.refresh()
    started = []
    member._tasks = SimpleNamespace(start=lambda name, task: started.append(name))
    member.confirm(0, is_needed=False, waited=waited)
    assert bool(started) == asks


def test_clients_that_have_just_left_still_count():
    counts = iter([1300, 0, 0, 0, 7])
    engine = Engine(nodes=("n1",))
    engine.clients = lambda: next(counts)
    member = members.LocalMember(SimpleNamespace(log=RecordingLog(), engine=lambda: engine), lambda: None)
    member.refresh()
    assert [member.report(now).clients for now in (0, 1, 300, 301, 302)] == [1300, 1300, 1300, 0, 7]
