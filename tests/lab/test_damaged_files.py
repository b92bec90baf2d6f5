"""A node whose state files are damaged rejoins with all the data, by itself or by the command that it names."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from quorate.lab.docker.lab import Lab
from quorate.lab.faults.incidents import DAMAGED_FILES, ScriptedIncident
from tests.support.lab import queues
from tests.support.lab.damage import assert_rejoins, remove_copies

pytestmark = pytest.mark.stage("matrices")


@pytest.fixture(autouse=True)
def _no_copies_afterwards(lab: Lab) -> Iterator[None]:
    yield
    remove_copies(lab, "n3")


def faults(name: str) -> list[object]:
    return [pytest.param(each, id=each.name) for each in DAMAGED_FILES if each.service == name]


@pytest.mark.parametrize("fault", faults("galera"))
def test_galera(lab: Lab, fault: ScriptedIncident) -> None:
    def checksum(node: str) -> str:
        return lab.exec(node, ["mariadb", "-Ne", "SET wsrep_sync_wait=15; CHECKSUM TABLE keystone.user"]).out

    before = checksum("n1")
    assert_rejoins(lab, fault)
    assert checksum("n3") == before


@pytest.mark.parametrize("fault", faults("rabbitmq"))
def test_rabbitmq(lab: Lab, fault: ScriptedIncident) -> None:
    kinds = {"damaged-quorum": "quorum", "damaged-replicated": queues.REPLICATED_TYPE}
    try:
        for name, kind in kinds.items():
            queues.fill(lab, "n3", name, 20, kind)
        # Write the Raft log to segment files.
        lab.exec("n3", ["rabbitmqctl", "eval", "ra_log_wal:force_roll_over(ra_log_wal)."])
        queues.publish(lab, "n3", "damaged-quorum", 20)
        assert_rejoins(lab, fault)
        assert [queues.message_count(lab, "n3", name) for name in kinds] == [40, 20]
        assert len(queues.members(lab, "n1", "damaged-quorum")) == len(lab.nodes)
    finally:
        for name in kinds:
            queues.channel(lab, "n1").queue_delete(name)
