"""The hosts that a topology lets through the packet filter."""

from __future__ import annotations

from quorate.cib.topology.packet_filter import with_filter_sources
from quorate.cib.topology.reader import parse_topology

TOPOLOGY = """
nodes: [{{name: n1, address: 10.0.0.1}}, {{name: n2, address: 10.0.0.2}}]
remotes: [{{name: hypervisor, address: 10.0.0.9}}]
fencing: none
services: {services}
resources: {{memcached: {{agent: "ocf:quorate:memcached", clone: {{}}}}}}
"""


def sources(services: str) -> dict[str, str | None]:
    topology = with_filter_sources(parse_topology(TOPOLOGY.format(services=services)))
    parameters = {service.name: service.parameters for service in topology.services}
    parameters["memcached"] = topology.resources[0].primitives[0].parameters
    return {name: dict(pairs).get("packet_filter_sources") for name, pairs in parameters.items()}


def test_the_cache_admits_the_nodes_that_may_run_a_service() -> None:
    assert sources("{keystone: {}}")["memcached"] == "10.0.0.1 10.0.0.2"
    assert sources("{keystone: {on: [remotes]}}")["memcached"] == "10.0.0.1 10.0.0.2 10.0.0.9"


def test_galeras_sources_are_the_default_of_the_other_services() -> None:
    galera = "galera: {parameters: {packet_filter_sources: 10.1.0.1}}"
    sentinel = "sentinel: {parameters: {packet_filter_sources: 10.2.0.1}}"
    assert sources(f"{{{galera}, rabbitmq: {{}}, keystone: {{}}, {sentinel}}}") == {
        "galera": "10.1.0.1",
        "rabbitmq": "10.1.0.1",
        "keystone": None,
        "sentinel": "10.2.0.1",
        "memcached": "10.0.0.1 10.0.0.2 10.1.0.1",
    }
