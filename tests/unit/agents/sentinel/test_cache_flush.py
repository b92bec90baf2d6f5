"""A peer's cache that has missed invalidations is emptied, even if the peer is unreachable when its block ends."""

from __future__ import annotations

import errno
import os
import threading
from queue import Queue
from unittest.mock import Mock

import pytest

from quorate.agents.sentinel.act.bans import Blocker, Blocks
from quorate.agents.sentinel.background import Tasks
from quorate.lib.system.host import Result
from tests.support.calling import RecordingLog
from tests.support.inline_tasks import InlineTasks

PEER = "192.0.2.3"
BLOCKED = Blocks(caches=frozenset({(PEER, 11211)}))


class Node:
    """A node whose block of the peer's cache has ended while connections failed with the errno *code*."""

    def __init__(self, code: int) -> None:
        self.connect = Mock(side_effect=OSError(code, os.strerror(code)))
        self.log = RecordingLog()
        self.tasks = Mock(wraps=InlineTasks(self.log))
        cluster = Mock(run=Mock(return_value=Result(0, "", "")))
        self.blocker = Blocker(Mock(connect=self.connect), cluster, self.log, self.tasks)
        self.blocker.update(BLOCKED)
        self.blocker.update(Blocks())

    def flushes(self, answer: bytes = b"OK\r\n", peers: tuple[str, ...] = (PEER,)) -> bool:
        """Let the cache give this *answer*, and return whether the sentinel's next round sends it a flush."""
        connection = Mock(recv=Mock(return_value=answer))
        self.connect.side_effect = [connection]
        self.blocker.retry_flushes(peers)
        return any(call.args == (b"flush_all\r\n",) for call in connection.sendall.call_args_list)


@pytest.mark.parametrize("code", [errno.ETIMEDOUT, errno.EHOSTUNREACH])
def test_a_flush_is_repeated_until_the_cache_confirms_it(code: int) -> None:
    node = Node(code)
    assert node.flushes(b"ERROR Too many open connections\r\n")
    assert node.flushes()
    assert not node.flushes()
    assert len(node.log.lines) == 1


def test_a_stopped_cache_needs_no_flush() -> None:
    assert not Node(errno.ECONNREFUSED).flushes()


def test_a_node_that_has_left_the_cluster_gets_no_flush() -> None:
    assert not Node(errno.ETIMEDOUT).flushes(peers=())


def test_the_loop_does_not_wait_for_a_flush() -> None:
    node = Node(errno.ETIMEDOUT)
    node.tasks.start = Tasks(node.log).start
    has_returned = threading.Event()
    waits: Queue[bool] = Queue()

    def hang(*_: object) -> None:
        waits.put(has_returned.wait(10))
        raise TimeoutError

    node.connect.side_effect = hang
    node.blocker.retry_flushes([PEER])
    has_returned.set()
    assert waits.get(timeout=10)
