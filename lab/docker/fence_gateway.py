"""The lab's fence device: a server that powers node containers on and off through the Docker socket.

It runs in its own container as ``gateway.py LAB SECRET_FILE [PORT]`` and uses only the standard library. It sends a
nonce, reads ``SIGNATURE ACTION NODE``, and replies ``OK …`` or ``ERROR …``. The signature is HMAC-SHA256(secret, "NONCE
ACTION NODE"). The actions are on, off, reboot, status and list, for this lab's nodes only.

It behaves like a BMC: switching takes seconds, and a node that loses its power sends no FIN or RST.
"""

from __future__ import annotations

import hmac
import http.client
import json
import secrets
import socket
import socketserver
import sys
import time
import urllib.parse
from collections.abc import Callable
from pathlib import Path
from typing import Any

PORT = 7421
ENGINE_SOCKET = "/var/run/docker.sock"
NODE_ACTIONS = ("on", "off", "reboot", "status")
TIMEOUT = 10.0
"""Seconds allowed for a request, and for a killed node to stop."""
SWITCHING_DELAY = 2.0
"""Seconds before the power goes off, and again before that is confirmed, like the ``power_wait`` of fence_ipmilan."""
OUTLETS = Path("/run/outlets")
"""Has a file for each node with its outlet's state, and the Unix time at which that becomes NORMAL again."""
NORMAL = "normal"
HELD = "held"
"""The node can be fenced, but does not boot."""
UNPLUGGED = "unplugged"
"""The node does not boot, and its BMC does not answer."""
CABLE = "cable"
"""The role of the container that takes a node's links down."""
_LINKS_DOWN = 'for link in $(ip -brief link show type veth | cut -d @ -f 1); do ip link set dev "$link" down; done'


class Refused(Exception):
    """The request is invalid, or Docker could not carry it out."""


class EngineConnection(http.client.HTTPConnection):
    """An HTTP connection over the Docker socket."""

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(TIMEOUT)
        self.sock.connect(ENGINE_SOCKET)


def call_engine(method: str, path: str, request: object = None) -> tuple[int, Any]:
    """Call the Docker API and return the HTTP status and the decoded JSON body."""
    connection = EngineConnection("engine")
    try:
        content = None if request is None else json.dumps(request)
        connection.request(method, path, content, {"Content-Type": "application/json"})
        response = connection.getresponse()
        body = response.read()
        return response.status, json.loads(body) if body else None
    except (OSError, ValueError, http.client.HTTPException) as error:
        raise Refused(f"Docker does not respond: {error}") from error
    finally:
        connection.close()


def cable_cutter(lab: str, container: str, image: str) -> dict[str, Any]:
    """Return the Docker API's description of a container that takes down the links of *container*, and exits.

    Unlike a command in the node itself, this also works if the node is frozen. The next boot has new links.
    """
    return {
        "Image": image,
        "Cmd": ["sh", "-ec", _LINKS_DOWN],
        "Labels": {"quorate.lab": lab, "quorate.role": CABLE},
        "HostConfig": {"NetworkMode": f"container:{container}", "CapAdd": ["NET_ADMIN"]},
    }


def outlet(node: str) -> str:
    """Return the state of the outlet of *node*."""
    try:
        state, until = (OUTLETS / node).read_text(encoding="ascii").split()
    except FileNotFoundError:
        return NORMAL
    return state if time.time() < int(until) else NORMAL


