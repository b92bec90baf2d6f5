"""The Galera agent's actions on fake nodes, and behaviour that it shares with other agents."""

from __future__ import annotations

import errno
from signal import SIGKILL, SIGSTOP
from typing import NoReturn

import pytest

from quorate.agents.common.recovery import read_reports
from quorate.agents.galera.agent import Galera
from quorate.agents.galera.state import NO_UUID, WAIT, GaleraState
from quorate.agents.openstack.dashboard import Dashboard
from quorate.lib.ocf.params import Params
from quorate.lib.ocf.watch_records import WatchRecord
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED, NOT_RUNNING, SUCCESS
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from tests.support.calling import context, run_action
from tests.support.fake_host import HORIZON_SITE, FakeCluster, FakeHost, FakeSocket
from tests.support.galera_node import PEERS, GaleraNode, U, gvwstate, others_probed, others_wait_at, started
from tests.support.rabbit_node import RabbitNode

NAMES = ("n1", "n2", "n3")
A = "aaaaaaaa-aaaa-11f1-8a87-1ad28211fd64"
B = "bbbbbbbb-bbbb-11f1-8a87-1ad28211fd64"


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(NAMES)


def others_run(cluster: FakeCluster, node: GaleraNode) -> None:
    """Publish RUN for n2 and n3, and make their group ports reachable from *node*."""
    for name, address in (("n2", "10.0.0.2"), ("n3", "10.0.0.3")):
        cluster.write(name, "quorate-galera", f"run:{U}")
        node.host.serve((address, 4567))


