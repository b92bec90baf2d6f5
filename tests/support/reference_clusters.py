"""The examples of the three reference clusters, on stock machines that the lab's faults and clients can use."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import yaml

from quorate.admin.workstation.nodeconfig.output import render_to
from quorate.admin.workstation.progress import Progress
from quorate.lab import paths, profiles
from quorate.lab.cluster.config import server_files
from quorate.lab.cluster.secrets import SITE
from quorate.lab.docker import archive, bringup, containers, engine
from quorate.lab.docker.lab import open_lab
from quorate.lab.images import apt, layers, mysql_cluster
from quorate.lab.layout import DNS
from quorate.lab.services import BASE_SERVICES
from quorate.lib.cluster.parallel import call_each
from tests.support.lab.deployments import SHARED_HOST
from tests.support.machines import FENCING, NAME, NETWORK, Machines, create_surroundings

_NETWORKS = {"192.0.2.": NETWORK, "198.51.100.": "172.28.93.", "203.0.113.": "172.29.93."}
_SERVICES = {"sentinel", *(service.name for service in BASE_SERVICES)}
"""The stock image has these, and two cores can run three of each beside the clients."""


@dataclass(frozen=True, kw_only=True)
class Reference:
    """The file *example* in examples/, on Debian *release*. *queues* is ``mirrored`` or ``quorum``.

    With *keeps_fencing*, the lab simulates the example's devices. Otherwise the lab's own fence agent replaces them.
    """

    name: str
    example: str
    release: int
    queues: str
    keeps_fencing: bool = False

    def topology(self) -> dict[str, Any]:
        """Return the example with the containers' addresses, and with the lab's services and sizes."""
        text = (paths.PROJECT / "examples" / self.example).read_text()
        for documented, actual in _NETWORKS.items():
            text = text.replace(documented, actual)
        topology: dict[str, Any] = yaml.safe_load(profiles.merged(text, [SHARED_HOST]))
        if not self.keeps_fencing:
            topology |= yaml.safe_load(FENCING)
        topology["services"] = {name: entry for name, entry in topology["services"].items() if name in _SERVICES}

        frontend = topology["frontend"]
        if "ports" in frontend:
            frontend["ports"] = {name: port for name, port in frontend["ports"].items() if name in _SERVICES}
        if dns := frontend.get("dns"):
            dns["aliases"] = {alias: name for alias, name in dns["aliases"].items() if name in _SERVICES}
        if "certificate" in frontend:
            # The lab's clients trust only the site's CA.
            del frontend["certificate"], frontend["names"]

        sizes = yaml.safe_load((paths.LAB / "cluster/settings.yaml").read_text())
        del sizes["other-services"], sizes["openstack"]
        if "galera" not in topology["services"]:
            del sizes["galera"]
            lab_topology = yaml.safe_load((paths.LAB / "topologies/ndb.yaml").read_text())
            topology["services"]["ndb-mgmd"] = lab_topology["services"]["ndb-mgmd"]
        topology["config"] |= sizes
        return topology


REFERENCES = (
    Reference(name="default", example="galera-dns-aliases.yaml", release=12, queues="mirrored"),
    Reference(name="original", example="ndb-dns-aliases.yaml", release=12, queues="mirrored"),
    Reference(name="recommended", example="vip-haproxy.yaml", release=13, queues="quorum", keeps_fencing=True),
)


class _ReferenceMachines(Machines):
    """Their site directory is the lab's, because its clients read their passwords there."""

    @property
    def site(self) -> Path:
        return self.lab.folder / SITE

    def start(self, command: str, *arguments: str) -> subprocess.Popen[str]:
        site = () if "--site" in arguments else ("--site", str(self.site))
        return super().start(command, *arguments, *site)


def _start_name_server(machines: Machines) -> None:
    lab = machines.lab
    rendered, _ = render_to(lab.topology, machines.site)
    server = containers.create_server(lab.client, lab.layout, DNS, machines.image, machines.image)
    archive.put_files(server, server_files(lab.topology, rendered, DNS), archive.read_accounts(server))
    server.start()


@contextmanager
def reference_machines(reference: Reference, directory: Path) -> Iterator[Machines]:
    """Yield booted stock machines with their networks and DNS server, and write topology.yaml to *directory*.

    QUORATE_NDB_ARCHIVE names an existing archive of MySQL Cluster. With QUORATE_KEEP=1, the machines stay until
    ``quorate lab down --name quorate-deploy``.
    """
    client = engine.connect()
    topology = reference.topology()
    if "ndb-archive" in topology["config"]:
        built = os.environ.get("QUORATE_NDB_ARCHIVE") or mysql_cluster.archive(client, Progress())
        (directory / topology["config"]["ndb-archive"]).symlink_to(Path(built).absolute())
    (directory / "topology.yaml").write_text(yaml.safe_dump(topology, sort_keys=False))
    lab = open_lab(NAME, client, directory / "topology.yaml")
    machines = _ReferenceMachines(lab, layers.ensure_stock(client, reference.release), directory)
    try:
        create_surroundings(machines)
        options: dict[str, Any] = {}
        if DNS in lab.layout.servers:
            _start_name_server(machines)
            # That server knows only its own zone, and not Debian's repositories.
            lines = map(str.split, apt.hosts_lines(apt.machine_sources(reference.release)))
            repositories = {name: address for address, name in lines}
            options = {"dns": [lab.address(DNS)], "extra_hosts": lab.layout.hosts | repositories}
        call_each(partial(machines.install, **options), lab.nodes)
        if "galera" not in topology["services"]:
            # A machine for MySQL Cluster would not have the MariaDB server that all stock images share.
            for node in lab.nodes:
                lab.exec(node, ["systemctl", "disable", "--now", "mariadb"], timeout=120)
        yield machines
    finally:
        if not os.environ.get("QUORATE_KEEP"):
            bringup.down(NAME, client)
