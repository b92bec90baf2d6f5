"""Interpreting the output of RabbitMQ's CLI tools."""

from __future__ import annotations

import pytest

from quorate.agents.rabbitmq.server.cluster_status import (
    DOWN,
    LEADERLESS,
    MISSING_MIRRORS,
    QUORUM_CRITICAL,
    TOO_FEW_MEMBERS,
    UNSYNCHRONISED,
    maintenance_problems,
    missing_members,
    needs_raft_check,
    queue_problem,
    raft_problems,
    service_problems,
    summarise,
)

BROKERS = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]


def quorum(members: list[str], online: list[str], leader: str, state: str = "running") -> dict[str, object]:
    return {"type": "quorum", "members": members, "online": online, "leader": leader, "state": state, "slave_pids": ""}


def classic(mirrors: object, synchronised: object, policy: str = "p", state: str = "running") -> dict[str, object]:
    # RabbitMQ 3.10 prints an empty string for columns that do not apply.
    mirrored = {"slave_pids": mirrors, "synchronised_slave_pids": synchronised}
    return {"type": "classic", "members": "", "online": "", "leader": "", "policy": policy, "state": state, **mirrored}


@pytest.mark.parametrize(
    ("row", "expected"),
    [
        (quorum(BROKERS, BROKERS, BROKERS[0]), ""),
        (quorum(BROKERS, BROKERS, ""), LEADERLESS),
        (quorum(BROKERS, BROKERS[:2], BROKERS[2]), LEADERLESS),
        (quorum(BROKERS, BROKERS, BROKERS[0], "minority"), DOWN),
        (quorum(BROKERS, BROKERS[:2], BROKERS[1]), QUORUM_CRITICAL),
        # One member does not survive a disk failure, and two lose quorum if either stops.
        (quorum(BROKERS[:1], BROKERS[:1], BROKERS[0]), TOO_FEW_MEMBERS),
        (quorum(BROKERS[:2], BROKERS[:2], BROKERS[0]), TOO_FEW_MEMBERS),
        (classic(["a", "b"], ["b", "a"]), ""),
        (classic(["a", "b"], ["b"]), UNSYNCHRONISED),
        (classic(["a"], ""), UNSYNCHRONISED),
        (classic([], []), MISSING_MIRRORS),
        (classic("", "", ""), ""),
        (classic("", "", "", "down"), DOWN),
        ({"type": "classic", "state": "running"}, ""),
        ({"type": "stream", "members": BROKERS, "online": BROKERS, "leader": BROKERS[0], "state": "running"}, ""),
    ],
)
def test_queue_classification(row: dict[str, object], expected: str) -> None:
    assert queue_problem(row, 3, BROKERS) == expected


def test_three_members_suffice_in_a_cluster_of_five() -> None:
    five = [*BROKERS, "rabbit@n4", "rabbit@n5"]
    assert queue_problem(quorum(BROKERS, BROKERS, BROKERS[0]), 5, five) == ""
    assert queue_problem(quorum(five, five[:3], five[0]), 5, five) == QUORUM_CRITICAL
    assert queue_problem(quorum(five, five[:4], five[0]), 5, five) == ""


def test_one_node_has_no_mirrors_and_one_member() -> None:
    assert queue_problem(quorum(BROKERS[:1], BROKERS[:1], BROKERS[0]), 1, BROKERS[:1]) == ""
    assert queue_problem(classic([], []), 1, BROKERS[:1]) == ""
    assert queue_problem(classic([], []), 3, BROKERS[:1]) == ""


def test_only_suspect_quorum_queues_need_a_raft_check() -> None:
    assert not needs_raft_check(quorum(BROKERS, BROKERS[:2], BROKERS[0]), 3)
    assert needs_raft_check(quorum(BROKERS[:1], BROKERS[:1], BROKERS[0]), 3)
    assert needs_raft_check(quorum(BROKERS, BROKERS, ""), 3)
    assert needs_raft_check(quorum(BROKERS, BROKERS, BROKERS[0], "down"), 3)
    assert not needs_raft_check(classic([], []), 3)


def member(node: str, state: str, index: object = "") -> dict[str, object]:
    return {"Node Name": node, "Raft State": state, "Log Index": index, "Commit Index": index}


UNAVAILABLE = "queue q is unavailable: no leader and empty Raft logs on"


@pytest.mark.parametrize(
    ("rows", "expected"),
    [
        ([member("a", "leader", 5), member("b", "noproc"), member("c", "follower", 0)], []),
        ([], []),
        ([member("a", "follower", 0)], [f"{UNAVAILABLE} a"]),
        (
            [member("a", "follower", 0), member("b", "noproc")],
            [f"{UNAVAILABLE} a, b"],
        ),
        ([member("a", "follower", 9), member("b", "noproc")], ["queue q has no leader: a follower, b noproc"]),
        ([member("a", "noproc"), member("b", "noproc")], ["queue q has no leader: a noproc, b noproc"]),
        ([{"Node Name": "a", "Raft State": "follower", "Last Log Index": 4}], ["queue q has no leader: a follower"]),
    ],
)
def test_raft_problems(rows: list[dict[str, object]], expected: list[str]) -> None:
    assert raft_problems("q", rows) == expected


def test_summary_groups_queues_by_problem_in_order_of_severity() -> None:
    problems = [(UNSYNCHRONISED, "a"), (LEADERLESS, "b"), (UNSYNCHRONISED, "c"), (UNSYNCHRONISED, "d")]
    assert summarise(problems) == [
        "queues without a leader: b",
        "queues with unsynchronised mirrors: a and 2 more",
    ]
    assert summarise([]) == []


def test_cluster_status_problems() -> None:
    status = {
        "partitions": {"rabbit@n1": ["rabbit@n2"]},
        "alarms": ["disk"],
        "disk_nodes": ["rabbit@n1", "rabbit@n2"],
        "running_nodes": ["rabbit@n1"],
        "maintenance_status": {"rabbit@n1": "not under maintenance", "rabbit@n2": "under maintenance"},
    }
    assert service_problems(status) == ["partitions: {'rabbit@n1': ['rabbit@n2']}", "alarms: ['disk']"]
    assert missing_members(status, BROKERS) == [
        "members not running: rabbit@n2",
        "not members of the cluster: rabbit@n3",
    ]
    assert maintenance_problems(status) == ["rabbit@n2 is in RabbitMQ maintenance mode"]
    healthy = {"partitions": {}, "alarms": [], "disk_nodes": BROKERS, "running_nodes": BROKERS}
    assert service_problems(healthy) == []
    assert missing_members(healthy, BROKERS) == []
    assert maintenance_problems(healthy) == []
