"""End-to-end tests of a real sentinel process, with real child processes and fake Pacemaker tools."""

from __future__ import annotations

import os
import shutil
import signal
import socket
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from quorate.agents.sentinel import main
from quorate.agents.sentinel.decide.failures import PROCESS_EXITED
from quorate.agents.sentinel.options import Options
from quorate.agents.sentinel.watch.health_lease import LEASE_DURATION
from quorate.agents.sentinel.watch.process_watch import CIB_SYNC_DELAY
from quorate.lib.ocf.agent import Agent
from tests.support.matrix import slow_after
from tests.support.sentinel_node import STARTED, Node, operation
from tests.support.waiting import until


def fail_on_load(name: str) -> type[Agent]:
    raise AssertionError(f"{name} was loaded")


FAIL_A = "--fail -r a -N n1"


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    node = Node(tmp_path)
    try:
        yield node
    finally:
        node.close()


class Service:
    """An HTTP server that can be made to return errors or hang."""

    def __init__(self) -> None:
        service = self
        self.status = 200
        self.hangs = threading.Event()
        self.request_count = 0

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                service.request_count += 1
                while service.hangs.is_set():
                    time.sleep(0.02)
                self.send_response(service.status)
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.daemon_threads = True
        self.port = str(self.server.server_address[1])
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()

    def close(self) -> None:
        self.hangs.clear()
        self.server.shutdown()
        self.server.server_close()


@pytest.fixture
def service() -> Iterator[Service]:
    service = Service()
    try:
        yield service
    finally:
        service.close()


def assert_no_new_reports(node: Node, seconds: float = 1.0) -> None:
    """Wait for *seconds* and assert that nothing was reported meanwhile."""
    before = node.reported()
    time.sleep(seconds)
    assert node.reported() == before


def was_just_checked(node: Node, instance: str) -> bool:
    (age,) = (each["last_check"] for each in node.status()["watched"] if each["instance"] == instance)
    return age is not None and age < 1


def test_process_exit_is_reported_once(node: Node) -> None:
    node.cluster("a")
    node.start()
    child = node.child()
    node.register("a", child.pid)
    assert node.state("a") == "alive"
    child.kill()
    until(lambda: node.status()["reported"])
    until(lambda: node.state("a") == "failed")
    assert node.reported() == [FAIL_A]
    status = node.status()
    assert status["reported"] == 1
    assert status["node"] == "n1"
    assert status.keys() == {
        "version",
        "pid",
        "node",
        "since",
        "stalls",
        "watched",
        "reports",
        "reported",
        "readiness",
        "majority",
    }
    (entry,), (report,) = status["watched"], status["reports"]
    assert entry | {"last_check": None} == {
        "instance": "a",
        "agent": "http-agent",
        "pid": child.pid,
        "state": "failed",
        "failed_checks": 0,
        "detail": "",
        "last_check": None,
        "reports": 1,
    }
    assert report == {
        "at": pytest.approx(time.time(), abs=60),
        "instance": "a",
        "reason": PROCESS_EXITED,
        "outcome": "reported",
    }
    assert_no_new_reports(node, 1.5)
    assert node.cib_queries() == 2, "one for the settings, and one for the report"


def test_planned_stop_is_not_reported(node: Node) -> None:
    node.cluster("a")
    node.start()
    for _ in range(20):
        child = node.child()
        node.register("a", child.pid)
        node.unregister("a")
        child.terminate()
        child.wait()
    assert_no_new_reports(node, 0.5)
    assert node.reported() == []
    until(node.cib_queries)
    assert node.cib_queries() == 1, "only the one for the settings"
    assert node.status()["watched"] == []


def test_exit_before_sentinel_start_is_reported(node: Node) -> None:
    node.cluster("a", "b")
    dead = node.child()
    alive = node.child()
    node.register("a", dead.pid, notify=False)
    node.register("b", alive.pid, notify=False)
    dead.kill()
    dead.wait()
    node.start()
    until(node.reported)
    assert node.reported() == [FAIL_A]
    assert node.state("b") == "alive"


