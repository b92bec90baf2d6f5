"""Joining a running cluster: a failed IST, a long state transfer, and damaged data."""

from __future__ import annotations

from functools import partial
from signal import SIGKILL, SIGTERM

import pytest

from quorate.agents.galera.agent import Galera
from quorate.agents.galera.state import NO_UUID, RUN, WAIT, GaleraState
from quorate.agents.galera.transfer import find_failure
from quorate.lib.ocf.params import Params
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS
from quorate.lib.system.host import Result
from tests.support.calling import context
from tests.support.fake_host import FakeCluster, FakeProcess
from tests.support.galera_node import PEERS, GaleraNode, U, others_wait_at

VIEW = f"my_uuid: {U}\n#vwbeg\nview_id: 3 {U} 29\nbootstrap: 0\nmember: {U} 0\n#vwend\n"


def joining(*components: str) -> GaleraNode:
    """Return n1 with two running peers. Each server it spawns reports the next of *components* as its status."""
    cluster = FakeCluster(("n1", "n2", "n3"))
    node = GaleraNode(cluster)
    for name, address in (("n2", "10.0.0.2"), ("n3", "10.0.0.3")):
        cluster.write(name, "quorate-galera", GaleraState(RUN, U).encode())
        node.host.serve((address, 4567))
    node.grastate(12, 0)
    remaining = list(components)

    def on_spawn(process: object) -> None:
        node.host.files.put("/var/lib/mysql/gvwstate.dat", VIEW)
        component = remaining.pop(0)
        # The server does not listen during an SST.
        if component != "SST":
            node.set_status(component, "ON" if component == "Primary" else "OFF")

    node.host.on_spawn = on_spawn
    return node


def test_disconnected_joiner_is_restarted() -> None:
    """After a failed IST, Galera leaves the cluster but keeps the server running."""
    node = joining("Disconnected", "Primary")
    before = node.host.clock.monotonic()
    assert node.act("start", timeout=300) == (SUCCESS, "")
    assert len(node.host.spawned) == 2
    assert node.host.clock.monotonic() - before < 15


def test_non_primary_joiner_fails_the_start_soon() -> None:
    """A failed IST can also leave it in this state, and a start that waited would block all other recoveries."""
    node = joining("non-Primary")
    before = node.host.clock.monotonic()
    assert node.act("start", timeout=300)[0] != SUCCESS
    assert node.host.clock.monotonic() - before < 15
    assert len(node.host.spawned) == 1


def applying_ist(seconds: int) -> GaleraNode:
    """Return a joiner that reports non-Primary, but applies write sets for *seconds*."""
    node = joining("non-Primary")
    node.host.files.put("/proc/uptime", "1000000 0")

    def apply(seqno: int) -> None:
        node.set_status("non-Primary", "OFF", wsrep_last_committed=str(seqno))
        node.host.files.times["/var/lib/mysql/ib_logfile0"] = node.host.clock.time()

    for second in range(1, seconds):
        node.host.clock.at(second, partial(apply, 1000 * second))
    return node


def test_joiner_that_reports_non_primary_during_its_ist_has_not_left() -> None:
    node = applying_ist(8)
    node.host.clock.at(8, node.set_status)
    assert node.act("start", timeout=300) == (SUCCESS, "")
    assert node.published_state() == f"run:{U}"


def test_non_primary_joiner_fails_once_its_ist_stops() -> None:
    node = applying_ist(4)
    before = node.host.clock.monotonic()
    assert node.act("start", timeout=300)[0] == ERR_GENERIC
    assert 8 <= node.host.clock.monotonic() - before < 15


def test_monitor_follows_a_long_ist_of_a_joiner_that_reports_non_primary() -> None:
    node = applying_ist(100)
    assert node.act("start", timeout=300) == (SUCCESS, "")
    for _ in range(4):
        node.host.clock.sleep(20)
        assert node.act("monitor", non_primary_timeout="10")[0] == DEGRADED
        assert node.published_state() == f"transfer:{U}"
    node.host.clock.sleep(30)
    node.act("monitor", non_primary_timeout="10")
    node.host.clock.sleep(20)
    assert node.act("monitor", non_primary_timeout="10")[0] == ERR_GENERIC


def test_third_member_is_not_released_during_the_sst_of_the_second() -> None:
    """The state "transfer" ends the third member's wait, whose join then failed with an incomplete IST."""
    node = joining("SST")
    node.host.cluster.write("n3", "quorate-galera", GaleraState(WAIT).encode())
    node.host.clock.at(40, node.set_status)
    assert node.act("start", timeout=300) == (SUCCESS, "")
    history = node.host.cluster.history
    published = [value for name, key, value in history if (name, key) == ("n1", "quorate-galera")]
    assert [str(value).partition(":")[0] for value in published] == ["wait", "join", "sync", "run"]


