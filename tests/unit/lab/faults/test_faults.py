"""The fault and scenario registries, node selection, and healing."""

from __future__ import annotations

import dataclasses
import random
import re

import pytest

from quorate.lab import faults, workloads
from quorate.lab.chaos import scenarios
from quorate.lab.faults.selection import ALL_NODES, NodesAt, RandomNodes
from quorate.lab.healing import healed_by
from quorate.lab.services import SERVICES
from quorate.lib.errors import Failed, Problem, with_notes
from tests.support.lab.fake_cluster import fake_cluster
from tests.support.remote import FakeRemote

KEBAB = re.compile(r"[a-z][a-z0-9]*(-[a-z0-9]+)*")


def names(items: object) -> list[str]:
    return [item.name for item in items]  # type: ignore[attr-defined]


def test_names_are_unique_and_kebab_case() -> None:
    for listed in (names(faults.FAULTS), names(scenarios.SCENARIOS)):
        assert len(set(listed)) == len(listed)
        assert [name for name in listed if not KEBAB.fullmatch(name)] == []


def test_descriptions_are_one_line() -> None:
    for item in (*faults.FAULTS, *scenarios.SCENARIOS):
        assert item.description
        assert "\n" not in item.description
        assert len(item.description) <= 120, item.description


def test_faults_are_immutable() -> None:
    for fault in faults.FAULTS:
        with pytest.raises(dataclasses.FrozenInstanceError):
            fault.name = "another"  # type: ignore[misc]


def test_every_service_has_kill_term_and_hang_scenarios() -> None:
    listed = set(names(scenarios.select(["all", "services"])))
    assert {f"{signal}-{service.name}" for signal in ("kill", "term", "hang") for service in SERVICES} <= listed


def test_scenario_workloads_exist() -> None:
    for scenario in scenarios.SCENARIOS:
        assert [workloads.make(name).name for name in scenario.workloads] == list(scenario.workloads)


def test_subset_names_existing_scenarios() -> None:
    assert [scenarios.find(name).name for name in scenarios.SUBSET] == list(scenarios.SUBSET)


def test_unknown_names_are_refused() -> None:
    with pytest.raises(Problem, match="no fault 'x'"):
        faults.find("x")
    with pytest.raises(Problem, match="no scenario 'x'"):
        scenarios.find("x")


def test_healing_continues_after_a_failed_step() -> None:
    calls: list[str] = []

    def fails() -> None:
        raise Failed("n1 does not answer")

    with (
        pytest.raises(Failed, match="healing is incomplete: n1 does not answer"),
        healed_by(fails, lambda: calls.append("second")),
    ):
        calls.append("injected")
    assert calls == ["injected", "second"]


@pytest.mark.parametrize("error", [KeyboardInterrupt(), Failed("not healthy")])
def test_failed_healing_preserves_the_original_exception(error: BaseException) -> None:
    def fails() -> None:
        raise Failed("n1 does not answer")

    with pytest.raises(type(error)) as caught, healed_by(fails):
        raise error
    assert caught.value is error
    assert with_notes(error) == f"{error}; healing: n1 does not answer"


def test_every_node_subset_has_every_fault_type() -> None:
    for service in scenarios.LOADS:
        found = names(scenarios.subsets(service))
        assert len(set(found)) == 7 * 4
        assert {f"kill-{service}-on-1", f"hang-{service}-on-1-3", f"ban-{service}-on-2-3", "power-off-on-1-2-3"} < {
            *found
        }
    assert scenarios.select(["galera-subsets", "power-off-on-2"]) == list(scenarios.subsets("galera"))
    assert scenarios.find("kill-galera-on-1-3").description.startswith(
        "SIGKILL to every process of galera on nodes 1 and 3"
    )


def test_nodes_are_selected_by_position_or_by_count() -> None:
    lab = fake_cluster(FakeRemote(("a", "b", "c")))
    rng = random.Random(1)
    assert NodesAt(3, 1).choose(lab, rng) == ("a", "c")
    assert ALL_NODES.choose(lab, rng) == lab.nodes
    assert len(RandomNodes(2).choose(lab, rng)) == 2
    assert NodesAt(1, 3).unavailable_reason(lab) == ""
    assert NodesAt(2).unavailable_reason(fake_cluster(FakeRemote(("a",)))) == "requires 2 nodes, but the cluster has 1"
