"""Topologies, and the facts of a machine to which one has been deployed."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass

from quorate.admin.workstation.deploy import projects
from quorate.admin.workstation.deploy.compare.node import compare_node
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.nodes.survey import CorosyncConf, Facts, fingerprint, is_repository
from quorate.admin.workstation.nodeconfig import corosync
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.cib.topology.model import Topology
from quorate.cib.topology.reader import parse_topology

AGENTS = "the digest of the agents"
SERVICES = "{galera: {}, rabbitmq: {}, keystone: {}, nova-api: {}, nova-conductor: {}, dashboard: {}, sentinel: {}}"


def nodes(*numbers: int) -> str:
    """Return the section ``nodes`` with n1 for 1, and so on."""
    return "[" + ", ".join(f"{{name: n{number}, address: 192.0.2.{number}}}" for number in numbers) + "]"


def topology_text(**sections: str) -> str:
    """Return a control plane without TLS on three nodes, with the given keys replaced. An empty one is omitted."""
    defaults = {
        "nodes": nodes(1, 2, 3),
        "fencing": "none",
        "tls": "sst",
        "services": SERVICES,
        "frontend": "{kind: virtual-ip, addresses: {public: 192.0.2.10/24}}",
    }
    return "".join(f"{key}: {text}\n" for key, text in (defaults | sections).items() if text)


def topology(**sections: str) -> Topology:
    return parse_topology(topology_text(**sections))


@dataclass
class Built:
    """A *site*, the *files* of each node by path, and the *secrets* that they contain."""

    site: Site
    files: dict[str, dict[str, ConfigFile]]
    secrets: dict[str, bytes]

    def text(self, path: str, node: str = "n1") -> str:
        return self.files[node][path].content.decode()

    def facts(self, node: str = "n1") -> Facts:
        """Return what a survey finds on *node* after a complete deployment."""
        files = self.files[node].values()
        keys: dict[str, dict[str, bytes]] = defaultdict(dict)
        for file in filter(is_repository, files):
            *_, directory, index = file.path.split("/")
            keys[directory][index] = file.content.strip()
        return Facts(
            system="debian 13",
            hostname=node,
            addresses=frozenset(each.address for each in self.site.topology.nodes if each.name == node),
            runs_pacemaker=True,
            corosync=CorosyncConf.parse(self.text(corosync.CONFIGURATION, node)),
            tls_everywhere=self.site.tls_everywhere,
            galera_tls=self.site.topology.tls.for_galera,
            agents=AGENTS,
            installed=frozenset(projects.packages(self.site, node)),
            data="/var/lib/mysql/grastate.dat",
            files={file.path: fingerprint(file) for file in files if not is_repository(file)},
            keys=dict(keys),
        )

    def compare(self, facts: Facts, node: str = "n1", *, is_member: bool = True) -> NodeDiff:
        """Return what *node* needs to get from *facts* to this site."""
        (host,) = (each for each in self.site.topology.nodes if each.name == node)
        return compare_node(self.site, host, facts, list(self.files[node].values()), AGENTS, is_member=is_member)


def build(existing: Mapping[str, bytes] | None = None, parsed: Topology | None = None, **sections: str) -> Built:
    """Render the topology *parsed*, or else the one with *sections*, with the *existing* secrets."""
    parsed = parsed or topology(**sections)
    secrets = Secrets(existing or {})
    files = {node: {file.path: file for file in own} for node, own in render(parsed, secrets).files.items()}
    return Built(Site(parsed), files, secrets.values)
