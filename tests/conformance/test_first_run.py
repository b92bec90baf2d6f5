"""``make demo`` works, and ``make lab`` names it where Docker cannot be used."""

from __future__ import annotations

import re
import shutil
import socket
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def test_the_demo_simulates_the_loss_of_each_node(tmp_path: Path) -> None:
    output = subprocess.check_output([ROOT / "examples/demo.sh", tmp_path], stderr=subprocess.STDOUT, text=True)
    assert re.findall(r"loss of (n\d) .* valid", output) == ["n1", "n2", "n3"]
    assert 'type="galera"' in (tmp_path / "cib.xml").read_text()
    assert "ERROR" not in output


def setup_error(port: int) -> str:
    environment = {"PATH": "/usr/bin:/bin", "DOCKER_HOST": f"tcp://127.0.0.1:{port}"}
    argv = [ROOT / "lab/setup.sh", "engine"]
    result = subprocess.run(argv, env=environment, capture_output=True, text=True, timeout=60, check=False)
    assert result.returncode == 3
    assert "make demo" in result.stderr
    return result.stderr


def test_an_absent_engine_and_a_hung_one_get_different_messages() -> None:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        assert "no Docker engine answers" in setup_error(listener.getsockname()[1])
        listener.listen()
        assert "does not answer in time" in setup_error(listener.getsockname()[1])


class OnlyPings(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()


@pytest.mark.skipif(not shutil.which("docker", path="/usr/bin"), reason="needs Docker's client")
def test_an_engine_that_only_answers_pings_is_refused() -> None:
    with HTTPServer(("127.0.0.1", 0), OnlyPings) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            assert "cannot run a container" in setup_error(server.server_port)
        finally:
            server.shutdown()
