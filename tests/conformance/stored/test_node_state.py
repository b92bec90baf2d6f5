"""The files that the agents of 0.4.0 have left on the nodes, under today's Galera agent and simulated servers."""

from __future__ import annotations

import itertools
import json
from functools import partial
from pathlib import Path

import pytest

from quorate.agents.common import timeline
from quorate.agents.common.recovery import read_reports
from quorate.lib.ocf import watch_records
from quorate.lib.rc import DEGRADED, ERR_INSTALLED, NOT_RUNNING, SUCCESS
from tests.support.galera_world import Server, World
from tests.support.stored import FILES

NODES = json.loads((FILES / "forked-galera-nodes.json").read_text())
TIMELINE = "/var/lib/mysql/quorate.timeline"
FORMAT = "/var/lib/quorate/galera.format"


def start(world: World, *names: str) -> list[object]:
    return world.clock.together(partial(world.servers[name].act, "start") for name in names)


def stored_files(server: Server) -> dict[str, bytes]:
    return {path: content for path, content in server.host.files.content.items() if path.startswith("/var/lib")}


@pytest.fixture
def world() -> World:
    """n1 and n2 have been started again. They were once forced to start without n3."""
    world = World()
    world.ids = itertools.count(100)
    for name, saved in NODES.items():
        server = world.servers[name]
        server.history = list(saved["transactions"])
        for path, text in saved["files"].items():
            server.host.files.put(path, text)
        assert server.act("monitor", probe=True)[0] == NOT_RUNNING
    assert start(world, "n1", "n2") == [(SUCCESS, "")] * 2
    return world


def test_the_fork_keeps_the_diverged_node_out(world: World) -> None:
    stored = NODES["n1"]["files"][TIMELINE].strip()
    (fork,) = timeline.decode(stored)
    assert fork.excluded == ("n3",)
    assert read_reports(world.servers["n3"].host, "galera")["n1"].timeline[0] == fork

    ((rc, reason),) = start(world, "n3")
    assert rc != SUCCESS
    assert f"diverged from the cluster after position {fork.position}" in reason
    assert world.servers["n3"].history == NODES["n3"]["transactions"]
    transactions = NODES["n1"]["transactions"]
    assert world.servers["n2"].history[: len(transactions)] == transactions
    assert not world.overwritten


def test_a_start_records_the_version(world: World) -> None:
    assert FORMAT not in NODES["n1"]["files"]
    assert world.servers["n1"].host.files.read(FORMAT) == b"1\n"


def test_newer_state_is_left_alone_and_the_server_can_be_stopped(world: World) -> None:
    server = world.servers["n1"]
    server.host.files.put(FORMAT, "2\n")
    for path in (TIMELINE, "/var/lib/mysql.timeline"):
        server.host.files.put(path, "a timeline of a later release")
    before = stored_files(server)
    for options in ({}, {"probe": True}, {"depth": 10}):
        rc, reason = server.act("monitor", **options)
        assert rc == DEGRADED
        assert reason.startswith("State has format 2, but this agent reads 1: upgrade quorate-agents")
    assert stored_files(server) == before
    assert world.servers["n2"].act("monitor")[0] == SUCCESS

    assert server.act("stop") == (SUCCESS, "")
    assert server.process is None
    stopped = stored_files(server)
    assert stopped[TIMELINE] == before[TIMELINE]
    assert server.act("monitor", probe=True)[0] == NOT_RUNNING
    assert server.act("start")[0] == ERR_INSTALLED
    assert server.act("stop") == (SUCCESS, "")
    assert server.process is None
    assert stored_files(server) == stopped


@pytest.mark.parametrize("text", ["", "\0\0"])
def test_a_damaged_version_keeps_no_server_down(world: World, text: str) -> None:
    server = world.servers["n2"]
    server.act("stop")
    server.host.files.put(FORMAT, text)
    assert start(world, "n2") == [(SUCCESS, "")]
    assert server.host.files.read(FORMAT) == b"1\n"


def test_the_watch_record_is_read_whole(tmp_path: Path) -> None:
    stored = (FILES / "watch-record-1.json").read_bytes()
    (tmp_path / "galera").write_bytes(stored)
    (tmp_path / "galera").chmod(0o600)
    record = watch_records.read(str(tmp_path), "galera")
    assert "peers" in record.parameters
    assert json.loads(record.encode()) == json.loads(stored)
