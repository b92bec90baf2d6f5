"""Checks of name resolution and TCP ports."""

from __future__ import annotations

import errno
import ipaddress
from collections.abc import Iterator, Mapping
from dataclasses import astuple, dataclass
from typing import Any

from quorate.admin.node.doctor.model import Check, Finding, Severity
from quorate.admin.node.doctor.node import TIMEOUT, Node, Service
from quorate.agents.common.filter_record import Record
from quorate.agents.common.parameters import parse_peers
from quorate.agents.sentinel.act.bans import LIST_BLOCKS, LOST_NODE_BLOCK, lost_addresses
from quorate.lib.cluster.parallel import call_each
from quorate.lib.system import addresses, systemd
from quorate.lib.system.ownership import all_processes, open_files, read_proc
from quorate.lib.system.process import Process, user_ids

CONNECT_TIMEOUT = 5.0
EPMD_PORT = 4369
_PORT_PARAMETERS = ("port", "group_port", "distribution_port", "tls_port", "metrics_port")
# Ports that tolerate an empty connection. On other ports, it would abort an SST or IST, or count towards MariaDB's
# max_connect_errors.
_PROBED = {"galera": ("group_port",), "rabbitmq": ("port", "distribution_port"), "ndb-mgmd": ("port",)}
_PROGRAMS = {"galera": ("mariadbd", "mysqld"), "rabbitmq": ("beam.smp",), "memcached": ("memcached",)}
_WEB_SERVERS = ("apache2", "httpd", "uwsgi")


@dataclass(frozen=True)
class _PeerPort:
    peer: str
    address: str
    port: int


def _resolve(name: str) -> list[str]:
    try:
        return addresses.lookup(name)
    except OSError:
        return []


def _is_loopback(address: str) -> bool:
    return ipaddress.ip_address(address).is_loopback


def _known_addresses(node: Node) -> dict[str, list[str]]:
    """Return the addresses or host names that the cluster uses for each node."""
    known = {name: list(node_addresses) for name, node_addresses in node.addresses.items()}
    for service in node.services():
        for name, address in service.peers.items():
            known.setdefault(name, []).insert(0, address)
    return known


def _inspect_names(node: Node) -> Iterator[Finding]:
    known = _known_addresses(node)
    if len(known) == 1:
        return
    names = list(dict.fromkeys([*known, *(host for hosts in known.values() for host in hosts)]))
    resolved = call_each(_resolve, names, TIMEOUT)
    for name in names:
        expected = [address for address in map(addresses.numeric, known.get(name, ())) if address]
        actual = resolved.get(name)
        line = f"'{expected[0] if expected else 'ADDRESS'} {name}'"
        if actual is None:
            yield Finding(name, f"resolving {name} timed out", f"add {line} to /etc/hosts", Severity.UNKNOWN)
        elif not actual:
            yield Finding(name, f"{name} does not resolve", f"add {line} to /etc/hosts")
        elif addresses.numeric(name):
            continue
        elif (loopback := [*filter(_is_loopback, actual)]) and not any(map(_is_loopback, expected)):
            message = f"{name} resolves to the loopback address {loopback[0]}, which other nodes cannot reach"
            yield Finding(name, message, f"remove {name} from that line of /etc/hosts, and add {line}")
        elif expected and not set(actual) & set(expected):
            # A management network is legitimate, but RabbitMQ's nodes connect to each other by name.
            message = f"{name} resolves to {actual[0]}, but its cluster address is {expected[0]}"
            severity = (
                Severity.ERROR
                if any(name in service.peers for service in node.services("rabbitmq"))
                else Severity.WARNING
            )
            yield Finding(name, message, f"correct DNS, or use {line} in /etc/hosts", severity)


def _ports(service: Service, parameters: tuple[str, ...]) -> list[int]:
    return [port for port in (int(service.get(name) or 0) for name in parameters) if port]


def _probed_ports(service: Service) -> list[int]:
    return _ports(service, _PROBED.get(service.name, ())) + ([EPMD_PORT] if service.name == "rabbitmq" else [])


