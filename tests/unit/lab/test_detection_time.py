"""Tests for the failure detection benchmark."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest

from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults.process import Processes, SignalResult
from quorate.lab.logs.events import Event
from quorate.lab.services import BASE_SERVICES, Service
from quorate.lib.errors import Failed
from tests.support.lab import actions, detection_time, sentinels
from tests.support.lab.actions import RecoveryTimes
from tests.support.lab.availability import Availability
from tests.support.lab.detection_time import Detection, Target
from tests.support.lab.fake_cluster import answer_healthy, fake_cluster
from tests.support.remote import FakeRemote


def test_recovery_requires_both_start_and_response() -> None:
    times = RecoveryTimes(100.02, 100.07, 103.0, 100.2)
    assert detection_time.relative_times("keystone", "n1", times, 100.0, 102.5) == Detection(
        service="keystone", node="n1", reported_s=0.02, detected_s=0.07, recovered_s=3.0, start_s=0.2
    )
    assert detection_time.relative_times("keystone", "n1", times, 100.0, 103.25).recovered_s == 3.25
    assert detection_time.relative_times("haproxy", "n1", times, 100.0, None).recovered_s == 3.0


def test_detection_before_the_last_process_exits_counts_as_zero() -> None:
    assert detection_time.relative_times("galera", "n1", RecoveryTimes(99.9, 99.95, 104.0), 100.0, 104.0) == Detection(
        service="galera", node="n1", reported_s=0.0, detected_s=0.0, recovered_s=4.0
    )


def test_report_after_recovery_began_is_ignored() -> None:
    assert (
        detection_time.relative_times("galera", "n1", RecoveryTimes(101.0, 100.5, 104.0), 100.0, 104.0).reported_s
        is None
    )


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
    yield Service("keystone", commands=("uwsgi",), user="keystone", port=listener.getsockname()[1], hello=b"")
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
    Event(
        0.03,
        "failed",
        "",
        text="asyncmon of keystone: error (Simulated failure)",
        subject="keystone",
        operation="asyncmon",
    ),
    Event(0.12, "stop", "", text="stop of keystone", subject="keystone"),
    Event(0.30, "start", "", text="start of keystone", subject="keystone"),
    Event(0.90, "started", "", text="keystone", subject="keystone"),
)


def test_kill_is_timed_until_recovery(fake_node: dict[str, Any], listening_service: Service) -> None:
    fake_node["plan"] = RECOVERED
    target = Target("keystone", "keystone", ("uwsgi",), listening_service)
    detection = detection_time.measure_detection(healthy(), target, "n2")
    assert detection.service == "keystone"
    assert detection.node == "n2"
    assert detection.reported_s == pytest.approx(0.0)
    assert detection.detected_s == pytest.approx(0.07, abs=0.002)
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
    fake_node["plan"] = (Event(0.03, "stop", "", text="stop of galera", subject="galera"),)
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


def test_availability_counts_from_the_end_of_the_last_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = iter((10.0, 11.0, 15.0))
    monkeypatch.setattr(detection_time.time, "time", lambda: next(clock))
    availability = Availability(("n1", "n2"))
    assert availability.unresponsive_nodes() == ["n1", "n2"]
    availability.record("n1", True)
    availability.record("n2", True)
    availability.record("n2", True)
    assert availability.unresponsive_nodes() == []
    assert availability.available_since() == 11.0
    availability.record("n1", False)
    assert availability.unresponsive_nodes() == ["n1"]
    availability.record("n1", True)
    assert availability.available_since() == 15.0
