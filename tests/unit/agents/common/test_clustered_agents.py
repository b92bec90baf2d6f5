"""galera and rabbitmq on fake nodes: what is published, started, set aside and reported."""

from __future__ import annotations

import errno
from typing import NoReturn

import pytest

from quorate.agents.galera.agent import Galera
from quorate.agents.galera.election import NO_UUID, WAIT, Position
from quorate.agents.openstack.dashboard import Dashboard
from quorate.lib.ocf.params import Params
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED, SUCCESS
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from tests.support.calling import context, run_action
from tests.support.fake_host import FakeCluster, FakeHost, FakeSocket
from tests.support.galera_node import PEERS, GaleraNode, U, gvwstate, others_probed, others_say, started
from tests.support.rabbit_node import RabbitNode

NAMES = ("n1", "n2", "n3")
A, B = "aaaaaaaa-aaaa-11f1-8a87-1ad28211fd64", "bbbbbbbb-bbbb-11f1-8a87-1ad28211fd64"


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(NAMES)


def others_run(cluster: FakeCluster, node: GaleraNode) -> None:
    """They say so, and *node* can reach them."""
    for name, address in (("n2", "10.0.0.2"), ("n3", "10.0.0.3")):
        cluster.write(name, "quorate-galera", f"run:{U}")
        node.host.serve((address, 4567))