class Switch:
    """Power control for the nodes of lab *name*. *engine* calls the Docker API."""

    def __init__(self, name: str, engine: Callable[..., tuple[int, Any]] = call_engine) -> None:
        self.name = name
        self._engine = engine

    def handle(self, action: str, node: str) -> str:
        """Perform *action* on *node* and return the reply text. Raises :class:`Refused` on failure."""
        if action == "list":
            return " ".join(f"{name}={power}" for name, (_, power) in sorted(self._nodes().items()))
        if action not in NODE_ACTIONS:
            raise Refused(f"unknown action {action!r}")
        nodes = self._nodes()
        if node not in nodes:
            raise Refused(f"{node!r} is not a node of the lab {self.name!r}")
        container, power = nodes[node]
        self._wait(lambda: outlet(node) != UNPLUGGED, f"the BMC of {node!r} does not answer")
        if action == "status":
            return power
        if action in ("off", "reboot"):
            time.sleep(SWITCHING_DELAY)
            self._off(node, container)
            time.sleep(SWITCHING_DELAY)
        if action in ("on", "reboot") and outlet(node) == NORMAL:
            self._post(f"/containers/{container}/start", 204, 304)
        return action

    def _off(self, node: str, container: str) -> None:
        def is_off() -> bool:
            _, power = self._nodes()[node]
            return power == "off"

        if is_off():
            return
        description = cable_cutter(self.name, container, self._containers("gateway")[0]["ImageID"])
        cutter = self._post("/containers/create", 201, request=description)["Id"]
        try:
            self._post(f"/containers/{cutter}/start", 204)
            exit_code = self._post(f"/containers/{cutter}/wait", 200)["StatusCode"]
            if exit_code:
                raise Refused(f"cannot take down the link of {node!r}")
            self._post(f"/containers/{container}/kill", 204)
        except Refused:
            if not is_off():
                raise
        finally:
            self._engine("DELETE", f"/containers/{cutter}?force=1")
        self._wait(is_off, f"{node!r} is still running {TIMEOUT:.0f} s after it was killed")

    @staticmethod
    def _wait(condition: Callable[[], bool], failure: str) -> None:
        deadline = time.monotonic() + TIMEOUT
        while not condition():
            if time.monotonic() > deadline:
                raise Refused(failure)
            time.sleep(0.05)

    def _post(self, path: str, *accepted_statuses: int, request: object = None) -> Any:
        status, response = self._engine("POST", path, request)
        if status not in accepted_statuses:
            raise Refused(f"Docker returned HTTP {status}: {(response or {}).get('message', '')}")
        return response

    def _containers(self, role: str) -> Any:
        """List the containers with *role*. Labels determine which belong to the lab."""
        wanted = {"label": [f"quorate.lab={self.name}", f"quorate.role={role}"]}
        query = urllib.parse.urlencode({"all": 1, "filters": json.dumps(wanted)})
        status, containers = self._engine("GET", f"/containers/json?{query}")
        if status != 200:
            raise Refused(f"Docker returned HTTP {status} instead of a list of containers")
        return containers

    def _nodes(self) -> dict[str, tuple[str, str]]:
        """Map each node name to its container id and power state."""
        return {
            entry["Labels"]["quorate.node"]: (
                entry["Id"],
                "on" if entry["State"] in ("running", "paused", "restarting") else "off",
            )
            for entry in self._containers("node")
        }


def handle_request(line: str, nonce: str, secret: bytes, switch: Switch) -> str:
    """Verify and execute the request *line* and return the reply. A bad signature reveals nothing about the lab."""
    signature, _, request = line.strip().partition(" ")
    expected = hmac.new(secret, f"{nonce} {request}".encode(), "sha256").hexdigest()
    if not hmac.compare_digest(signature.encode(), expected.encode()):
        return "ERROR wrong secret"
    action, _, node = request.partition(" ")
    try:
        return f"OK {switch.handle(action, node)}"
    except Refused as error:
        return f"ERROR {error}"


class Server(socketserver.ThreadingTCPServer):
    """The gateway server. It uses one thread per request, so that nodes can be fenced concurrently."""

    allow_reuse_address = True
    daemon_threads = True

    def __init__(self, address: tuple[str, int], secret: bytes, switch: Switch) -> None:
        super().__init__(address, RequestHandler)
        self.secret = secret
        self.switch = switch


class RequestHandler(socketserver.StreamRequestHandler):
    """Handles a connection: sends a nonce, reads one request and replies."""

    timeout = TIMEOUT
    server: Server

    def handle(self) -> None:
        nonce = secrets.token_hex(16)
        try:
            self.wfile.write(f"{nonce}\n".encode())
            line = self.rfile.readline(512).decode("utf-8", "replace")
            reply = handle_request(line, nonce, self.server.secret, self.server.switch)
            self.wfile.write(f"{reply}\n".encode())
        except OSError:
            return  # the client disconnected
        request = line.strip().partition(" ")[2]
        if not request.startswith(("status", "list")) or not reply.startswith("OK"):
            print(f"{self.client_address[0]}: {request}: {reply}", flush=True)


def main(argv: list[str]) -> None:
    """Serve until killed."""
    name = argv[0]
    secret_file = Path(argv[1])
    port = int(argv[2]) if len(argv) > 2 else PORT
    with Server(("", port), secret_file.read_bytes().strip(), Switch(name)) as server:
        server.serve_forever()


if __name__ == "__main__":
    main(sys.argv[1:])
