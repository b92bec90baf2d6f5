"""An agent working together with a real service process and a real sentinel."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from quorate.lib.ocf import daemon, declare, startup, supervised
from quorate.lib.ocf.declare import Command
from quorate.lib.rc import ERR_GENERIC, NOT_RUNNING, SUCCESS
from quorate.lib.system.host import RealHost
from tests.support.calling import RecordingLog, Service, run_action
from tests.support.waiting import until

SERVER = """
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"""
SENTINEL = """
import sys
run, tests, path = sys.argv[1:]
sys.path.insert(0, tests)
from tests.support.calling import Service
from quorate.agents.sentinel import main
sys.exit(main.run(["daemon", "sentinel"], {"service": Service}.__getitem__, run_dir=run, path=path))
"""
# Fake Pacemaker tools that show the instance as active and record failure reports.
PROGRAMS = {
    "crm_node": "echo n1",
    "cibadmin": "/bin/cat {directory}/cib.xml",
    "crm_resource": 'echo "$@" >> {directory}/reported',
}
CIB = """<cib><configuration><crm_config/><nodes><node id="1" uname="n1"/></nodes>
<resources><clone id="c"><primitive id="{instance}" class="ocf" provider="quorate" type="service"/></clone></resources>
</configuration><status><node_state id="1" uname="n1" in_ccm="true" crmd="online"><lrm id="1"><lrm_resources>
<lrm_resource id="{instance}" class="ocf" provider="quorate" type="service">
<lrm_rsc_op id="{instance}_last_0" operation_key="{instance}_start_0" operation="start" call-id="12" rc-code="0"
 op-status="0" interval="0" last-rc-change="1700000000"/>
