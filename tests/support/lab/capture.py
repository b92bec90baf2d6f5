"""Use a lab as its clients do, and search a recording of its networks for passwords, tokens and message bodies."""

from __future__ import annotations

import json
import secrets
from collections.abc import Iterator
from contextlib import closing
from itertools import permutations

from quorate.admin.workstation.nodeconfig.site import Site
from quorate.cib.topology.model import TlsMode
from quorate.lab.checkers.rpc import EXCHANGE
from quorate.lab.cluster.clients import ApiRole, Endpoint
from quorate.lab.cluster.config import with_lab_settings
from quorate.lab.cluster.secrets import Secrets
from quorate.lab.docker.lab import Lab
from quorate.lab.workloads import identity, nova_api, sql
from quorate.lab.workloads.base import Call
from quorate.lab.workloads.dashboard import Dashboard
from quorate.lab.workloads.http import Http
from quorate.lab.workloads.rpc import Rpc
from tests.support.lab.packets import Flow, Recording, recording

_TIMEOUT = 60.0
_DATABASE = "captured"
_DISCARD_PORT = 9
_GALERA_PORTS = {4567, 4568}
_BUSY_PORTS = {"AMQP": 5671, "Erlang's distribution": 25672, "Corosync": 5405, "SQL": 3306, "memcached": 11211}
"""A recording without traffic on one of these says nothing about that protocol."""
_PLAIN_PROTOCOLS = {
    "a request with a token": "X-Auth-Token",
    "a response with a token": "X-Subject-Token",
    "an RPC message": "oslo.message",
    "an AMQP login": "AMQPLAIN",
}
"""These show the services' own tokens and messages, whose values the test does not know."""
_ROW = "a row"


def assert_nothing_readable(lab: Lab) -> None:
    """Assert that the networks of the healthy *lab* show no secret and no data, except in Galera's replication.

    The lab needs Keystone's user ``demo``. It keeps a small database named ``captured``.
    """
    layout = lab.layout
    networks = [layout.network, *map(layout.network_name, layout.further_networks)]
    probe = _marker()
    with recording(lab.client, networks) as flows:
        texts = _PLAIN_PROTOCOLS | _secrets(lab) | _use_apis(lab) | _write_rows(lab) | _set_attribute(lab)
        rpc_body, orders = _send_rpc(lab)
        probed = _send_plain_probes(lab, probe)

    assert {(flow.source, flow.destination) for flow in _showing(flows, probe)} >= probed
    for name, port in _BUSY_PORTS.items():
        assert any(payload for flow, payload in flows.items() if port in flow.ports), f"{name} was not recorded"
    replication = {flow for flow in flows if flow.protocol == "tcp" and flow.ports & _GALERA_PORTS}
    if not lab.on_ndb and lab.topology.tls == TlsMode.SERVICES:
        assert _showing(flows, texts[_ROW]) & replication, "the search misses a row in Galera's plain replication"
    # The test tells the RPC clients in plain text what to send.
    own = {flow for flow in flows if (flow.destination, flow.destination_port) in orders}
    assert _showing(flows, rpc_body) & own, "the search misses the body that the RPC clients were given"

    texts["the body of an RPC message"] = rpc_body
    exempt = replication | own
    leaks = [f"{name}: {flow}" for name, text in texts.items() for flow in sorted(_showing(flows, text) - exempt)]
    assert not leaks, "readable on the network:\n" + "\n".join(leaks)
    print(f"{len(texts)} texts are not readable in {sum(map(len, flows.values()))} bytes of {len(flows)} flows")


def _marker() -> str:
    return f"marker{secrets.token_hex(8)}"


def _showing(flows: Recording, text: str) -> set[Flow]:
    return {flow for flow, payload in flows.items() if text.encode() in payload}


def _secrets(lab: Lab) -> dict[str, str]:
    """Return the site's secrets by name. A short value is a counter, which any packet could contain."""
    return {
        f"the secret {name}": value
        for name, content in lab.secrets.files.items()
        for value in Secrets({name: content}).values()
        if len(value) >= 12
    }