def test_reused_pid_counts_as_an_exit(node: Node) -> None:
    node.cluster("a", operations=operation("stop", 20))
    foreign = node.child()
    node.register("a", foreign.pid, notify=False, start=node.start_time(foreign.pid) - 1)
    node.start()
    until(lambda: node.cib_queries() >= 2)
    # The resource is stopped according to the CIB, so neither exit is reported.
    foreign.kill()
    assert_no_new_reports(node, 0.5)
    assert node.reported() == []
    assert node.state("a") == "suppressed"


def test_queued_incident_is_cancelled_by_a_restart(node: Node) -> None:
    node.cluster("a")
    # Delay the CIB query until the new process is registered.
    trigger = node.directory / "trigger"
    node.program("cibadmin", f"while [ ! -e {trigger} ]; do /bin/sleep 0.02; done; exec /bin/cat {node.cib_file}")
    node.start()
    first = node.child()
    second = node.child()
    node.register("a", first.pid)
    first.kill()
    until(lambda: node.status()["reports"])
    node.register("a", second.pid)
    trigger.touch()
    until(lambda: node.status()["reports"][0]["outcome"] != "pending")
    assert_no_new_reports(node, 0.5)
    assert node.reported() == []
    assert node.state("a") == "alive"


def test_deleting_the_record_stops_a_queued_report(node: Node) -> None:
    node.cluster("a")
    trigger = node.directory / "trigger"
    node.program("cibadmin", f"while [ ! -e {trigger} ]; do /bin/sleep 0.02; done; exec /bin/cat {node.cib_file}")
    node.start()
    child = node.child()
    node.register("a", child.pid)
    child.kill()
    until(lambda: node.status()["reports"])
    (node.records / "a").unlink()
    trigger.touch()
    until(lambda: node.status()["reports"][0]["outcome"] != "pending")
    assert_no_new_reports(node, 0.3)
    assert node.reported() == []


def test_exit_is_noticed_without_a_pidfd(node: Node) -> None:
    node.cluster("a")
    node.start(prelude="from quorate.lib.system import pidfd; pidfd._PIDFD_OPEN = -1")
    child = node.child()
    node.register("a", child.pid)
    until(lambda: was_just_checked(node, "a"))
    child.kill()
    until(node.reported)


def test_suspended_process_is_reported(node: Node) -> None:
    node.cluster("a")
    node.start()
    child = node.child()
    node.register("a", child.pid)
    until(lambda: node.status()["watched"][0]["last_check"] is not None)
    child.send_signal(signal.SIGSTOP)
    until(node.reported)
    assert "suspended by SIGSTOP or a debugger" in node.status()["reports"][0]["reason"]


def test_brief_suspension_is_not_reported(node: Node) -> None:
    node.cluster("a")
    node.start()
    child = node.child()
    node.register("a", child.pid)
    child.send_signal(signal.SIGSTOP)
    until(lambda: node.state("a") == "suspect")
    child.send_signal(signal.SIGCONT)
    until(lambda: node.state("a") == "alive")
    assert node.reported() == []


def test_error_responses_are_reported(node: Node, service: Service) -> None:
    node.cluster("a")
    node.start()
    node.register("a", node.child().pid, port=service.port)
    until(lambda: service.request_count >= 2)
    until(lambda: node.state("a") == "alive")
    service.status = 500
    until(node.reported)
    report = node.status()["reports"][0]
    assert report["instance"] == "a"
    assert report["reason"] == "answered 500"


def test_hung_service_gets_its_check_timeout(node: Node, service: Service) -> None:
    node.cluster("a")
    node.start()
    node.register("a", node.child().pid, port=service.port, check_timeout="4s")
    until(lambda: service.request_count)
    started_at = time.monotonic()
    service.hangs.set()
    until(node.reported)
    assert time.monotonic() - started_at >= 4
    assert node.reported() == [FAIL_A]