@pytest.mark.parametrize(("timeout", "returned_after"), [(300, 60), (60, 20)])
def test_waiting_peer_does_not_keep_a_long_sst_in_the_start(timeout: int, returned_after: int) -> None:
    node = joining("SST")
    node.host.cluster.write("n3", "quorate-galera", GaleraState(WAIT).encode())
    before = node.host.clock.monotonic()
    assert node.act("start", timeout=timeout) == (SUCCESS, "")
    assert node.host.clock.monotonic() - before == pytest.approx(returned_after, abs=3)
    assert node.published_state() == f"transfer:{U}"


def transferring() -> GaleraNode:
    node = joining("SST")
    node.host.files.put("/proc/uptime", "1000000 0")
    before = node.host.clock.monotonic()
    assert node.act("start", timeout=300) == (SUCCESS, "")
    assert node.host.clock.monotonic() - before < 20
    node.host.files.times["/var/lib/mysql/sst_in_progress"] = node.host.clock.time()
    return node


def test_monitor_follows_an_sst_beyond_the_start_timeout() -> None:
    node = transferring()
    for _ in range(10):
        node.host.clock.sleep(300)
        node.host.files.times["/var/lib/mysql/.sst/ibdata1"] = node.host.clock.time() - 5
        assert node.act("monitor")[0] == DEGRADED
        assert node.published_state() == f"transfer:{U}"
    node.set_status()
    assert node.act("monitor") == (SUCCESS, "")
    assert node.published_state() == f"run:{U}"
    assert not node.host.files.exists("/var/lib/mysql.joining")
    assert ["sync", "--file-system", "--", "/var/lib/mysql"] in node.host.ran


def test_stalled_sst_fails_although_write_sets_keep_arriving() -> None:
    node = transferring()
    node.host.clock.sleep(601)
    node.host.files.times["/var/lib/mysql/galera.cache"] = node.host.clock.time()
    assert node.act("monitor", transfer_stall_timeout="1h")[0] == DEGRADED
    assert node.act("monitor")[0] == ERR_GENERIC


def test_joiner_that_hangs_after_leaving_the_cluster_is_killed() -> None:
    """Regression: after a failed SST, the server deadlocked in its abort, and the monitor waited ten minutes."""
    node = transferring()
    server = node.host.processes[int(node.host.files.read("/run/quorate/galera.pid").split()[0])]
    server.ignores.add(SIGTERM)
    node.host.files.remove("/var/lib/mysql/gvwstate.dat")
    assert node.act("monitor")[0] == DEGRADED
    node.host.clock.sleep(20)
    assert node.act("monitor") == (
        ERR_GENERIC,
        "State transfer cannot finish: the server has left the cluster, but hangs",
    )
    before = node.host.clock.monotonic()
    assert node.act("stop", timeout=120) == (SUCCESS, "")
    assert node.host.clock.monotonic() - before < 10


def test_joiner_fails_if_it_blocks_an_election() -> None:
    node = transferring()
    for name in ("n2", "n3"):
        node.host.cluster.write(name, "quorate-galera", GaleraState(WAIT, U, 20).encode())
    assert node.act("monitor")[0] == ERR_GENERIC


@pytest.mark.parametrize(
    "error",
    [
        "unknown variable 'bad_name=secret'",
        "unknown option '--bad_name'",
        "Error while setting value 'x' to 'bad_name'",
    ],
)
def test_no_second_transfer_until_a_rejected_option_is_corrected(error: str) -> None:
    node = joining("Primary")
    host = node.host
    line = f"0 [ERROR] mariadbd: {error}\n"
    start_normally = host.on_spawn

    def exit_at_once(process: FakeProcess) -> None:
        host.files.put("/var/log/mysql/error.log", line)
        process.signalled(SIGKILL)

    host.on_spawn = exit_at_once
    host.commands["/usr/sbin/mariadbd"] = Result(7, "", line)
    assert node.act("start")[0] == ERR_GENERIC
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "bad_name" in reason
    assert "secret" not in reason
    assert len(host.spawned) == 1
    # The dry run does not load the plugins in mysql.plugin, so it rejects their options too.
    host.commands["/usr/sbin/mariadbd"] = Result(7, "", "0 [ERROR] mariadbd: unknown variable 'server_audit_events=x'")
    host.on_spawn = start_normally
    assert node.act("start") == (SUCCESS, "")


