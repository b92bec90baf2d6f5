"""The lists of faults and scenarios, and healing that goes on when a part of it fails."""

from __future__ import annotations

import dataclasses
import random
import re

import docker.errors
import pytest

from quorate.lab import faults, workloads
from quorate.lab.chaos import scenarios
from quorate.lab.faults import helpers
from quorate.lab.healing import healed_by
from quorate.lab.services import SERVICES
from quorate.lib.errors import Failed, Problem

KEBAB = re.compile(r"[a-z][a-z0-9]*(-[a-z0-9]+)*")


def names(things: object) -> list[str]:
    return [thing.name for thing in things]  # type: ignore[attr-defined]


def test_names_are_unique_and_fit_a_command_line() -> None:
    for listed in (names(faults.FAULTS), names(scenarios.SCENARIOS)):
        assert len(set(listed)) == len(listed)
        assert [name for name in listed if not KEBAB.fullmatch(name)] == []


def test_each_has_one_line_about_it() -> None:
    for thing in (*faults.FAULTS, *scenarios.SCENARIOS):
        assert thing.description
        assert "\n" not in thing.description
        assert len(thing.description) <= 120, thing.description


def test_faults_cannot_be_changed() -> None:
    for fault in faults.FAULTS:
        with pytest.raises(dataclasses.FrozenInstanceError):
            fault.name = "another"  # type: ignore[misc]


def test_every_service_is_killed_ended_and_stopped() -> None:
    listed = set(names(scenarios.SCENARIOS))
    assert {f"{signal}-{service.name}" for signal in ("kill", "term", "hang") for service in SERVICES} <= listed


def test_every_load_exists() -> None:
    for scenario in scenarios.SCENARIOS:
        assert [workloads.make(name).name for name in scenario.workloads] == list(scenario.workloads)


def test_the_subset_is_a_subset() -> None:
    assert [scenarios.find(name).name for name in scenarios.SUBSET] == list(scenarios.SUBSET)


def test_unknown_names_are_refused() -> None:
    with pytest.raises(Problem, match="no fault 'x'"):
        faults.find("x")
    with pytest.raises(Problem, match="no scenario 'x'"):
        scenarios.find("x")


def test_healing_goes_on_after_a_part_of_it_failed() -> None:
    done: list[str] = []

    def fails() -> None:
        raise Failed("n1 does not answer")

    with (
        pytest.raises(Failed, match="healing is incomplete: n1 does not answer"),
        healed_by(fails, lambda: done.append("second")),
    ):
        done.append("hurt")
    assert done == ["hurt", "second"]


@pytest.mark.parametrize("ending", [KeyboardInterrupt(), Failed("not whole")])
def test_failed_healing_does_not_hide_why_the_run_ended(ending: BaseException) -> None:
    def fails() -> None:
        raise Failed("n1 does not answer")

    with pytest.raises(type(ending)) as caught, healed_by(fails):
        raise ending
    assert caught.value is ending
    assert ending.__notes__ == ["healing: n1 does not answer"]


class Restless:
    """A node that the engine can freeze only at the second try."""

    def __init__(self) -> None:
        self.attrs = {"State": {"Status": "running", "StartedAt": "now"}}
        self.tries = 0

    def container(self, node: str) -> Restless:
        return self

    def pause(self) -> None:
        self.tries += 1
        if self.tries < 2:
            raise docker.errors.APIError("unable to freeze")
        self.attrs["State"]["Status"] = "paused"


def test_a_restless_node_is_frozen_at_another_try() -> None:
    lab = Restless()
    helpers.freeze(lab, "n1")  # type: ignore[arg-type]
    assert lab.attrs["State"]["Status"] == "paused"
    helpers.freeze(lab, "n1")  # type: ignore[arg-type]
    assert lab.tries == 2


def test_every_subset_of_three_nodes_has_every_end() -> None:
    for service in scenarios.LOADS:
        found = names(scenarios.subsets(service))
        assert len(set(found)) == 7 * 4
        assert {f"kill-{service}-on-1", f"hang-{service}-on-1-3", f"ban-{service}-on-2-3", "power-off-on-1-2-3"} < {
            *found
        }
    assert scenarios.select(["galera-subsets", "power-off-on-2"]) == list(scenarios.subsets("galera"))
    assert scenarios.find("kill-galera-on-1-3").description.startswith(
        "SIGKILL to every process of galera on the lab's nodes 1 and 3"
    )


@dataclasses.dataclass
class FakeLab:
    nodes: tuple[str, ...]


def test_a_fault_takes_the_nodes_that_it_names_or_as_many_as_it_says() -> None:
    lab, rng = FakeLab(("a", "b", "c")), random.Random(1)
    assert helpers.choose(lab, rng, (3, 1)) == ("a", "c")  # type: ignore[arg-type]
    assert helpers.choose(lab, rng, helpers.ALL) == lab.nodes  # type: ignore[arg-type]
    assert len(helpers.choose(lab, rng, 2)) == 2  # type: ignore[arg-type]
    assert helpers.too_few(lab, (1, 3)) == ""  # type: ignore[arg-type]
    assert helpers.too_few(FakeLab(("a",)), (2,)) == "it takes 2 nodes and the lab has 1"  # type: ignore[arg-type]
