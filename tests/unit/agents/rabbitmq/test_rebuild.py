"""Only the operator gives up a broker's data. The agent names the command, and moves nothing itself."""

from __future__ import annotations

from unittest.mock import MagicMock

import pytest

from quorate.agents.rabbitmq.removal import forget_absent
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_GENERIC, SUCCESS, OcfError
from tests.support.fake_host import FakeCluster
from tests.support.rabbit_crashes import COMMAND, LOG, crashing
from tests.support.rabbit_node import RabbitNode, publish_states
from tests.support.rabbit_starts import (
    MEMBERSHIP_ATTRIBUTE,
    PEERS,
    given_up_state,
    is_removed,
    stopped_node,
    with_running_peers,
)


def changed_data(node: RabbitNode) -> bool:
    moved = any(".set-aside-" in path for path in node.host.files.content)
    return moved or is_removed(node, "n1") or bool(node.calls_to("shrink") or node.calls_to("forget_cluster_node"))


@pytest.mark.parametrize("outcome", ["exits", "hangs"])
def test_crash_names_its_cause_and_the_command(outcome: str) -> None:
    node = crashing(outcome)
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert changed_data(node) is False
    assert "unknown_wal_file_format" in reason
    assert reason[:128].endswith(COMMAND)


def test_log_text_does_not_affect_a_broker_that_serves() -> None:
    node = crashing("serves")
    assert node.act("start") == (SUCCESS, "")
    assert changed_data(node) is False
    assert len(node.host.spawned) == 1


def test_broker_that_serves_without_its_quorum_queues_is_stopped() -> None:
    node = crashing("serves")
    node.raft_system_down = True
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert reason.endswith(COMMAND)
    assert changed_data(node) is False


def test_crash_report_that_reaches_the_log_late_is_not_missed(monkeypatch: pytest.MonkeyPatch) -> None:
    node = crashing("serves")
    node.down_vhosts = ["/"]
    clock = node.host.clock
    tail = node.host.files.tail
    flushed_at: list[float] = []

    def buffered(path: str, lines: int, since: int = 0, **options: bool) -> list[str]:
        log = tail(path, lines, since, **options)
        if path != LOG or not log:
            return log
        flushed_at.append(clock.monotonic() + 2)
        return log if clock.monotonic() >= flushed_at[0] else log[:1]

    monkeypatch.setattr(node.host.files, "tail", buffered)
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert reason.startswith("Virtual host down")


def test_no_member_is_deleted_that_could_not_be_added_again() -> None:
    node = crashing("serves")
    assert node.act("start") == (SUCCESS, "")
    node.raft_system_down = True
    online = node.members[1:]
    node.queues = [{"name": "q", "type": "quorum", "members": node.members, "online": online, "leader": online[0]}]
    rc, reason = node.act("monitor", depth=20)
    assert rc == DEGRADED
    assert COMMAND in reason
    assert node.calls_to("delete_member") == []


@pytest.mark.parametrize(
    ("suffix", "content"),
    [("/schema.DAT", "\0" * 148), ("-feature_flags", "\0" * 148), ("/msg_stores/vhosts/A/.config", "%% This file")],
)
def test_invalid_file_is_not_booted(suffix: str, content: str) -> None:
    node = crashing("serves")
    node.host.files.put(node.data + suffix, content)
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert reason.endswith(COMMAND)
    assert changed_data(node) is False
    assert node.host.spawned == []


def after_first_run(directory: str = "") -> RabbitNode:
    """Return the stopped member n1, whose database has served."""
    node = with_running_peers(FakeCluster(PEERS))
    node.peer_members = node.members
    node.env["MNESIA_DIR"] = directory
    node.data = directory or node.data
    node.put_database()
    assert node.act("start") == node.act("stop", timeout=120) == (SUCCESS, "")
    del node.host.sockets["127.0.0.1", 5672]
    node.put_database()
    return node


@pytest.mark.parametrize(
    ("row", "joins"),
    [
        ({"state": "down", "members": ""}, False),
        ({"state": "down", "members": ["rabbit@n1"]}, False),
        ({"state": "running", "members": ""}, True),
        ({"state": "down", "members": ["rabbit@n1", "rabbit@n2", "rabbit@n3"]}, True),
    ],
)
def test_unmounted_volume_does_not_give_up_its_queues(row: dict[str, object], joins: bool) -> None:
    node = after_first_run()
    node.queues = [{"name": "orders", **row}]
    node.host.files.rename(node.data, "/unmounted")
    rc, reason = node.act("start")
    assert (rc == SUCCESS) == joins
    assert bool(node.calls_to("forget_cluster_node")) == joins
    assert joins or (reason.endswith(COMMAND) and not changed_data(node))


def test_mistyped_directory_finds_the_last_database() -> None:
    node = after_first_run("/srv/mq/db")
    node.env["MNESIA_DIR"] = "/srv/qm/db"
    rc, reason = node.act("start")
    assert rc == ERR_ARGS
    assert "/srv/mq/db" in reason
    assert changed_data(node) is False


def test_mistyped_name_does_not_boot_the_database() -> None:
    node = after_first_run("/srv/db")
    node.env["NODENAME"] = "rabit"
    assert node.act("start")[0] == ERR_ARGS
    assert changed_data(node) is False
    assert len(node.host.spawned) == 1


def test_peers_do_not_wait_for_a_node_that_was_rebuilt_during_an_outage() -> None:
    cluster = FakeCluster(PEERS)
    node = stopped_node(cluster, "rabbit@n1,rabbit@n2,rabbit@n3")
    cluster.write("n3", MEMBERSHIP_ATTRIBUTE, "rabbit@n3/n3:1")
    publish_states(cluster, n2=given_up_state(1), n3="fresh")
    assert node.act("start") == (SUCCESS, "")
    assert node.calls_to("forget_cluster_node") == [["--offline", "rabbit@n3"]]


def test_exit_reason_does_not_advise_removing_a_peer_that_may_have_returned_since() -> None:
    broker = MagicMock()  # Its lists of members contain nothing.
    with pytest.raises(OcfError, match="n3 is unknown: bring it back") as caught:
        forget_absent(broker, ("n3",))
    assert "forget_cluster_node" not in caught.value.reason
