"""Obtain keystone tokens for the API workloads."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from quorate.lab.cluster.clients import ApiRole, Endpoint, KeystoneLogin
from quorate.lab.workloads.base import Refused
from quorate.lab.workloads.http import Http, UnexpectedStatus
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

PORT = 5000
TOKENS = "/v3/auth/tokens"
_SETUP_TIMEOUT = 20.0


def issue(http: Http, endpoint: Endpoint, timeout: float, login: KeystoneLogin) -> str:
    """Return a project-scoped token. Raises :class:`UnexpectedStatus` if keystone does not issue one."""
    identity = {"methods": ["password"], "password": {"user": {**login.user, "password": login.password}}}
    body = {"auth": {"identity": identity, "scope": {"project": login.project}}}
    headers = {"Content-Type": "application/json"}
    reply = http.request(endpoint, "POST", TOKENS, timeout, headers=headers, body=json.dumps(body)).expect(201)
    token = reply.header("X-Subject-Token")
    if not token:
        raise UnexpectedStatus("status 201 without a token")
    return token


def _token(cluster: ClusterUnderTest, role: ApiRole) -> str:
    endpoint = cluster.endpoints("keystone")[0]
    login = cluster.api_login(role)
    try:
        return issue(Http(PORT), endpoint, _SETUP_TIMEOUT, login)
    except (UnexpectedStatus, Refused, OSError) as error:
        user = login.user.get("name") or login.user.get("id")
        raise Failed(f"{endpoint.node}: cannot obtain a keystone token for {user}: {error}") from None


def demo_token(cluster: ClusterUnderTest) -> str:
    """Return a token for the demo user. Raises :class:`Failed`."""
    return _token(cluster, ApiRole.USER)


def admin_token(cluster: ClusterUnderTest) -> str:
    """Return a token for the administrator. Raises :class:`Failed`."""
    return _token(cluster, ApiRole.ADMIN)


def service_token(cluster: ClusterUnderTest) -> str:
    """Return a service token, which may validate other users' tokens. Raises :class:`Failed`."""
    return _token(cluster, ApiRole.SERVICE)