def _endpoints(lab: Lab, service: str) -> Iterator[Endpoint]:
    """Yield each instance of *service*, and its listener on each floating address."""
    yield from lab.endpoints(service)
    site = Site(with_lab_settings(lab.topology))
    for name, address in site.frontend.addresses:
        yield Endpoint(name, address, lab.ca_file, port=site.proxied[service])


def _use_apis(lab: Lab) -> dict[str, str]:
    """Log in everywhere, and make the services write to the database and the cache. Return the texts by name."""
    project, flavor = _marker(), _marker()
    texts = {"a project's name": project, "a flavor's name": flavor}
    keystone, nova = Http(identity.PORT), Http(nova_api.PORT)
    for endpoint in _endpoints(lab, "keystone"):
        token = identity.issue(keystone, endpoint, _TIMEOUT, lab.api_login(ApiRole.ADMIN))
        texts[f"the token from {endpoint.node}"] = token
    headers = {"X-Auth-Token": token, "Content-Type": "application/json"}

    def create_read_delete(http: Http, service: str, path: str, kind: str, fields: dict[str, object]) -> None:
        first, *others = _endpoints(lab, service)
        created = http.request(first, "POST", path, _TIMEOUT, headers=headers, body=json.dumps({kind: fields}))
        path += f"/{created.expect(200, 201).json()[kind]['id']}"
        for other in others:
            http.request(other, "GET", path, _TIMEOUT, headers=headers).expect(200)
        http.request(first, "DELETE", path, _TIMEOUT, headers=headers).expect(202, 204)

    create_read_delete(keystone, "keystone", "/v3/projects", "project", {"name": project})
    create_read_delete(nova, "nova-api", "/v2.1/flavors", "flavor", {"name": flavor, "ram": 1, "vcpus": 1, "disk": 0})

    dashboard = Dashboard()
    dashboard.prepare(lab)
    for endpoint in _endpoints(lab, "dashboard"):
        dashboard.open().invoke(Call("login"), endpoint, _TIMEOUT)
    return texts


def _write_rows(lab: Lab) -> dict[str, str]:
    """Write and read rows on each database server, and return the texts by name."""
    row = _marker()
    password = sql.make_database(lab, _DATABASE, "CREATE TABLE notes (id INT PRIMARY KEY, body VARCHAR(64));\n")
    with closing(sql.ConnectionPool(_DATABASE, password, lab.ndb_commits)) as pool:
        for number, node in enumerate(lab.nodes):
            connection = pool.get(Endpoint.of(lab, node), _TIMEOUT)
            connection.transact("INSERT INTO notes VALUES (%s, %s)", (number, row))
            assert (row,) in connection.transact("SELECT body FROM notes", ())
    return {_ROW: row, "a new database password": password}


def _set_attribute(lab: Lab) -> dict[str, str]:
    """Send a text through Corosync. A private attribute reaches all nodes, but starts no transition."""
    value = _marker()
    lab.exec(lab.nodes[0], ["attrd_updater", "--private", "--name", "captured", "--update", value])
    lab.exec(lab.nodes[0], ["attrd_updater", "--private", "--name", "captured", "--delete"])
    return {"a node attribute": value}


def _send_rpc(lab: Lab) -> tuple[str, set[tuple[str, int]]]:
    """Log in, cast and call as hypervisors do. Return the body, and the sockets on which the clients took it."""
    body = 10**17 + secrets.randbelow(10**17)
    workload = Rpc()
    workload.prepare(lab)
    with workload.hosts(lab) as hosts:
        for host in hosts:
            workload.open().invoke(Call(EXCHANGE, body), host, _TIMEOUT)
    return str(body), {(host.address, host.port) for host in hosts}


def _send_plain_probes(lab: Lab, text: str) -> set[tuple[str, str]]:
    """Send *text* between all nodes on each network, and return the pairs of source and destination."""
    service_network = {node: lab.address(node) for node in lab.nodes}
    pairs = set()
    for addresses in (service_network, *(network.addresses for network in lab.layout.further_networks)):
        for sender, receiver in permutations(lab.nodes, 2):
            source, destination = addresses[sender], addresses[receiver]
            lab.exec(sender, ["socat", "-u", "-", f"UDP:{destination}:{_DISCARD_PORT},bind={source}"], stdin=text)
            pairs.add((source, destination))
    return pairs
