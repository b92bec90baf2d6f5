"""RabbitMQ's agent finds its data, survives damaged state files, tracks removed nodes and respects unmanaged mode."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.agents.rabbitmq.parameters import PARAMETERS
from quorate.agents.rabbitmq.queues.policies import PRIORITY
from quorate.agents.rabbitmq.server import environment
from quorate.agents.rabbitmq.server.datadir import DECISIONS
from quorate.agents.rabbitmq.state import STANDALONE
from quorate.lib.ocf.params import Params
from quorate.lib.rc import ERR_ARGS, ERR_GENERIC, NOT_RUNNING, SUCCESS
from quorate.lib.system.host import RealHost
from tests.support.fake_host import FakeCluster, FakeHost
from tests.support.rabbit_node import RabbitNode, publish_states, started
from tests.support.rabbit_starts import (
    MEMBERSHIP_ATTRIBUTE,
    PEERS,
    is_removed,
    published_by,
    with_running_peers,
)

STATE = "/var/lib/rabbitmq/quorate-rabbitmq"
DATA = "/var/lib/rabbitmq/mnesia/rabbit@n1"
STATE_FILES = [
    *(f"{DATA}/{name}" for name in ("cluster_nodes.config", "nodes_running_at_shutdown", "schema.DAT")),
    *(
        f"{STATE}.{name}"
        for name in ("last-write", "stopped-earlier", "candidates", "aborted-for", "joining", "membership")
    ),
]


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(PEERS)


def test_env_file_is_evaluated_as_shell(tmp_path: Path) -> None:
    file = tmp_path / "env.conf"
    file.write_text('echo noise\nset -u\nNODENAME="mq@$(echo c2)-int"\nRABBITMQ_MNESIA_BASE=/a\nMNESIA_BASE=/b\n')
    host = FakeHost()
    host.commands["/bin/sh"] = lambda argv: RealHost().run([*argv[:-1], str(file)], timeout=30, env={"HOME": "/"})
    env = environment.resolve(host, Params(PARAMETERS, {}, lenient=True), 30)
    assert env.name == "mq@c2-int"
    assert env.base == "/a"
    assert env.directory == "/a/mq@c2-int"


@pytest.mark.parametrize(
    ("env", "directory", "name"),
    [
        ({"NODENAME": "rabbit@c1-int"}, "/var/lib/rabbitmq/mnesia/rabbit@c1-int", "rabbit@c1-int"),
        ({"NODENAME": "mq", "MNESIA_BASE": "/srv/"}, "/srv/mq@n1", "mq@n1"),
        ({"host": "c1", "MNESIA_DIR": "/srv/db"}, "/srv/db", "rabbit@c1"),
    ],
)
def test_existing_database_is_used(cluster: FakeCluster, env: dict[str, str], directory: str, name: str) -> None:
    node = RabbitNode(cluster)
    node.env |= env
    node.data = directory
    node.put_database(name)
    publish_states(cluster, n2="fresh", n3="fresh")
    assert node.act("start") == (SUCCESS, "")
    assert "fresh" not in published_by(cluster, "n1")
    assert set(node.host.ran_as.values()) == {"rabbitmq"}
    node.env["NODENAME"] = "edited@later"
    node.act("monitor", depth=10)
    assert (node.host.environments[-1] or {})["RABBITMQ_NODENAME"] == name


@pytest.mark.parametrize(
    "env", [{"NODENAME": "rabbit@other"}, {"host": "c1"}, {"MNESIA_BASE": "/srv"}, {"NODENAME": "../x@y"}]
)
def test_no_empty_start_beside_another_database(cluster: FakeCluster, env: dict[str, str]) -> None:
    node = with_running_peers(cluster)
    node.put_database()
    node.env |= env
    assert node.act("start")[0] == ERR_ARGS
    assert not node.host.spawned
    assert node.act("stop") == (SUCCESS, "")


def test_peers_are_joined_by_their_published_names(cluster: FakeCluster) -> None:
    node = with_running_peers(cluster)
    cluster.write("n2", MEMBERSHIP_ATTRIBUTE, "mq@c2-int/")
    node.running = ["rabbit@n1", "mq@c2-int"]
    assert node.act("start") == (SUCCESS, "")


def test_peers_with_unknown_names_do_not_count_as_stopped_earlier(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.put_database("rabbit@n1,rabbit@c2-int,rabbit@c3-int")
    node.act("start")
    assert not node.calls_to("force_boot")


@given(
    st.dictionaries(st.sampled_from(STATE_FILES), st.sampled_from([None, b"", b"\xff\0 a b\n", b"[rabbit@n1", b"nan"]))
)
def test_damaged_state_files_never_make_a_node_empty(damage: dict[str, bytes | None]) -> None:
    cluster = FakeCluster(PEERS)
    node = RabbitNode(cluster)
    node.put_database()
    for path, content in damage.items():
        node.host.files.remove(path)
        if content is not None:
            node.host.files.content[path] = content
    publish_states(cluster, n2="fresh", n3="fresh")
    bootable = f"{DATA}/schema.DAT" not in damage
    assert node.act("start")[0] == (SUCCESS if bootable else ERR_GENERIC)
    assert bool(node.host.spawned) == bootable
    assert "fresh" not in published_by(cluster, "n1")
    assert not node.calls_to("force_boot")
    assert node.host.files.exists(f"{DATA}/msg_stores")
    assert node.act("stop") == (SUCCESS, "")


@pytest.mark.parametrize(("members", "expected"), [("rabbit@n1,rabbit@n2", True), ("rabbit@n1", False)])
def test_manual_removal_survives_a_cluster_restart_but_a_reset_is_no_removal(
    cluster: FakeCluster, members: str, expected: bool
) -> None:
    survivor = started(cluster)
    returning = RabbitNode(cluster, "n3")
    survivor.put_database()
    survivor.act("monitor", depth=10)
    survivor.put_database(members)
    survivor.act("stop", timeout=120)
    for view in cluster.views.values():
        view.clear()
    assert survivor.act("monitor", probe=True)[0] == NOT_RUNNING
    returning.put_database()
    returning.act("start")
    assert is_removed(returning, "n3") == expected
    assert bool(returning.host.spawned) != expected
    assert returning.host.files.exists(f"{returning.data}/msg_stores")


def test_members_written_by_a_booting_broker_remove_nobody(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.put_database()
    node.host.on_spawn = lambda process: node.put_database("rabbit@n1,rabbit@n2")
    assert node.act("start")[0] == ERR_GENERIC
    node.act("stop", timeout=120)
    assert not is_removed(node, "n3")


def test_start_lowers_the_priority_of_an_old_policy(cluster: FakeCluster) -> None:
    node = with_running_peers(cluster)
    node.put_database()
    node.policies = [{**started(FakeCluster(PEERS)).policies[0], "priority": 0}]
    assert node.act("start") == (SUCCESS, "")
    assert node.policies[0]["priority"] == PRIORITY < 0


def test_monitor_changes_nothing_while_unmanaged(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.host.ran.clear()
    node.host.attributes.unmanaged = "rabbitmq is not managed"
    node.policies = []
    node.stale_log_names = 1
    node.queues = [
        {"name": "a", "policy": "quorate-mirror", "state": "running", "slave_pids": ["x"]},
        {"name": "b", "type": "quorum", "members": node.members, "online": node.peer_members, "leader": "rabbit@n2"},
    ]
    for stuck in (0, 1):
        node.stuck = stuck
        node.act("monitor", depth=20, recurring=True, default_queue_type="quorum")
    assert {argv[4] for argv in node.host.ran if not argv[4].startswith("list_")} == {"cluster_status", "eval"}
    assert node.stale_log_names == 1
    assert node.stuck == 1
    node.host.attributes.unmanaged = ""
    node.act("monitor", depth=20, recurring=True)
    assert node.policies


@pytest.mark.parametrize("members", ["rabbit@n1", "rabbit@n1,rabbit@x,rabbit@y"])
def test_foreign_database_does_not_boot_beside_running_peers(cluster: FakeCluster, members: str) -> None:
    node = with_running_peers(cluster)
    for peer in ("n2", "n3"):
        cluster.write(peer, MEMBERSHIP_ATTRIBUTE, f"rabbit@{peer}/")
    node.put_database(members)
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert reason.endswith("--rebuild n1")
    assert not node.host.spawned
    assert node.host.files.exists(f"{DATA}/msg_stores")


@pytest.mark.parametrize("state", [STANDALONE, "data:9.000::"])
def test_standalone_database_boots_only_once_the_peers_are_empty(cluster: FakeCluster, state: str) -> None:
    node = RabbitNode(cluster)
    node.put_database("rabbit@n1")
    publish_states(cluster, n2=state, n3=state)
    for _ in range(2):
        assert node.act("start")[0] == ERR_GENERIC
        for view in cluster.views.values():
            view.clear()
    assert not node.host.spawned
    publish_states(cluster, n2="fresh", n3="fresh")
    assert node.act("start") == (SUCCESS, "")


@pytest.mark.parametrize(("after_boot", "expected"), [("rabbit@n1,rabbit@n2", SUCCESS), ("rabbit@n1", ERR_GENERIC)])
def test_doubtful_status_file_is_checked_after_the_boot(cluster: FakeCluster, after_boot: str, expected: int) -> None:
    def boot(process: object) -> None:
        node.come_up(process)
        node.put_database(after_boot)

    node = with_running_peers(cluster)
    node.put_database("rabbit@n1")
    node.host.files.content[f"{DATA}/schema.DAT"] += b"\x09rabbit@n2"
    node.host.on_spawn = boot
    assert node.act("start")[0] == expected
    assert [process.gone for process in node.host.processes.values()] == [expected != SUCCESS]


def test_standalone_khepri_broker_is_terminated(cluster: FakeCluster) -> None:
    node = with_running_peers(cluster)
    node.put_database()
    node.host.files.put(f"{DATA}-feature_flags", "[khepri_db].")
    node.members = node.running = ["rabbit@n1"]
    assert node.act("start")[0] == ERR_GENERIC
    assert [process.gone for process in node.host.processes.values()] == [True]


@pytest.mark.parametrize("inject", [True, False])
def test_inject_code_controls_all_erlang_code(cluster: FakeCluster, inject: bool) -> None:
    node = started(cluster, inject_code=str(inject))
    node.queues = [{"name": "q", "type": "quorum", "members": node.members, "online": node.members}]
    for depth, stuck in ((10, 0), (20, 0), (20, 1)):
        node.stuck = stuck
        node.act("monitor", depth=depth, inject_code=str(inject))
    assert any(b"-eval" in node.host.files.read(f"/proc/{pid}/environ") for pid in node.host.processes) == inject
    assert bool(node.calls_to("eval")) == inject


def test_feature_flags_that_a_boot_has_emptied_are_restored(cluster: FakeCluster) -> None:
    node = with_running_peers(cluster)
    node.put_database()
    path = f"{DATA}-feature_flags"
    flags = "[quorum_queue]."
    boot = node.host.on_spawn
    node.host.files.directories.add(DATA.rpartition("/")[0])
    node.host.files.put(path, flags)
    node.host.on_spawn = lambda process: node.host.files.put(path, "")
    assert node.act("start")[0] == ERR_GENERIC
    node.act("stop")
    node.host.on_spawn = boot
    assert node.act("start")[0] == SUCCESS
    assert node.host.files.read(path).decode() == flags
    assert ["sync", "--", path] in map(list, node.host.ran)
    # A flag that an operator enables later would be missing in the copy.
    assert not node.host.files.exists(f"{STATE}.feature-flags")


@pytest.mark.parametrize("inject", [True, False])
def test_without_inject_code_the_operator_clears_the_master_nodes(cluster: FakeCluster, inject: bool) -> None:
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/{DECISIONS}", "master_nodes")
    publish_states(cluster, n2="fresh", n3="fresh")
    assert node.act("start", inject_code=str(inject)) == (SUCCESS, "")
    assert bool(node.calls_to("eval")) == inject
    assert any("set_master_nodes" in line for line in node.log.lines) != inject
