"""What the deep monitor makes of the answers that RabbitMQ's tools give."""

from __future__ import annotations

import json

import pytest

from quorate.agents.rabbitmq.cluster_status import (
    CRITICAL,
    IS_DOWN,
    LEADERLESS,
    SHORT,
    UNMIRRORED,
    UNSYNCHRONISED,
    away,
    doubtful,
    expiring,
    judge,
    maintained,
    members_say,
    serving,
    summary,
)

THREE = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]


def quorum(members: list[str], online: list[str], leader: str, state: str = "running") -> dict[str, object]:
    return {"type": "quorum", "members": members, "online": online, "leader": leader, "state": state, "slave_pids": ""}


def classic(mirrors: object, synchronised: object, policy: str = "p", state: str = "running") -> dict[str, object]:
    # As RabbitMQ 3.10 prints it: what does not apply to a queue is an empty string.
    mirrored = {"slave_pids": mirrors, "synchronised_slave_pids": synchronised}
    return {"type": "classic", "members": "", "online": "", "leader": "", "policy": policy, "state": state, **mirrored}


@pytest.mark.parametrize(
    ("row", "expected"),
    [
        (quorum(THREE, THREE, THREE[0]), ""),
        (quorum(THREE, THREE, ""), LEADERLESS),
        (quorum(THREE, THREE[:2], THREE[2]), LEADERLESS),
        (quorum(THREE, THREE, THREE[0], "minority"), IS_DOWN),
        (quorum(THREE, THREE[:2], THREE[1]), CRITICAL),
        # A queue with one member is lost with that member's disk, and one with two stops with either.
        (quorum(THREE[:1], THREE[:1], THREE[0]), SHORT),
        (quorum(THREE[:2], THREE[:2], THREE[0]), SHORT),
        (classic(["a", "b"], ["b", "a"]), ""),
        (classic(["a", "b"], ["b"]), UNSYNCHRONISED),
        (classic(["a"], ""), UNSYNCHRONISED),
        (classic([], []), UNMIRRORED),
        (classic("", "", ""), ""),
        (classic("", "", "", "down"), IS_DOWN),
        ({"type": "classic", "state": "running"}, ""),
        ({"type": "stream", "members": THREE, "online": THREE, "leader": THREE[0], "state": "running"}, ""),
    ],
)
def test_a_queue_is_judged(row: dict[str, object], expected: str) -> None:
    assert judge(row, 3, THREE) == expected


def test_five_nodes_of_which_three_hold_a_queue_are_no_fault() -> None:
    five = [*THREE, "rabbit@n4", "rabbit@n5"]
    assert judge(quorum(THREE, THREE, THREE[0]), 5, five) == ""
    assert judge(quorum(five, five[:3], five[0]), 5, five) == CRITICAL
    assert judge(quorum(five, five[:4], five[0]), 5, five) == ""


def test_one_node_has_no_mirrors_and_one_member() -> None:
    assert judge(quorum(THREE[:1], THREE[:1], THREE[0]), 1, THREE[:1]) == ""
    assert judge(classic([], []), 1, THREE[:1]) == ""
    assert judge(classic([], []), 3, THREE[:1]) == ""


def test_only_queues_that_may_be_dead_are_looked_at_closely() -> None:
    assert not doubtful(quorum(THREE, THREE[:2], THREE[0]), 3)
    assert doubtful(quorum(THREE[:1], THREE[:1], THREE[0]), 3)
    assert doubtful(quorum(THREE, THREE, ""), 3)
    assert doubtful(quorum(THREE, THREE, THREE[0], "down"), 3)
    assert not doubtful(classic([], []), 3)


def member(node: str, state: str, index: object = "") -> dict[str, object]:
    return {"Node Name": node, "Raft State": state, "Log Index": index, "Commit Index": index}


DEAD = "queue q is dead: its members"


@pytest.mark.parametrize(
    ("rows", "expected"),
    [
        ([member("a", "leader", 5), member("b", "noproc"), member("c", "follower", 0)], []),
        ([], []),
        ([member("a", "follower", 0)], [f"{DEAD} a have never held anything (index 0)"]),
        (
            [member("a", "follower", 0), member("b", "noproc")],
            [f"{DEAD} a, b have never held anything (index 0)"],
        ),
        ([member("a", "follower", 9), member("b", "noproc")], ["queue q has no leader: a follower, b noproc"]),
        ([member("a", "noproc"), member("b", "noproc")], ["queue q has no leader: a noproc, b noproc"]),
        ([{"Node Name": "a", "Raft State": "follower", "Last Log Index": 4}], ["queue q has no leader: a follower"]),
    ],
)
def test_a_queue_that_looks_alive_and_is_dead_is_known(rows: list[dict[str, object]], expected: list[str]) -> None:
    assert members_say("q", rows) == expected


def test_many_queues_make_one_phrase_for_each_kind_the_worst_first() -> None:
    found = [(UNSYNCHRONISED, "a"), (LEADERLESS, "b"), (UNSYNCHRONISED, "c"), (UNSYNCHRONISED, "d")]
    assert summary(found) == [
        "queues without a leader: b",
        "queues with a mirror that is not synchronised: a and 2 more",
    ]
    assert summary([]) == []


def test_what_a_status_says() -> None:
    status = {
        "partitions": {"rabbit@n1": ["rabbit@n2"]},
        "alarms": ["disk"],
        "disk_nodes": ["rabbit@n1", "rabbit@n2"],
        "running_nodes": ["rabbit@n1"],
        "maintenance_status": {"rabbit@n1": "not under maintenance", "rabbit@n2": "under maintenance"},
    }
    assert serving(status) == ["partitions: {'rabbit@n1': ['rabbit@n2']}", "alarms: ['disk']"]
    assert away(status, THREE) == ["members not running: rabbit@n2", "not members of the cluster: rabbit@n3"]
    assert maintained(status) == ["rabbit@n2 is in maintenance mode"]
    whole = {"partitions": {}, "alarms": [], "disk_nodes": THREE, "running_nodes": THREE}
    assert (serving(whole), away(whole, THREE), maintained(whole)) == ([], [], [])


def test_certificates_about_to_expire() -> None:
    listener = {
        "certfile": "/etc/c.pem",
        "certfile_expires_on": ["2026-12-03 18:34:02"],
        "cacertfile": "/etc/ca.pem",
        "cacertfile_expires_on": [],
        "port": 5671,
    }
    said = json.dumps({"expired": [listener, {**listener, "port": 15671}], "result": "error"})
    assert expiring(said) == ["the certificate /etc/c.pem expires on 2026-12-03 18:34:02"]
    assert expiring('{"result":"ok"}') == expiring("Error: unable to connect") == []