def test_node_with_a_rejected_option_loses_a_tie() -> None:
    node = GaleraNode(FakeCluster(("n1", "n2", "n3")))
    node.grastate(12, 0)
    others_wait_at(node.host.cluster, 12)
    node.host.commands["/usr/sbin/mariadbd"] = Result(7, "", "0 [ERROR] mariadbd: unknown option '--x'")
    assert node.act("start")[0] == ERR_GENERIC
    assert node.host.spawned == []
    del node.host.commands["/usr/sbin/mariadbd"]
    assert node.act("start") == (SUCCESS, "")


def test_option_that_the_server_has_accepted_since_does_not_prevent_a_join() -> None:
    node = joining("Primary")
    line = "0 [ERROR] mariadbd: unknown variable 'server_audit_events=x'\n"
    node.host.files.put("/var/log/mysql/error.log", f"{line}0 [Note] /usr/sbin/mariadbd: ready for connections.\n")
    node.host.commands["/usr/sbin/mariadbd"] = Result(7, "", line)
    assert node.act("start") == (SUCCESS, "")


def reports_failure_when_notified(node: GaleraNode) -> bool:
    node.act("notify", CRM_meta_notify_type="post", CRM_meta_notify_operation="start")
    return any("--fail" in argv for argv in node.host.ran)


def test_notification_follows_a_transfer_in_place_of_the_monitor() -> None:
    node = transferring()
    assert not reports_failure_when_notified(node)
    node.set_status()
    assert not reports_failure_when_notified(node)
    assert node.published_state() == f"run:{U}"
    node.set_status("Disconnected")
    assert reports_failure_when_notified(node)


def test_notification_does_not_report_a_failed_start_again() -> None:
    node = joining("non-Primary")
    assert node.act("start", timeout=300)[0] == ERR_GENERIC
    node.set_status("Disconnected")
    assert not reports_failure_when_notified(node)


CORRUPT = """\
0 [ERROR] InnoDB: File ./ib_logfile0 was not found
0 [ERROR] Plugin 'InnoDB' registration as a STORAGE ENGINE failed.
"""


def damaged(log: str = CORRUPT) -> GaleraNode:
    node = joining("Primary")
    node.grastate(-1, 0)
    node.host.commands["/usr/sbin/mariadbd"] = Result(1, "", log)
    return node


def is_untouched(node: GaleraNode) -> bool:
    return not node.host.spawned and U in node.host.files.read("/var/lib/mysql/grastate.dat").decode()


@pytest.mark.parametrize("cause", ["InnoDB: Page is corrupt", "Can't create/write to file '/srv/x/ib1'", "x" * 300])
def test_a_server_that_cannot_read_its_data_keeps_it_and_names_the_command(cause: str) -> None:
    node = damaged(f"0 [ERROR] {cause}\n{CORRUPT}")
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert is_untouched(node)
    assert reason.startswith(cause[:60])
    assert reason[:127].endswith("quorate-recover galera --rebuild n1")


@pytest.mark.parametrize("peers", [GaleraState(RUN, U), GaleraState(WAIT, U, 5)], ids=["join", "bootstrap"])
def test_a_refusal_to_start_is_not_explained_by_the_log_of_an_earlier_run(peers: GaleraState) -> None:
    node = joining("Primary")
    for name, address in (("n2", "10.0.0.2"), ("n3", "10.0.0.3")):
        node.host.cluster.write(name, "quorate-galera", peers.encode())
        if peers.phase == WAIT:
            del node.host.sockets[address, 4567]
    node.host.files.put("/var/log/mysql/error.log", CORRUPT)
    node.host.commands["/usr/sbin/mariadbd"] = Result(0, "mariadbd --wsrep_data_home_dir=/tmp", "")
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert is_untouched(node)
    assert reason == "Remove the option wsrep_data_home_dir: the agent needs grastate.dat in /var/lib/mysql"


def test_unreadable_data_without_grastate_is_not_overwritten() -> None:
    node = damaged()
    node.host.files.remove("/var/lib/mysql/grastate.dat")
    node.host.files.put("/var/lib/mysql.cluster", U)
    assert node.act("start")[1].endswith("--rebuild n1")
    assert not node.host.spawned


@pytest.mark.parametrize(("peers", "delayed"), [(GaleraState(RUN, U), True), (GaleraState(WAIT, U, 20), False)])
def test_retry_is_not_delayed_during_an_election(peers: GaleraState, delayed: bool) -> None:
    node = damaged("0 [ERROR] Permission denied")
    for name in ("n2", "n3"):
        node.host.cluster.write(name, "quorate-galera", peers.encode())
    assert [node.act("start")[0] for _ in range(2)] == [ERR_GENERIC] * 2
    assert (
        Galera(
            context(node.host, "start", instance="galera", node="n1"), Params(Galera.parameters, PEERS)
        ).may_delay_start()
        == delayed
    )


