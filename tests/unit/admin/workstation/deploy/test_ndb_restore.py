"""The order of NDB's restore on simulated machines. tests/lab/test_backup.py has the real database."""

from __future__ import annotations

import base64
import hashlib
import json
from collections.abc import Sequence
from pathlib import Path

import pytest

from quorate.agents.ndb.config import DATA_DIR
from quorate.lib.system.host import Result
from tests.support.deploy.workstation import Snapshot, Workstation, described

TOPOLOGY = described(
    services="{ndb-mgmd: {}, ndb-data: {}, ndb-sql: {}, sentinel: {}}",
    frontend="{kind: local}",
    config="{ndb-commits: replicated}",
)
RESTORE = "restore backup.tar --yes --allow-outage"
PART = b"rows"


class DataNodes:
    """Answers the commands that handle NDB's data. The action *failing*, such as ``load n1``, fails once."""

    def __init__(self, workstation: Workstation) -> None:
        self.machines = workstation.machines
        self.machines.intercept = self.answer
        self.failing = ""
        self.leftovers: dict[str, int] = {}
        self.actions: list[str] = []

    def answer(self, node: str, words: Sequence[str]) -> Result | None:
        _, stdin = self.machines.commands[-1]
        if words[0] == "ndb_restore":
            return self.restore(node, words[1])
        if words[0] == "transfer":
            output = {
                "size": str(len(PART)),
                "reclaimable": str(self.leftovers.get(words[2], 0)),
                "read": base64.b64encode(PART).decode(),
                "digest": hashlib.sha256(PART).hexdigest(),
                "file-system": json.dumps({"device": 1, "block_size": 4096, "blocks": 10**6, "free_blocks": 10**6}),
            }.get(words[1], "")
        elif "ndbinfo.nodes" in stdin:
            output = json.dumps(dict.fromkeys((11, 12, 13), "STARTED"))
        elif words[0] in ("ndb_backup", "crm_attribute") or "ndbinfo.memoryusage" in stdin:
            output = "1000"
        else:
            return None
        return Result(0, output, "")

    def restore(self, node: str, action: str) -> Result:
        if self.failing == f"{action} {node}":
            self.failing = ""
            return Result(1, "", "Input/output error")
        if action in ("set-aside", "load"):
            for name in self.machines.members:
                assert "ndb-sql" not in self.machines[name].processes
                assert ("ndb-data" in self.machines[name].processes) == (action == "load")
        if node == "n1":
            self.actions.append(action)
        return Result(0, "", "")


@pytest.fixture(scope="module")
def ndb(unused: Snapshot, tmp_path_factory: pytest.TempPathFactory) -> Snapshot:
    workstation = Workstation(tmp_path_factory.mktemp("ndb"), unused)
    workstation.run("deploy --yes", TOPOLOGY)
    return workstation.snapshot()


@pytest.fixture
def workstation(ndb: Snapshot, tmp_path: Path) -> Workstation:
    return Workstation(tmp_path, ndb)


@pytest.fixture
def data_nodes(workstation: Workstation) -> DataNodes:
    simulated = DataNodes(workstation)
    workstation.run("backup backup.tar", TOPOLOGY)
    return simulated


def test_the_clients_of_an_sql_node_are_moved_before_it_stops(workstation: Workstation) -> None:
    machines = workstation.machines
    drained_at_stop = []

    def statistics(node: str, words: Sequence[str]) -> Result | None:
        if "ndb-sql" not in machines["n1"].processes:
            drained_at_stop.append({*machines["n2"].drained})
        is_asked = list(words) == ["haproxy", "statistics"]
        return Result(0, "# pxname,svname,status,scur\nndb-sql,n1,UP,0\n", "") if is_asked else None

    machines.intercept = statistics
    workstation.run("restart ndb-sql --node n1 --yes", TOPOLOGY)
    assert drained_at_stop[0] == {"ndb-sql/n1"}
    assert not machines["n2"].drained


@pytest.mark.parametrize("is_started", [False, True])
def test_backup_needs_no_disk_of_a_stopped_data_node(workstation: Workstation, is_started: bool) -> None:
    data_nodes = DataNodes(workstation)

    def answer(node: str, words: Sequence[str]) -> Result | None:
        if node == "n1" and words[0] in ("ndb_backup", "transfer", "mariadb"):
            return Result(1, "", "No space left on device")
        if "ndbinfo.nodes" in workstation.machines.commands[-1][1] and not is_started:
            return Result(0, json.dumps(dict.fromkeys((12, 13), "STARTED")), "")
        return data_nodes.answer(node, words)

    workstation.machines.intercept = answer
    output = workstation.run("backup backup.tar", TOPOLOGY, code=int(is_started))
    assert ("crm --wait node standby n1" in output) == is_started


@pytest.mark.parametrize("failing", ["set-aside n3", "load n1"])
def test_resumed_load_begins_with_empty_nodes(workstation: Workstation, data_nodes: DataNodes, failing: str) -> None:
    data_nodes.failing = failing
    workstation.run(RESTORE, TOPOLOGY, code=1)
    assert "continues a restore" in workstation.run(RESTORE, TOPOLOGY)
    assert data_nodes.actions == ["unpack", "set-aside", "set-aside", "load", "end"]
    assert workstation.machines.serving("ndb-sql") == ["n1", "n2", "n3"]
    assert "quorate-restore" not in workstation.machines.state.cib


def test_backup_that_a_killed_run_has_unpacked_goes_first(workstation: Workstation, data_nodes: DataNodes) -> None:
    data_nodes.leftovers[f"{DATA_DIR}/quorate-restore"] = 4096
    workstation.run(RESTORE, TOPOLOGY)
    assert data_nodes.actions[:2] == ["end", "unpack"]


@pytest.mark.parametrize(
    ("service", "nodes", "cause"),
    [("ndb-mgmd", ["n1", "n2", "n3"], "any node"), ("haproxy", ["n2"], "n2")],
)
def test_restore_needs_a_management_node_and_every_proxy(
    workstation: Workstation, data_nodes: DataNodes, service: str, nodes: list[str], cause: str
) -> None:
    for node in nodes:
        workstation.machines[node].failed.add(service)
    workstation.machines.schedule()
    assert f"{service} is not running on {cause}" in workstation.refusal("restore backup.tar", TOPOLOGY)