def test_hung_service_does_not_delay_the_checks_of_others(node: Node, service: Service) -> None:
    node.cluster("a", "b")
    node.start()
    service.hangs.set()
    node.register("a", node.child().pid, port=service.port, check_timeout="300s")
    until(lambda: service.request_count, what="the check with the long timeout")
    node.register("b", node.child().pid)
    until(lambda: was_just_checked(node, "b"))


def test_exit_is_reported_while_a_check_hangs(node: Node, service: Service) -> None:
    node.cluster("a")
    node.start()
    service.hangs.set()
    child = node.child()
    node.register("a", child.pid, port=service.port, check_timeout="300s")
    until(lambda: service.request_count)
    child.kill()
    until(node.reported)


def test_stall_does_not_turn_a_slow_check_into_a_hang(node: Node, service: Service) -> None:
    node.cluster("a")
    daemon = node.start()
    service.hangs.set()
    node.register("a", node.child().pid, port=service.port, check_timeout="4s")
    until(lambda: service.request_count)
    daemon.send_signal(signal.SIGSTOP)
    time.sleep(2)
    daemon.send_signal(signal.SIGCONT)
    until(lambda: service.request_count >= 2)
    service.hangs.clear()
    assert node.reported() == []


def test_watch_leaves_no_thread_and_no_descriptor(node: Node) -> None:
    node.cluster("a")
    daemon = node.start()
    until(node.cib_queries)

    def pidfds() -> int:
        return sum("pidfd" in os.path.realpath(link) for link in Path(f"/proc/{daemon.pid}/fd").iterdir())

    threads = len(os.listdir(f"/proc/{daemon.pid}/task"))
    for _ in range(5):
        node.register("a", node.child().pid)
    until(pidfds)
    node.unregister("a")
    until(lambda: not pidfds() and len(os.listdir(f"/proc/{daemon.pid}/task")) <= threads)


@pytest.mark.parametrize("thread", ["exit of a", "a ready"])
def test_process_is_watched_once_after_a_shortage_of_threads(node: Node, thread: str) -> None:
    shortage = node.directory / "shortage"
    shortage.touch()
    prelude = f"""
import os, threading
def start(thread, original=threading.Thread.start):
    if thread.name == {thread!r} and os.path.exists({str(shortage)!r}):
        raise RuntimeError("can't start new thread")
    original(thread)
threading.Thread.start = start
"""
    node.cluster("a", "b")
    node.start(prelude=prelude)
    child = node.child()
    node.register("a", child.pid, hung=str(node.directory / "hung"))
    node.register("b", node.child().pid)
    assert (node.state("a"), node.state("b")) == ("unwatched", "alive")
    shortage.unlink()
    until(lambda: node.state("a") == "alive", 20)
    child.kill()
    until(node.reported)
    assert_no_new_reports(node)
    assert node.reported() == [FAIL_A]


def test_hang_shorter_than_check_timeout_is_not_reported(node: Node, service: Service) -> None:
    node.cluster("a")
    node.start()
    node.register("a", node.child().pid, port=service.port, check_timeout="30s")
    until(lambda: service.request_count)
    answered = service.request_count
    service.hangs.set()
    # Hang for longer than three failed checks would take.
    assert_no_new_reports(node, 4)
    assert node.state("a") == "alive"
    service.hangs.clear()
    until(lambda: service.request_count > answered + 1 and node.state("a") == "alive")
    assert node.reported() == []


def test_timeout_attributed_to_the_backend_is_not_reported(node: Node, service: Service) -> None:
    """API services hang while the database is down. Their monitors diagnose that."""
    node.cluster("a")
    node.start()
    service.hangs.set()
    node.register("a", node.child().pid, port=service.port, check_timeout="1s", ignore_timeout="true")
    until(lambda: service.request_count >= 4)
    assert node.state("a") == "alive"
    assert node.reported() == []


def test_exception_in_a_check_is_logged_once_and_ignored(node: Node) -> None:
    node.cluster("a", "b")
    node.start()
    child = node.child()
    node.register("a", child.pid, raises="true")
    node.register("b", node.child().pid)
    until(lambda: node.logged("broken agent"))
    time.sleep(2.5)
    assert len(node.logged("broken agent")) == 1
    assert node.state("a") == "alive"
    until(lambda: was_just_checked(node, "b"))
    # The process is still watched.
    child.kill()
    until(node.reported)


