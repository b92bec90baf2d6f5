"""Set up MySQL Cluster in one container, with the steps of ``quorate deploy``."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.ndb.setup import NdbSetup
from quorate.admin.workstation.deploy.nodes import machines
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.admin.workstation.progress import Progress
from quorate.cib.topology.reader import parse_topology
from quorate.lab.docker import engine
from quorate.lab.docker.exec import run
from quorate.lab.images import mysql_cluster
from quorate.lib.system.host import Result
from tests.support.lab.sandbox import NODE, Sandbox

TOPOLOGY = """
nodes: [{name: n1, address: 127.0.0.1}]
fencing: none
tls: sst
services: {ndb-mgmd: {}, ndb-data: {}, ndb-sql: {}}
config:
  ndb-commits: replicated
"""


class _Remote:
    nodes = (NODE,)

    def __init__(self, sandbox: Sandbox) -> None:
        self._client = engine.connect()
        self._id = str(sandbox.container.id)

    def run(
        self, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
    ) -> Result:
        return run(self._client, self._id, argv, timeout=timeout, stdin=stdin, user=user)


def cluster_of(sandbox: Sandbox, config: str = "") -> Cluster:
    return Cluster(parse_topology(TOPOLOGY + config), _Remote(sandbox))


def set_up(sandbox: Sandbox) -> NodeDiff:
    """Install the lab's archive and initialise the SQL node, as far as that is needed. Return what was done."""
    cluster = cluster_of(sandbox, f"  ndb-archive: '{mysql_cluster.archive(engine.connect(), Progress())}'")
    setup = NdbSetup(cluster, Site(cluster.topology))
    (plan,) = setup.plan([NodeDiff(NODE)])
    if plan.packages:
        machines.install_packages(cluster, NODE, plan.packages, b"", ())
    setup.apply(plan)
    return plan