</lrm_resource></lrm_resources></lrm></node_state></status></cib>"""


class HttpService(Service):
    """An agent that runs a real HTTP server."""

    def command(self) -> Command:
        return Command([sys.executable, "-c", SERVER, self.params.text("port")])


class Node:
    """The real host, with temporary directories in place of /run and /var/log."""

    def __init__(self, directory: Path) -> None:
        self.run = directory / "run"
        self.instance = f"test-{uuid.uuid4().hex}"
        with socket.socket() as free:
            free.bind(("127.0.0.1", 0))
            self.given = {"owner": "me", "binary": sys.executable, "port": str(free.getsockname()[1])}
        self._sentinel: subprocess.Popen[bytes] | None = None
        self._cluster = directory / "cluster"
        self._cluster.mkdir()
        (self._cluster / "cib.xml").write_text(CIB.format(instance=self.instance))
        for name, line in PROGRAMS.items():
            program = self._cluster / name
            program.write_text(f"#!/bin/sh\n{line.format(directory=self._cluster)}\n")
            program.chmod(0o755)

    def perform(self, action: str, **more: str) -> int:
        given = {**self.given, **more}
        return run_action(HttpService, RealHost(), action, given, instance=self.instance, log=RecordingLog())[0]

    def reported(self) -> list[str]:
        """Return the arguments of each call to crm_resource."""
        path = self._cluster / "reported"
        return path.read_text().splitlines() if path.exists() else []

    @property
    def failure(self) -> str:
        return f"--fail -r {self.instance} -N n1"

    @property
    def pid(self) -> int:
        return int((self.run / f"{self.instance}.pid").read_text().split()[0])

    def start_sentinel(self) -> None:
        argv = [sys.executable, "-c", SENTINEL, str(self.run), str(Path(__file__).parents[4]), str(self._cluster)]
        self._sentinel = subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        until(self.responds)

    def responds(self) -> bool:
        try:
            return self.request("ping") == "pong\n"
        except OSError:
            return False

    def signal_sentinel(self, signum: int) -> None:
        assert self._sentinel is not None
        self._sentinel.send_signal(signum)

    def stop_sentinel(self, signum: int) -> None:
        if self._sentinel is not None:
            self._sentinel.send_signal(signum)
            self._sentinel.wait(60)
            self._sentinel = None

    def request(self, request: str) -> str:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(60)
            connection.connect(str(self.run / "sentinel.sock"))
            connection.sendall(f"{request}\n".encode())
            return b"".join(iter(lambda: connection.recv(65536), b"")).decode()

    def status(self) -> dict[str, Any]:
        found: dict[str, Any] = json.loads(self.request("status"))
        return found

    def watched(self) -> dict[str, Any]:
        return {each["instance"]: each for each in self.status()["watched"]}


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    created = Node(tmp_path)
    monkeypatch.setattr(declare, "RUN_DIR", str(created.run))
    for module in (daemon, startup, supervised):
        monkeypatch.setattr(module, "RUN_DIR", str(created.run))
    for module in (startup, supervised):
        monkeypatch.setattr(module, "LOG_DIR", str(tmp_path / "log"))
    created.run.mkdir(mode=0o700)
    try:
        yield created
    finally:
        created.perform("stop")
        created.stop_sentinel(signal.SIGTERM)


def test_started_service_is_watched_and_planned_stops_are_not_reported(node: Node) -> None:
    node.start_sentinel()
    assert node.request("ping") == "pong\n"
    assert node.perform("start") == SUCCESS
    entry = node.watched()[node.instance]
    assert entry["agent"] == "service"
    assert entry["pid"] == node.pid
    assert entry["state"] == "alive"
    # The check uses the port from the record.
    until(lambda: node.watched()[node.instance]["last_check"] is not None)
    assert node.watched()[node.instance]["state"] == "alive"
    for _ in range(5):
        assert node.perform("stop") == SUCCESS
        assert node.watched() == {}
        assert node.perform("start") == SUCCESS
    assert node.perform("stop") == SUCCESS
    assert node.reported() == []


def test_killed_service_is_reported_and_watched_again_after_restart(node: Node) -> None:
    node.start_sentinel()
    assert node.perform("start") == SUCCESS
    first = node.pid
    os.kill(first, signal.SIGKILL)
    until(lambda: node.status()["reported"])
    until(lambda: node.watched()[node.instance]["state"] == "failed")
    report = node.status()["reports"][-1]
    assert report["instance"] == node.instance
    assert report["reason"] == "main process exited"
    assert report["outcome"] == "reported"
    # Recover as Pacemaker would.
    assert node.perform("monitor") in (NOT_RUNNING, ERR_GENERIC)
    assert node.perform("stop") == SUCCESS
    assert node.perform("start") == SUCCESS
    assert node.watched()[node.instance]["pid"] == node.pid != first
    assert node.watched()[node.instance]["state"] == "alive"
    assert node.reported() == [node.failure]


def test_new_sentinel_finds_running_and_exited_services(node: Node) -> None:
    assert node.perform("start") == SUCCESS
    node.start_sentinel()
    assert node.watched()[node.instance]["pid"] == node.pid
    node.stop_sentinel(signal.SIGKILL)
    # Actions work without a sentinel.
    assert node.perform("monitor") == SUCCESS
    os.kill(node.pid, signal.SIGKILL)
    node.start_sentinel()
    until(node.reported)
    assert node.reported() == [node.failure]


def test_hung_sentinel_neither_blocks_nor_reports_a_stop(node: Node) -> None:
    node.start_sentinel()
    assert node.perform("start") == SUCCESS
    node.signal_sentinel(signal.SIGSTOP)
    try:
        began = time.monotonic()
        assert node.perform("stop") == SUCCESS
        assert time.monotonic() - began < 15
    finally:
        node.signal_sentinel(signal.SIGCONT)
    until(lambda: node.watched() == {})
    # The sentinel sees the exit only after the record was deleted.
    until(lambda: not [each for each in node.status()["reports"] if each["outcome"] == "pending"])
    assert node.reported() == []


def test_monitor_restores_deleted_records(node: Node) -> None:
    node.start_sentinel()
    assert node.perform("start") == SUCCESS
    pid = node.pid
    for path in sorted(node.run.rglob("*"), reverse=True):
        path.rmdir() if path.is_dir() else path.unlink()
    node.run.rmdir()
    until(node.responds)
    assert node.perform("monitor") == SUCCESS
    assert node.watched()[node.instance]["pid"] == pid == node.pid
    assert node.status()["reports"] == []
    assert node.reported() == []
