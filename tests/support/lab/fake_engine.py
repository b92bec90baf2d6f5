"""A stand-in for the Docker API that the fencing gateway calls."""

from __future__ import annotations

import json
import urllib.parse
from typing import Any


class FakeEngine:
    """A Docker API with the containers of two labs, which records power requests."""

    def __init__(self) -> None:
        self.containers = {
            "id-n1": {"lab": "alpha", "role": "node", "node": "n1", "state": "running"},
            "id-n2": {"lab": "alpha", "role": "node", "node": "n2", "state": "exited"},
            "id-gw": {"lab": "alpha", "role": "gateway", "node": "gw", "state": "running"},
            "id-other": {"lab": "beta", "role": "node", "node": "b1", "state": "running"},
        }
        self.requests: list[str] = []

    def __call__(self, method: str, path: str, request: Any = None) -> tuple[int, Any]:
        parts = urllib.parse.urlsplit(path)
        if method == "GET":
            wanted: list[str] = json.loads(urllib.parse.parse_qs(parts.query)["filters"][0])["label"]
            described = [
                {
                    "Id": key,
                    "ImageID": "image",
                    "State": each["state"],
                    "Labels": {f"quorate.{name}": each[name] for name in ("lab", "role", "node")},
                }
                for key, each in self.containers.items()
            ]
            return 200, [each for each in described if set(wanted) <= {f"{k}={v}" for k, v in each["Labels"].items()}]
        if path == "/containers/create":
            self.requests.append(f"cut {request['HostConfig']['NetworkMode']}")
            return 201, {"Id": "cutter"}
        if path.startswith("/containers/cutter"):
            return (200, {"StatusCode": 0}) if path.endswith("/wait") else (204, None)
        _, _, container, verb = parts.path.split("/")
        self.requests.append(f"{verb} {container}")
        running = self.containers[container]["state"] == "running"
        if verb == "kill" and not running:
            return 409, {"message": "is not running"}
        self.containers[container]["state"] = "running" if verb == "start" else "exited"
        return 204, None
