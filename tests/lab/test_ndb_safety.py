"""NDB alone under Corosync and Pacemaker, in three containers: mistakes, damaged files and a second cluster.

With one small table, a node restart takes a fraction of the time that it does in the lab. Run with ``-s`` to see the
exit reasons.
"""

from __future__ import annotations

import json
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from xml.etree import ElementTree

import pytest

from quorate.admin.node.status.model import Verdict
from quorate.admin.node.status.observation import Observation
from quorate.admin.node.status.report import build_report
from quorate.admin.workstation.deploy.ndb.setup import PREFIX
from quorate.admin.workstation.nodeconfig.database import ACCOUNTS
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.agents.ndb.client import (
    STARTED,
    STARTING,
    ManagementClient,
    ManagementSessions,
    ManagementUnavailable,
    NodeStatus,
)
from quorate.agents.ndb.config import DATA_DIR, MANAGEMENT_PORT
from quorate.cib.generate.xml import render_cib
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.lab.docker import engine
from quorate.lab.faults.incidents import DAMAGED_FILES, ScriptedIncident
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost
from tests.support.lab.bind import install
from tests.support.lab.sandbox import Sandbox, open_sandbox

pytestmark = [pytest.mark.stage("ndb"), pytest.mark.timeout(1800)]

NODES = ("n1", "n2", "n3")
TOPOLOGY = """
cluster: {{options: {{dc-deadtime: 5s, load-threshold: 9000%}}}}
nodes: {nodes}
fencing: none
tls: sst
config: {{ndb-commits: durable}}
services:
  ndb-mgmd:
    parameters: {{data_memory: 64M, redo_files: "4", heartbeat_interval: 5s, packet_filter_sources: {host}}}
  ndb-data: {{}}
  ndb-sql: {{parameters: {{options: --performance-schema=OFF}}}}
"""
NEEDED = ("/etc/corosync/", "/etc/quorate/")
FILES = f"{DATA_DIR}/ndb_13_fs"
REBUILD = "quorate-recover ndb-data --rebuild n3"
ROWS = 999
TABLE = f"""CREATE DATABASE kept; CREATE TABLE kept.t (i INT PRIMARY KEY, v VARBINARY(4000)) ENGINE=ndbcluster;
INSERT INTO kept.t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {ROWS})
SELECT i, REPEAT('x', 4000) FROM n"""


