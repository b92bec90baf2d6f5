"""API, SQL and RPC clients work again while a node is off and cannot be fenced. This uses the running lab."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.lab.chaos import runner, scenarios
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.docker import engine
from quorate.lab.docker.lab import open_lab
from quorate.lab.report.metrics import workload_stats
from quorate.lab.workloads.rpc import STOCK_RPC, Rpc
from tests.support.lab.environment import NAME
from tests.support.lab.outcomes import assert_valid


def test_each_rpc_host_prefers_another_broker() -> None:
    lab = open_lab(NAME, engine.connect())
    with Rpc().hosts(lab) as hosts:
        for node in lab.nodes:
            peers = lab.exec(node, ["ss", "-Htn", "state", "established", "sport = :5672 or sport = :5671"]).out
            assert sum(f" {host.address}:" in peers for host in hosts) == 1


@pytest.mark.timeout(900)
@pytest.mark.parametrize("scenario", scenarios.PLUGS, ids=lambda scenario: scenario.name)
def test_clients_fail_over(scenario: Scenario, tmp_path: Path) -> None:
    outcome = runner.run(scenario, open_lab(NAME, engine.connect()), tmp_path)
    stock = workload_stats(outcome.history, STOCK_RPC, outcome.verdicts)
    print(f"The failover time of stock RPC clients is {stock.failover_time:.0f} s")
    assert_valid(outcome)
