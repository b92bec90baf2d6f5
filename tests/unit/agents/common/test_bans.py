"""When a member that the majority has cut off may start again. Galera stands for all clustered agents."""

from __future__ import annotations

import pytest

from quorate.agents.common.bans import BANNED
from quorate.agents.galera.agent import Galera
from quorate.lib.ocf import sentinel_client
from quorate.lib.ocf.declare import RUN_DIR
from quorate.lib.rc import ERR_GENERIC, NOT_RUNNING, SUCCESS
from quorate.lib.system.disk import DiskProblem
from quorate.lib.system.host import Result
from tests.support.fake_host import FakeCluster
from tests.support.galera_node import GaleraNode, U


@pytest.fixture
def node() -> GaleraNode:
    """A stopped member whose two peers serve."""
    cluster = FakeCluster(("n1", "n2", "n3"))
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    node.host.files.directories.add(RUN_DIR)
    for name, address in (("n2", "10.0.0.2"), ("n3", "10.0.0.3")):
        cluster.write(name, "quorate-galera", f"run:{U}")
        node.host.serve((address, 4567))
    return node


@pytest.fixture
def replies(monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """What the sentinel answers to each request. It adds those that it gets."""
    by_request: dict[str, str] = {}
    monkeypatch.setattr(sentinel_client, "ask", lambda _host, request, _run_dir: by_request.setdefault(request, ""))
    return by_request


@pytest.mark.parametrize(("reply", "length"), [("banned 42", "another 42 s"), ("banned 0", "until its node answers")])
def test_start_waits_for_the_end_of_the_ban(node: GaleraNode, replies: dict[str, str], reply: str, length: str) -> None:
    replies["ban galera"] = reply
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert reason.startswith(BANNED)
    assert length in reason
    assert not node.host.spawned
    replies["ban galera"] = "returning"
    assert node.act("start") == (SUCCESS, "")


def test_starts_during_a_ban_do_not_add_up_to_the_migration_threshold(
    node: GaleraNode, replies: dict[str, str]
) -> None:
    node.host.commands["cibadmin"] = node.host.commands["attrd_updater"] = Result(0, "", "")
    replies["ban galera"] = "banned 8"
    assert node.act("start")[0] == ERR_GENERIC
    assert ["attrd_updater", "-n", "fail-count-galera#start_0", "-U", "0"] in node.host.ran


def test_only_the_probe_of_a_cleanup_asks_for_a_pardon(node: GaleraNode, replies: dict[str, str]) -> None:
    assert node.act("monitor")[0] == NOT_RUNNING
    assert "pardon galera" not in replies
    assert node.act("monitor", probe=True)[0] == NOT_RUNNING
    assert "pardon galera" in replies


def test_member_stays_out_while_its_disk_is_slow(
    node: GaleraNode, replies: dict[str, str], disk_problems: list[DiskProblem]
) -> None:
    replies["ban galera"] = "returning"
    disk_problems.append(DiskProblem("late"))
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert reason.startswith("The disk of /var/lib/mysql does not finish")
    disk_problems.clear()
    assert node.act("start") == (SUCCESS, "")


@pytest.mark.parametrize(("reply", "expected"), [("returning", ERR_GENERIC), ("ok", SUCCESS), ("", SUCCESS)])
def test_remaining_cause_matters_only_after_a_ban(
    node: GaleraNode, replies: dict[str, str], monkeypatch: pytest.MonkeyPatch, reply: str, expected: int
) -> None:
    monkeypatch.setattr(Galera, "remaining_cause", lambda agent: "The disk is full")
    replies["ban galera"] = reply
    assert node.act("start")[0] == expected


def test_banned_member_starts_if_the_others_are_no_majority(node: GaleraNode, replies: dict[str, str]) -> None:
    replies["ban galera"] = "banned 42"
    node.host.cluster.write("n3", "quorate-galera", None)
    assert node.act("start") == (SUCCESS, "")
