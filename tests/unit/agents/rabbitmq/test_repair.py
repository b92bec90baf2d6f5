"""A broker that cannot read its files joins its peers as a new member."""

from __future__ import annotations

import pytest

from quorate.lib.rc import ERR_GENERIC, SUCCESS
from quorate.lib.system.host import Result
from tests.support.fake_host import FakeCluster, FakeProcess
from tests.support.rabbit_node import RabbitNode
from tests.unit.agents.rabbitmq.test_start import PEERS, with_running_peers

LOG = "/var/log/rabbitmq/rabbit@n1.log"
CRASH = """\
[info] <0.1.0> Successfully synced tables from a peer
[error] <0.305.0>     exception exit: {unknown_wal_file_format,<<0,0,0,0>>,0}
[error] <0.305.0>     initial call: ra_log_wal:init/1
"""


def crashing(log: str = CRASH, *, boots: int = 99, outcome: str = "exits") -> RabbitNode:
    """Return n1, whose broker writes *log* in its first *boots* with the old data. It then exits, hangs or serves."""
    node = with_running_peers(FakeCluster(PEERS))
    node.put_database()
    files = node.host.files

    def boot(process: FakeProcess) -> None:
        fails = files.exists(f"{node.data}/schema.DAT") and len(node.host.spawned) <= boots
        node.host.sockets.pop(("127.0.0.1", 5672), None)
        if fails:
            files.content[LOG] = files.content.get(LOG, b"") + log.encode()
        if fails and outcome == "exits":
            node.host.kill(process.pid, 9)
        elif not fails or outcome == "serves":
            node.come_up(process)
            node.put_database()

    node.host.on_spawn = boot
    return node


def copies(node: RabbitNode) -> int:
    return sum(".set-aside-" in path and text == b"messages" for path, text in node.host.files.content.items())


@pytest.mark.parametrize("outcome", ["exits", "hangs", "serves"])
def test_damaged_data_is_moved_aside(outcome: str) -> None:
    node = crashing(outcome=outcome)
    assert node.act("start") == (SUCCESS, "")
    assert (copies(node), len(node.host.spawned), len(node.calls_to("grow"))) == (1, 3, 1)


def test_a_single_crash_moves_nothing() -> None:
    node = crashing(boots=1)
    assert (node.act("start"), copies(node)) == ((SUCCESS, ""), 0)


def test_a_problem_of_the_host_moves_nothing() -> None:
    node = crashing(CRASH + "[error] <0.305.0> {error,eacces}\n")
    assert (node.act("start")[0], copies(node)) == (ERR_GENERIC, 0)


def test_no_repair_without_a_running_majority() -> None:
    node = crashing()
    node.running = ["rabbit@n2"]
    assert (node.act("start")[0], copies(node)) == (ERR_GENERIC, 0)


def test_no_repair_without_room_for_the_new_copy() -> None:
    node = crashing()
    node.host.commands["du"] = Result(0, f"{1 << 60}\t.", "")
    assert (node.act("start")[0], copies(node)) == (ERR_GENERIC, 0)


@pytest.mark.parametrize(("outcome", "expected"), [("exits", ERR_GENERIC), ("serves", SUCCESS)])
def test_the_limit_does_not_stop_a_working_broker(outcome: str, expected: int) -> None:
    node = crashing(outcome=outcome)
    assert (node.act("start", repair_limit="0")[0], copies(node)) == (expected, 0)


def test_corrupt_feature_flags_are_moved_aside_with_the_data() -> None:
    node = crashing(boots=0)
    node.host.files.put(f"{node.data}-feature_flags", "\0" * 148)
    assert (node.act("start"), copies(node)) == ((SUCCESS, ""), 1)
    assert not node.host.files.exists(f"{node.data}-feature_flags")
