"""Issue keystone tokens on one node, and validate and revoke them on others.

Tokens are self-contained, so they are valid on every node immediately, even if the issuing node fails. Revocations are
stored in the database. Keystone caches validations (30 s in the lab) and may accept a revoked token for that long.
"""

from __future__ import annotations

import random
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

from quorate.lab.checkers.tokens import ISSUE, REVOKE, VALIDATE, TokenChecker
from quorate.lab.cluster.clients import Endpoint, KeystoneLogin
from quorate.lab.history import OK
from quorate.lab.workloads.base import Call, LoadProfile
from quorate.lab.workloads.http import Http
from quorate.lab.workloads.identity import PORT, TOKENS, issue, service_token

if TYPE_CHECKING:
    from quorate.lab.checkers.base import Checker
    from quorate.lab.cluster.under_test import ClusterUnderTest
    from quorate.lab.history import Op

_VALIDATE_REVOKED = "validate revoked"
_CYCLE = (ISSUE, VALIDATE, VALIDATE, REVOKE, VALIDATE, _VALIDATE_REVOKED)
_MIN_LIVE_TOKENS = 4
_DEFAULT_CACHE_LIFETIME = 600.0
"""Seconds: the default of ``[cache] expiration_time``."""


class KeystoneWorkload:
    """Issues, validates and revokes tokens. The history identifies each token by a number, never by its value."""

    name = "keystone"
    description = "issue, validate and revoke tokens; every node must accept a token until it is revoked"
    service = "keystone"
    # Operations that have no effect if they fail: nobody can use a token that the client never received.
    pure = frozenset({ISSUE, VALIDATE})
    # Password hashing makes each token cost about 0.3 s of CPU time.
    profile = LoadProfile(rate=3)

    def __init__(self) -> None:
        self._random = random.Random()
        self._login = KeystoneLogin({}, "", {})
        self._auth = ""
        self._checker = TokenChecker(self.name)
        self._nodes: tuple[str, ...] = ()
        self._tokens: dict[int, str] = {}
        self._issuer: dict[int, str] = {}
        self._live: list[int] = []
        self._revoked: list[int] = []

    def prepare(self, cluster: ClusterUnderTest) -> None:
        self._nodes = cluster.nodes
        self._login = cluster.api_login()
        self._auth = service_token(cluster)
        if not cluster.disposable:
            self._checker = TokenChecker(self.name, lag=_DEFAULT_CACHE_LIFETIME)

    def open(self) -> KeystoneSession:
        return KeystoneSession(self)

    def ops(self) -> Iterator[Call]:
        number = 0
        while True:
            for step in _CYCLE:
                if step == ISSUE or not self._live:
                    yield Call(ISSUE, number)
                    number += 1
                elif step == REVOKE and len(self._live) > _MIN_LIVE_TOKENS:
                    yield self._on_other_node(REVOKE, self._live.pop(0))
                elif step == _VALIDATE_REVOKED and self._revoked:
                    yield self._on_other_node(VALIDATE, self._random.choice(self._revoked[-8:]))
                else:
                    yield self._on_other_node(VALIDATE, self._random.choice(self._live))

    def final(self) -> Generator[Call, Op, None]:
        for number in sorted(self._issuer):
            yield self._on_other_node(VALIDATE, number)

    def ended(self, op: Op) -> None:
        if op.f == ISSUE and op.outcome == OK:
            self._issuer[op.value] = op.node
            self._live.append(op.value)
        elif op.f == REVOKE and op.outcome == OK:
            self._revoked.append(op.value)

    def checkers(self) -> tuple[Checker, ...]:
        return (self._checker,)

    def _on_other_node(self, operation: str, number: int) -> Call:
        """Return a call that prefers a node other than the token's issuer."""
        others = [node for node in self._nodes if node != self._issuer[number]]
        return Call(operation, number, node=self._random.choice(others or list(self._nodes)))

    # -- for the sessions --------------------------------------------------------------------------------

    def issue(self, http: Http, number: int, endpoint: Endpoint, timeout: float) -> None:
        self._tokens[number] = issue(http, endpoint, timeout, self._login)

    def validate(self, http: Http, number: int, endpoint: Endpoint, timeout: float) -> str:
        headers = {"X-Auth-Token": self._auth, "X-Subject-Token": self._tokens[number]}
        reply = http.request(endpoint, "GET", TOKENS, timeout, headers=headers).expect(200, 404)
        return "valid" if reply.status == 200 else "gone"

    def revoke(self, http: Http, number: int, endpoint: Endpoint, timeout: float) -> None:
        headers = {"X-Auth-Token": self._auth, "X-Subject-Token": self._tokens[number]}
        http.request(endpoint, "DELETE", TOKENS, timeout, headers=headers).expect(204)


class KeystoneSession:
    def __init__(self, workload: KeystoneWorkload) -> None:
        self._workload = workload
        self._http = Http(PORT)

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        if call.f == ISSUE:
            return self._workload.issue(self._http, call.value, endpoint, timeout)
        if call.f == REVOKE:
            return self._workload.revoke(self._http, call.value, endpoint, timeout)
        return self._workload.validate(self._http, call.value, endpoint, timeout)

    def interrupt(self) -> None:
        self._http.interrupt()

    def close(self) -> None:
        self._http.close()
