"""No fault of one controller is exempt from the failover time."""

from __future__ import annotations

import re

import pytest

from quorate.lab import workloads
from quorate.lab.chaos import runner, scenarios
from quorate.lab.chaos.scenario import FAILOVER_LIMIT, RELAPSE_TIME, SERVER_WORKLOADS, Scenario, with_limits
from quorate.lab.chaos.sick import SLOW_LIMIT
from quorate.lab.faults import partitions
from quorate.lab.faults.incidents import ScriptedIncident
from quorate.lab.faults.network import Loss, Partition
from quorate.lab.faults.operations import Maintenance, Refresh, Restart, RollingRestart
from quorate.lab.faults.schedule import Schedule
from quorate.lab.faults.selection import ONE_RANDOM_NODE, NodesAt
from quorate.lab.workloads.heartbeats import Heartbeats
from quorate.lab.workloads.rpc import RPC, STOCK_RPC


def hits_one_controller(scenario: Scenario) -> bool:
    """Unlike the catalogue, this names the faults of several nodes, so that a new kind cannot escape by default."""
    fault = scenario.fault
    if isinstance(fault, Loss | Maintenance | Refresh | Restart | RollingRestart | Schedule):
        return False
    if isinstance(fault, Partition):
        return fault.shape not in (partitions.BRIDGE, partitions.TOTAL)
    if isinstance(fault, ScriptedIncident) and fault.is_shared:
        return False
    nodes = fault.crash if isinstance(fault, ScriptedIncident) else getattr(fault, "which", None)
    return nodes in (None, ONE_RANDOM_NODE) or (isinstance(nodes, NodesAt) and len(nodes.positions) == 1)


def shortcomings(scenario: Scenario) -> list[str]:
    limit = SLOW_LIMIT if re.match("slow-(node|database|broker)", scenario.fault.name) else FAILOVER_LIMIT
    names = set(scenario.workloads)
    checkers = [runner.availability(scenario, name) for name in names - {STOCK_RPC}]
    services = {workloads.make(name).service for name in names}
    has_all_clients = {"sql-proxy", RPC} <= names and bool(services & {"keystone", "nova-api"})
    commits = scenario.profiles.get(Heartbeats.name, Heartbeats.profile)
    checks = {
        "a limit": all(checker.max_failover is not None and checker.max_failover <= limit for checker in checkers),
        "a failover before the healing": all(checker.fails_over for checker in checkers),
        "API, SQL and RPC clients": has_all_clients or bool(names & set(SERVER_WORKLOADS)),
        "a cloud's commits": Heartbeats.name in names and commits.rate == Heartbeats.profile.rate,
        "all those commits on a busy host": commits.min_rate == commits.rate or scenario.name.startswith("smoke-"),
        "time for a relapse": not scenario.hold or scenario.hold >= limit + scenario.deadline + RELAPSE_TIME,
    }
    return [f"{scenario.name} lacks {what}" for what, holds in checks.items() if not holds]


@pytest.mark.parametrize("group", [group for group in scenarios.GROUPS if group != "harmless"])
def test_every_fault_of_one_controller_is_judged(group: str) -> None:
    members = scenarios.GROUPS[group].scenarios
    judged = [scenario for scenario in members if hits_one_controller(scenario)]
    assert judged
    assert [text for scenario in judged for text in shortcomings(scenario)] == []


def test_harmless_faults_are_judged_by_an_audit_instead() -> None:
    for scenario in scenarios.select(["harmless"]):
        assert scenario.restriction
        assert scenario.audit


def test_a_relapse_after_twenty_seconds_fits_into_the_hold() -> None:
    assert RELAPSE_TIME > 20


@pytest.mark.parametrize(
    "name", ["power-off", "pull-plug", "pause", "partition-inbound", "kill-pacemakerd", "stop-cache"]
)
def test_the_hold_grows_with_the_users_limits(name: str) -> None:
    scenario = with_limits(scenarios.find(name), max_failover=40, deadline=8)
    assert scenario.max_failover == 40
    assert scenario.deadline == 8
    assert scenario.hold == 40 + 8 + RELAPSE_TIME


def test_limits_do_not_make_a_kill_last() -> None:
    assert with_limits(scenarios.find("kill-galera"), max_failover=40).hold == 0
