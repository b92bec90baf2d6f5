"""Test each floating address from the nodes that do not hold it, and judge it by their results.

Invariant: a failed connection is CRITICAL only if something shows that the fault is not the testing node's own.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from ipaddress import ip_address, ip_interface
from typing import TYPE_CHECKING
from xml.etree.ElementTree import Element

from quorate.admin.node.doctor.node import Node
from quorate.admin.node.status.findings import Majority
from quorate.admin.node.status.forked import Job
from quorate.admin.node.status.observation import AddressTest, Observation, Reach
from quorate.admin.node.status.rows import Row, Verdict
from quorate.lib.cluster import crm_mon
from quorate.lib.cluster.status_codes import Code
from quorate.lib.errors import Failed
from quorate.lib.probes.tcp import tcp_check
from quorate.lib.system import systemd
from quorate.lib.untrusted import decode_json

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

_COMMAND_TIMEOUT = 3.0
_CONNECT_TIMEOUT = 1.2
"""The timeout of a connection test in seconds. The kernel repeats a lost SYN after one second."""
_INTERFACES_SHAPE = [{"flags": [str], "addr_info": [{"local": str, "prefixlen": int}]}]


def address_jobs(node: Node, pacemaker_status: str) -> dict[str, Job]:
    """Return the test of each IPaddr2 resource that is started on one node, given the output of crm_mon."""
    try:
        instances = crm_mon.parse(pacemaker_status).instances
    except (Failed, ValueError):
        return {}
    holders = {instance.resource: instance.node for instance in instances if instance.healthy and not instance.clone}
    peers = [address for name, addresses in node.addresses.items() if name != node.name for address in addresses]
    return {
        resource: partial(probe, node.host, address, holder=holders[resource], peers=peers)
        for resource, address in _floating_addresses(node.cib).items()
        if holders.get(resource)
    }


def stand_ins_by_resource(cib: Element, majority: Majority | None) -> dict[str, str]:
    """Return the node that temporarily answers for each IPaddr2 resource instead of its holder.

    The sentinels choose such a stand-in while the holder is withdrawn.
    """
    stand_ins = majority.stand_ins if majority else {}
    chosen = {ip_address(address): node for address, node in stand_ins.items()}
    found = {}
    for resource, address in _floating_addresses(cib).items():
        with suppress(KeyError, ValueError):
            found[resource] = chosen[ip_address(address)]
    return found


def _floating_addresses(cib: Element) -> dict[str, str]:
    return {
        primitive.attrib["id"]: parameter.get("value", "")
        for primitive in cib.iterfind("configuration/resources//primitive[@type='IPaddr2']")
        for parameter in primitive.findall("instance_attributes/nvpair[@name='ip']")[:1]
    }


def probe(host: Host, address: str, holder: str, peers: Sequence[str]) -> Iterator[AddressTest]:
    """Connect to *address*, unless this node has it, has no link to its network, or knows no port. Raises ValueError.

    *peers* are the other nodes' own addresses. An answer from one on the same network shows that our link works.
    """
    target = ip_address(address)
    networks = []
    for interface in decode_json(_output(host, "ip", "-json", "address"), _INTERFACES_SHAPE):
        has_carrier = "LOWER_UP" in interface["flags"]
        for entry in interface["addr_info"]:
            own = ip_interface(f"{entry['local']}/{entry['prefixlen']}")
            if own.ip == target:
                if not has_carrier:
                    yield AddressTest(address, holder, Reach.NO_CARRIER)
                return
            if has_carrier and target in own.network:
                networks.append(own.network)
    # HAProxy binds the address on every node, so this node's ports are also the holder's.
    listeners = _output(host, "ss", "-Hltn", "src", f"[{target}]" if target.version == 6 else str(target))
    ports = sorted({int(line.split()[3].rpartition(":")[2]) for line in listeners.splitlines()})
    if not networks or not ports:
        return
    for port in (ports[0], ports[-1]):
        if tcp_check(host, (address, port), _CONNECT_TIMEOUT):
            yield AddressTest(address, holder, Reach.CONNECTED)
            return
    yield AddressTest(address, holder, Reach.FAILED)
    for peer in peers:
        # Corosync also accepts host names.
        with suppress(ValueError):
            if ip_address(peer) in networks[0] and tcp_check(host, (peer, ports[0]), _CONNECT_TIMEOUT) is not None:
                yield AddressTest(address, holder, Reach.FAILED_ON_WORKING_LINK)
                return


def _output(host: Host, *command: str) -> str:
    return host.run(command, timeout=_COMMAND_TIMEOUT, env=systemd.ENVIRONMENT).out


def with_address_tests(row: Row, observations: Sequence[Observation], majority: Majority) -> Row:
    """Return *row* with the result of the connection tests, if the row is about a floating address. No I/O."""
    # Ignore a connection test if the address has moved to another node since the test.
    tests = {
        observation.node: test
        for observation in observations
        if (test := observation.addresses.get(row.resource)) and test.holder == row.node
    }
    if row.verdict or not tests:
        return row
    address = next(iter(tests.values())).address
    cut_off = {finding.node for finding in majority.findings if finding.is_about_node or not finding.is_about_service}
    results = {node: test.reach for node, test in tests.items() if node != row.node and node not in cut_off}
    if Reach.CONNECTED in results.values():
        return replace(row, answers=True)
    failed = [node for node, reach in results.items() if reach is not Reach.NO_CARRIER]
    if row.node in tests and tests[row.node].reach is Reach.NO_CARRIER:
        evidence = "its interface has no carrier"
    elif not failed:
        return row
    elif len(failed) > 1 or row.node in cut_off or Reach.FAILED_ON_WORKING_LINK in results.values():
        evidence = f"it accepts no connection from {' or '.join(failed)}"
    else:
        cause = f"{address} accepts no connection from {failed[0]}, and the fault can be on either node"
        advice = "test it from a third node: run quorate-status there, or name every node with --host"
        return replace(row, answers=False).failing(Verdict.UNKNOWN, Code.ADDRESS_UNVERIFIED, cause, advice)
    advice = "check the link, the firewall and HAProxy on {node}; to move the address away for an hour, run: "
    advice += "crm_resource --ban --resource {resource} --node {node} --lifetime PT1H"
    cause = f"Clients cannot reach {address}: {evidence}"
    return replace(row, answers=False).failing(Verdict.CRITICAL, Code.ADDRESS_UNREACHABLE, cause, advice)


def with_stand_in(row: Row, observations: Sequence[Observation], majority: Majority) -> Row:
    """Return the *row* of a floating address as a warning, if a peer serves its clients instead of the holder."""
    sick = {finding.node for finding in majority.findings if not finding.is_about_service}
    witnesses = [observation for observation in observations if observation.node not in (row.node, *sick)]
    stand_ins = [source.stand_ins[row.resource] for source in witnesses if row.resource in source.stand_ins]
    results = {source.addresses[row.resource].reach for source in witnesses if row.resource in source.addresses}
    if not stand_ins or stand_ins[0] == row.node or Reach.FAILED_ON_WORKING_LINK in results:
        return row
    cause = f"{stand_ins[0]} answers for the address until Pacemaker has moved it"
    advice = "correct the cause on the node that had the address; the clients are served meanwhile"
    return replace(row, answers=True).failing(Verdict.WARNING, Code.ADDRESS_STAND_IN, cause, advice)