@pytest.mark.parametrize("sst_began", [False, True])
def test_a_join_that_fails_before_an_sst_begins_keeps_the_position(sst_began: bool) -> None:
    """Galera erases the UUID in grastate.dat when it requests an IST, before MariaDB finds a mistake in its options."""
    node = joining("Primary")
    host = node.host
    start_normally = node.host.on_spawn
    host.files.put("/var/lib/mysql/shop/orders.ibd")
    host.commands["/usr/sbin/mariadbd"] = Result(
        0, "mariadbd --wsrep_sst_method=mariabackup", f"Recovered position: {U}:12\n"
    )

    def exit_as_joiner(process: FakeProcess) -> None:
        host.files.put("/var/lib/mysql/grastate.dat", f"uuid: {NO_UUID}\nseqno: -1\nsafe_to_bootstrap: 0\n")
        if sst_began:
            host.files.remove("/var/lib/mysql/shop/orders.ibd")
        process.end(1)

    host.on_spawn = exit_as_joiner
    assert node.act("start")[0] == ERR_GENERIC
    host.on_spawn = start_normally
    assert node.act("start") == (SUCCESS, "")
    assert (f"--wsrep-start-position={U}:12" in host.spawned[-1]) != sst_began


def test_the_sst_script_is_ended_before_the_joiner() -> None:
    node = transferring()
    (server,) = node.host.processes.values()
    script = node.host.add("bash", session=server.pid)
    receiver = node.host.add("socat", session=server.pid)
    script.parent = server.pid
    receiver.parent = script.pid
    shut_down = server.signalled
    # MariaDB's shutdown waits for the SST.
    server.signalled = lambda signal: shut_down(signal) if receiver.gone or signal == SIGKILL else None
    assert node.act("stop") == (SUCCESS, "")
    assert SIGKILL not in server.signals


FAILED_SST = """\
0 [Note] WSREP: Member 1.0 (n1) requested state transfer from '*any*'. Selected 0.0 (n2)(SYNCED) as donor.
WSREP_SST: [ERROR] xtrabackup_checkpoints missing, failed mariadb-backup/SST on donor (20261226 19:56:13.204)
0 [Warning] WSREP: 0.0 (n2): State transfer to 1.0 (n1) failed: Invalid argument
"""


def test_a_failing_sst_is_explained_and_its_retry_delayed() -> None:
    node = joining("SST", "SST", "Primary")
    expected = "SST from n2 failed 2 times: Access denied."
    node.host.files.put("/proc/uptime", "1000000 0")
    donor = GaleraNode(node.host.cluster, "n2")
    donor.host.files.put("/var/lib/mysql/mariabackup.backup.log", "[00] 2026-12-26 19:56:13 Access denied.\n")
    for _ in range(2):
        assert node.act("start", timeout=300) == (SUCCESS, "")
        node.host.files.put("/var/log/mysql/error.log", FAILED_SST)
        list(node.host.processes.values())[-1].end(1)
        node.act("stop")
        donor.act("notify", CRM_meta_notify_type="post", CRM_meta_notify_operation="stop")
    assert node.act("start") == (ERR_GENERIC, expected)
    node.host.clock.sleep(61)
    assert node.act("start") == (SUCCESS, "")


@pytest.mark.parametrize(("content", "by_ist"), [("", True), ("\0" * 100, True), (None, False)])
def test_only_a_deleted_grastate_file_requests_an_sst(content: str | None, by_ist: bool) -> None:
    node = joining("Primary")
    node.host.files.remove("/var/lib/mysql/grastate.dat")
    if content is not None:
        node.host.files.put("/var/lib/mysql/grastate.dat", content)
    node.host.commands["/usr/sbin/mariadbd"] = Result(0, "", f"Recovered position: {U}:12")
    assert node.act("start") == (SUCCESS, "")
    assert (f"--wsrep-start-position={U}:12" in node.host.spawned[0]) == by_ist


def test_the_command_that_failed_in_the_sst_script_is_quoted() -> None:
    log = [
        "mkdir: cannot create directory",
        "WSREP_SST: [ERROR] Cleanup after exit with status: 1 (20261226 21:28:48.045)",
    ]
    failure = find_failure(log)
    assert failure.donor == ""
    assert failure.cause == log[0]
