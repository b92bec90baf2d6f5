"""The order in which steps are applied, checked and undone."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest

from quorate.admin.workstation.deploy import executor
from quorate.admin.workstation.deploy.steps import Plan, Rollback, Step, nothing_to_undo, with_rollback
from quorate.admin.workstation.progress import Progress
from quorate.lib.errors import Failed, Problem


class Run:
    """Records each call of a step or a check in *calls*. The first call with a name in *errors* raises that error."""

    def __init__(self) -> None:
        self.calls: list[str] = []
        self.errors: dict[str, BaseException] = {}

    def call(self, name: str) -> None:
        self.calls.append(name)
        if name in self.errors:
            raise self.errors.pop(name)

    def step(self, name: str) -> Step:
        return Step(name, partial(self.call, name), undo=partial(self.call, f"undo {name}"))

    def execute(self, *steps: Step) -> None:
        def baseline(pacemaker: object, proxies: object) -> SimpleNamespace:
            self.call("baseline")
            return SimpleNamespace(require_no_harm=lambda is_outage: self.call("check"))

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(executor, "Baseline", baseline)
            executor.execute(SimpleNamespace(progress=Progress(), pacemaker=None), steps)

    def execute_with_rollback(self) -> None:
        group = with_rollback([self.step("stop"), self.step("start")], Rollback("the files"))
        self.execute(self.step("first"), *group, self.step("last"))


@pytest.fixture
def run() -> Run:
    return Run()


def test_a_step_is_skipped_if_an_earlier_one_has_done_its_work(run: Run) -> None:
    run.execute(run.step("a"), replace(run.step("b"), is_done=lambda: "a" in run.calls), run.step("c"))
    assert run.calls == ["a", "c"]


def test_steps_with_one_rollback_are_checked_together(run: Run) -> None:
    run.execute_with_rollback()
    assert run.calls == ["first", "baseline", "stop", "start", "check", "last"]


def test_steps_with_their_own_rollbacks_are_checked_in_turn(run: Run) -> None:
    run.execute(*(replace(run.step(name), rollback=Rollback("the files")) for name in "ab"))
    assert run.calls == ["baseline", "a", "check", "baseline", "b", "check"]


@pytest.mark.parametrize("failing", ["stop", "start", "check"])
def test_a_failure_undoes_its_group_and_ends_the_run(run: Run, failing: str) -> None:
    run.errors[failing] = Failed("the cause")
    with pytest.raises(Failed, match="the cause\nThe change of the files has been undone, and"):
        run.execute_with_rollback()
    assert run.calls[-4:] == [failing, "undo stop", "undo start", "check"]


@pytest.mark.parametrize(("failing", "outcome"), [("undo stop", "could not be undone"), ("check", "a problem remains")])
def test_a_rollback_that_fails_is_reported(run: Run, failing: str, outcome: str) -> None:
    run.errors = {"start": Failed("the cause"), failing: Failed("the obstacle")}
    with pytest.raises(Failed, match=f"the cause\n.*{outcome}.*the obstacle"):
        run.execute_with_rollback()
    assert run.calls[-1] == failing


@pytest.mark.parametrize("error", [KeyboardInterrupt, OSError])
def test_ctrl_c_or_a_lost_terminal_undoes_the_group(run: Run, error: type[BaseException]) -> None:
    run.errors["start"] = error()
    with pytest.raises(error):
        run.execute_with_rollback()
    assert run.calls[-2:] == ["undo stop", "undo start"]


def test_one_step_without_an_undo_prevents_the_rollback_and_the_plan_shows_that(run: Run) -> None:
    wait = replace(run.step("Wait"), undo=nothing_to_undo)
    steps = with_rollback([run.step("Stop"), replace(run.step("Drop"), undo=None), wait], Rollback("the files"))
    assert Plan(steps).lines() == ["  1. Stop. [cannot be undone]", "  2. Drop. [cannot be undone]", "  3. Wait."]
    run.errors["Drop"] = Failed("the cause")
    with pytest.raises(Failed):
        run.execute(*steps)
    assert run.calls == ["Stop", "Drop"]


def test_an_interruption_is_marked_and_needs_consent(run: Run) -> None:
    plan = Plan([replace(run.step("Stop"), interruption="needs an outage"), run.step("Start")])
    assert plan.lines() == ["  1. Stop. [interrupts clients]", "  2. Start."]
    with pytest.raises(Problem, match=r"this change needs an outage.*--allow-outage"):
        plan.require_no_interruption()


def test_the_plan_passes_no_terminal_sequence_on(run: Run) -> None:
    step = replace(run.step("\x1b]52;c"), details=["\x1b]52;c"])
    assert "".join(step.lines()).isprintable()
