"""The chaos runner on the real lab: representative scenarios, and failures of the harness itself."""

from __future__ import annotations

import json
import os
import random
import selectors
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import docker
import pytest
from click.testing import CliRunner

from quorate.cli.main import quorate_command
from quorate.lab import history
from quorate.lab.chaos import runner, scenarios
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.checkers.base import INVALID, UNKNOWN
from quorate.lab.cluster import iptables
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.base import Injected
from quorate.lab.faults.process import Signal, SignalName
from quorate.lab.layout import GATEWAY
from quorate.lab.report.model import read_report

pytestmark = pytest.mark.stage("harness")


def verdicts(directory: Path) -> dict[str, str]:
    report = json.loads((directory / "report.json").read_text())
    return {entry["name"]: entry["value"] for entry in report["entries"]}


@pytest.mark.timeout(3600)
def test_a_representative_set_of_scenarios(lab: Lab, tmp_path: Path) -> None:
    """Each scenario reaches its expected verdict and leaves a readable history, logs and report."""
    directory = tmp_path / "out"
    result = CliRunner().invoke(
        quorate_command,
        ["chaos", "run", "--name", lab.name, "subset", "--report", str(directory)],
        standalone_mode=False,
    )
    assert result.exception is None, result.output
    assert set(verdicts(directory)) == set(scenarios.SUBSET)
    for name in scenarios.SUBSET:
        recorded = history.read_history(directory / name / "history.jsonl")
        assert len(recorded.ops) > 100, name
        assert recorded.mark(history.INJECTED) is not None, name
        assert list((directory / name / "logs").glob("*/*")), name
    page = (directory / "index.html").read_text()
    assert all(name in page for name in scenarios.SUBSET)
    assert not [secret for secret in lab.secrets.values() if secret in page]
    assert [entry.name for entry in read_report(directory).entries if not entry.expected] == [], result.output
    assert result.return_value == 0, result.output


# --- harness failures


def wait_for(path: Path, text: str, seconds: float = 120.0) -> None:
    deadline = time.monotonic() + seconds
    while not path.exists() or text not in path.read_text():
        assert time.monotonic() < deadline, f"{text!r} did not appear in {path}"
        time.sleep(0.1)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupted_run_heals_and_reports(lab: Lab, tmp_path: Path, number: signal.Signals) -> None:
    """Use a partition, which lasts until it is healed. Pacemaker could replace a hung service at any time."""
    directory = tmp_path / "out"
    name = "partition-bridge-tcp-25672"
    command = [str(Path(sys.executable).with_name("quorate"))]
    command += ["chaos", "run", "--name", lab.name, name, "--report", str(directory)]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    try:
        wait_for(directory / name / "history.jsonl", '"name":"injected"')
        partitioned = iptables.nodes_with_rules(lab)
        process.send_signal(number)
        out, _ = process.communicate(timeout=60)
    finally:
        process.kill()
    assert len(partitioned) == 2, "the fault was not active when the run was interrupted"
    assert process.returncode == 130, out
    assert iptables.nodes_with_rules(lab) == ()
    assert verdicts(directory) == {name: UNKNOWN}
    assert name in (directory / "index.html").read_text()
    recorded = history.read_history(directory / name / "history.jsonl")
    assert recorded.mark(history.HEALED) is not None
    assert number.name in str([mark.detail for mark in recorded.all(history.HARNESS_ERROR)])


class PermanentPowerOff:
    """Powers off a node and pauses the fencing gateway, so that the node stays off for the whole run."""

    name = "never-back"
    description = "a node is off and nobody can fence it"
    needs_machines = True

    def unavailable_reason(self, lab: ClusterUnderTest) -> str:
        return ""

    @contextmanager
    def inject(self, lab: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        lab.require_machines().pause(GATEWAY)
        lab.power.off("n3")
        yield Injected(("n3",), "n3 is off")


def test_a_node_that_never_comes_back_ends_in_a_verdict(lab: Lab, tmp_path: Path) -> None:
    scenario = Scenario("never-back", "", PermanentPowerOff(), ("sql-set",), recovery=10)
    try:
        outcome = runner.run(scenario, lab, tmp_path / "out")
    finally:
        lab.require_machines().resume(GATEWAY)
        lab.power.on("n3")
        lab.wait_healthy(180)
    assert outcome.value == INVALID
    assert "n3" in outcome.error
    assert (tmp_path / "out" / "logs" / "n1").is_dir()


class Relay:
    """A proxy for the Docker socket, used to simulate an outage without stopping the real engine."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._target = (os.environ.get("DOCKER_HOST") or engine.DEFAULT_HOST).removeprefix("unix://")
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(str(path))
        self._listener.listen(50)
        self._links: list[socket.socket] = []
        self._lock = threading.Lock()
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        while True:
            try:
                client, _ = self._listener.accept()
            except OSError:
                return
            server = socket.socket(socket.AF_UNIX)
            server.connect(self._target)
            with self._lock:
                self._links += [client, server]
            threading.Thread(target=self._pump, args=(client, server), daemon=True).start()

    def _pump(self, client: socket.socket, server: socket.socket) -> None:
        with selectors.DefaultSelector() as waiting:
            waiting.register(client, selectors.EVENT_READ, server)
            waiting.register(server, selectors.EVENT_READ, client)
            try:
                while waiting.get_map():
                    for key, _ in waiting.select():
                        source = key.fileobj
                        target = key.data
                        assert isinstance(source, socket.socket)
                        data = source.recv(65536)
                        if data:
                            target.sendall(data)
                        else:
                            waiting.unregister(source)
                            target.shutdown(socket.SHUT_WR)
            except OSError:
                pass

    def close(self) -> None:
        """Close all connections and stop listening."""
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self.path.unlink()
        with self._lock:
            for connection in self._links:
                try:
                    connection.shutdown(socket.SHUT_RDWR)
                except OSError:
                    pass


class DockerOutage:
    """Kills Galera, then makes the Docker engine unreachable."""

    name = "engine-gone"
    description = "the engine ends in the middle of a run"
    needs_machines = False

    def __init__(self, relay: Relay) -> None:
        self._relay = relay

    def unavailable_reason(self, lab: ClusterUnderTest) -> str:
        return ""

    @contextmanager
    def inject(self, lab: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        with Signal(SignalName.KILL, "galera").inject(lab, rng) as injected:
            self._relay.close()
            yield injected


def test_docker_outage_gives_an_unknown_verdict(lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    relay = Relay(tmp_path / "engine.sock")
    monkeypatch.setenv("DOCKER_HOST", f"unix://{relay.path}")
    relayed_lab = Lab(lab.name, lab.topology, docker.DockerClient(base_url=f"unix://{relay.path}", timeout=20))
    scenario = Scenario("engine-gone", "", DockerOutage(relay), ("sql-set",), recovery=20)
    began = time.monotonic()
    outcome = runner.run(scenario, relayed_lab, tmp_path / "out")
    assert time.monotonic() - began < 120
    assert outcome.value == UNKNOWN
    assert outcome.error