def test_an_unknown_agent_is_watched_by_its_process(node: Node) -> None:
    node.cluster("a")
    node.start()
    child = node.child()
    node.register("a", child.pid)
    path = node.records / "a"
    path.write_bytes(path.read_bytes().replace(b"http-agent", b"unheard-of"))
    assert node.request("watch a") == "ok\n"
    until(lambda: node.logged("cannot run health checks"))
    child.kill()
    until(node.reported)


def test_sentinel_stall_discards_failed_checks(node: Node, service: Service) -> None:
    node.cluster("a")
    daemon = node.start()
    node.register("a", node.child().pid, port=service.port)
    for _ in range(3):
        until(lambda: node.state("a") == "alive")
        service.status = 500
        until(lambda: node.state("a") == "suspect")
        daemon.send_signal(signal.SIGSTOP)
        time.sleep(1.6)
        service.status = 200
        daemon.send_signal(signal.SIGCONT)
    until(lambda: node.state("a") == "alive")
    assert node.reported() == []
    assert node.status()["stalls"] >= 3


def test_exit_during_a_stall_is_reported(node: Node) -> None:
    node.cluster("a")
    daemon = node.start()
    child = node.child()
    node.register("a", child.pid)
    daemon.send_signal(signal.SIGSTOP)
    time.sleep(1.6)
    child.kill()
    daemon.send_signal(signal.SIGCONT)
    until(node.reported)


def test_report_is_retried_after_maintenance_mode_ends(node: Node) -> None:
    node.cluster("a", properties="maintenance-mode=true")
    node.start()
    child = node.child()
    node.register("a", child.pid)
    child.kill()
    until(lambda: node.state("a") == "suppressed")
    assert node.status()["reports"][0]["outcome"] == "suppressed: the cluster is in maintenance mode"
    assert node.reported() == []
    node.cluster("a")
    until(node.reported)
    until(lambda: node.state("a") == "failed")
    assert len(node.status()["reports"]) == 1
    assert len(node.logged("maintenance mode")) == 1


def test_report_for_an_inactive_resource_is_not_retried(node: Node) -> None:
    node.cluster("a", operations=operation("start", 12) + operation("stop", 20))
    node.start()
    child = node.child()
    node.register("a", child.pid)
    child.kill()
    until(lambda: node.state("a") == "suppressed")
    time.sleep(2.8)
    assert node.cib_queries() == 2, "one for the settings, and one for the report"
    assert node.reported() == []


def test_unavailable_cluster_is_logged_once(node: Node) -> None:
    for program in ("crm_node", "cibadmin", "crm_resource"):
        (node.bin / program).unlink()
    node.start()
    child = node.child()
    node.register("a", child.pid)
    child.kill()
    until(lambda: node.state("a") == "suppressed")
    time.sleep(2.5)
    assert node.request("ping") == "pong\n"
    assert node.status()["node"] == ""
    assert len(node.logged("Cannot get the local node name")) == 1
    assert len(node.logged("not reported to Pacemaker: cannot query the CIB")) == 1
    # Pacemaker becomes available and still shows the service as active.
    node.cluster("a")
    node.program("crm_node", "echo n1")
    node.program("cibadmin", f"exec /bin/cat {node.cib_file}")
    node.program("crm_resource", f'echo "0 $*" >> {node.reported_file}')
    until(node.reported)


def test_failed_report_is_repeated_and_logged_once(node: Node) -> None:
    node.cluster("a")
    node.program("crm_resource", f'echo "0 $*" >> {node.reported_file}; echo "Transport endpoint is gone" >&2; exit 1')
    node.start()
    child = node.child()
    node.register("a", child.pid)
    child.kill()
    until(lambda: len(node.reported()) == 3)
    assert len(node.logged("not reported to Pacemaker: Transport endpoint is gone")) == 1
    assert node.status()["reported"] == 0
    assert node.state("a") == "suppressed"


