"""The doctor's checks of names and ports."""

from __future__ import annotations

import errno
import socket
import threading
from unittest.mock import Mock

import pytest

from quorate.admin.node.doctor import network
from quorate.admin.node.doctor.model import Severity
from quorate.admin.node.doctor.network import NAMES, PORTS
from quorate.admin.node.doctor.resources import Resource
from quorate.lib.system import addresses
from quorate.lib.system.host import Result
from quorate.lib.system.listeners import ListeningSocket
from tests.support.doctor_node import ADDRESSES, GALERA, RABBITMQ, FakeNode, examine, summary

CLUSTER_PORTS = (4567, 5672, 25672, 4369)
KEYSTONE = Resource("api", "ocf:quorate:keystone")
BOUND_KEYSTONE = Resource("api", "ocf:quorate:keystone", {"bind": "192.0.2.1"})
DROPPED = TimeoutError("timed out")
REJECTED = OSError(errno.EHOSTUNREACH, "No route to host")
REFUSED = OSError(errno.ECONNREFUSED, "Connection refused")


@pytest.mark.parametrize(
    ("resource", "answer", "expected"),
    [
        (RABBITMQ, ["192.0.2.2"], []),
        (RABBITMQ, ["198.51.100.2", "192.0.2.2"], []),
        (GALERA, None, [(Severity.ERROR, "n2 does not resolve")]),
        (GALERA, ["127.0.1.1", "192.0.2.2"], [(Severity.ERROR, "loopback address 127.0.1.1")]),
        (GALERA, ["198.51.100.2"], [(Severity.WARNING, "resolves to 198.51.100.2")]),
        (RABBITMQ, ["198.51.100.2"], [(Severity.ERROR, "resolves to 198.51.100.2")]),
    ],
)
def test_names(
    monkeypatch: pytest.MonkeyPatch, resource: Resource, answer: list[str] | None, expected: list[tuple[str, str]]
) -> None:
    def lookup(name: str) -> list[str]:
        if found := answer if name == "n2" else [ADDRESSES.get(name, name)]:
            return found
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(addresses, "lookup", lookup)
    for finding, (severity, text) in zip(examine(NAMES, FakeNode(resource)), expected, strict=True):
        assert finding.subject == "n2"
        assert finding.severity == severity
        assert text in finding.message
        assert "'192.0.2.2 n2'" in finding.fix


def test_a_hung_resolver_leaves_the_names_unchecked(monkeypatch: pytest.MonkeyPatch) -> None:
    answered = threading.Event()
    monkeypatch.setattr(addresses, "lookup", lambda name: answered.wait(30))
    monkeypatch.setattr(network, "TIMEOUT", 0)
    findings = examine(NAMES, FakeNode())
    answered.set()
    assert {(name, Severity.UNKNOWN) for name in ADDRESSES} <= set(summary(findings))


