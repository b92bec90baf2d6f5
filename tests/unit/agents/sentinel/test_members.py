"""What a sentinel reports about its own database or broker."""

from types import SimpleNamespace

import pytest

from quorate.agents.common.engine import Confirmation, Engine
from quorate.agents.sentinel.observe import members
from tests.support.calling import RecordingLog
from tests.support.fake_host import FakeClock


@pytest.mark.parametrize(("seconds", "excused"), [(1, 3), (21, 10), (300, 30)])
def test_a_task_excuses_the_member_until_it_has_had_time_to_catch_up(monkeypatch, seconds, excused):
    clock = FakeClock()
    monkeypatch.setattr(members, "time", clock)
    answers = ["", *["is booting"] * seconds, *[""] * (excused + 1)]
    tasks = iter(answers)
    engine = Engine(nodes=("n1",))
    engine.confirm = lambda deadline: Confirmation(is_current=True, task=next(tasks))
    agent = SimpleNamespace(log=RecordingLog(), engine=lambda: engine)
    reported = []
    member = members.LocalMember(agent, lambda: reported.append(member.report(clock.monotonic()).confirmation.task))
    member.refresh()
    for _ in answers:
        member._confirm()
        clock.sleep(1)
    assert reported == ["", *["is booting"] * (seconds + excused), ""]