def test_a_crash_loop_is_left_to_pacemaker(node: Node) -> None:
    node.cluster("a")
    node.start()
    for count in range(1, 5):
        child = node.child()
        node.register("a", child.pid)
        child.kill()
        if count < 4:
            until(lambda count=count: node.status()["reported"] == count)
    until(lambda: node.state("a") == "suppressed")
    assert_no_new_reports(node, 0.5)
    assert len(node.reported()) == 3
    assert len(node.logged("a crash loop is left to the monitors")) == 1


def test_simultaneous_exits_are_all_reported(node: Node) -> None:
    names = [f"s{number}" for number in range(6)]
    node.cluster(*names)
    node.start()
    children = [node.child() for _ in names]
    for name, child in zip(names, children, strict=True):
        node.register(name, child.pid)
    for child in children:
        child.kill()
    until(lambda: len(node.reported()) == 6)
    assert sorted(node.reported()) == [f"--fail -r {name} -N n1" for name in names]


# --- invalid and missing records


def test_each_invalid_record_is_logged_once(node: Node) -> None:
    node.cluster("a")
    child = node.child()
    node.register("a", child.pid, notify=False)
    os.mkfifo(node.records / "pipe")
    (node.records / "folder").mkdir()
    (node.records / "link").symlink_to(node.records / "a")
    (node.records / "garbage").write_text("\x00{")
    (node.records / "open").write_bytes((node.records / "a").read_bytes())
    (node.records / "open").chmod(0o666)
    with open(os.fsencode(node.records) + b"/\xff\xfe", "wb"):
        pass
    node.start()
    child.kill()
    until(node.reported)
    (node.records / "garbage").write_text("[]")
    assert node.request("watch garbage") == "ok\n"
    (node.records / "another").touch()
    until(lambda: node.logged("record another"))
    time.sleep(1.2)
    for text in (
        "record pipe is not a regular file",
        "record folder is not a regular file",
        "record link is a symbolic link",
        "record open can be written by others (mode 0666)",
        "record \\udcff\\udcfe is not named after a valid resource id",
        "record garbage is not JSON",
        "record garbage is not a JSON object",
    ):
        assert len(node.logged(f"{text}:")) == 1, text
    assert [each["instance"] for each in node.status()["watched"]] == ["a"]


def test_deleted_runtime_directory_is_recreated_without_a_report(node: Node) -> None:
    node.cluster("a")
    node.start()
    child = node.child()
    node.register("a", child.pid)
    shutil.rmtree(node.run)
    child.kill()
    until(lambda: node.request("ping") == "pong\n", what="a new socket")
    assert_no_new_reports(node, 0.5)
    assert node.reported() == []
    assert node.socket.stat().st_mode & 0o777 == 0o600
    assert len(node.logged("was deleted and has been recreated")) == 1
    # Failure detection works again.
    second = node.child()
    node.register("a", second.pid)
    second.kill()
    until(node.reported)


def test_record_changes_are_found_without_a_request(node: Node) -> None:
    node.cluster("a")
    node.start()
    child = node.child()
    node.register("a", child.pid, notify=False)
    until(lambda: node.state("a") == "alive")
    (node.records / "a").unlink()
    until(lambda: node.state("a") == "unwatched")
    child.kill()
    assert_no_new_reports(node, 0.5)


# --- resources watched through a pid file


def test_a_foreign_resource_is_known_by_its_pid_file(node: Node) -> None:
    pid_file = node.directory / "proxy.pid"
    node.cluster("proxy", "a")
    node.start(f"watch=proxy={pid_file}")
    assert node.status()["watched"] == []
    child = node.child()
    pid_file.write_text(f"{child.pid}\n")
    until(lambda: node.state("proxy") == "alive")
    assert node.status()["watched"][0]["agent"] == ""
    killed_at = time.monotonic()
    child.kill()
    until(node.reported)
    assert time.monotonic() - killed_at >= CIB_SYNC_DELAY
    assert node.reported() == ["--fail -r proxy -N n1"]
    # After a restart, a planned stop is recognised from the pending operation.
    second = node.child()
    pid_file.write_text(f"{second.pid}\n")
    until(lambda: node.state("proxy") == "alive")
    pending = STARTED + operation("stop", -1, 193, status=-1)
    node.cluster("proxy", operations=pending)
    second.terminate()
    until(lambda: node.state("proxy") == "suppressed")
    node.cluster("proxy", operations=STARTED + operation("stop", 22))
    assert_no_new_reports(node, 3.0)
    assert len(node.reported()) == 1


