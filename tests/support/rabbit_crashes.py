"""A fake RabbitMQ node whose broker crashes at every boot."""

from __future__ import annotations

from tests.support.fake_host import FakeCluster, FakeProcess
from tests.support.rabbit_node import RabbitNode
from tests.support.rabbit_starts import (
    PEERS,
    with_running_peers,
)

COMMAND = "quorate-recover rabbitmq --rebuild n1"
LOG = "/var/log/rabbitmq/rabbit@n1.log"
CRASH = """\
[info] <0.1.0> Successfully synced tables from a peer
[error] <0.305.0>   crasher:
[error] <0.305.0>     exception exit: {unknown_wal_file_format,<<0,0,0,0>>,0}
[error] <0.305.0>     initial call: ra_log_wal:init/1
"""


def crashing(outcome: str) -> RabbitNode:
    """Return the member n1, whose broker logs a crash at every boot. It then exits, hangs or serves."""
    node = with_running_peers(FakeCluster(PEERS))
    node.peer_members = node.members
    node.put_database()
    files = node.host.files

    def boot(process: FakeProcess) -> None:
        files.content[LOG] = files.content.get(LOG, b"") + CRASH.encode()
        if outcome == "exits":
            node.host.kill(process.pid, 9)
        elif outcome == "serves":
            node.come_up(process)
            node.put_database()

    node.host.on_spawn = boot
    return node
