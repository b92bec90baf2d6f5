"""Merging overlays into a base topology."""

from __future__ import annotations

import pytest

from quorate.cib.topology.model import Topology
from quorate.cib.topology.reader import read_topology
from quorate.lib.errors import Problem
from tests.support.cib.fixture_types import Write
from tests.support.cib.topologies import LAB


def with_overlay(write: Write, text: str) -> Topology:
    return read_topology(write(LAB, "base.yaml"), [write(text, "prod.yaml")])


def test_mappings_merge_and_lists_merge_by_name(write: Write) -> None:
    topology = with_overlay(
        write,
        "cluster: {name: prod, options: {cluster-delay: 70s}}\n"
        "nodes:\n  - {name: n2, address: 10.1.1.2}\n  - {name: n4, address: 10.1.1.4}\n"
        "fencing: {power: {nodes: null, parameters: {ip: 10.1.1.9}}}\n"
        "services: {dashboard: null, keystone: {id: identity}}\n",
    )
    assert topology.name == "prod"
    assert {"dc-deadtime", "cluster-delay"} <= dict(topology.options).keys()
    assert [(node.name, node.address) for node in topology.nodes] == [
        ("n1", "172.30.77.11"),
        ("n2", "10.1.1.2"),
        ("n3", "172.30.77.13"),
        ("n4", "10.1.1.4"),
    ]
    (device,) = topology.fencing
    assert device.nodes == ("n1", "n2", "n3", "n4")
    assert device.parameters == (("ip", "10.1.1.9"), ("passwd_script", "/etc/quorate/power"))
    assert [service.id for service in topology.services] == ["galera", "rabbitmq", "identity", "nova-api"]


def test_null_removes_a_named_list_item(write: Write) -> None:
    topology = with_overlay(write, "nodes: {n3: null}\nfencing: {power: {nodes: [n1, n2]}}\n")
    assert [node.name for node in topology.nodes] == ["n1", "n2"]


def test_a_file_can_name_its_base(write: Write) -> None:
    write(LAB, "base.yaml")
    middle = write("base: base.yaml\ncluster: {name: middle}\n", "middle.yaml")
    top = write(f"base: {middle.name}\nordering: mandatory\n", "top.yaml")
    topology = read_topology(top)
    assert topology.name == "middle"
    assert {service.ordering for service in topology.services} == {"Mandatory"}


def test_empty_overlay_changes_nothing(write: Write) -> None:
    assert with_overlay(write, "{}\n") == read_topology(write(LAB))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("services: {keystone: {idd: x}}\n", "prod.yaml:1: services.keystone.idd: unknown key 'idd'"),
        (
            "services: {galeria: null}\n",
            "prod.yaml:1: services.galeria: cannot remove 'galeria': it is not in the base topology",
        ),
        ("nodes: {n9: null}\n", "prod.yaml:1: nodes.n9: cannot remove 'n9': it is not in the base topology"),
        ("nodes: {n9: {}}\n", "prod.yaml:1: nodes.n9: the key 'address' is missing"),
        ("fencing: null\n", "base.yaml:1: the key 'fencing' is missing"),
        ("nodes: {n1: {address: 172.30.77.12}}\n", "base.yaml:6: nodes[1].address: duplicate node address"),
        ("base: other.yaml\n", "prod.yaml:1: base: is not allowed in a file passed with --overlay"),
        ("- 1\n", "prod.yaml:1: must be a mapping, not a list"),
    ],
)
def test_error_names_the_file_that_caused_it(write: Write, text: str, expected: str) -> None:
    with pytest.raises(Problem) as caught:
        with_overlay(write, text)
    assert expected in str(caught.value)
    assert "\n" not in str(caught.value)


def test_circular_or_missing_base_is_rejected(write: Write) -> None:
    write("base: b.yaml\n", "a.yaml")
    b = write("base: a.yaml\n", "b.yaml")
    with pytest.raises(Problem, match=r"a\.yaml:1: base: circular base reference to \S+b\.yaml"):
        read_topology(b)
    with pytest.raises(Problem, match=r"c\.yaml:1: base: .*none\.yaml: cannot be read"):
        read_topology(write("base: none.yaml\n", "c.yaml"))