def test_foreign_service_that_replaces_its_process_is_not_reported(node: Node) -> None:
    pid_file = node.directory / "proxy.pid"
    node.cluster("proxy")
    first = node.child()
    second = node.child()
    pid_file.write_text(str(first.pid))
    node.start(f"watch=proxy={pid_file}")
    until(lambda: node.state("proxy") == "alive")
    pid_file.write_text(str(second.pid))
    first.terminate()
    assert_no_new_reports(node, 2.0)
    assert node.reported() == []
    assert node.status()["watched"][0]["pid"] == second.pid


# --- health leases


def lease_expiry(node: Node, instance: str) -> float:
    """Return the uptime at which the lease of *instance* ends, or 0. A new file is empty for a moment."""
    try:
        return float((node.leases / instance).read_text() or 0)
    except FileNotFoundError:
        return 0


def has_lease(node: Node, instance: str) -> bool:
    return lease_expiry(node, instance) > float(Path("/proc/uptime").read_text().split()[0])


@pytest.mark.root
def test_lease_is_held_only_while_healthy(node: Node, service: Service) -> None:
    node.cluster("a", "b")
    node.start()
    until(lambda: has_lease(node, "s"), what="the sentinel's own lease")
    one = node.child()
    other = node.child()
    for instance, process in (("a", one), ("b", other)):
        node.register(instance, process.pid, port=service.port, check_timeout="1s", ignore_timeout="true")
    until(lambda: has_lease(node, "a") and has_lease(node, "b"), what="both leases")
    first_expiry = lease_expiry(node, "a")
    until(lambda: lease_expiry(node, "a") > first_expiry, what="a later expiry")
    service.hangs.set()
    until(lambda: not (node.leases / "a").exists() and not (node.leases / "b").exists(), what="revocation")
    # A timeout attributed to the backend revokes the lease but is not a failure.
    assert node.state("b") == "alive"
    service.hangs.clear()
    until(lambda: has_lease(node, "a") and has_lease(node, "b"), what="renewed leases")
    one.kill()
    node.unregister("b")
    assert not (node.leases / "b").exists()
    until(lambda: not (node.leases / "a").exists(), what="revocation after the exit")
    until(lambda: has_lease(node, "s"))


@pytest.mark.root
def test_slow_service_keeps_its_lease_and_gets_one_request_at_a_time(node: Node, service: Service) -> None:
    """Monitors and repeated checks would add to the load of a node that is already overloaded."""
    node.cluster("a")
    node.start()
    node.register("a", node.child().pid, port=service.port, check_timeout="30s")
    until(lambda: has_lease(node, "a"))
    service.hangs.set()
    answered, first_expiry = service.request_count, lease_expiry(node, "a")
    until(lambda: lease_expiry(node, "a") > first_expiry + LEASE_DURATION, what="a renewal during the check")
    assert service.request_count <= answered + 1


@pytest.mark.parametrize("how", slow_after(1, [signal.SIGKILL, signal.SIGSTOP]))
@pytest.mark.root
def test_leases_expire_if_the_sentinel_dies_or_hangs(node: Node, service: Service, how: signal.Signals) -> None:
    node.cluster("a")
    daemon = node.start()
    node.register("a", node.child().pid, port=service.port)
    until(lambda: has_lease(node, "a") and has_lease(node, "s"))
    daemon.send_signal(how)
    time.sleep(LEASE_DURATION + 0.5)
    assert not has_lease(node, "a")
    assert not has_lease(node, "s")