class Cluster:
    """The three *nodes*. The tests harm n3, and query the management nodes from the address *host*."""

    def __init__(self, nodes: list[Sandbox], host: str) -> None:
        self._host = host
        self.nodes = nodes
        self.n1, self.n2, self.n3 = nodes
        self.addresses = [node.sh("ip -4 -o address show eth0").split()[3].partition("/")[0] for node in nodes]

    def start(self) -> None:
        nodes = [{"name": name, "address": address} for name, address in zip(NODES, self.addresses, strict=True)]
        topology = parse_topology(TOPOLOGY.format(nodes=json.dumps(nodes), host=self._host))
        files = render(topology, Secrets({})).files
        cib = ConfigFile("/root/cib.xml", render_cib(build(topology)).encode())
        for name, node in zip(NODES, self.nodes, strict=True):
            install(node, [*(file for file in files[name] if file.path.startswith(NEEDED)), cib])
            node.sh("systemctl start pacemaker")
        self.wait(lambda: "Online: [ n1 n2 n3 ]" in self.n1.run("crm_mon", "-1").output)
        self.n1.sh("xmllint --xpath /cib/configuration /root/cib.xml | cibadmin --replace -o configuration -p")
        self.wait(self.all_started)
        # The accounts are local to each SQL node. Without them, the status cannot verify a write.
        for node in self.nodes:
            self.wait(lambda node=node: not node.run("sh", "-c", f"mariadb --no-defaults <{ACCOUNTS}").rc)
        self.wait_healthy()
        self.sql(self.n1, TABLE)
        self.n1.sh(f"{PREFIX}/bin/ndb_mgm -c {self.addresses[0]} -e 'ALL DUMP 7099'")  # Start a local checkpoint.

    def wait(self, condition: Callable[[], object], timeout: float = 300) -> None:
        deadline = time.monotonic() + timeout
        while not condition():
            assert time.monotonic() < deadline, self.n1.sh("crm_mon -1 --failcounts")
            time.sleep(2)

    def sql(self, node: Sandbox, statement: str) -> str:
        outcome = node.run("timeout", "60", "mariadb", "--no-defaults", "-NBe", statement)
        assert outcome.rc == 0, outcome.output
        return outcome.output.strip()

    def status(self) -> tuple[Verdict, str]:
        """Return the health and the text of ``quorate status``. The health ignores how full the host's disk is."""
        outputs = [node.run("quorate-status", "--observe").output for node in self.nodes]
        report = build_report([Observation.decode(name, text, text) for name, text in zip(NODES, outputs, strict=True)])
        return report.health, report.as_text()

    def data_nodes(self) -> dict[int, NodeStatus]:
        """Return the statuses by node id, or nothing while the management nodes restart."""
        host = RealHost()
        client = ManagementClient(
            host, [(address, MANAGEMENT_PORT) for address in self.addresses], "", ManagementSessions(host)
        )
        try:
            return client.data_node_statuses(Deadline(host.clock, 5))
        except ManagementUnavailable:
            return {}

    def all_started(self) -> bool:
        return [node.status for node in self.data_nodes().values()] == [STARTED] * len(NODES)

    def wait_healthy(self) -> None:
        self.wait(lambda: self.all_started() and self.status()[0] is Verdict.OK)

    def exit_reason(self) -> str:
        """Return why the last start of ndb-data on n3 failed, or ""."""
        status = ElementTree.fromstring(self.n1.sh("cibadmin --query --scope status"))
        path = "node_state[@uname='n3']//lrm_resource[@id='ndb-data']/lrm_rsc_op[@operation='start'][@rc-code='1']"
        return "".join(operation.get("exit-reason", "") for operation in status.findall(path)[:1])

    def wait_for_outcome(self) -> str:
        """Wait until n3's data node has started again, or return the exit reason of a start that failed."""
        self.wait(lambda: not self.all_started())
        self.wait(lambda: self.exit_reason() or self.all_started())
        return self.exit_reason()

    def copies(self) -> list[str]:
        return self.n3.sh(f"find {DATA_DIR} -maxdepth 1 -name 'ndb_13_fs.*'").split()

    def rebuild(self) -> None:
        print(self.n3.sh(f"{REBUILD} --yes"))
        assert self.all_started()
        (copy,) = self.copies()
        self.n3.sh(f"test -e {copy}/ndb_13_fs/D1/canary; rm -r {copy}")

    @contextmanager
    def peers_undisturbed(self) -> Iterator[None]:
        before = [node.sh("pgrep -x ndbmtd") for node in (self.n1, self.n2)]
        yield
        assert [node.sh("pgrep -x ndbmtd") for node in (self.n1, self.n2)] == before

    @contextmanager
    def checked(self) -> Iterator[None]:
        """Begin with a healthy cluster. Afterwards, it must become healthy by itself and have all rows."""
        self.wait(self.all_started)
        self.n3.sh(f"runuser -u mysql touch {FILES}/D1/canary")
        if "Failed Resource Actions" in self.n1.sh("crm_mon -1"):
            self.n1.sh("crm_resource --cleanup -r ndb-data; crm_resource --wait")
        began = time.monotonic()
        yield
        self.wait_healthy()
        # A query may read any replica, so count the rows of each.
        replicas = "SELECT SUM(fixed_elem_count) FROM ndbinfo.memory_per_fragment WHERE fq_name = 'kept/def/t'"
        assert self.sql(self.n1, f"{replicas} GROUP BY node_id").split() == [str(ROWS)] * len(NODES)
        print(f"Healthy again after {time.monotonic() - began:.0f} s")


