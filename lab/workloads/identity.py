"""Obtain keystone tokens for the API workloads."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from quorate.lab.cluster.provision import DEMO_PROJECT, DEMO_USER
from quorate.lab.workloads.base import Endpoint, Refused
from quorate.lab.workloads.http import Http, UnexpectedStatus
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.docker.lab import Lab

PORT = 5000
TOKENS = "/v3/auth/tokens"
_SETUP_TIMEOUT = 20.0


def issue(http: Http, endpoint: Endpoint, timeout: float, user: str, password: str, project: str) -> str:
    """Return a project-scoped token. Raises :class:`UnexpectedStatus` if keystone does not issue one."""
    domain = {"id": "default"}
    body = {
        "auth": {
            "identity": {
                "methods": ["password"],
                "password": {"user": {"name": user, "domain": domain, "password": password}},
            },
            "scope": {"project": {"name": project, "domain": domain}},
        }
    }
    headers = {"Content-Type": "application/json"}
    reply = http.request(endpoint, "POST", TOKENS, timeout, headers, json.dumps(body)).expect(201)
    token = reply.header("X-Subject-Token")
    if not token:
        raise UnexpectedStatus("status 201 without a token")
    return token


def _token(lab: Lab, user: str, password: str, project: str) -> str:
    endpoint = Endpoint.of(lab, lab.nodes[0])
    try:
        return issue(Http(PORT), endpoint, _SETUP_TIMEOUT, user, password, project)
    except (UnexpectedStatus, Refused, OSError) as error:
        raise Failed(f"node {endpoint.node}: cannot obtain a keystone token for {user}: {error}") from None


def demo_token(lab: Lab) -> str:
    """Return a token for the demo user. Raises :class:`Failed`."""
    return _token(lab, DEMO_USER, lab.secrets.demo_password, DEMO_PROJECT)


def admin_token(lab: Lab) -> str:
    """Return a token for the administrator. Raises :class:`Failed`."""
    return _token(lab, "admin", lab.secrets.admin_password, "admin")


def service_token(lab: Lab) -> str:
    """Return a service token, which may validate other users' tokens. Raises :class:`Failed`."""
    return _token(lab, "nova", lab.secrets.service_password("nova"), "service")