def test_startup_deletes_old_leases(node: Node) -> None:
    node.leases.mkdir(parents=True)
    (node.leases / "a").write_text("999999999999\n")
    node.start()
    assert not (node.leases / "a").exists()


# --- command line and lifecycle


def test_metrics_are_served(node: Node) -> None:
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
    node.start(f"metrics_port={port}")
    node.register("a", node.child().pid)
    with socket.create_connection(("127.0.0.1", port), 60) as connection:
        connection.sendall(b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n")
        answer = b""
        while chunk := connection.recv(65536):
            answer += chunk
    assert answer.startswith(b"HTTP/1.0 200 OK\r\n")
    assert b'quorate_sentinel_watched{resource="a",state="alive"} 1.0\n' in answer


def test_metrics_port_in_use_is_not_fatal(node: Node) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        node.start(f"metrics_port={taken.getsockname()[1]}")
        assert node.request("ping") == "pong\n"
    until(lambda: node.logged("Metrics disabled"))


def test_a_second_daemon_leaves_the_first_alone(node: Node) -> None:
    first = node.start()
    second = node.start(wait=False)
    assert second.wait(60) == 1
    assert first.poll() is None
    assert node.request("ping") == "pong\n"


def test_sigterm_exits_cleanly_and_restart_works_after_sigkill(node: Node) -> None:
    daemon = node.start()
    assert node.socket.stat().st_mode & 0o777 == 0o600
    assert node.records.stat().st_mode & 0o777 == 0o700
    daemon.terminate()
    assert daemon.wait(60) == 0
    assert not node.socket.exists()
    killed = node.start()
    killed.kill()
    killed.wait()
    assert node.socket.exists()
    node.start()
    assert node.request("ping") == "pong\n"


def test_the_status_command(node: Node, capsys: pytest.CaptureFixture[str]) -> None:
    def status(*options: str) -> int:
        return main.run(["status", *options], fail_on_load, run_dir=str(node.run), path=str(node.bin))

    assert status() == 1
    assert capsys.readouterr().err.startswith("quorate-sentinel: cannot reach the local sentinel")
    node.start()
    node.register("a", node.child().pid)
    assert status() == 0
    assert "alive" in capsys.readouterr().out
    assert status("--json") == 0
    assert '"instance": "a"' in capsys.readouterr().out


@pytest.mark.parametrize(
    ("arguments", "named"),
    [
        ([], "is not a resource id"),
        (["a/b"], "'a/b' is not a resource id"),
        (["s", "watch=a=relative"], "watch"),
        (["s", "peers=n2="], "peers"),
        (["s", "isolated_ports=,"], "isolated_ports"),
        (["s", "metrics_port=x"], "metrics_port"),
        (["s", "readiness_port=65536"], "readiness_port"),
        (["s", "metrics_address=localhost"], "metrics_address"),
        (["s", "now"], "no parameter 'now'"),
    ],
)
def test_invalid_argument_is_named(arguments: list[str], named: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as raised:
        main.run(["daemon", *arguments], fail_on_load, run_dir="/nonexistent")
    assert raised.value.code == 2
    assert named in capsys.readouterr().err.splitlines()[-1]


@pytest.mark.parametrize("argv", [[], ["help"], ["status", "--xml"], ["clear-history", "--json"]])
def test_invalid_arguments_print_usage(argv: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as raised:
        main.run(argv, fail_on_load, run_dir="/nonexistent")
    assert raised.value.code == 2
    assert capsys.readouterr().err.startswith("usage: quorate-sentinel {daemon")


def test_the_parameters_are_read() -> None:
    options = Options(["s", "watch=a=/run/a.pid b=/run/b=.pid", "peers=n2=10.0.0.2", "sick_nodes=report"])
    assert options.instance == "s"
    assert options.pid_files == {"a": "/run/a.pid", "b": "/run/b=.pid"}
    assert options.peers == {"n2": "10.0.0.2"}
    assert options.reports_only
    assert (options.readiness_port, options.isolated_ports, options.metrics_port) == (5404, [25672, 4369], 0)
