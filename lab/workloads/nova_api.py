"""Create, list and delete nova key pairs and flavors through all nodes."""

from __future__ import annotations

import base64
import json
import re
import secrets
from collections.abc import Generator, Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from quorate.lab.checkers.catalogue import CREATE, DELETE, LIST, NOT_FOUND, CatalogueChecker
from quorate.lab.cluster.clients import Endpoint
from quorate.lab.history import OK
from quorate.lab.workloads.base import Call, LoadProfile, Refused, Rejected, Uncertain
from quorate.lab.workloads.http import Http, HttpReply, UnexpectedStatus
from quorate.lab.workloads.identity import admin_token, demo_token
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.checkers.base import Checker
    from quorate.lab.cluster.under_test import ClusterUnderTest
    from quorate.lab.history import Op

PORT = 8774
_KEEP = 8
"""Objects of each kind to keep before deleting the oldest. The quota is 100 key pairs per user."""
_SETTLED = 60.0
"""Seconds after which a request that failed or timed out is assumed to have no further effect."""
_CYCLE = (CREATE, LIST, DELETE)
_SETUP_TIMEOUT = 20.0
_LAG_OF_REAL_CLUSTER = 1.0
"""Seconds by which a list may be out of date without causal reads, because the APIs can use different Galera nodes."""


@dataclass
class _Catalogue:
    """One kind of object, with its API *path* and the pattern of the names that this workload creates."""

    kind: str
    path: str
    name: re.Pattern[str]
    token: str = ""
    created: list[str] = field(default_factory=list)
    """Names whose create was acknowledged and whose delete has not been requested."""
    unsettled: dict[str, float] = field(default_factory=dict)
    """When the last create or delete ended, by name, if it did not succeed."""
    leftovers: list[str] = field(default_factory=list)
    """Names that were listed after a create or delete that did not succeed.

    In a long run these objects would exhaust the quota.
    """

    def body(self, name: str) -> str:
        if self.kind == "keypair":
            return json.dumps({"keypair": {"name": name, "public_key": _public_key()}})
        return json.dumps({"flavor": {"id": name, "name": name, "ram": 1, "vcpus": 1, "disk": 0}})

    def names(self, reply: HttpReply) -> list[str]:
        """Return this workload's names from a list response, including duplicates."""
        entries = reply.json()[f"{self.kind}s"]
        # Key pairs are nested one level deeper than flavors.
        listed = [str(entry.get("keypair", entry)["name"]) for entry in entries]
        return [name for name in listed if self.name.fullmatch(name)]