def test_the_newest_bootstraps_marks_itself_safe_and_says_so(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    others_say(cluster, 11)
    assert node.act("start") == (SUCCESS, "")
    (argv,) = node.host.spawned
    assert "--wsrep-new-cluster" in argv
    assert "--wsrep-cluster-address=gcomm://" in argv
    assert b"safe_to_bootstrap: 1" in node.host.files.content["/var/lib/mysql/grastate.dat"]
    assert node.host.files.owners["/var/lib/mysql/grastate.dat"] == "mysql"
    assert [value for _, name, value in cluster.history[2:] if name == "quorate-galera"] == [
        f"wait:{U}:12:0",
        f"boot:{U}:12:0",
        f"run:{U}",
    ]


def test_the_older_waits_and_joins(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    others_say(cluster, 11)

    def bootstrapped() -> None:
        cluster.write("n2", "quorate-galera", f"run:{U}")
        node.host.serve(("10.0.0.2", 4567))

    node.host.clock.at(5, bootstrapped)
    assert node.act("start") == (SUCCESS, "")
    (argv,) = node.host.spawned
    assert "--wsrep-new-cluster" not in argv
    assert "--wsrep-cluster-address=gcomm://10.0.0.1:4567,10.0.0.2:4567,10.0.0.3:4567" in argv
    assert node.said() == f"run:{U}"


@pytest.mark.parametrize(("inside_after", "spawned_after"), [(2.0, 2.0), (60.0, 4.0)], ids=["in its turn", "not"])
def test_who_comes_first_enters_first(cluster: FakeCluster, inside_after: float, spawned_after: float) -> None:
    """Two that come to a component at once would keep each other out of it."""
    node = GaleraNode(cluster, "n2")
    node.grastate(10, 0)
    cluster.write("n1", "quorate-galera", f"join:{U}")
    cluster.write("n3", "quorate-galera", f"run:{U}")
    node.host.serve(("10.0.0.3", 4567))
    began = cluster.clock.now
    cluster.clock.at(inside_after, lambda: cluster.write("n1", "quorate-galera", f"sync:{U}"))
    spawned: list[float] = []
    node.host.on_spawn = lambda process: (spawned.append(cluster.clock.now - began), node.answer())
    assert node.act("start") == (SUCCESS, "")
    assert spawned == [pytest.approx(spawned_after, abs=0.7)]


def test_a_joiner_says_when_it_is_in_the_component(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    cluster.write("n2", "quorate-galera", f"run:{U}")
    node.host.serve(("10.0.0.2", 4567))
    view = gvwstate(A)

    def comes_in(process: object) -> None:
        cluster.clock.at(1, lambda: node.host.files.put("/var/lib/mysql/gvwstate.dat", view))
        cluster.clock.at(3, node.answer)

    node.host.on_spawn = comes_in  # type: ignore[assignment]
    assert node.act("start") == (SUCCESS, "")
    told = [value for _, name, value in cluster.history[1:] if name == "quorate-galera"]
    assert told == [f"wait:{U}:10:0", f"join:{U}", f"sync:{U}", f"run:{U}"]


def test_a_start_that_nobody_lets_in_says_whom_it_waited_for(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert reason == "Cannot bootstrap: n2, n3 may have newer data. Run: quorate-recover galera"
    assert node.host.spawned == []


def test_a_start_without_quorum_bootstraps_nothing(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 1)
    others_probed(cluster)
    cluster.partition(["n1"], ["n2", "n3"])
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "no quorum" in reason
    assert node.host.spawned == []


def test_two_that_were_killed_together_go_on_without_a_third_that_was_gone(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(42, 0)
    node.host.files.put("/var/lib/mysql/gvwstate.dat", gvwstate(A, B))
    cluster.partition(["n1", "n2"], ["n3"])
    cluster.write("n2", "quorate-galera", f"wait:{U}:41:0/bbbbbbbb-bbbb,aaaaaaaa-aaaa")
    spawned: list[int] = []
    cluster.clock.at(4, lambda: spawned.append(len(node.host.spawned)))
    cluster.clock.at(4, lambda: cluster.write("n2", "quorate-galera", f"wait:{U}:41:0"))
    assert node.act("start") == (SUCCESS, "")
    assert spawned == [0], "n2 had not taken notice that there is a later component"
    assert "--wsrep-new-cluster" in node.host.spawned[0]
    assert node.host.files.content["/var/lib/mysql.timeline"] == b"[1@42@n3]\n"
    assert "without n3" in str(node.log.lines)


def test_one_whose_data_were_read_last_does_not_wait_for_those_that_gave_up(cluster: FakeCluster) -> None:
    """What they said stands, but Pacemaker starts them again only when this start has ended."""
    node = GaleraNode(cluster)
    node.grastate(40, 0)
    others_say(cluster, 42)
    before = cluster.clock.now
    rc, reason = node.act("start", timeout=300)
    assert rc == ERR_GENERIC
    assert reason == "nothing to join or bootstrap for 15 s: n2 has the newest data (42) and bootstraps"
    assert cluster.clock.now - before < 17


def test_a_stranger_on_a_peer_s_group_port_is_named_and_not_waited_for_long(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 1)
    others_probed(cluster)
    node.host.serve(("10.0.0.3", 4567))
    before = cluster.clock.now
    rc, reason = node.act("start", timeout=300)
    assert (rc, reason) == (ERR_GENERIC, "nothing to join or bootstrap for 15 s: n3 has port 4567 open")
    assert cluster.clock.now - before < 17
    assert node.host.spawned == []


def test_after_a_crash_the_server_is_asked_for_its_position(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(-1, 0)
    node.host.commands["/usr/sbin/mariadbd"] = Result(
        0, "", f"2024 [Note] WSREP: Recovered position: {U}:42,0-1-7\n2024 [Note] bye\n"
    )
    others_say(cluster, 41)
    assert node.act("start") == (SUCCESS, "")
    assert "--wsrep-recover" in node.host.ran[0]
    assert f"boot:{U}:42:0" in [value for _, _, value in cluster.history]


def test_a_server_that_cannot_tell_its_position_is_not_guessed_at(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(-1, 1)
    node.host.commands["/usr/sbin/mariadbd"] = Result(1, "", "InnoDB: corrupted page\n")
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "cannot tell the position" in reason
    assert "InnoDB: corrupted page" in reason
    assert node.said() is None


def test_different_histories_are_refused(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    cluster.write("n2", "quorate-galera", Position(WAIT, U.replace("6", "7"), 5).encode())
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "different clusters" in reason


def test_stop_withdraws_before_the_server_ends_and_works_without_a_cluster(cluster: FakeCluster) -> None:
    node = started(cluster)
    (process,) = node.host.processes.values()
    said: list[str | None] = []
    signalled = process.signalled

    def watched(signal: int) -> None:
        said.append(node.said())
        signalled(signal)

    process.signalled = watched  # type: ignore[method-assign]
    node.host.attributes.unavailable = False
    assert node.act("stop", peers="") == (SUCCESS, "")
    assert said[0] is None
    node.host.attributes.unavailable = True
    assert node.act("stop", peers="garbage") == (SUCCESS, "")


def test_states_of_a_running_server(cluster: FakeCluster) -> None:
    node = started(cluster)
    others_run(cluster, node)
    assert node.act("monitor") == (SUCCESS, "")
    node.answer(ready="OFF")
    assert node.act("monitor")[0] == DEGRADED
    node.answer(component="non-Primary")
    assert node.act("monitor")[0] == DEGRADED
    node.host.clock.sleep(29)
    assert node.act("monitor")[0] == DEGRADED
    node.host.clock.sleep(2)
    rc, reason = node.act("monitor")
    assert rc == ERR_GENERIC
    assert "outside the primary component (non-Primary)" in reason
    # Once it was back inside, its patience starts anew.
    node.answer()
    assert node.act("monitor") == (SUCCESS, "")
    node.answer(component="non-Primary")
    assert node.act("monitor")[0] == DEGRADED


def test_outside_the_primary_component_is_said_and_taken_back(cluster: FakeCluster) -> None:
    node = started(cluster)
    others_run(cluster, node)
    node.answer(component="non-Primary")
    assert node.act("monitor")[0] == DEGRADED
    assert node.said() == f"out:{U}"
    # Within the component, if not yet ready: the peers can join again.
    node.answer(ready="OFF")
    assert node.act("monitor")[0] == DEGRADED
    assert node.said() == f"run:{U}"
    node.answer(component="non-Primary")
    node.act("monitor")
    node.answer()
    node.host.attributes.unavailable = True
    assert node.act("monitor") == (SUCCESS, "")
    node.host.attributes.unavailable = False
    assert node.said() == f"out:{U}"
    assert node.act("monitor") == (SUCCESS, "")
    assert node.said() == f"run:{U}", "what could not be said is said by the next monitor"


def test_a_server_that_could_not_be_asked_when_it_was_found_says_later_that_it_runs(cluster: FakeCluster) -> None:
    """Pacemaker was restarted beside it, and forgot what it had said."""
    node = started(cluster)
    cluster.write("n1", "quorate-galera", None)
    node.answer(ready="OFF")
    assert node.act("monitor", probe=True)[0] == DEGRADED
    assert node.said() is None
    node.answer()
    assert node.act("monitor") == (SUCCESS, "")
    assert node.said() == f"run:{U}"
    cluster.write("n1", "quorate-galera", None)
    assert node.act("monitor") == (SUCCESS, "")
    assert node.said() is None, "once is enough"


def test_a_mark_that_cannot_be_left_is_no_failure(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    node = started(cluster)
    node.answer(ready="OFF")

    def full(path: str, data: bytes, mode: int = 0o600) -> None:
        raise OSError(28, "No space left on device", path)

    monkeypatch.setattr(node.host.files, "write", full)
    assert node.act("monitor", probe=True)[0] == DEGRADED


def test_a_sentinel_s_look_judges_no_state_of_the_component(cluster: FakeCluster) -> None:
    node = started(cluster)
    said = len(cluster.history)

    def glance() -> tuple[str, bool]:
        agent = Galera(context(node.host, action="monitor", instance="galera"), Params(Galera.parameters, PEERS))
        return agent.sentinel_check(Deadline(node.host.clock, 1.0)), agent.is_healthy()

    for component, ready in (("Primary", "ON"), ("Primary", "OFF"), ("non-Primary", "OFF")):
        node.answer(component, ready)
        # Only what is a member and serves needs no monitor.
        assert glance() == ("", ready == "ON")
    node.host.serve("/run/mysqld/mysqld.sock")
    seen, well = glance()
    assert "did not answer" in seen
    assert not well
    assert len(cluster.history) == said
    assert "/run/quorate/galera.outside" not in node.host.files.content


def test_a_server_that_has_left_its_cluster_is_failed_at_once_but_not_on_a_full_disk(cluster: FakeCluster) -> None:
    node = started(cluster)
    others_run(cluster, node)
    node.answer(component="Disconnected", ready="OFF")
    node.host.files.free_bytes = 1024
    rc, reason = node.act("monitor")
    assert (rc, reason) == (DEGRADED, "the node is outside the primary component (Disconnected), and its disk is full")
    node.host.files.put("/var/lib/mysql/ibtmp1", " " * 17 * 2**20)
    rc, reason = node.act("monitor")
    assert rc == ERR_GENERIC, "its end will make room"
    assert "it has left its cluster" in reason
    # Whoever waits for what it holds must not wait for room on its disk.
    node.host.files.remove("/var/lib/mysql/ibtmp1")
    cluster.write("n2", "quorate-galera", Position(WAIT, U, 11).encode())
    cluster.write("n3", "quorate-galera", None)
    assert node.act("monitor")[0] == ERR_GENERIC


@pytest.mark.parametrize("freed", [True, False])
def test_no_server_is_started_on_a_full_disk(cluster: FakeCluster, freed: bool) -> None:
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    others_say(cluster, 11)
    files = node.host.files
    files.free_bytes = 1024
    if freed:
        cluster.clock.at(2, lambda: setattr(files, "free_bytes", 2**30))
        assert node.act("start") == (SUCCESS, "")
        return
    before = cluster.clock.now
    assert node.act("start") == (ERR_GENERIC, "the disk of /var/lib/mysql is full")
    assert cluster.clock.now - before < 4
    assert node.said() == f"wait:{U}:12:f"
    assert node.host.spawned == []


def test_a_node_whose_disk_is_full_lets_another_that_is_as_new_go_first(cluster: FakeCluster) -> None:
    """Also if it was killed, and the other waits for it to take notice of the new component."""
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    node.host.files.put("/var/lib/mysql/gvwstate.dat", gvwstate(A))
    node.host.files.free_bytes = 1024
    others_say(cluster, 12)
    cluster.clock.at(2, lambda: cluster.write("n2", "quorate-galera", f"boot:{U}:12:0"))
    taken: list[str | None] = []
    cluster.clock.at(5, lambda: taken.append(node.said()))
    cluster.clock.at(5, lambda: others_run(cluster, node))
    assert node.act("start") == (ERR_GENERIC, "the disk of /var/lib/mysql is full")
    assert taken == [f"wait:{U}:12:f"]
    assert node.host.spawned == []


def test_data_are_no_torn_copy_because_a_full_disk_keeps_them_from_being_read(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.host.files.put("/var/lib/mysql/grastate.dat", f"uuid: {NO_UUID}\nseqno: -1\n")
    node.host.commands["/usr/sbin/mariadbd"] = Result(1, "", "No space left on device\n")
    node.host.files.free_bytes = 1024
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "No space left" in reason
    assert node.said() is None


@pytest.mark.parametrize("rc", [124, 126, -9])
def test_data_are_no_torn_copy_because_their_recovery_takes_long(cluster: FakeCluster, rc: int) -> None:
    """They may be the newest, of a server that was killed while it changed a table."""
    node = GaleraNode(cluster)
    node.host.files.put("/var/lib/mysql/grastate.dat", f"uuid: {NO_UUID}\nseqno: -1\n")
    node.host.commands["/usr/sbin/mariadbd"] = Result(rc, "", "InnoDB: Starting crash recovery\n")
    given, reason = node.act("start")
    assert given == ERR_GENERIC
    assert "recovery after a crash came to no end" in reason
    assert node.said() is None


def test_a_log_that_a_full_disk_cut_short_is_out_of_the_next_server_s_way(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    others_say(cluster, 11)
    node.host.files.content["/var/lib/mysql/tc.log"] = b"\xfe\x23\x05\x74\x02"
    assert node.act("start") == (SUCCESS, "")
    assert node.host.files.exists("/var/lib/mysql/tc.log"), "a whole one may hold transactions"
    node.act("stop")
    node.host.files.content["/var/lib/mysql/tc.log"] = b"\0\0"
    assert node.act("start") == (SUCCESS, "")
    assert not node.host.files.exists("/var/lib/mysql/tc.log")
    assert node.host.files.content["/var/lib/mysql/tc.log.set-aside"] == b"\0\0"


def test_a_cluster_that_is_away_makes_no_failure_of_a_server_outside(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.answer(component="non-Primary")
    node.host.attributes.unavailable = True
    assert node.act("monitor")[0] == DEGRADED


def test_a_server_outside_is_failed_at_once_when_a_peer_waits_for_its_data(cluster: FakeCluster) -> None:
    node = started(cluster)
    cluster.write("n2", "quorate-galera", None)
    node.answer(component="non-Primary")
    rc, reason = node.act("monitor")
    assert rc == ERR_GENERIC
    assert "a peer waits" in reason


def test_a_server_outside_is_failed_at_once_when_all_its_peers_are_dead(cluster: FakeCluster) -> None:
    node = started(cluster)
    others_run(cluster, node)
    node.answer(component="non-Primary")
    del node.host.sockets["10.0.0.2", 4567]
    assert node.act("monitor")[0] == DEGRADED, "one of them is alive"

    def out_of_reach() -> NoReturn:
        raise TimeoutError(errno.ETIMEDOUT, "timed out")

    node.host.sockets["10.0.0.3", 4567] = out_of_reach
    assert node.act("monitor")[0] == DEGRADED, "one of them may be alive"
    del node.host.sockets["10.0.0.3", 4567]
    rc, reason = node.act("monitor")
    assert rc == ERR_GENERIC
    assert "all its peers are dead" in reason


@pytest.mark.parametrize(
    ("word", "why"),
    [
        ("out", "n3 runs outside the primary component and must be stopped first"),
        # Its group port does not answer.
        ("run", "n3 has not reported its position"),
    ],
)
def test_a_start_beside_a_server_that_must_be_stopped_first_ends_soon(
    cluster: FakeCluster, word: str, why: str
) -> None:
    """Pacemaker can do that only when this start has ended."""
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    cluster.write("n2", "quorate-galera", Position(WAIT, U, 11).encode())
    cluster.write("n3", "quorate-galera", f"{word}:{U}")
    before = cluster.clock.now
    rc, reason = node.act("start", timeout=300)
    assert rc == ERR_GENERIC
    assert why in reason
    assert 3 <= cluster.clock.now - before < 6
    assert node.host.spawned == []


def test_a_joiner_whose_peer_is_outside_is_given_up_and_its_position_read_anew(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    cluster.write("n2", "quorate-galera", f"run:{U}")
    node.host.serve(("10.0.0.2", 4567))

    def waits_for_a_view(process: object) -> None:
        node.grastate(11, 0)
        for running in node.host.processes.values():
            running.ignores.add(15)

    node.host.on_spawn = waits_for_a_view
    cluster.clock.at(2, lambda: cluster.write("n2", "quorate-galera", f"out:{U}"))
    before = cluster.clock.now
    assert node.act("start", timeout=300)[0] == ERR_GENERIC
    (process,) = node.host.processes.values()
    assert process.gone
    assert cluster.clock.now - before < 2 + 3 + 8 + 3 + 3
    assert node.said() == f"wait:{U}:11:0"


def test_a_server_that_left_without_a_word_stays_away_until_its_peers_have_given_it_up(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    cluster.write("n2", "quorate-galera", f"run:{U}")
    node.host.serve(("10.0.0.2", 4567))
    joined: list[float] = []
    node.host.on_spawn = lambda process: (joined.append(cluster.clock.now), node.answer())
    assert node.act("start") == (SUCCESS, "")
    node.host.files.put("/var/lib/mysql/gvwstate.dat", gvwstate(A))
    assert node.act("stop") == (SUCCESS, "")
    stopped = cluster.clock.now
    cluster.clock.sleep(2)
    # So it goes after a start that came to nothing: no server has run meanwhile.
    assert node.act("stop") == (SUCCESS, "")
    assert node.act("start") == (SUCCESS, "")
    assert 3.5 <= joined[1] - stopped < 4.5
    # One that said good-bye, or died before the machine booted, need not wait.
    node.host.files.remove("/var/lib/mysql/gvwstate.dat")
    node.act("stop")
    stopped = cluster.clock.now
    assert node.act("start") == (SUCCESS, "")
    assert joined[2] - stopped < 1
    node.act("stop")
    node.host.files.put("/run/quorate/galera.died", "5000000.000\n")
    stopped = cluster.clock.now
    assert node.act("start") == (SUCCESS, "")
    assert joined[3] - stopped < 1


DEAD = "4d238d00-fdf9-11f1-b791-27a4b4e3f567"


ALIVE, THIRD = "5ec2324f-fdf9-11f1-b546-8f2270db2c39", "640b61ed-fdf9-11f1-83ab-e77c0708d5bd"


def member(cluster: FakeCluster, name: str, *view: str) -> GaleraNode:
    """A node whose server runs, the members of its *view* being itself and others."""
    node = GaleraNode(cluster, name)
    node.answer()
    node.host.files.put("/var/lib/mysql/gvwstate.dat", gvwstate(*view))
    return node


@pytest.fixture
def survivor(cluster: FakeCluster) -> GaleraNode:
    """n2, whose server has that of n1 in its view until it is told otherwise."""
    return member(cluster, "n2", ALIVE, DEAD, THIRD)


def stopped(node: GaleraNode, *nodes: str, event: str = "post-stop") -> None:
    """What Pacemaker says when the instances on *nodes* have stopped, or of another *event*."""
    kind, _, operation = event.partition("-")
    given = {"CRM_meta_notify_type": kind, "CRM_meta_notify_operation": operation}
    assert node.act("notify", **given, **{f"CRM_meta_notify_{operation}_uname": " ".join(nodes)}) == (SUCCESS, "")


def killed(cluster: FakeCluster) -> GaleraNode:
    """n1, whose server has died beside two others, after its stop."""
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    others_run(cluster, node)
    assert node.act("start") == (SUCCESS, "")
    node.host.files.put("/var/lib/mysql/gvwstate.dat", gvwstate(DEAD, ALIVE, THIRD))
    assert node.act("stop") == (SUCCESS, "")
    return node


def test_a_server_that_died_is_given_up_at_once_and_joins_again(cluster: FakeCluster, survivor: GaleraNode) -> None:
    node = killed(cluster)
    view = gvwstate(ALIVE, THIRD)
    cluster.clock.at(0.3, lambda: survivor.host.files.put("/var/lib/mysql/gvwstate.dat", view))
    before = cluster.clock.now
    stopped(survivor, "n1")
    assert f"evs.evict={DEAD}'" in survivor.asked()
    assert survivor.log.lines == ["INFO: notify: n1 died, and is given up"]
    # The others heard it from n2's server before they were told.
    third = member(cluster, "n3", THIRD, ALIVE)
    stopped(third, "n1")
    assert DEAD not in third.asked()
    assert "evs.evict='" in third.asked(), "whoever joins would be waited for"
    assert node.act("start") == (SUCCESS, "")
    assert cluster.clock.now - before < 1.5


def test_a_peer_that_has_not_given_it_up_is_waited_for(cluster: FakeCluster) -> None:
    node = killed(cluster)
    stopped(member(cluster, "n2", ALIVE, THIRD), "n1")
    before = cluster.clock.now
    assert node.act("start") == (SUCCESS, "")
    assert 3 < cluster.clock.now - before < 5


def test_who_left_in_good_order_is_not_asked_about(cluster: FakeCluster, survivor: GaleraNode) -> None:
    stopped(survivor, "n1")
    assert survivor.asked() == ""
    assert survivor.log.lines == []


def test_who_starts_again_meets_nobody_who_was_evicted(cluster: FakeCluster, survivor: GaleraNode) -> None:
    stopped(survivor, "n1", event="pre-start")
    assert survivor.asked() == "", "nobody has died"
    cluster.write("n1", "quorate-galera-died", DEAD)
    stopped(survivor, "n1", event="pre-start")
    assert "evs.evict='" in survivor.asked()


@pytest.mark.parametrize("view", [(ALIVE, DEAD), (ALIVE, DEAD, THIRD)], ids=["one of two", "two of three"])
def test_without_most_members_a_server_is_not_made_to_go_on_alone(cluster: FakeCluster, view: tuple[str, ...]) -> None:
    """Galera would do so, from data that may be behind those of the dead."""
    cluster.write("n1", "quorate-galera-died", DEAD)
    cluster.write("n3", "quorate-galera-died", THIRD)
    survivor = member(cluster, "n2", *view)
    stopped(survivor, "n1", "n3")
    assert survivor.asked() == ""
    assert ("quorate-galera-outlived", "n2") not in cluster.views["n2"]


def test_a_server_that_cannot_be_told_gives_the_dead_up_by_itself(cluster: FakeCluster, survivor: GaleraNode) -> None:
    cluster.write("n1", "quorate-galera-died", DEAD)
    survivor.refuse()
    stopped(survivor, "n1")
    assert "are given up later: " in str(survivor.log.lines)
    assert ("quorate-galera-outlived", "n2") not in cluster.views["n2"]


def test_a_peer_that_keeps_the_dead_in_its_view_lets_nobody_join(cluster: FakeCluster, survivor: GaleraNode) -> None:
    cluster.write("n1", "quorate-galera-died", DEAD)
    stopped(survivor, "n1")
    assert f"evs.evict={DEAD}'" in survivor.asked()
    assert ("quorate-galera-outlived", "n2") not in cluster.views["n2"]


def test_a_server_with_its_own_patience_is_given_up_later(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    cluster.write("n2", "quorate-galera", f"run:{U}")
    node.host.serve(("10.0.0.2", 4567))
    node.host.files.put("/run/quorate/galera.died", f"{cluster.clock.monotonic():.3f}\n")
    before = cluster.clock.now
    assert node.act("start", suspect_timeout="0") == (SUCCESS, "")
    assert 6.5 <= cluster.clock.now - before < 7.5
    assert "wsrep_provider_options" not in node.asked()


def test_probe_does_not_configure_an_unmanaged_galera_server(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    others_say(cluster, 11)
    assert node.act("start", suspect_timeout="0") == (SUCCESS, "")
    node.host.attributes.unmanaged = "galera is not managed"
    assert node.act("monitor", probe=True) == (SUCCESS, "")
    assert "SET GLOBAL" not in node.asked()


def test_how_long_a_silent_member_is_waited_for_follows_its_parameter(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    others_say(cluster, 11)
    assert node.act("start") == (SUCCESS, "")
    told = (
        "SET GLOBAL wsrep_provider_options="
        "'evs.keepalive_period=PT{0}S;evs.join_retrans_period=PT{0}S;evs.suspect_timeout=PT{1}S'"
    )
    assert told.format("0.400", "2.000") in node.asked()
    assert node.act("reload-agent", suspect_timeout="6s") == (SUCCESS, "")
    assert told.format("1.200", "6.000") in node.asked()
    assert node.act("reload-agent", suspect_timeout="200ms") == (SUCCESS, "")
    assert told.format("0.100", "0.200") in node.asked()
    node.refuse()
    assert node.act("reload-agent", suspect_timeout="50ms") == (SUCCESS, ""), "no reason to end a server that serves"
    assert "keeps its own patience" in str(node.log.lines)


def test_a_server_with_a_variable_for_each_setting_is_told_in_its_own_way(cluster: FakeCluster) -> None:
    """MariaDB 11.8 refuses wsrep_provider_options."""
    node = GaleraNode(cluster)
    node.refuse()
    door = "/run/mysqld/mysqld.sock"
    refusing = node.host.sockets[door]
    node.answer()
    answering = node.host.sockets[door]

    def refuse_once() -> FakeSocket:
        node.host.sockets[door] = answering
        return refusing()

    node.host.sockets[door] = refuse_once
    assert node.act("reload-agent") == (SUCCESS, "")
    told = (
        "SET GLOBAL wsrep_provider_evs_keepalive_period=0.400, GLOBAL wsrep_provider_evs_join_retrans_period=0.400, "
        "GLOBAL wsrep_provider_evs_suspect_timeout=2.000"
    )
    assert told in node.asked()
    assert "keeps its own patience" not in str(node.log.lines)


def test_who_fails_to_start_is_waited_for_by_nobody(cluster: FakeCluster) -> None:
    """Pacemaker starts it again only when the others' starts have ended."""
    database, broker = GaleraNode(cluster), RabbitNode(cluster)
    database.grastate(10, 1)
    others_probed(cluster)
    database.host.on_spawn = lambda process: process.end(1)  # type: ignore[attr-defined]
    assert database.act("start")[0] == ERR_GENERIC
    assert database.said() is None
    broker.host.files.put(f"{broker.data}/cluster_nodes.config", "x")
    broker.host.on_spawn = lambda process: process.end(1)  # type: ignore[attr-defined]
    assert broker.act("start")[0] == ERR_GENERIC
    assert ("quorate-rabbitmq", "n1") not in cluster.views["n2"]


def test_an_election_is_held_again_over_what_was_heard_meanwhile(cluster: FakeCluster) -> None:
    """The last to leave need not wait for the others; one that says just then that it holds more goes first."""
    node = GaleraNode(cluster)
    node.grastate(10, 1)
    others_probed(cluster)
    newer = Position(WAIT, U, 20).encode()
    heard = node.host.attributes.set

    def answers_after(name: str, value: str) -> None:
        heard(name, value)
        if value.startswith("boot"):
            cluster.write("n2", "quorate-galera", newer)

    node.host.attributes.set = answers_after  # type: ignore[method-assign]
    rc, _ = node.act("start")
    assert rc == ERR_GENERIC
    assert node.host.spawned == []
    assert node.said() == f"wait:{U}:10:1"


def test_a_probe_of_a_running_server_publishes_it_anew(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.host.attributes.clear("quorate-galera")
    assert node.act("monitor") == (SUCCESS, "")
    assert node.said() is None
    assert node.act("monitor", probe=True) == (SUCCESS, "")
    assert node.said() == f"run:{U}"


def test_what_galera_s_validation_refuses(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    # A node too many is no reason to stop the service on all.
    assert node.act("start", peers="n8=10.0.0.8")[0] == ERR_ARGS
    assert node.act("validate-all", peers="n1")[0] == ERR_CONFIGURED
    assert node.act("validate-all", datadir="/var/lib/other")[0] == ERR_ARGS
    assert node.act("validate-all", binary="/none")[0] == ERR_INSTALLED


@pytest.mark.parametrize("agent", ["galera", "rabbitmq", "dashboard"])
def test_a_missing_user_is_not_installed(cluster: FakeCluster, agent: str) -> None:
    # prepare() gives folders to the user before
    # anything is spawned, and KeyError reaches the operator as an internal error.
    if agent == "dashboard":
        host = FakeHost()
        for path in ("/usr/sbin/apache2", "/etc/apache2/apache2.conf", "/etc/apache2/envvars"):
            host.files.put(path, mode=0o755)
        host.files.users = {"root"}
        rc, _ = run_action(Dashboard, host, "start", {})
    else:
        node = GaleraNode(cluster) if agent == "galera" else RabbitNode(cluster)
        node.host.files.users = {"root"}
        rc, _ = node.act("start")
    assert rc == ERR_INSTALLED


def test_an_address_that_is_none_is_refused_and_not_waited_for(cluster: FakeCluster) -> None:
    """A stray backslash would make a node that nobody can reach, and a start that waits for it until its timeout."""
    node = GaleraNode(cluster)
    rc, reason = node.act("start", peers="n1=10.0.0.1\\ n2=10.0.0.2")
    assert rc == ERR_CONFIGURED
    assert reason == "parameter peers must hold name=address pairs, not 'n1=10.0.0.1\\'"