def _inspect_ports(node: Node) -> Iterator[Finding]:
    services = [service for service in node.services() if service.is_ours or service.name in _PROBED]
    yield from _conflicts(node, services)
    listening = []
    targets = []
    for service in services:
        ports = _probed_ports(service)
        listening += [port for port in ports if node.host.listeners(port)]
        peers = service.peers or {name: (*node_addresses, name)[0] for name, node_addresses in node.addresses.items()}
        targets += [
            _PeerPort(peer, address, port) for peer, address in peers.items() if peer != node.name for port in ports
        ]
    # Detect the firewall rules with which the sentinel blocks a lost node. They would otherwise be reported as a
    # mistake in the firewall.
    isolated = lost_addresses(node.run(*LIST_BLOCKS).out) if targets else set()
    lost = {target.peer for target in targets if isolated and isolated.intersection(_resolve(target.address))}
    for peer in sorted(lost):
        message = f"{peer} has just left the cluster, so the sentinel blocks some ports to and from it"
        yield Finding(peer, message, f"run the doctor again in {LOST_NODE_BLOCK:g} s", Severity.UNKNOWN)
    errors = call_each(
        lambda target: _connect(node, target.address, target.port),
        [target for target in targets if target.peer not in lost],
    )
    blocked: dict[tuple[str, str], list[str]] = {}
    refused = []
    for target, error in errors.items():
        if error and error.errno == errno.ECONNREFUSED:
            refused.append(target)
        elif error:
            blocked.setdefault((target.peer, error.strerror or str(error)), []).append(str(target.port))
    # A node that is down looks the same as a firewall that blocks everything.
    answering = {target.peer for target, error in errors.items() if not error or target in refused}
    silent = sorted({peer for peer, _ in blocked} - answering)
    node.facts["ports"] = {
        "name": node.name,
        "listening": listening,
        "refused": [astuple(target) for target in refused],
        "silent": silent,
        "filtered": _filtered_ports(node),
    }
    for (peer, reason), numbers in blocked.items():
        message = f"cannot connect to {peer} on TCP port {', '.join(numbers)}: {reason}"
        if peer in silent:
            yield Finding(
                peer, message, f"start {peer} if it is down, or allow these ports in the firewall", Severity.UNKNOWN
            )
        else:
            yield Finding(peer, message, "allow these ports between the nodes in the firewall")


def _filtered_ports(node: Node) -> dict[str, list[int]]:
    """Return the ports that the packet filter refuses to each node of the topology until that node has been added."""
    filtered: dict[str, list[int]] = {}
    for service in node.services():
        try:
            members = parse_peers(Record.read(node.host.files, service.resource.id).peers)
        except OSError:
            continue
        for name in service.peers.keys() - members.keys() if members else ():
            filtered.setdefault(name, []).extend(_probed_ports(service))
    return filtered


def _connect(node: Node, address: str, port: int) -> OSError | None:
    try:
        node.host.connect((address, port), CONNECT_TIMEOUT).close()
    except OSError as error:
        return error
    return None


def _conflicts(node: Node, services: list[Service]) -> Iterator[Finding]:
    owners = {file: process for process in all_processes(node.host) for file in open_files(node.host, process.pid)}
    own = [address for address in map(addresses.numeric, _known_addresses(node).get(node.name, ())) if address]
    for service in services:
        bound = [addresses.numeric(service.get("bind"))] if addresses.numeric(service.get("bind")) else []
        wanted = {addresses.ANY_IPV4, addresses.ANY_IPV6, *(bound or own)}
        for port in _ports(service, _PORT_PARAMETERS):
            for listener in node.host.listeners(port):
                process = owners.get(f"socket:[{listener.inode}]")
                # A load balancer may use the service's port on another address.
                if not process or (listener.address not in wanted and (bound or process.comm == "haproxy")):
                    continue
                if not _belongs_to(node, process, service):
                    message = f"port {port} of {service.resource.id} is in use by {process.comm} (pid {process.pid})"
                    yield Finding(str(port), message, "stop and disable that program, or give it another port")


def _belongs_to(node: Node, process: Process, service: Service) -> bool:
    programs = _PROGRAMS.get(service.name, _WEB_SERVERS if service.get("probe_path") else ())
    if process.comm.startswith((*programs, service.get("binary").rpartition("/")[2][:15] or service.name)):
        return True
    if (uid := node.host.user_id(service.get("user"))) and uid in user_ids(node.host, process.pid):
        return True
    if service.uses_systemd:
        cgroup = node.show_unit(service.unit, "ControlGroup")["ControlGroup"]
        return systemd.is_in_cgroup(read_proc(node.host, process.pid, "cgroup").decode(), cgroup)
    return False


def _compare_ports(facts: Mapping[str, Any]) -> Iterator[Finding]:
    listening = {node_facts["name"]: node_facts["listening"] for node_facts in facts.values()}
    filtered = {node_facts["name"]: node_facts.get("filtered", {}) for node_facts in facts.values()}
    for node, node_facts in facts.items():
        for peer in node_facts["silent"]:
            if peer not in listening:
                continue
            message = f"{peer} is up, but none of its service ports can be reached"
            yield Finding(peer, message, "correct the firewall, or the route to its cluster address", node=node)
        for peer, address, port in node_facts["refused"]:
            if port in listening.get(peer, ()) and port not in filtered[peer].get(node_facts["name"], ()):
                message = f"{peer} listens on port {port}, but refuses connections to {address}"
                fix = f"unless the service was just starting, correct the firewall or the listen address on {peer}"
                yield Finding(peer, message, fix, node=node)


NAMES = Check("names", _inspect_names)
PORTS = Check("ports", _inspect_ports, _compare_ports)
