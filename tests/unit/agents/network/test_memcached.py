"""The ``memcached`` agent."""

from __future__ import annotations

import os
import socket
import subprocess
import time
from pathlib import Path

import pytest

from quorate.agents.network.memcached import Memcached
from quorate.lib.ocf.params import Params
from quorate.lib.probes.tcp import accepts
from quorate.lib.rc import DEGRADED, ERR_GENERIC, NOT_RUNNING, SUCCESS, Rc
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost
from tests.support.calling import context, run_action
from tests.support.fake_host import FakeHost

WRAPPER = "/usr/share/memcached/scripts/systemd-memcached-wrapper"
ADDRESS = ("127.0.0.1", 11211)


@pytest.fixture
def host() -> FakeHost:
    fake = FakeHost()
    fake.files.put(WRAPPER, mode=0o755)
    fake.on_spawn = lambda _: fake.serve(ADDRESS, b"VERSION 1.6.18\r\n")
    assert run(fake, "start") == (SUCCESS, "")
    return fake


def run(host: FakeHost, action: str) -> tuple[Rc, str]:
    return run_action(Memcached, host, action, {}, instance="memcached")


def test_start_monitor_stop(host: FakeHost) -> None:
    assert host.spawned == [[WRAPPER, "/etc/memcached.conf"]]
    assert run(host, "monitor") == (SUCCESS, "")
    assert run(host, "stop") == (SUCCESS, "")
    assert run(host, "monitor") == (NOT_RUNNING, "")


def test_a_hung_memcached_fails_its_monitor(host: FakeHost) -> None:
    host.serve(ADDRESS)
    assert run(host, "monitor") == (
        ERR_GENERIC,
        "127.0.0.1:11211 accepted the connection but did not answer within 3.0 s",
    )


def test_the_connection_limit_causes_no_restart(host: FakeHost) -> None:
    host.serve(ADDRESS, b"ERROR Too many open connections\r\n")
    assert run(host, "monitor") == (DEGRADED, "127.0.0.1:11211 answered 'ERROR Too many open connections'")


@pytest.mark.skipif(not Path(WRAPPER).exists(), reason="memcached is not installed")
def test_the_check_finds_the_address_of_a_real_memcached(monkeypatch: pytest.MonkeyPatch) -> None:
    host = RealHost()
    address = "127.0.0.77"
    with socket.create_server((address, 0)) as unused:
        port = unused.getsockname()[1]
    agent = Memcached(context(host, "monitor"), Params(Memcached.parameters, {"port": str(port)}))
    user = ["--user=nobody"] if os.getuid() == 0 else []
    with subprocess.Popen(["memcached", f"--listen={address}", f"--port={port}", *user]) as process:
        try:
            while not accepts(host, (address, port), 1):
                assert process.poll() is None
                time.sleep(0.02)
            monkeypatch.setattr(agent.processes, "pid", lambda: process.pid)
            assert agent.listens_on() == (address, port)
            agent.check_health(Deadline(host.clock, 30))
        finally:
            process.kill()
