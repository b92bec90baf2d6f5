"""RabbitMQ 4.2 or later, whose metadata store is Khepri, keeps every confirmed message through the lab's faults."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.lab import layout, paths
from quorate.lab.chaos import runner, scenarios
from quorate.lab.chaos.scenario import adapt_to_topology
from quorate.lab.docker import bringup, engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lib.version import version_tuple
from tests.support.lab import sentinels
from tests.support.lab.outcomes import assert_valid

pytestmark = [pytest.mark.stage("khepri"), pytest.mark.timeout(1800)]

NAME = "khepri"
SUBNET = "172.30.101.0/24"
TOPOLOGY = paths.LAB / "topologies" / "khepri.yaml"
FAULTS = (
    "kill-rabbitmq",
    "kill-rabbitmq-on-all",
    "partition-isolate",
    "partition-isolate-tcp-25672",
    "power-off-on-all",
    "power-loss-on-all",
)


@pytest.fixture(scope="module")
def brokers() -> Iterator[Lab]:
    opened = open_lab(NAME, engine.connect(), TOPOLOGY, SUBNET)
    try:
        bringup.up(opened, 13, layout.topology_text(TOPOLOGY, SUBNET))
        yield opened
    finally:
        bringup.down(NAME, opened.client)


def test_the_brokers_use_khepri(brokers: Lab) -> None:
    assert version_tuple(brokers.exec("n1", ["rabbitmqctl", "version"]).out.strip()) >= (4, 2)
    flags = brokers.exec("n1", ["rabbitmqctl", "-q", "list_feature_flags", "--formatter", "json"]).out
    assert {"name": "khepri_db", "state": "enabled"} in json.loads(flags)


@pytest.mark.parametrize("name", FAULTS)
def test_no_confirmed_message_is_lost(brokers: Lab, tmp_path: Path, name: str) -> None:
    (scenario,) = (adapt_to_topology(each, brokers.topology) for each in scenarios.SCENARIOS if each.name == name)
    assert "queue-quorum" in scenario.workloads
    sentinels.await_recovery(brokers, 400)
    brokers.cleanup()
    outcome = runner.run(scenario, brokers, tmp_path / "run", seed=1)
    print(*(f"{each.checker}: {each.message}" for each in outcome.verdicts), sep="\n")
    assert_valid(outcome)
