"""Obtain keystone tokens for the API workloads."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from quorate.lab.cluster.users import DEMO_PROJECT, DEMO_USER
from quorate.lab.workloads.base import Endpoint, Refused
from quorate.lab.workloads.http import Http, UnexpectedStatus
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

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


def _token(cluster: ClusterUnderTest, user: str, password: str, project: str) -> str:
    endpoint = Endpoint.of(cluster, cluster.nodes[0])
    try:
        return issue(Http(PORT), endpoint, _SETUP_TIMEOUT, user, password, project)
    except (UnexpectedStatus, Refused, OSError) as error:
        raise Failed(f"node {endpoint.node}: cannot obtain a keystone token for {user}: {error}") from None


def demo_token(cluster: ClusterUnderTest) -> str:
    """Return a token for the demo user. Raises :class:`Failed`."""
    return _token(cluster, DEMO_USER, cluster.secrets.demo_password, DEMO_PROJECT)


def admin_token(cluster: ClusterUnderTest) -> str:
    """Return a token for the administrator. Raises :class:`Failed`."""
    return _token(cluster, "admin", cluster.secrets.admin_password, "admin")


def service_token(cluster: ClusterUnderTest) -> str:
    """Return a service token, which may validate other users' tokens. Raises :class:`Failed`."""
    return _token(cluster, "nova", cluster.secrets.service_password("nova"), "service")
