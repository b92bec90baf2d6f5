"""The script that drains and reloads HAProxy, with the real HAProxy and socat."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.admin.workstation.deploy import shell

PATH = f"{os.defpath}:/usr/sbin"
pytestmark = pytest.mark.skipif(
    not all(shutil.which(name, path=PATH) for name in ("haproxy", "socat")), reason="needs haproxy and socat"
)


class Proxy:
    def __init__(self, run: Path) -> None:
        self._run = run
        (run / "haproxy").mkdir()
        (run / "cfg").write_text(
            f"global\n stats socket {run}/haproxy/admin.sock level admin\n"
            f"listen api\n bind {run}/api\n server n1 {run}/n1\n"
        )
        self.process = subprocess.Popen(["haproxy", "-W", "-db", "-q", "-f", run / "cfg"], env={"PATH": PATH})
        deadline = time.monotonic() + 60
        while self.script("statistics").returncode:
            assert time.monotonic() < deadline
            time.sleep(0.05)

    def script(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        argv = shell.command("haproxy", *arguments)
        # Neither the timer nor the host's own HAProxy belongs to the test.
        argv[2] = argv[2].replace("/run/", f"{self._run}/").replace("setsid ", ": ").replace("systemctl ", "false ")
        return subprocess.run(argv, env={"PATH": PATH}, capture_output=True, text=True, check=False)

    def is_drained(self) -> bool:
        return ",DRAIN," in self.script("statistics").stdout

    def worker(self) -> int:
        pid = self.process.pid
        return int(Path(f"/proc/{pid}/task/{pid}/children").read_text().split()[-1])

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()


@pytest.fixture
def proxy() -> Iterator[Proxy]:
    # The path of a socket must be short.
    with tempfile.TemporaryDirectory() as directory:
        started = Proxy(Path(directory))
        yield started
        started.stop()


def test_a_server_is_drained_and_returned(proxy: Proxy) -> None:
    proxy.script("drain", "api/n1").check_returncode()
    assert proxy.is_drained()
    proxy.script("undrain").check_returncode()
    assert not proxy.is_drained()


def test_a_refused_drain_fails_and_can_be_undone(proxy: Proxy) -> None:
    refused = proxy.script("drain", "api/n1", "api/n9")
    assert refused.returncode
    assert "No such server" in refused.stderr
    proxy.script("undrain").check_returncode()
    assert not proxy.is_drained()


def test_a_slow_proxy_is_reloaded(proxy: Proxy) -> None:
    old = proxy.worker()
    os.kill(old, signal.SIGSTOP)
    resume = threading.Timer(1.5, os.kill, (old, signal.SIGCONT))
    resume.start()
    done = proxy.script("reload")
    resume.join()
    done.check_returncode()
    assert proxy.worker() != old


def test_a_stopped_proxy_needs_neither_a_reload_nor_an_undrain(proxy: Proxy) -> None:
    proxy.script("drain", "api/n1").check_returncode()
    proxy.stop()
    proxy.script("undrain").check_returncode()
    proxy.script("reload").check_returncode()
