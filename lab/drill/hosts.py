"""Find out to which nodes a host name or an address leads."""

from __future__ import annotations

import ipaddress
import json
import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from quorate.admin.workstation.cluster import Cluster
from quorate.lib.errors import Failed
from quorate.lib.scripts import read_script
from quorate.lib.untrusted import decode_json

FILES = ("/etc/hosts", "/etc/keepalived")
"""The files that this module needs from each node."""
ELSEWHERE = ""
"""Stands for a destination that is not one node: a floating address, or a machine outside the cluster."""


@dataclass(frozen=True)
class Hosts:
    """The cluster's addresses and names.

    Attributes:
        addresses: The fixed addresses of each node.
        names: For each node, the addresses to which it resolves a name.
        floating: The addresses and DNS aliases that Pacemaker moves.
    """

    addresses: Mapping[str, Collection[str]]
    names: Mapping[str, Mapping[str, Collection[str]]]
    floating: Collection[str] = ()

    def destinations(self, client: str, hosts: Iterable[str]) -> set[str]:
        """Return the nodes, or ELSEWHERE, that the node *client* reaches at *hosts*.

        An unknown name reaches no node.
        """
        nodes = set()
        for host in hosts:
            if host in self.floating:
                nodes.add(ELSEWHERE)
            elif named := {node for node in self.addresses if node.lower() == host}:
                nodes |= named
            else:
                for address in filter(None, map(canonical, self.names.get(client, {}).get(host) or [host])):
                    nodes |= {client} if is_loopback(address) else self._owners(address)
        return nodes

    def is_alias_of_nodes(self, client: str, name: str) -> bool:
        """Return whether the node *client* resolves *name* to a node's fixed address, even if Pacemaker manages it."""
        return bool(self.destinations(client, self.names.get(client, {}).get(name, ())) - {ELSEWHERE})

    def _owners(self, address: str) -> set[str]:
        owners = {node for node, own in self.addresses.items() if address in own and address not in self.floating}
        return owners or {ELSEWHERE}


def canonical(host: str) -> str:
    """Return the usual spelling of an IP address, or an empty string if *host* is not one."""
    try:
        return str(ipaddress.ip_address(host))
    except ValueError:
        return ""


def is_loopback(host: str) -> bool:
    """Return whether *host* means the client's own machine."""
    return host in ("localhost", "::1") or canonical(host).startswith("127.")


def own_addresses(cluster: Cluster, node: str, files: Mapping[str, str]) -> set[str]:
    """Return the addresses that *node* has now, except for those that keepalived may move. Raises Failed."""
    listed = cluster.exec(node, ["ip", "-o", "address", "show", "scope", "global"]).out
    keepalived = " ".join(text for path, text in files.items() if path.startswith("/etc/keepalived/"))
    addresses = set(re.findall(r" inet6? ([\da-f.:]+)", listed)) - set(re.split(r"[\s/]+", keepalived))
    return addresses | {cluster.address(node)}


def resolve(cluster: Cluster, node: str, names: Iterable[str], files: Mapping[str, str]) -> dict[str, list[str]]:
    """Return the addresses that *node* finds for *names*, and for all names in its /etc/hosts. Raises Failed."""
    lines = files.get("/etc/hosts", "").lower().splitlines()
    static = [name for line in lines for name in line.partition("#")[0].split()[1:]]
    wanted = sorted({name for name in (*names, *static) if not canonical(name)})
    if not wanted:
        return {}
    argv = ["/usr/bin/python3", "-I", "-S", "-c", read_script(__name__, "resolve_names.py")]
    try:
        return dict(decode_json(cluster.exec(node, argv, stdin=json.dumps(wanted), timeout=120).out, {str: [str]}))
    except ValueError:
        raise Failed(f"node {node}: the addresses of its names are not valid JSON") from None
