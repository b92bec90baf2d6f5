"""Tests for the failure detection benchmark."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from quorate.lab import markdown
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults.process import Processes, SignalResult
from quorate.lab.logs.events import Event
from quorate.lab.services import BASE_SERVICES, Service
from quorate.lib.errors import Failed, Problem
from tests.bench import detection_time
from tests.bench.detection_time import Detection, Run, Settings, Target
from tests.support.lab import actions, sentinels
from tests.support.lab.actions import RecoveryTimes
from tests.support.lab.fake_cluster import answer_healthy, fake_cluster
from tests.support.remote import FakeRemote

DETECTIONS = (
    Detection("keystone", "n1", 0.03, 0.09, 3.5),
    Detection("keystone", "n2", 0.04, 0.11, 3.1, 0.25),
    Detection("keystone", "n3", None, 6.5, 9.9, 6.75),
    Detection("galera", "n1", 0.02, 0.08, 12.0),
)


def test_summary_per_service() -> None:
    keystone, galera = detection_time.summarize(DETECTIONS)
    assert (keystone.service, keystone.failures, keystone.reported_by_sentinel) == ("keystone", 3, 2)
    assert (keystone.detected_s.median, keystone.detected_s.max) == (0.11, 6.5)
    assert (keystone.recovered_s.median, keystone.recovered_s.max) == (3.5, 9.9)
    assert keystone.start_s is not None
    assert (keystone.start_s.median, keystone.start_s.max) == (3.5, 6.75)
    assert (galera.failures, galera.detected_s.median, galera.detected_s.max, galera.start_s) == (1, 0.08, 0.08, None)
    assert detection_time.summarize([]) == []


def test_the_tables_have_as_many_cells_as_headings() -> None:
    table = detection_time.table(Run("sentinel", "KILL", DETECTIONS))
    assert table.rows[0] == ["keystone", "3", "2", "0.110 / 6.500", "3.500 / 6.750", "3.50 / 9.90"]
    assert table.rows[1][4] == "-"
    assert all(len(row) == len(table.headings) for row in table.rows)


def test_comparison_includes_a_service_missing_from_one_run() -> None:
    runs = [Run("sentinel", "KILL", DETECTIONS), Run("polling", "KILL", DETECTIONS[:1])]
    table = detection_time.comparison_table(runs)
    assert table.headings[:3] == ["service", "sentinel: recovery begins", "polling: recovery begins"]
    assert table.rows == [
        ["keystone", "0.110 / 6.500", "0.090 / 0.090", "3.50 / 9.90", "3.50 / 3.50"],
        ["galera", "0.080 / 0.080", "-", "12.00 / 12.00", "-"],
    ]
    assert all(len(row) == len(table.headings) for row in table.rows)


def test_markdown() -> None:
    text = markdown.table(["a", "b"], [["x | y", "1"], ["two\nlines", "2"]])
    assert text == "| a | b |\n| --- | ---: |\n| x \\| y | 1 |\n| two lines | 2 |\n"


def test_save_and_load_round_trip(tmp_path: Path) -> None:
    run = Run("sentinel", "KILL", DETECTIONS)
    detection_time.save(tmp_path / "out" / "one.json", run)
    assert detection_time.load(tmp_path / "out" / "one.json") == run


@pytest.mark.parametrize("text", ["", "[]", "{}", '{"label": "a", "signal": "KILL", "detections": [{"x": 1}]}'])
def test_malformed_result_file_is_rejected(tmp_path: Path, text: str) -> None:
    path = tmp_path / "one.json"
    path.write_text(text)
    with pytest.raises(Problem, match=r"one\.json: not a result file"):
        detection_time.load(path)
    with pytest.raises(Problem, match="cannot be read"):
        detection_time.load(tmp_path / "none.json")


def test_recovery_requires_both_start_and_response() -> None:
    times = RecoveryTimes(100.02, 100.07, 103.0, 100.2)
    assert detection_time.relative_times("keystone", "n1", times, 100.0, 102.5) == Detection(
        "keystone", "n1", 0.02, 0.07, 3.0, 0.2
    )
    assert detection_time.relative_times("keystone", "n1", times, 100.0, 103.25).recovered_s == 3.25
    assert detection_time.relative_times("haproxy", "n1", times, 100.0, None).recovered_s == 3.0


def test_detection_before_the_last_process_exits_counts_as_zero() -> None:
    assert detection_time.relative_times("galera", "n1", RecoveryTimes(99.9, 99.95, 104.0), 100.0, 104.0) == Detection(
        "galera", "n1", 0.0, 0.0, 4.0
    )


def test_report_after_recovery_began_is_ignored() -> None:
    assert (
        detection_time.relative_times("galera", "n1", RecoveryTimes(101.0, 100.5, 104.0), 100.0, 104.0).reported_s
        is None
    )


def test_failures_are_spaced_to_avoid_crash_loop_detection() -> None:
    assert detection_time.crash_loop_delay([], 1000.0) == 0.0
    assert detection_time.crash_loop_delay([900.0, 990.0], 1000.0) == 0.0
    assert detection_time.crash_loop_delay([500.0, 900.0, 950.0, 990.0], 1000.0) == pytest.approx(
        900.0 + detection_time.CRASH_LOOP_WINDOW - 1000.0
    )
    assert detection_time.crash_loop_delay([0.0, 1.0, 2.0], 1000.0) == 0.0


def healthy_remote() -> FakeRemote:
    return answer_healthy(FakeRemote(), *(service.clone for service in BASE_SERVICES), "haproxy-clone")


def healthy(address: str = "127.0.0.1") -> ClusterUnderTest:
    """Return a healthy cluster whose nodes all have *address*."""
    return fake_cluster(healthy_remote(), address=address)


@pytest.fixture
def listening_service() -> Iterator[Service]:
    """A TCP service that sends one byte to each client."""
    listener = socket.create_server(("127.0.0.1", 0))
    listener.settimeout(0.1)
    ended = threading.Event()

    def serve() -> None:
        while not ended.is_set():
            try:
                connection, _ = listener.accept()
            except TimeoutError:
                continue
            with connection:
                connection.sendall(b"x")

    thread = threading.Thread(target=serve)
    thread.start()
    yield Service("keystone", ("uwsgi",), "keystone", listener.getsockname()[1], b"")
    ended.set()
    thread.join()
    listener.close()


@pytest.fixture
def fake_node(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """Fake signals and logs. A signal is recorded in ``done`` and copies the events in ``plan`` to the log."""
    state: dict[str, Any] = {"events": [], "done": [], "watching": []}

    def send_signal(processes: Processes, lab: Any, node: str, signal: str, *, respawn_window: float) -> SignalResult:
        state["done"].append(signal)
        state["sent"] = time.time()
        for event in state["plan"]:
            state["events"].append(replace(event, wall=state["sent"] + event.wall, node=node))
        return SignalResult(((7, 7),), state["sent"], state["sent"] + 0.05)

    monkeypatch.setattr(Processes, "send_signal", send_signal)
    monkeypatch.setattr(Processes, "resume", lambda processes, lab, node: state["done"].append("CONT"))
    monkeypatch.setattr(actions, "log_position", lambda lab, node: {})
    monkeypatch.setattr(actions, "events_since", lambda lab, node, position, wall: list(state["events"]))
    monkeypatch.setattr(detection_time, "_POLL_INTERVAL", 0.01)
    monkeypatch.setattr(detection_time.health, "wait_serving", lambda lab: None)
    monkeypatch.setattr(sentinels, "await_watching", lambda lab, nodes, names, timeout: state["watching"].append(nodes))
    return state


RECOVERED = (
    Event(0.03, "failed", "", "asyncmon of keystone: error (Simulated failure)", "keystone", "asyncmon"),
    Event(0.12, "stop", "", "stop of keystone", "keystone"),
    Event(0.30, "start", "", "start of keystone", "keystone"),
    Event(0.90, "started", "", "keystone", "keystone"),
)


def test_kill_is_timed_until_recovery(fake_node: dict[str, Any], listening_service: Service) -> None:
    fake_node["plan"] = RECOVERED
    target = Target("keystone", "keystone", ("uwsgi",), listening_service)
    detection = detection_time.measure_detection(healthy(), target, "n2")
    assert (detection.service, detection.node) == ("keystone", "n2")
    assert (detection.reported_s, detection.detected_s) == (pytest.approx(0.0), pytest.approx(0.07, abs=0.002))
    assert 0.84 <= detection.recovered_s < 5
    assert fake_node["done"] == ["KILL"]


def test_hang_is_timed_from_the_signal_and_the_process_is_resumed(
    fake_node: dict[str, Any], listening_service: Service
) -> None:
    fake_node["plan"] = RECOVERED
    target = Target("keystone", "keystone", ("uwsgi",), listening_service)
    detection = detection_time.measure_detection(healthy(), target, "n1", stop=True)
    assert detection.detected_s == pytest.approx(0.12, abs=0.002)
    assert fake_node["done"] == ["STOP", "CONT"]


def test_undetected_failure_raises(
    fake_node: dict[str, Any], listening_service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_node["plan"] = (Event(0.03, "stop", "", "stop of galera", "galera"),)
    monkeypatch.setattr(detection_time, "DETECTION_TIMEOUT", 0.1)
    target = Target("keystone", "keystone", ("uwsgi",), listening_service)
    with pytest.raises(Failed, match=r"keystone on n3: Pacemaker did not react to SIGKILL"):
        detection_time.measure_detection(healthy(), target, "n3")


def test_unresponsive_service_is_not_recovered(
    fake_node: dict[str, Any], listening_service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_node["plan"] = RECOVERED
    monkeypatch.setattr(detection_time, "RECOVERY_TIMEOUT", 0.1)
    # Nothing listens on this address.
    cluster = healthy("127.0.0.99")
    target = Target("keystone", "keystone", ("uwsgi",), listening_service)
    with pytest.raises(Failed, match=r"keystone on n1: not healthy .* not responding"):
        detection_time.measure_detection(cluster, target, "n1")


def test_failures_rotate_through_services_and_nodes(fake_node: dict[str, Any], monkeypatch: pytest.MonkeyPatch) -> None:
    killed: list[tuple[str, str]] = []

    def measure_detection(lab: Any, target: Target, node: str, *, stop: bool) -> Detection:
        killed.append((target.name, node))
        return Detection(target.name, node, None, 1.0, 2.0)

    monkeypatch.setattr(detection_time, "measure_detection", measure_detection)
    remote = healthy_remote()
    lab = fake_cluster(remote)
    detection_time.measure(lab, Settings(2, services=("keystone", "galera"), jitter=0.0))
    assert killed == [("keystone", "n1"), ("galera", "n2"), ("keystone", "n2"), ("galera", "n3")]
    assert remote.lines().count("quorate-recover --cleanup --timeout=150") == 2
    assert fake_node["watching"] == [], "there is no sentinel in this lab"
    answer_healthy(remote, "keystone-clone", "sentinel-clone")
    detection_time.measure(lab, Settings(1, jitter=0.0))
    assert fake_node["watching"] == [["n1"]]


def test_unknown_service_is_rejected() -> None:
    lab = healthy()
    assert [target.name for target in detection_time.select_targets(lab, ())] == [
        service.name for service in BASE_SERVICES
    ]
    assert [target.name for target in detection_time.select_targets(lab, ("haproxy", "haproxy"))] == ["haproxy"]
    with pytest.raises(Problem, match="unknown service 'heat'"):
        detection_time.select_targets(lab, ("heat",))
