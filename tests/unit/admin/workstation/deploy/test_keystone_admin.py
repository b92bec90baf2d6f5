"""The program that manages Keystone's catalog runs against a small HTTP server."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer, ThreadingHTTPServer

import pytest

from quorate.admin.workstation.deploy import shell
from quorate.admin.workstation.deploy.services.keystone import MOVE, WRONG_PASSWORD

ENDPOINT = {"id": "e", "service_id": "s", "interface": "public", "region_id": "one", "url": "http://old"}
RESPONSES = {
    "GET /v3/services": {"services": [{"id": "s", "type": "compute"}]},
    "GET /v3/endpoints": {"endpoints": [ENDPOINT]},
    "PATCH /v3/endpoints/e": {},
    "GET /v3/regions": {},
}


class Handler(BaseHTTPRequestHandler):
    def answer(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = f"{self.command} {self.path.partition('?')[0]}"
        if request == "POST /v3/auth/tokens" and b'"right"' in body:
            catalog = [{"type": "identity", "endpoints": [ENDPOINT | {"url": f"http://{self.headers['Host']}/v3"}]}]
            self.send(201, {"token": {"expires_at": "2999-01-01T00:00:00Z", "catalog": catalog}})
        elif self.headers["X-Auth-Token"] != "token":
            self.send(401, {})
        elif request in RESPONSES:
            self.send(200, RESPONSES[request])
        else:
            self.send(503, {"error": {"message": "no database"}})

    def send(self, status: int, body: object) -> None:
        self.send_response(status)
        self.send_header("X-Subject-Token", "token")
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    do_GET = do_POST = do_PATCH = answer


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/v3"
        server.shutdown()


def run(url: str, **request: object) -> subprocess.CompletedProcess[str]:
    _, *arguments = shell.python_command("keystone_admin")
    stdin = json.dumps({"url": url, "password": "right", "ca_file": "", "region": "one"} | request)
    with_proxy = {**os.environ, "http_proxy": "http://127.0.0.1:1", "no_proxy": "", "NO_PROXY": ""}
    argv = [sys.executable, *arguments]
    return subprocess.run(argv, input=stdin, env=with_proxy, capture_output=True, text=True, check=False)


def test_an_endpoint_is_moved_and_the_catalog_is_used(url: str) -> None:
    nova = {"name": "nova", "kind": "compute", "urls": {"public": "http://new"}}
    result = run(url, applies=True, services=[nova], requests={"identity": "/regions"})
    assert result.returncode == 0, result.stderr
    assert json.loads(result.stdout) == [MOVE.format("public", "http://old", "http://new"), url]


def test_a_wrong_password_has_its_own_exit_code(url: str) -> None:
    assert run(url, password="wrong").returncode == WRONG_PASSWORD


def test_an_error_shows_the_servers_answer(url: str) -> None:
    assert 'returned 503: {"error": {"message": "no database"}}' in run(url, disable=["nova"]).stderr


def test_a_closed_port_gives_one_line() -> None:
    result = run("http://127.0.0.1:1/v3")
    assert result.stderr == "POST http://127.0.0.1:1/v3/auth/tokens failed: [Errno 111] Connection refused\n"


class ClosingHandler(Handler):
    """Offers to keep each connection, but closes it when a second request arrives."""

    protocol_version = "HTTP/1.1"

    def send(self, status: int, body: object) -> None:
        content = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("X-Subject-Token", "token")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)
        self.rfile.read(1)
        self.close_connection = True


def test_no_connection_is_used_twice() -> None:
    with ThreadingHTTPServer(("127.0.0.1", 0), ClosingHandler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        result = run(f"http://127.0.0.1:{server.server_port}/v3", requests={"identity": "/regions"})
        server.shutdown()
    assert result.returncode == 0, result.stderr