@pytest.fixture(scope="module")
def running(ndb_image: str) -> Iterator[Cluster]:
    client = engine.connect()
    with ExitStack() as stack:
        network = client.networks.create(f"quorate-ndb-{uuid.uuid4().hex[:8]}", internal=True)
        stack.callback(network.remove)
        nodes = [open_sandbox(client, ndb_image, systemd=True, name=name, network=str(network.name)) for name in NODES]
        sandboxes = []
        for node in nodes:
            sandboxes.append(stack.enter_context(node))
        cluster = Cluster(sandboxes, network.attrs["IPAM"]["Config"][0]["Gateway"])
        cluster.start()
        yield cluster


@pytest.fixture
def cluster(running: Cluster) -> Iterator[Cluster]:
    try:
        with running.checked():
            yield running
    except AssertionError:
        # Otherwise every later test would wait in vain for n3.
        print(running.n3.run("sh", "-c", f"{REBUILD} --no-copy --yes --timeout 200").output)
        raise
    finally:
        running.n3.sh(f"rm -rf {FILES}.set-aside-*")


def option_file(line: str) -> tuple[str, str]:
    return f"printf '[ndbd]\\n{line}\\n' >/etc/my.cnf", "rm /etc/my.cnf"


def parameter(name: str, wrong: str, right: str = "") -> tuple[str, str]:
    """Return the commands that change a parameter of ndb-mgmd, and change it back."""
    command = "crm_resource -r ndb-mgmd"
    correction = f"{command} -p {name} -v {right}" if right else f"{command} -d {name}"
    return f"{command} -p {name} -v '{wrong}'; crm_resource --wait", correction


def owner(pattern: str) -> tuple[str, str]:
    return f"chown root: {FILES}/{pattern}", f"chown mysql: {FILES}/{pattern}"


MISTAKES = {
    "unknown-option": option_file("no-such-option"),
    "initial": option_file("initial"),
    "redo-log-owner": owner("D*/DBLQH/*"),
    "system-file-owner": owner("D?/DBDIH/P0.sysfile"),
    "too-much-memory": parameter("data_memory", "16000G", "64M"),
    "too-little-memory": parameter("data_memory", "2M", "64M"),
    "too-few-attributes": parameter("options", "MaxNoOfAttributes=32 MaxNoOfTables=8"),
    "redo-file-size": parameter("options", "FragmentLogFileSize=32M"),
    "redo-file-count": parameter("redo_files", "6", "4"),
    "redo-log-parts": parameter("options", "NoOfFragmentLogParts=8"),
    "replicas": parameter("replicas", "1"),
    "other-directory": parameter("data_datadir", "/tmp"),
    "diskless": parameter("options", "Diskless=1"),
    "encryption-without-password": parameter("options", "EncryptedFileSystem=1"),
}


@pytest.mark.stage("ndb-data", cases=["initial"])
@pytest.mark.parametrize("name", MISTAKES)
def test_mistake_leaves_the_files_and_the_node_returns_after_its_correction(cluster: Cluster, name: str) -> None:
    mistake, correction = MISTAKES[name]
    try:
        cluster.n3.sh(f"{mistake}; pkill -KILL -x ndbmtd")
        print(f"{name}: {cluster.wait_for_outcome() or 'started'}")
    finally:
        cluster.n3.sh(correction)
    cluster.wait(cluster.all_started)
    assert cluster.copies() == []
    cluster.n3.sh(f"test -e {FILES}/D1/canary")


@pytest.mark.parametrize("fault", [each for each in DAMAGED_FILES if each.service == "ndb-data"], ids=lambda f: f.name)
def test_damaged_node_heals_or_names_the_command(cluster: Cluster, fault: ScriptedIncident) -> None:
    with cluster.peers_undisturbed():
        cluster.n3.sh(fault.cause)
        reason = cluster.wait_for_outcome()
        print(f"{fault.name}: {reason or 'healed'}")
        if reason:
            assert reason.endswith(REBUILD)
            assert cluster.copies() == []
            cluster.rebuild()