def test_most_advanced_node_sets_safe_to_bootstrap_and_bootstraps(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    others_wait_at(cluster, 11)
    assert node.act("start") == (SUCCESS, "")
    (argv,) = node.host.spawned
    assert "--wsrep-new-cluster" in argv
    assert "--wsrep-cluster-address=gcomm://" in argv
    assert b"safe_to_bootstrap: 1" in node.host.files.content["/var/lib/mysql/grastate.dat"]
    assert node.host.files.owners["/var/lib/mysql/grastate.dat"] == "mysql"
    assert [value for _, name, value in cluster.history[2:] if name == "quorate-galera"] == [
        f"wait:{U}:12:normal",
        f"boot:{U}:12:normal",
        f"run:{U}",
    ]


def test_node_with_older_data_waits_and_joins(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    others_wait_at(cluster, 11)

    def bootstrapped() -> None:
        cluster.write("n2", "quorate-galera", f"run:{U}")
        node.host.serve(("10.0.0.2", 4567))

    node.host.clock.at(5, bootstrapped)
    assert node.act("start") == (SUCCESS, "")
    (argv,) = node.host.spawned
    assert "--wsrep-new-cluster" not in argv
    assert "--wsrep-cluster-address=gcomm://10.0.0.1:4567,10.0.0.2:4567,10.0.0.3:4567" in argv
    assert node.published_state() == f"run:{U}"


@pytest.mark.parametrize(
    ("joined_after", "spawned_after"), [(6.0, 6.0), (40.0, 40.0), (200.0, 60.0)], ids=["IST", "small SST", "long SST"]
)
def test_nodes_join_one_at_a_time(cluster: FakeCluster, joined_after: float, spawned_after: float) -> None:
    """Servers that join at the same time block each other, and one can then get an incomplete IST."""
    node = GaleraNode(cluster, "n2")
    node.grastate(10, 0)
    cluster.write("n1", "quorate-galera", f"join:{U}")
    cluster.write("n3", "quorate-galera", f"run:{U}")
    node.host.serve(("10.0.0.3", 4567))
    began = cluster.clock.now
    cluster.clock.at(1, lambda: cluster.write("n1", "quorate-galera", f"sync:{U}"))
    cluster.clock.at(joined_after, lambda: cluster.write("n1", "quorate-galera", f"run:{U}"))
    spawned: list[float] = []
    node.host.on_spawn = lambda process: (spawned.append(cluster.clock.now - began), node.set_status())
    assert node.act("start", timeout=300) == (SUCCESS, "")
    assert spawned == [pytest.approx(spawned_after, abs=0.7)]


def test_joiner_publishes_sync_on_entering_the_primary_component(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    cluster.write("n2", "quorate-galera", f"run:{U}")
    node.host.serve(("10.0.0.2", 4567))
    view = gvwstate(A)

    def enter_view(process: object) -> None:
        cluster.clock.at(1, lambda: node.host.files.put("/var/lib/mysql/gvwstate.dat", view))
        cluster.clock.at(3, node.set_status)

    node.host.on_spawn = enter_view  # type: ignore[assignment]
    assert node.act("start") == (SUCCESS, "")
    expected = [value for _, name, value in cluster.history[1:] if name == "quorate-galera"]
    assert expected == [f"wait:{U}:10:normal", f"join:{U}", f"sync:{U}", f"run:{U}"]


def test_suspended_server_is_killed_without_resuming(cluster: FakeCluster) -> None:
    """If it woke up during its eviction, the other two would exclude each other."""
    node = started(cluster)
    (server,) = node.host.processes.values()
    server.signalled(SIGSTOP)
    assert node.act("stop") == (SUCCESS, "")
    assert server.signals[1] == SIGKILL


def test_start_fails_at_once_if_the_server_is_suspended(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    others_run(cluster, node)
    node.host.on_spawn = lambda process: process.signalled(SIGSTOP)
    before = cluster.clock.now
    assert node.act("start", timeout=300)[0] == ERR_GENERIC
    assert cluster.clock.now - before < 5


def test_failed_start_names_the_missing_peers(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert reason == "Cannot bootstrap: n2, n3 may have newer data. Run: quorate-recover galera"
    assert node.host.spawned == []


def test_no_bootstrap_without_quorum(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 1)
    others_probed(cluster)
    cluster.partition(["n1"], ["n2", "n3"])
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "no quorum" in reason
    assert node.host.spawned == []


def test_crashed_majority_bootstraps_without_a_node_that_left_earlier(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(42, 0)
    node.host.files.put("/var/lib/mysql/gvwstate.dat", gvwstate(A, B))
    cluster.partition(["n1", "n2"], ["n3"])
    cluster.write("n2", "quorate-galera", f"wait:{U}:41:normal/bbbbbbbb-bbbb,aaaaaaaa-aaaa")
    spawned: list[int] = []
    cluster.clock.at(4, lambda: spawned.append(len(node.host.spawned)))
    cluster.clock.at(4, lambda: cluster.write("n2", "quorate-galera", f"wait:{U}:41:normal"))
    assert node.act("start") == (SUCCESS, "")
    assert spawned == [0], "n2 had not acknowledged the bootstrap yet"
    assert "--wsrep-new-cluster" in node.host.spawned[0]
    assert node.host.files.content["/var/lib/mysql.timeline"] == b"[1@42@n3]\n"
    assert "without n3" in str(node.log.lines)


def test_start_fails_early_if_the_elected_peer_is_not_starting(cluster: FakeCluster) -> None:
    """The peers' WAIT states remain from failed starts, which Pacemaker retries only after this one returns."""
    node = GaleraNode(cluster)
    node.grastate(40, 0)
    others_wait_at(cluster, 42)
    before = cluster.clock.now
    rc, reason = node.act("start", timeout=300)
    assert rc == ERR_GENERIC
    assert reason == "Could not join or bootstrap in 15 s: n2 has the newest data (42) and should bootstrap"
    assert cluster.clock.now - before < 17


def test_foreign_listener_on_a_peer_group_port_prevents_bootstrap(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 1)
    others_probed(cluster)
    node.host.serve(("10.0.0.3", 4567))
    before = cluster.clock.now
    rc, reason = node.act("start", timeout=300)
    assert rc == ERR_GENERIC
    assert reason == "Could not join or bootstrap in 15 s: n3 is already listening on Galera port 4567"
    assert cluster.clock.now - before < 17
    assert node.host.spawned == []


def test_position_is_read_with_wsrep_recover_after_a_crash(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(-1, 0)
    node.host.commands["/usr/sbin/mariadbd"] = Result(
        0, "", f"2024 [Note] WSREP: Recovered position: {U}:42,0-1-7\n2024 [Note] bye\n"
    )
    others_wait_at(cluster, 41)
    assert node.act("start") == (SUCCESS, "")
    assert any("--wsrep-recover" in argv for argv in node.host.ran)
    assert f"boot:{U}:42:normal" in [value for _, _, value in cluster.history]


def test_failed_wsrep_recover_fails_the_start(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(-1, 1)
    node.host.commands["/usr/sbin/mariadbd"] = Result(1, "", "InnoDB: corrupted page\n")
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "InnoDB: corrupted page" in reason
    assert node.published_state() is None


def test_different_cluster_uuids_are_refused(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    cluster.write("n2", "quorate-galera", GaleraState(WAIT, U.replace("6", "7"), 5).encode())
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "different clusters" in reason


def test_stop_clears_the_state_before_signalling_and_works_without_attrd(cluster: FakeCluster) -> None:
    node = started(cluster)
    (process,) = node.host.processes.values()
    published: list[str | None] = []
    signalled = process.signalled

    def watched(signal: int) -> None:
        published.append(node.published_state())
        signalled(signal)

    process.signalled = watched  # type: ignore[method-assign]
    node.host.attributes.unavailable = False
    assert node.act("stop", peers="") == (SUCCESS, "")
    assert published[0] is None
    node.host.attributes.unavailable = True
    assert node.act("stop", peers="garbage") == (SUCCESS, "")


@pytest.mark.parametrize(
    ("name", "running", "peer_leaves_after", "waited"),
    [("n2", ["n3"], 2, 2), ("n2", ["n3"], 99, 12), ("n1", ["n3"], 99, 0), ("n2", [], 99, 0), ("n3", NAMES[:2], 99, 0)],
    ids=["second", "the first hangs", "first", "all stop", "alone"],
)
def test_members_that_stop_together_leave_in_turn(cluster, name, running, peer_leaves_after, waited):
    node = GaleraNode(cluster, name)
    node.grastate(12, 0)
    for peer in set(NAMES) - {name}:
        cluster.write(peer, "quorate-galera", GaleraState(WAIT, U, 11).encode())
    assert node.act("start") == (SUCCESS, "")
    for number, peer in enumerate(NAMES, 1):
        node.host.serve((f"10.0.0.{number}", 4567))
        if peer != name:
            cluster.write(peer, "quorate-galera", f"run:{U}" if peer in running else None)
    cluster.clock.at(peer_leaves_after, lambda: node.host.sockets.pop(("10.0.0.1", 4567)))
    began = cluster.clock.now
    assert node.act("stop", timeout=120) == (SUCCESS, "")
    assert waited <= cluster.clock.now - began < waited + 1
    assert node.act("monitor")[0] == NOT_RUNNING


def test_monitor_result_for_each_wsrep_status(cluster: FakeCluster) -> None:
    node = started(cluster)
    others_run(cluster, node)
    assert node.act("monitor") == (SUCCESS, "")
    node.set_status(ready="OFF")
    assert node.act("monitor")[0] == DEGRADED
    node.set_status(component="non-Primary")
    assert node.act("monitor")[0] == DEGRADED
    node.host.clock.sleep(29)
    assert node.act("monitor")[0] == DEGRADED
    node.host.clock.sleep(2)
    rc, reason = node.act("monitor")
    assert rc == ERR_GENERIC
    assert "outside the primary component (non-Primary)" in reason
    # Reconnecting resets the timer.
    node.set_status()
    assert node.act("monitor") == (SUCCESS, "")
    node.set_status(component="non-Primary")
    assert node.act("monitor")[0] == DEGRADED


def test_non_primary_state_is_published_and_reverted(cluster: FakeCluster) -> None:
    node = started(cluster)
    others_run(cluster, node)
    node.set_status(component="non-Primary")
    assert node.act("monitor")[0] == DEGRADED
    assert node.published_state() == f"non-primary:{U}"
    # A primary node can be joined even if it is not ready.
    node.set_status(ready="OFF")
    assert node.act("monitor")[0] == DEGRADED
    assert node.published_state() == f"run:{U}"
    node.set_status(component="non-Primary")
    node.act("monitor")
    node.set_status()
    node.host.attributes.unavailable = True
    assert node.act("monitor") == (SUCCESS, "")
    node.host.attributes.unavailable = False
    assert node.published_state() == f"non-primary:{U}"
    assert node.act("monitor") == (SUCCESS, "")
    assert node.published_state() == f"run:{U}", "the next monitor retries the publication"


def test_monitor_publishes_run_after_a_degraded_probe(cluster: FakeCluster) -> None:
    """Pacemaker was restarted while the server kept running, so attrd lost the state."""
    node = started(cluster)
    cluster.write("n1", "quorate-galera", None)
    node.set_status(ready="OFF")
    assert node.act("monitor", probe=True)[0] == DEGRADED
    assert node.published_state() is None
    node.set_status()
    assert node.act("monitor") == (SUCCESS, "")
    assert node.published_state() == f"run:{U}"
    cluster.write("n1", "quorate-galera", None)
    assert node.act("monitor") == (SUCCESS, "")
    assert node.published_state() is None, "the state is published only once"


def test_marker_write_error_does_not_fail_a_probe(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    node = started(cluster)
    node.set_status(ready="OFF")

    def full(path: str, data: bytes, mode: int = 0o600) -> None:
        raise OSError(28, "No space left on device", path)

    monkeypatch.setattr(node.host.files, "write", full)
    assert node.act("monitor", probe=True)[0] == DEGRADED


def test_sentinel_check_leaves_wsrep_states_to_the_monitor(cluster: FakeCluster) -> None:
    node = started(cluster)
    published = len(cluster.history)

    def check() -> tuple[str, bool]:
        agent = Galera(context(node.host, action="monitor", instance="galera"), Params(Galera.parameters, PEERS))
        return agent.sentinel_check(Deadline(node.host.clock, 1.0)), agent.is_healthy()

    for component, ready in (("Primary", "ON"), ("Primary", "OFF"), ("non-Primary", "OFF")):
        node.set_status(component, ready)
        # Only a ready member gets a health lease.
        assert check() == ("", ready == "ON")
    node.host.serve("/run/mysqld/mysqld.sock")
    problem, healthy = check()
    assert "did not answer" in problem
    assert not healthy
    assert len(cluster.history) == published
    assert "/run/quorate/galera.disconnected" not in node.host.files.content


def test_disconnected_server_fails_at_once_unless_the_disk_is_full(cluster: FakeCluster) -> None:
    node = started(cluster)
    others_run(cluster, node)
    node.set_status(component="Disconnected", ready="OFF")
    node.host.files.free_bytes = 1024
    rc, reason = node.act("monitor")
    assert rc == DEGRADED
    assert reason == "Node is outside the primary component (Disconnected) and its disk is full: free some space"
    node.host.files.put("/var/lib/mysql/ibtmp1", " " * 17 * 2**20)
    rc, reason = node.act("monitor")
    assert rc == ERR_GENERIC, "stopping the server frees ibtmp1"
    assert "cannot rejoin without a restart" in reason
    # A peer that needs this node's position must not have to wait for disk space.
    node.host.files.remove("/var/lib/mysql/ibtmp1")
    cluster.write("n2", "quorate-galera", GaleraState(WAIT, U, 11).encode())
    cluster.write("n3", "quorate-galera", None)
    assert node.act("monitor")[0] == ERR_GENERIC


@pytest.mark.parametrize("freed", [True, False])
def test_no_server_is_started_on_a_full_disk(cluster: FakeCluster, freed: bool) -> None:
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    others_wait_at(cluster, 11)
    files = node.host.files
    files.free_bytes = 1024
    if freed:
        cluster.clock.at(2, lambda: setattr(files, "free_bytes", 2**30))
        assert node.act("start") == (SUCCESS, "")
        return
    before = cluster.clock.now
    assert node.act("start") == (ERR_GENERIC, "Disk full: free some space in /var/lib/mysql")
    assert cluster.clock.now - before < 4
    assert node.published_state() == f"wait:{U}:12:disk-full"
    assert node.host.spawned == []


def test_node_with_a_full_disk_loses_a_tie(cluster: FakeCluster) -> None:
    """It must still drop its saved view, which the bootstrap node waits for."""
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    node.host.files.put("/var/lib/mysql/gvwstate.dat", gvwstate(A))
    node.host.files.free_bytes = 1024
    others_wait_at(cluster, 12)
    cluster.clock.at(2, lambda: cluster.write("n2", "quorate-galera", f"boot:{U}:12:normal"))
    published: list[str | None] = []
    cluster.clock.at(5, lambda: published.append(node.published_state()))
    cluster.clock.at(5, lambda: others_run(cluster, node))
    assert node.act("start") == (ERR_GENERIC, "Disk full: free some space in /var/lib/mysql")
    assert published == [f"wait:{U}:12:disk-full"]
    assert node.host.spawned == []


def test_recovery_failure_on_a_full_disk_is_not_an_incomplete_sst(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.host.files.put("/var/lib/mysql/grastate.dat", f"uuid: {NO_UUID}\nseqno: -1\n")
    node.host.commands["/usr/sbin/mariadbd"] = Result(1, "", "No space left on device\n")
    node.host.files.free_bytes = 1024
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "No space left" in reason
    assert node.published_state() is None


@pytest.mark.parametrize("rc", [124, 126, -9])
def test_interrupted_recovery_is_not_an_incomplete_sst(cluster: FakeCluster, rc: int) -> None:
    """The server may have crashed during DDL, and may have the newest data."""
    node = GaleraNode(cluster)
    node.host.files.put("/var/lib/mysql/grastate.dat", f"uuid: {NO_UUID}\nseqno: -1\n")
    node.host.commands["/usr/sbin/mariadbd"] = Result(rc, "", "InnoDB: Starting crash recovery\n")
    given, reason = node.act("start")
    assert given == ERR_GENERIC
    assert "crash recovery did not finish" in reason
    assert node.published_state() is None


def test_truncated_tc_log_is_moved_aside(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    others_wait_at(cluster, 11)
    node.host.files.content["/var/lib/mysql/tc.log"] = b"\xfe\x23\x05\x74\x02"
    assert node.act("start") == (SUCCESS, "")
    assert node.host.files.exists("/var/lib/mysql/tc.log"), "a valid tc.log may hold transactions"
    node.act("stop")
    node.host.files.content["/var/lib/mysql/tc.log"] = b"\0\0"
    assert node.act("start") == (SUCCESS, "")
    assert not node.host.files.exists("/var/lib/mysql/tc.log")
    assert node.host.files.content["/var/lib/mysql/tc.log.set-aside"] == b"\0\0"


def test_non_primary_server_stays_degraded_without_attrd(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.set_status(component="non-Primary")
    node.host.attributes.unavailable = True
    assert node.act("monitor")[0] == DEGRADED


def test_non_primary_server_fails_at_once_if_a_peer_needs_its_position(cluster: FakeCluster) -> None:
    node = started(cluster)
    cluster.write("n2", "quorate-galera", None)
    node.set_status(component="non-Primary")
    rc, reason = node.act("monitor")
    assert rc == ERR_GENERIC
    assert "a peer needs its position" in reason


def test_non_primary_server_fails_at_once_if_all_peers_have_crashed(cluster: FakeCluster) -> None:
    node = started(cluster)
    others_run(cluster, node)
    node.set_status(component="non-Primary")
    del node.host.sockets["10.0.0.2", 4567]
    assert node.act("monitor")[0] == DEGRADED, "one of them is alive"

    def out_of_reach() -> NoReturn:
        raise TimeoutError(errno.ETIMEDOUT, "timed out")

    node.host.sockets["10.0.0.3", 4567] = out_of_reach
    assert node.act("monitor")[0] == DEGRADED, "one of them may be alive"
    del node.host.sockets["10.0.0.3", 4567]
    rc, reason = node.act("monitor")
    assert rc == ERR_GENERIC
    assert "all its peers have crashed" in reason


@pytest.mark.parametrize(
    ("phase", "expected"),
    [
        ("non-primary", "n3 runs outside the primary component and must be stopped first"),
        # Its group port does not answer.
        ("run", "no connection to the Galera port on n3"),
    ],
)
def test_start_fails_early_if_a_peer_must_be_stopped_first(cluster: FakeCluster, phase: str, expected: str) -> None:
    """Pacemaker can stop the peer only after this start returns."""
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    cluster.write("n2", "quorate-galera", GaleraState(WAIT, U, 11).encode())
    cluster.write("n3", "quorate-galera", f"{phase}:{U}")
    before = cluster.clock.now
    rc, reason = node.act("start", timeout=300)
    assert rc == ERR_GENERIC
    assert expected in reason
    assert 3 <= cluster.clock.now - before < 6
    assert node.host.spawned == []


def test_join_is_aborted_and_position_reread_if_the_peer_becomes_non_primary(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    cluster.write("n2", "quorate-galera", f"run:{U}")
    node.host.serve(("10.0.0.2", 4567))

    def waits_for_a_view(process: object) -> None:
        node.grastate(11, 0)
        for running in node.host.processes.values():
            running.ignores.add(15)

    node.host.on_spawn = waits_for_a_view
    cluster.clock.at(2, lambda: cluster.write("n2", "quorate-galera", f"non-primary:{U}"))
    before = cluster.clock.now
    assert node.act("start", timeout=300)[0] == ERR_GENERIC
    (process,) = node.host.processes.values()
    assert process.gone
    assert cluster.clock.now - before < 2 + 3 + 8 + 3 + 3
    assert node.published_state() == f"wait:{U}:11:normal"


def test_crashed_server_rejoins_only_after_the_suspect_timeout(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    cluster.write("n2", "quorate-galera", f"run:{U}")
    node.host.serve(("10.0.0.2", 4567))
    joined: list[float] = []
    node.host.on_spawn = lambda process: (joined.append(cluster.clock.now), node.set_status())
    assert node.act("start", suspect_timeout="2s") == (SUCCESS, "")
    node.host.files.put("/var/lib/mysql/gvwstate.dat", gvwstate(A))
    assert node.act("stop") == (SUCCESS, "")
    stopped = cluster.clock.now
    cluster.clock.sleep(2)
    # A second stop, as after a failed start, must not restart the timer.
    assert node.act("stop") == (SUCCESS, "")
    assert node.act("start", suspect_timeout="2s") == (SUCCESS, "")
    assert 3.5 <= joined[1] - stopped < 4.5
    # There is no wait after a clean shutdown, or after a crash that predates a reboot.
    node.host.files.remove("/var/lib/mysql/gvwstate.dat")
    node.act("stop")
    stopped = cluster.clock.now
    assert node.act("start", suspect_timeout="2s") == (SUCCESS, "")
    assert joined[2] - stopped < 1
    node.act("stop")
    node.host.files.put("/run/quorate/galera.crashed", "5000000.000\n")
    stopped = cluster.clock.now
    assert node.act("start", suspect_timeout="2s") == (SUCCESS, "")
    assert joined[3] - stopped < 1


DEAD = "4d238d00-fdf9-11f1-b791-27a4b4e3f567"


ALIVE = "5ec2324f-fdf9-11f1-b546-8f2270db2c39"
THIRD = "640b61ed-fdf9-11f1-83ab-e77c0708d5bd"


def member(cluster: FakeCluster, name: str, *view: str) -> GaleraNode:
    """Return a running node. *view* lists the member UUIDs, its own first."""
    node = GaleraNode(cluster, name)
    node.set_status()
    node.host.files.put("/var/lib/mysql/gvwstate.dat", gvwstate(*view))
    return node


@pytest.fixture
def survivor(cluster: FakeCluster) -> GaleraNode:
    """n2, with the crashed server of n1 still in its view."""
    return member(cluster, "n2", ALIVE, DEAD, THIRD)


def stopped(node: GaleraNode, *nodes: str, event: str = "post-stop") -> None:
    """Send *node* the clone notification for *event* on *nodes*."""
    kind, _, operation = event.partition("-")
    given = {"CRM_meta_notify_type": kind, "CRM_meta_notify_operation": operation}
    assert node.act("notify", **given, **{f"CRM_meta_notify_{operation}_uname": " ".join(nodes)}) == (SUCCESS, "")


def killed(cluster: FakeCluster) -> GaleraNode:
    """Return n1 after its server crashed in a three-node cluster and Pacemaker stopped the resource."""
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    others_run(cluster, node)
    assert node.act("start") == (SUCCESS, "")
    node.host.files.put("/var/lib/mysql/gvwstate.dat", gvwstate(DEAD, ALIVE, THIRD))
    assert node.act("stop") == (SUCCESS, "")
    return node


def test_crashed_server_is_evicted_at_once_and_rejoins(cluster: FakeCluster, survivor: GaleraNode) -> None:
    node = killed(cluster)
    view = gvwstate(ALIVE, THIRD)
    cluster.clock.at(0.3, lambda: survivor.host.files.put("/var/lib/mysql/gvwstate.dat", view))
    before = cluster.clock.now
    stopped(survivor, "n1")
    assert f"evs.evict={DEAD}'" in survivor.sent_sql()
    assert survivor.log.lines == ["INFO: Evicted the server on n1"]
    # Galera propagated the eviction to n3 before its notification arrived.
    third = member(cluster, "n3", THIRD, ALIVE)
    stopped(third, "n1")
    assert DEAD not in third.sent_sql()
    assert "evs.evict='" in third.sent_sql(), "a non-empty evict list would delay the next join"
    assert node.act("start") == (SUCCESS, "")
    assert cluster.clock.now - before < 1.5


def test_rejoin_waits_for_a_peer_that_has_not_confirmed_the_eviction(cluster: FakeCluster) -> None:
    node = killed(cluster)
    stopped(member(cluster, "n2", ALIVE, THIRD), "n1")
    before = cluster.clock.now
    assert node.act("start", suspect_timeout="2s") == (SUCCESS, "")
    assert 3 < cluster.clock.now - before < 5


def test_clean_shutdown_causes_no_eviction(cluster: FakeCluster, survivor: GaleraNode) -> None:
    stopped(survivor, "n1")
    assert survivor.sent_sql() == ""
    assert survivor.log.lines == []


def test_evict_list_is_cleared_before_a_peer_starts(cluster: FakeCluster, survivor: GaleraNode) -> None:
    stopped(survivor, "n1", event="pre-start")
    assert survivor.sent_sql() == "", "no server has crashed"
    cluster.write("n1", "quorate-galera-crashed", DEAD)
    stopped(survivor, "n1", event="pre-start")
    assert "evs.evict='" in survivor.sent_sql()


@pytest.mark.parametrize("view", [(ALIVE, DEAD), (ALIVE, DEAD, THIRD)], ids=["one of two", "two of three"])
def test_half_or_more_of_the_members_are_never_evicted(cluster: FakeCluster, view: tuple[str, ...]) -> None:
    """The survivor would stay primary, although the crashed members may have committed more."""
    cluster.write("n1", "quorate-galera-crashed", DEAD)
    cluster.write("n3", "quorate-galera-crashed", THIRD)
    survivor = member(cluster, "n2", *view)
    stopped(survivor, "n1", "n3")
    assert survivor.sent_sql() == ""
    assert ("quorate-galera-evicted", "n2") not in cluster.views["n2"]


def test_rejected_eviction_is_logged_and_not_confirmed(cluster: FakeCluster, survivor: GaleraNode) -> None:
    cluster.write("n1", "quorate-galera-crashed", DEAD)
    survivor.reject_queries()
    stopped(survivor, "n1")
    assert "Galera will time it out: " in str(survivor.log.lines)
    assert ("quorate-galera-evicted", "n2") not in cluster.views["n2"]


def test_eviction_is_not_confirmed_while_the_member_stays_in_the_view(
    cluster: FakeCluster, survivor: GaleraNode
) -> None:
    cluster.write("n1", "quorate-galera-crashed", DEAD)
    stopped(survivor, "n1")
    assert f"evs.evict={DEAD}'" in survivor.sent_sql()
    assert ("quorate-galera-evicted", "n2") not in cluster.views["n2"]


def test_suspect_timeout_is_left_to_galera_by_default(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    cluster.write("n2", "quorate-galera", f"run:{U}")
    node.host.serve(("10.0.0.2", 4567))
    node.host.files.put("/run/quorate/galera.crashed", f"{cluster.clock.monotonic():.3f}\n")
    before = cluster.clock.now
    assert node.act("start") == (SUCCESS, "")
    assert 6.5 <= cluster.clock.now - before < 7.5
    assert "wsrep_provider_options" not in node.sent_sql()


def test_probe_does_not_configure_an_unmanaged_galera_server(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    others_wait_at(cluster, 11)
    assert node.act("start") == (SUCCESS, "")
    node.host.attributes.unmanaged = "galera is not managed"
    assert node.act("monitor", probe=True, suspect_timeout="2s") == (SUCCESS, "")
    assert "SET GLOBAL" not in node.sent_sql()


def test_suspect_timeout_is_applied_on_start_and_reload(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    others_wait_at(cluster, 11)
    assert node.act("start", suspect_timeout="2s") == (SUCCESS, "")
    expected = (
        "SET GLOBAL wsrep_provider_options="
        "'evs.keepalive_period=PT{0}S;evs.join_retrans_period=PT{0}S;evs.suspect_timeout=PT{1}S'"
    )
    assert expected.format("0.400", "2.000") in node.sent_sql()
    assert node.act("reload-agent", suspect_timeout="6s") == (SUCCESS, "")
    assert expected.format("1.200", "6.000") in node.sent_sql()
    assert node.act("reload-agent", suspect_timeout="200ms") == (SUCCESS, "")
    assert expected.format("0.100", "0.200") in node.sent_sql()
    node.reject_queries()
    assert node.act("reload-agent", suspect_timeout="50ms") == (SUCCESS, ""), "the server still works"
    assert "cannot set evs.suspect_timeout" in str(node.log.lines)


def test_new_peers_reach_the_sentinel_and_quorate_recover_without_a_restart(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.set_status(wsrep_cluster_size="3")
    five = f"{PEERS['peers']} n4=10.0.0.4 n5=10.0.0.5"
    assert node.act("reload-agent", peers=five) == (SUCCESS, "")
    assert read_reports(node.host, "galera")["n1"].peers == (*NAMES, "n4", "n5")
    record = WatchRecord.decode(node.host.files.read("/run/quorate/sentinel/galera"), "galera")
    assert record.parameters["peers"] == five
    assert node.act("monitor", peers=five) == (SUCCESS, ""), "the new nodes need not have started"
    assert len(node.host.spawned) == 1


def test_running_node_that_is_removed_from_the_peers_fails_its_reload(cluster: FakeCluster) -> None:
    """The others would bootstrap beside it, because their elections ignore it."""
    assert started(cluster).act("reload-agent", peers="n2=10.0.0.2 n3=10.0.0.3")[0] == ERR_ARGS


def test_suspect_timeout_falls_back_to_separate_variables(cluster: FakeCluster) -> None:
    """MariaDB 11.8 refuses wsrep_provider_options."""
    node = GaleraNode(cluster)
    node.reject_queries()
    socket_path = "/run/mysqld/mysqld.sock"
    refusing = node.host.sockets[socket_path]
    node.set_status()
    answering = node.host.sockets[socket_path]

    def refuse_once() -> FakeSocket:
        node.host.sockets[socket_path] = answering
        return refusing()

    node.host.sockets[socket_path] = refuse_once
    assert node.act("reload-agent", suspect_timeout="2s") == (SUCCESS, "")
    expected = (
        "SET GLOBAL wsrep_provider_evs_keepalive_period=0.400, GLOBAL wsrep_provider_evs_join_retrans_period=0.400, "
        "GLOBAL wsrep_provider_evs_suspect_timeout=2.000"
    )
    assert expected in node.sent_sql()
    assert "cannot set evs.suspect_timeout" not in str(node.log.lines)


def test_failed_start_clears_the_node_state(cluster: FakeCluster) -> None:
    """Peers must not wait for it: Pacemaker retries it only after their starts have returned."""
    database = GaleraNode(cluster)
    broker = RabbitNode(cluster)
    database.grastate(10, 1)
    others_probed(cluster)
    database.host.on_spawn = lambda process: process.end(1)  # type: ignore[attr-defined]
    assert database.act("start")[0] == ERR_GENERIC
    assert database.published_state() is None
    broker.host.files.put(f"{broker.data}/cluster_nodes.config", "x")
    broker.host.on_spawn = lambda process: process.end(1)  # type: ignore[attr-defined]
    assert broker.act("start")[0] == ERR_GENERIC
    assert ("quorate-rabbitmq", "n1") not in cluster.views["n2"]


def test_election_is_repeated_after_publishing_boot(cluster: FakeCluster) -> None:
    """A peer that publishes a higher seqno at the last moment wins, even against safe_to_bootstrap."""
    node = GaleraNode(cluster)
    node.grastate(10, 1)
    others_probed(cluster)
    newer = GaleraState(WAIT, U, 20).encode()
    set_attribute = node.host.attributes.set

    def set_then_publish_peer(name: str, value: str) -> None:
        set_attribute(name, value)
        if value.startswith("boot"):
            cluster.write("n2", "quorate-galera", newer)

    node.host.attributes.set = set_then_publish_peer  # type: ignore[method-assign]
    rc, _ = node.act("start")
    assert rc == ERR_GENERIC
    assert node.host.spawned == []
    assert node.published_state() == f"wait:{U}:10:safe-to-bootstrap"


def test_probe_republishes_a_running_server(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.host.attributes.clear("quorate-galera")
    assert node.act("monitor") == (SUCCESS, "")
    assert node.published_state() is None
    assert node.act("monitor", probe=True) == (SUCCESS, "")
    assert node.published_state() == f"run:{U}"


def test_validation_errors(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    # A node missing from peers must not stop the service on every node.
    assert node.act("start", peers="n8=10.0.0.8")[0] == ERR_ARGS
    assert node.act("validate-all", peers="n1")[0] == ERR_CONFIGURED
    assert node.act("validate-all", datadir="/var/lib/other")[0] == ERR_ARGS
    assert node.act("validate-all", binary="/none")[0] == ERR_INSTALLED


@pytest.mark.parametrize("agent", ["galera", "rabbitmq", "dashboard"])
def test_missing_system_user_is_err_installed(cluster: FakeCluster, agent: str) -> None:
    # Regression: the KeyError from prepare() was reported as an internal error.
    if agent == "dashboard":
        host = FakeHost()
        for path in ("/usr/sbin/apache2", "/etc/apache2/apache2.conf", "/etc/apache2/envvars"):
            host.files.put(path, HORIZON_SITE, 0o755)
        host.commands["/bin/sh"] = Result(0, "APACHE_RUN_USER=www-data", "")
        host.files.users = {"root"}
        rc, _ = run_action(Dashboard, host, "start", {})
    else:
        node = GaleraNode(cluster) if agent == "galera" else RabbitNode(cluster)
        node.host.files.users = {"root"}
        rc, _ = node.act("start")
    assert rc == ERR_INSTALLED


def test_invalid_peer_address_is_refused(cluster: FakeCluster) -> None:
    """A stray backslash would make the peer unreachable, and the start would wait until its timeout."""
    node = GaleraNode(cluster)
    rc, reason = node.act("start", peers="n1=10.0.0.1\\ n2=10.0.0.2")
    assert rc == ERR_CONFIGURED
    assert "invalid address for n1" in reason
