"""What a sentinel reports about its own database or broker."""

from types import SimpleNamespace

from quorate.agents.common.engine import Confirmation, Engine
from quorate.agents.sentinel.observe import members
from tests.support.calling import RecordingLog
from tests.support.fake_host import FakeClock


def test_a_task_excuses_the_member_until_it_has_had_time_to_catch_up(monkeypatch):
    clock = FakeClock()
    monkeypatch.setattr(members, "time", clock)
    tasks = iter(["", "runs a schema change", "", "", "", ""])
    engine = Engine(nodes=("n1",))
    engine.confirm = lambda deadline: Confirmation(is_current=True, task=next(tasks))
    agent = SimpleNamespace(log=RecordingLog(), engine=lambda: engine)
    reported = []
    member = members.LocalMember(agent, lambda: reported.append(member.report(clock.monotonic()).confirmation.task))
    member.refresh()
    for _ in range(6):
        member._confirm()
        clock.sleep(1)
    assert reported == ["", *["runs a schema change"] * 4, ""]