def test_stop_of_a_restarting_node_does_not_harm_its_only_donor(cluster: Cluster) -> None:
    rule = "INPUT -p tcp -m multiport --ports 2202 -m length --length 2000:"
    slow = [f"{rule} -j DROP", f"{rule} -m limit --limit 2/s -j ACCEPT"]
    donor = cluster.n1.sh("pgrep -x ndbmtd")
    try:
        cluster.n1.sh("for node in n2 n3; do crm_resource --ban -r ndb-data-clone -N $node; crm_resource --wait; done")
        cluster.n3.sh(f"rm -r {FILES}; iptables -I {slow[0]}; iptables -I {slow[1]}")
        # Pacemaker 2.1.5 shows a first monitor as pending while it is degraded, so --wait would not return.
        cluster.n1.sh("crm_resource --clear -r ndb-data-clone -N n3")
        cluster.wait(lambda: "OCF_DEGRADED" in cluster.n1.sh("crm_mon -1 --node n3") and not cluster.all_started())
        cluster.wait(lambda: (node := cluster.data_nodes().get(13)) is not None and node.phase > 1)
        time.sleep(10)
        assert cluster.data_nodes()[13].status == STARTING
        began = time.monotonic()
        cluster.n1.sh("crm_resource --ban -r ndb-data-clone -N n3")
        cluster.wait(lambda: "ndbmtd" not in cluster.n3.sh("ps -e"), 120)
        print(f"The stop took {time.monotonic() - began:.0f} s")
        cluster.sql(cluster.n1, "UPDATE kept.t SET v = 'y' WHERE i = 1")
    finally:
        cluster.n3.sh("iptables -F INPUT; crm_resource --clear -r ndb-data-clone")
    cluster.wait_healthy()
    assert cluster.n1.sh("pgrep -x ndbmtd") == donor


def test_node_restart_that_fails_after_its_start_has_returned_shows_the_cause(cluster: Cluster) -> None:
    # The file has a pid only while a node restart continues after its start.
    crash = 'while sleep 0.5; do ! grep -Eqsx "[0-9]+" /run/quorate/ndb-data.restarting || pkill -SEGV -x ndbmtd; done'
    cluster.n3.sh("crm_resource -r ndb-data -p transfer_wait -v 0; crm_resource --wait")
    try:
        cluster.n3.sh(f"systemd-run --unit crash sh -c '{crash}'; pkill -KILL -x ndbmtd")
        assert cluster.wait_for_outcome().startswith("Node restart failed")
        reports = {cluster.status()[1] for _ in range(10)}
        print(*reports, sep="\n")
        assert not any("wait until it has joined" in text for text in reports)
    finally:
        cluster.n3.sh("systemctl stop crash; crm_resource -r ndb-data -d transfer_wait")


@pytest.mark.stage("ndb-data")
def test_second_cluster_is_stopped_and_keeps_its_data(cluster: Cluster) -> None:
    """Start n3's data node by hand, behind a firewall that lets only the management nodes see both clusters."""
    n3 = cluster.n3
    by_hand = f"{PREFIX}/bin/ndbmtd -c {cluster.addresses[0]} --ndb-nodeid=13 --nowait-nodes=11,12"
    with cluster.peers_undisturbed():
        try:
            n3.sh("crm node standby n3; crm_resource --wait; crm node maintenance n3; crm node online n3")
            n3.sh("iptables -I INPUT -p tcp -m multiport --ports 2202 ! -i lo -j DROP")
            n3.sh(f"cd {DATA_DIR}; runuser -u mysql -- {by_hand}")
            cluster.wait(cluster.all_started)
            n3.sh("crm_resource --refresh -r ndb-data -N n3")
            cluster.wait(lambda: cluster.status()[0] is Verdict.CRITICAL)
            print(cluster.status()[1])
            n3.sh("crm node ready n3")
            cluster.wait(cluster.exit_reason)
        finally:
            n3.sh("iptables -F INPUT; crm node ready n3")
        assert cluster.exit_reason().startswith("Data diverged")
        assert "ndbmtd" not in n3.sh("ps -e")
        assert cluster.status()[0] is Verdict.CRITICAL
        cluster.rebuild()