def test_a_single_node_needs_no_name(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(addresses, "lookup", lambda name: ["127.0.1.1"])
    assert examine(NAMES, FakeNode(members=["n1"])) == []


def cluster_node(name: str, *, listening: bool = True) -> FakeNode:
    node = FakeNode(GALERA, RABBITMQ, name=name)
    for port in CLUSTER_PORTS:
        node.host.listening[port] = [ListeningSocket("0.0.0.0", 0, port)] if listening else []
        for address in ADDRESSES.values():
            node.host.serve((address, port))
    return node


def test_only_ports_that_tolerate_an_empty_connection_are_probed() -> None:
    node = cluster_node("n1")
    assert examine(PORTS, node, cluster_node("n2")) == []
    assert set(node.host.connections) == {(ADDRESSES[peer], port) for peer in ("n2", "n3") for port in CLUSTER_PORTS}


@pytest.mark.parametrize(
    ("ports", "error", "peer", "expected"),
    [
        ([4567, 4369], DROPPED, "not examined", [(Severity.ERROR, "port 4567, 4369: timed out")]),
        ([25672], REJECTED, "listening", [(Severity.ERROR, "port 25672: No route to host")]),
        (CLUSTER_PORTS, DROPPED, "not examined", [(Severity.UNKNOWN, "cannot connect")]),
        (CLUSTER_PORTS, DROPPED, "stopped", [(Severity.UNKNOWN, "cannot connect"), (Severity.ERROR, "n2 is up")]),
        (CLUSTER_PORTS, REFUSED, "stopped", []),
        ([5672], REFUSED, "not examined", []),
        ([5672], REFUSED, "listening", [(Severity.ERROR, "listens on port 5672, but refuses")]),
    ],
)
def test_unreachable_ports(ports: list[int], error: OSError, peer: str, expected: list[tuple[str, str]]) -> None:
    node = cluster_node("n1")
    for port in ports:
        node.host.sockets["192.0.2.2", port] = Mock(side_effect=error)
    other = cluster_node("n3") if peer == "not examined" else cluster_node("n2", listening=peer == "listening")
    for finding, (severity, text) in zip(examine(PORTS, node, other), expected, strict=True):
        assert finding.node == "n1"
        assert finding.subject == "n2"
        assert finding.severity == severity
        assert text in finding.message


@pytest.mark.parametrize(
    ("name", "severity", "text"),
    [("lost_ip", Severity.UNKNOWN, "the sentinel"), ("caches_ip", Severity.ERROR, "port 4567")],
)
def test_the_sentinels_block_of_a_lost_node_is_no_firewall(name: str, severity: str, text: str) -> None:
    node = cluster_node("n1")
    listing = f"""table inet quorate_bans {{
        set {name} {{
            type ipv4_addr . inet_service
            timeout 15s
            elements = {{ 192.0.2.2 . 4369 expires 14s996ms,
                         192.0.2.2 . 25672 expires 14s996ms }}
        }}
    }}"""
    node.host.commands["sh"] = lambda argv: Result(0, listing, "")
    for port in CLUSTER_PORTS:
        node.host.sockets["192.0.2.2", port] = Mock(side_effect=REFUSED if port in (25672, 4369) else DROPPED)
    (finding,) = examine(PORTS, node)
    assert finding.subject == "n2"
    assert finding.severity == severity
    assert text in finding.message


@pytest.mark.parametrize(
    ("resource", "port", "address", "program", "uid", "unit", "conflict"),
    [
        (GALERA, 3306, "0.0.0.0", "mariadbd", 0, "other", False),
        (GALERA, 3306, "0.0.0.0", "haproxy", 0, "haproxy", True),
        (GALERA, 3306, "192.0.2.1", "haproxy", 0, "haproxy", True),
        (GALERA, 3306, "192.0.2.100", "haproxy", 0, "haproxy", False),
        (GALERA, 4567, "127.0.0.1", "socat", 0, "other", True),
        (KEYSTONE, 5000, "0.0.0.0", "apache2", 0, "apache2", False),
        (KEYSTONE, 5000, "0.0.0.0", "python3", 120, "other", False),
        (KEYSTONE, 5000, "0.0.0.0", "python3", 0, "keystone", False),
        (KEYSTONE, 5000, "127.0.0.1", "registry", 121, "other", True),
        (BOUND_KEYSTONE, 5000, "127.0.0.1", "registry", 121, "other", False),
        (Resource("api", "ocf:quorate:keystone", {"supervisor": "direct"}), 5000, "::", "nc", 0, "keystone", True),
    ],
)
def test_a_port_in_use(
    *, resource: Resource, port: int, address: str, program: str, uid: int, unit: str, conflict: bool
) -> None:
    node = FakeNode(resource)
    node.host.uids["keystone"] = 120
    node.properties["keystone.service"] = {"ControlGroup": "/system.slice/keystone.service"}
    node.host.add(program, pid=200).uids = (uid, uid, uid, uid)
    node.host.files.put("/proc/200/cgroup", f"0::/system.slice/{unit}.service\n")
    node.host.files.put("/proc/200/fd/3")
    node.host.files.links["/proc/200/fd/3"] = "socket:[7]"
    node.host.listening[port] = [ListeningSocket(address, uid, 7)]
    assert summary(examine(PORTS, node)) == [(str(port), Severity.ERROR)] * conflict