class NovaApiWorkload:
    """Operations: ``create-K`` NAME, ``delete-K`` NAME and ``list-Ks``, where K is keypair or flavor."""

    name = "nova-api"
    description = "create, list and delete key pairs and flavors; none may be lost, duplicated or reappear"
    service = "nova-api"
    pure = frozenset({"list-keypairs", "list-flavors"})
    profile = LoadProfile(rate=3)

    def __init__(self) -> None:
        self._nodes: tuple[str, ...] = ()
        self._prefix = ""
        self._lag = 0.0
        self._catalogues = {
            "keypair": _Catalogue("keypair", "/v2.1/os-keypairs", re.compile(r"k\d+")),
            "flavor": _Catalogue("flavor", "/v2.1/flavors", re.compile(r"f\d+")),
        }

    def prepare(self, cluster: ClusterUnderTest) -> None:
        self._nodes = cluster.nodes
        self._prefix = cluster.prefix
        endpoint = cluster.endpoints(self.service)[0]
        http = Http(PORT)
        self._catalogues["keypair"].token = demo_token(cluster)
        self._catalogues["keypair"].name = re.compile(rf"{cluster.prefix}k\d+")
        if cluster.disposable:
            self._catalogues["flavor"].token = admin_token(cluster)
        else:
            # Create no flavors on a real cluster, because every user of the cloud would see the flavors.
            self._catalogues.pop("flavor", None)
            self._lag = _LAG_OF_REAL_CLUSTER
        try:
            for kind in self._catalogues:
                for name in self.list(http, kind, endpoint, _SETUP_TIMEOUT):
                    self.delete(http, kind, name, endpoint, _SETUP_TIMEOUT)
        except (Refused, Rejected, Uncertain, UnexpectedStatus, OSError) as error:
            raise Failed(f"{endpoint.node}: cannot delete the nova objects of an earlier run: {error}") from None

    def open(self) -> NovaSession:
        return NovaSession(self)

    def ops(self) -> Iterator[Call]:
        number = 0
        while True:
            for step in _CYCLE:
                for kind, catalogue in self._catalogues.items():
                    if step == CREATE:
                        yield Call(f"{CREATE}-{kind}", f"{self._prefix}{kind[0]}{number}")
                    elif step == DELETE and len(catalogue.created) > _KEEP:
                        yield Call(f"{DELETE}-{kind}", catalogue.created.pop(0))
                    elif step == LIST and catalogue.leftovers:
                        yield Call(f"{DELETE}-{kind}", catalogue.leftovers.pop())
                    else:
                        yield Call(f"{LIST}-{kind}s")
            number += 1

    def final(self) -> Generator[Call, Op, None]:
        for node in self._nodes:
            for kind in self._catalogues:
                yield Call(f"{LIST}-{kind}s", node=node, pinned=True)

    def ended(self, op: Op) -> None:
        verb, _, kind = op.f.partition("-")
        catalogue = self._catalogues[kind.removesuffix("s")]
        if verb != LIST and op.outcome != OK:
            catalogue.unsettled[op.value] = op.ended
        elif verb == CREATE:
            catalogue.created.append(op.value)
        elif verb == LIST and op.outcome == OK:
            for name in [name for name, ended in catalogue.unsettled.items() if op.began - ended > _SETTLED]:
                del catalogue.unsettled[name]
                if name in op.result:
                    catalogue.leftovers.append(name)

    def checkers(self) -> tuple[Checker, ...]:
        return (CatalogueChecker(self.name, lag=self._lag),)

    # -- for the sessions --------------------------------------------------------------------------------

    def create(self, http: Http, kind: str, name: str, endpoint: Endpoint, timeout: float) -> None:
        catalogue = self._catalogues[kind]
        reply = self._request(
            http, catalogue, endpoint, method="POST", path=catalogue.path, timeout=timeout, body=catalogue.body(name)
        )
        if reply.status in (400, 403):
            raise Rejected(f"status {reply.status}")
        # 409 is indeterminate: names are unique, so this same request must have created the object.
        reply.expect(200, 201)

    def delete(self, http: Http, kind: str, name: str, endpoint: Endpoint, timeout: float) -> None:
        catalogue = self._catalogues[kind]
        reply = self._request(
            http, catalogue, endpoint, method="DELETE", path=f"{catalogue.path}/{name}", timeout=timeout
        )
        if reply.status == 404:
            raise Uncertain("status 404", NOT_FOUND)
        reply.expect(202, 204)

    def list(self, http: Http, kind: str, endpoint: Endpoint, timeout: float) -> list[str]:
        catalogue = self._catalogues[kind]
        return catalogue.names(
            self._request(http, catalogue, endpoint, method="GET", path=catalogue.path, timeout=timeout).expect(200)
        )

    @staticmethod
    def _request(
        http: Http,
        catalogue: _Catalogue,
        endpoint: Endpoint,
        *,
        method: str,
        path: str,
        timeout: float,
        body: str | None = None,
    ) -> HttpReply:
        headers = {"X-Auth-Token": catalogue.token, "Content-Type": "application/json"}
        return http.request(endpoint, method, path, timeout, headers=headers, body=body)


class NovaSession:
    def __init__(self, workload: NovaApiWorkload) -> None:
        self._workload = workload
        self._http = Http(PORT)

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        verb, _, kind = call.f.partition("-")
        if verb == CREATE:
            return self._workload.create(self._http, kind, call.value, endpoint, timeout)
        if verb == DELETE:
            return self._workload.delete(self._http, kind, call.value, endpoint, timeout)
        return self._workload.list(self._http, kind.removesuffix("s"), endpoint, timeout)

    def interrupt(self) -> None:
        self._http.interrupt()

    def close(self) -> None:
        self._http.close()


def _public_key() -> str:
    """Return a random, well-formed SSH public key. Nova checks only the format."""
    parts = (b"ssh-ed25519", secrets.token_bytes(32))
    return "ssh-ed25519 " + base64.b64encode(b"".join(len(part).to_bytes(4, "big") + part for part in parts)).decode()
