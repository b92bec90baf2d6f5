"""Follow docs/guides/add-service.md on the running default lab, which keeps the new services afterwards."""

from __future__ import annotations

import json
import random
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from quorate.lab import layout
from quorate.lab.chaos import runner, scenarios
from quorate.lab.chaos.scenario import FAILOVER_LIMIT
from quorate.lab.cluster import health
from quorate.lab.cluster.clients import Endpoint
from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.faults.power import PowerAction, PowerFault
from quorate.lab.faults.roles import Role
from quorate.lab.faults.selection import NodesAt
from quorate.lab.workloads import identity
from quorate.lab.workloads.base import Refused
from quorate.lab.workloads.endpoints import resolver
from quorate.lab.workloads.http import Http, UnexpectedStatus
from tests.support.cib.declared import with_guide_services
from tests.support.lab.environment import NAME, SUBNET
from tests.support.lab.outcomes import assert_valid
from tests.support.lab.release import RELEASE, TOPOLOGY
from tests.support.waiting import until

pytestmark = [pytest.mark.stage("declared"), pytest.mark.timeout(1800)]

TIMEOUT = 20.0


def quorate(*arguments: str) -> None:
    subprocess.run([Path(sys.executable).with_name("quorate"), *arguments], check=True)


def untouched_processes(lab: Lab) -> list[str]:
    files = [f"/run/quorate/{name}.pid" for name in ("galera", "rabbitmq", "keystone", "nova-api")]
    return [lab.exec(node, ["cat", *files]).out for node in lab.nodes]


@pytest.fixture(scope="module")
def extended(tmp_path_factory: pytest.TempPathFactory) -> Lab:
    """The lab after one deployment of both projects."""
    client = engine.connect()
    before = untouched_processes(open_lab(NAME, client))
    edited = tmp_path_factory.mktemp("declared") / "mine.yaml"
    edited.write_text(with_guide_services(layout.topology_text(TOPOLOGY, SUBNET)))
    quorate("lab", "up", "--name", NAME, "--release", str(RELEASE), "--topology", str(edited))
    lab = open_lab(NAME, client)
    assert untouched_processes(lab) == before
    return lab


def published(lab: Lab, service: str) -> Sequence[Endpoint]:
    """Return the addresses in the DNS alias of *service*."""
    resolve = resolver(lab.topology, service)
    assert resolve
    return resolve()


class Barbican:
    """A client that remembers the payload of each secret that was acknowledged, by its path."""

    def __init__(self, token: str) -> None:
        self.stored: dict[str, str] = {}
        self._http = Http(9311)
        self._token = {"X-Auth-Token": token}

    def store(self, endpoint: Endpoint, timeout: float = TIMEOUT) -> None:
        payload = f"stored through {endpoint.node} at {time.time()}"
        body = json.dumps({"payload": payload, "payload_content_type": "text/plain"})
        headers = self._token | {"Content-Type": "application/json"}
        reply = self._http.request(endpoint, "POST", "/v1/secrets", timeout, headers=headers, body=body).expect(201)
        link = urlsplit(reply.json()["secret_ref"])
        assert link.hostname == endpoint.address
        self.stored[link.path] = payload

    def can_store(self, endpoint: Endpoint) -> bool:
        with suppress(Refused, UnexpectedStatus, OSError):
            self.store(endpoint, timeout=3)
            return True
        return False

    def read_all(self, endpoint: Endpoint) -> dict[str, str]:
        headers = self._token | {"Accept": "text/plain"}
        payloads = {}
        for path in self.stored:
            reply = self._http.request(endpoint, "GET", f"{path}/payload", TIMEOUT, headers=headers)
            payloads[path] = reply.expect(200).body.decode()
        return payloads


def test_the_catalog_and_the_aliases_lead_to_both_projects(extended: Lab) -> None:
    headers = {"X-Auth-Token": identity.admin_token(extended)}
    keystone = extended.endpoints("keystone")[0]
    catalog = Http(identity.PORT).request(keystone, "GET", "/v3/auth/catalog", TIMEOUT, headers=headers).json()
    urls = {entry["type"]: [endpoint["url"] for endpoint in entry["endpoints"]] for entry in catalog["catalog"]}
    assert "https://key-manager.cloud.test:9311" in urls["key-manager"]
    assert "https://alarming.cloud.test:8042" in urls["alarming"]
    until(lambda: len(published(extended, "aodh-api")) == len(extended.nodes))
    for endpoint in published(extended, "aodh-api"):
        Http(8042).request(endpoint, "GET", "/v2/alarms", TIMEOUT, headers=headers).expect(200)


def test_secrets_survive_a_pulled_plug(extended: Lab) -> None:
    barbican = Barbican(identity.admin_token(extended))
    everywhere = extended.endpoints("barbican-api")
    for endpoint in everywhere:
        barbican.store(endpoint)
    with PowerFault(PowerAction.PULL_PLUG, NodesAt(Role.WRITER)).inject(extended, random.Random(0)) as injected:
        began = time.monotonic()
        survivors = [endpoint for endpoint in everywhere if endpoint.node not in injected.nodes]
        for survivor in survivors:
            until(lambda survivor=survivor: barbican.can_store(survivor), what=f"a new secret on {survivor.node}")
        failover = time.monotonic() - began
        print(f"Both survivors stored a new secret {failover:.1f} s after the plug was pulled")
        until(lambda: list(published(extended, "barbican-api")) == survivors, what="the alias has only the survivors")
        time.sleep(max(0, began + FAILOVER_LIMIT - time.monotonic()))
        for survivor in survivors:
            barbican.store(survivor)
            assert barbican.read_all(survivor) == barbican.stored
    health.wait_serving(extended, 400)
    for endpoint in everywhere:
        until(lambda endpoint=endpoint: barbican.can_store(endpoint), what=f"a new secret on {endpoint.node}")
        assert barbican.read_all(endpoint) == barbican.stored
    extended.cleanup()
    assert failover < FAILOVER_LIMIT


@pytest.mark.parametrize("name", ["kill-aodh-notifier", "hang-barbican-api"])
def test_scenario(extended: Lab, name: str, tmp_path: Path) -> None:
    assert_valid(runner.run(scenarios.find(name, extended.topology), extended, tmp_path))
