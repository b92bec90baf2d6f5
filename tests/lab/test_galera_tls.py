"""Galera's rendered TLS settings, on real servers without Pacemaker: outsiders, the switch to TLS, and renewal."""

from __future__ import annotations

import json
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import docker
import pytest

from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.nodeconfig.certificates import Authority
from quorate.admin.workstation.nodeconfig.output import render_to
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.topology.reader import parse_topology
from quorate.cib.topology.tls import MYSQL_DIRECTORY
from quorate.lab.docker import archive, engine
from tests.support.lab.pair import listen_addresses
from tests.support.lab.sandbox import Outcome, Sandbox, open_sandbox

pytestmark = [pytest.mark.stage("agents"), pytest.mark.timeout(1800)]

NETWORK = "172.30.93."
ADDRESSES = {f"n{number}": f"{NETWORK}1{number}" for number in (1, 2, 3)}
TOPOLOGY = f"""
nodes: {json.dumps([{"name": name, "address": address} for name, address in ADDRESSES.items()])}
fencing: none
services: {{galera: {{}}}}
config:
  galera:
    wsrep_provider_options: gcache.size=16M
    wsrep_sst_donor: n1
    innodb_buffer_pool_size: 32M
    innodb_log_file_size: 8M
"""
LOG = "/var/log/mysql/error.log"
SST = 4444
IST = 4568
MEMBER = f"{MYSQL_DIRECTORY}/galera"
FOREIGN = "/tmp/foreign"


class Cluster:
    """Three nodes, and the operator's output directory *site*."""

    def __init__(self, site: Path) -> None:
        self.site = site
        self.nodes: dict[str, Sandbox] = {}
        self.rows = 0

    def install(self, name: str, tls: str = "all", site: Path | None = None, option: str = "") -> Outcome:
        site = site or self.site
        render_to(parse_topology(f"{TOPOLOGY}tls: {tls}" if tls else TOPOLOGY), site)
        self.put(name, "/root/install.sh", (site / "nodes" / name / "install.sh").read_bytes())
        return self.nodes[name].run("sh", "-c", f"sh -s -- {option} < /root/install.sh")

    def put(self, name: str, path: str, content: bytes) -> None:
        root = archive.ImageAccounts({"root": 0}, {"root": 0})
        archive.put_files(self.nodes[name].container, [File(path, content)], root)

    def sql(self, name: str, statement: str) -> str:
        outcome = self.nodes[name].run("mariadb", "-NBe", statement)
        return "" if outcome.rc else outcome.output.strip()

    def status(self, name: str, variable: str) -> str:
        return self.sql(name, f"SHOW STATUS LIKE 'wsrep_{variable}'").rpartition("\t")[2]

    def launch(self, name: str, options: str = "") -> None:
        self.nodes[name].sh(f"""install -d -o mysql /run/mysqld; install -o mysql /dev/null {LOG}
            setsid runuser -u mysql -- mariadbd {options} </dev/null >/dev/null 2>&1 &""")

    def start(self, name: str, options: str = "") -> None:
        self.launch(name, options)
        self.until(name, "mariadb -e \"SHOW STATUS LIKE 'wsrep_local_state_comment'\" | grep -q Synced")

    def stop(self, name: str) -> None:
        self.nodes[name].sh("mariadb-admin shutdown")
        self.until(name, "! pgrep -x mariadbd")

    def abort(self, name: str) -> None:
        """End a server that cannot finish joining, and wait until the cluster has dropped it."""
        self.until(name, "! pkill -KILL -u mysql")
        self.until("n1", "mariadb -e \"SHOW STATUS LIKE 'wsrep_cluster_size'\" | grep -qw 2")
        self.until("n1", "mariadb -e \"SHOW STATUS LIKE 'wsrep_local_state_comment'\" | grep -q Synced")

    def until(self, name: str, condition: str) -> None:
        deadline = time.monotonic() + 180
        while self.nodes[name].run("bash", "-c", condition).rc:
            assert time.monotonic() < deadline, f"{condition}\n{self.nodes[name].sh(f'tail -n 60 {LOG}')}"
            time.sleep(0.5)

    def form(self, tls: str, *joiners: str) -> None:
        for name in self.nodes:
            assert self.install(name, tls, option="--replace-keys").rc == 0
        self.start("n1", "--wsrep-new-cluster")
        self.sql("n1", "CREATE DATABASE d; CREATE TABLE d.t (id INT PRIMARY KEY)")
        for name in joiners:
            self.start(name)

    def write(self, name: str) -> None:
        self.rows += 1
        self.nodes[name].sh(f"mariadb -e 'INSERT INTO d.t VALUES ({self.rows})'")

    def has_all_rows(self, name: str) -> bool:
        return self.sql(name, "SET wsrep_sync_wait = 1; SELECT COUNT(*) FROM d.t") == str(self.rows)

    def switch_to(self, tls: str) -> None:
        """Install the mode *tls* during an outage. The nodes that rejoin must get a commit that they have missed."""
        self.stop("n3")
        self.stop("n2")
        self.stop("n1")
        for name in self.nodes:
            assert self.install(name, tls).rc == 0
        self.start("n1", "--wsrep-new-cluster")
        self.write("n1")
        for name in ("n2", "n3"):
            self.start(name)
            assert self.has_all_rows(name)
        assert self.status("n1", "cluster_size") == "3"


@pytest.fixture
def cluster(node_image: str, tmp_path: Path) -> Iterator[Cluster]:
    client = engine.connect()
    created = Cluster(tmp_path / "site")
    foreign = Authority(Secrets({}), "galera-tls", mutual=True).identity("n3", ())
    with ExitStack() as stack:
        ipam = docker.types.IPAMConfig(pool_configs=[docker.types.IPAMPool(subnet=f"{NETWORK}0/24")])
        network = client.networks.create("quorate-galera-tls-test", internal=True, ipam=ipam)
        stack.callback(network.remove)
        for name, address in ADDRESSES.items():
            node = created.nodes[name] = stack.enter_context(open_sandbox(client, node_image, name=name))
            client.networks.get("none").disconnect(node.container)
            network.connect(node.container, ipv4_address=address)
            created.put(name, f"{FOREIGN}.crt", foreign.certificate)
            created.put(name, f"{FOREIGN}.key", foreign.key)
        yield created


def accepts(cluster: Cluster, server: str, port: int, identity: str) -> bool:
    """Whether a client on n2 completes a handshake. With TLS 1.3, it would finish before the server has verified it."""
    options = f"-cert {identity}.crt -key {identity}.key" if identity else ""
    command = f"timeout 60 openssl s_client -tls1_2 -connect {ADDRESSES[server]}:{port} {options} </dev/null"
    outcome = cluster.nodes["n2"].run("sh", "-c", command)
    assert "CONNECTED" in outcome.output, outcome.output
    return outcome.rc == 0


def has_connected(node: Sandbox, peer: str) -> bool:
    return node.run("grep", f"connection established to .*{ADDRESSES[peer]}", LOG).rc == 0


def test_outsiders_can_neither_join_nor_take_part_in_a_state_transfer(cluster: Cluster) -> None:
    cluster.form("all", "n2")
    donor, bystander, joiner = cluster.nodes.values()
    assert listen_addresses(donor, 3306) == listen_addresses(donor, 4567) == {ADDRESSES["n1"]}

    # The foreign server trusts the cluster's CA, so only the members can refuse the connection.
    foreign = f"socket.ssl_ca={MEMBER}-ca.pem;socket.ssl_cert={FOREIGN}.crt;socket.ssl_key={FOREIGN}.key"
    for provider in ("", foreign):
        cluster.launch("n3", f"--wsrep-provider-options='gcache.size=16M;pc.wait_prim_timeout=PT8S;{provider}'")
        cluster.until("n3", f"grep -q 'failed to open gcomm backend' {LOG} && ! pgrep -x mariadbd")
        assert not has_connected(donor, "n3")

    cluster.start("n3")
    assert has_connected(donor, "n3")
    cluster.stop("n3")
    joiner.sh("cp -a /var/lib/mysql /tmp/data")

    def join() -> None:
        joiner.sh("find /var/lib/mysql -mindepth 1 -delete; cp -a /tmp/data/. /var/lib/mysql")
        cluster.write("n1")
        cluster.launch("n3")

    for port in (SST, IST):
        # Pose as the donor, while the real one is held up. A listener accepts only one connection.
        joiner.sh(f"iptables -A INPUT -s {ADDRESSES['n1']} -p tcp --dport {port} -j DROP")
        for identity in ("", FOREIGN, MEMBER):
            join()
            cluster.until("n3", f"ss -Hltn | grep -q :{port}")
            assert listen_addresses(joiner, port) == {ADDRESSES["n3"]}
            assert accepts(cluster, "n3", port, identity) == (identity == MEMBER), (port, identity)
            donor.sh(f"iptables -A OUTPUT -p tcp --dport {port} -j REJECT --reject-with tcp-reset")
            cluster.abort("n3")
            cluster.until("n1", f"! ss -Htn state syn-sent | grep -q :{port}")
            donor.sh("iptables -F")
        joiner.sh("iptables -F")

        # Pose as the joiner, by diverting the donor's connection.
        donor.sh(f"iptables -t nat -A OUTPUT -p tcp --dport {port} -j DNAT --to-destination {ADDRESSES['n2']}")
        for identity in (FOREIGN, MEMBER):
            bystander.sh(f"""setsid socat -d -d -u OPENSSL-LISTEN:{port},reuseaddr,verify=0,cert={identity}.crt,\
key={identity}.key CREATE:/tmp/received </dev/null >/tmp/listener 2>&1 &""")
            join()
            cluster.until("n2", "grep -qE 'starting data transfer|SSL_accept' /tmp/listener")
            assert ("starting data transfer" in bystander.sh("cat /tmp/listener")) == (identity == MEMBER)
            bystander.run("pkill", "-x", "socat")
            cluster.abort("n3")
        donor.sh("iptables -t nat -F")

    join()
    cluster.until("n3", "mariadb -e 'SELECT * FROM d.t'")
    assert cluster.has_all_rows("n3")


def test_switch_to_tls_needs_an_outage_but_a_new_ca_does_not(cluster: Cluster, tmp_path: Path) -> None:
    cluster.form("none", "n2", "n3")
    first = cluster.nodes["n1"]
    before = first.sh("find /etc/mysql -type f | xargs sha256sum")
    refused = cluster.install("n1", option="--replace-keys")
    assert refused.rc == 2
    assert "stop Galera on all nodes" in refused.output
    assert "'tls: none'" in cluster.install("n1", "").output
    assert first.sh("find /etc/mysql -type f | xargs sha256sum") == before

    cluster.switch_to("all")
    assert [accepts(cluster, "n1", 4567, each) for each in ("", FOREIGN, MEMBER)] == [False, False, True]

    # Replace the CA and renew the certificates, without a restart.
    directory = cluster.site / "secrets/galera-tls"
    new = Secrets({})
    authority = Authority(new, "galera-tls", mutual=True).trusted
    steps = (
        {"ca.pem": (directory / "ca.pem").read_bytes() + authority},
        {"ca-key.pem": new.generated["galera-tls/ca-key.pem"]},
        {"ca.pem": authority},
    )
    for step in steps:
        for file, content in step.items():
            (directory / file).write_bytes(content)
        for path in directory.glob("*.crt") if "ca-key.pem" in step else ():
            path.unlink()
        for name, node in cluster.nodes.items():
            assert cluster.install(name).rc == 0
            node.sh("mariadb -e \"SET GLOBAL wsrep_provider_options = 'socket.ssl_reload=1'\"")
    cluster.stop("n3")
    cluster.write("n1")
    cluster.start("n3")
    assert cluster.has_all_rows("n3")

    cluster.stop("n3")
    assert "could not rejoin" in cluster.install("n1", "none").output
    for name in ("n1", "n3"):
        # New secrets also have another password for the readiness check, which install.sh would refuse first.
        refused = cluster.install(name, site=tmp_path / "lost", option="--keep-keys --replace-passwords")
        assert "present CA" in refused.output


def test_switch_back_to_the_default_needs_an_outage(cluster: Cluster, tmp_path: Path) -> None:
    cluster.form("all", "n2", "n3")
    first = cluster.nodes["n1"]
    before = first.sh("find /etc/mysql -type f | xargs sha256sum")
    for option in ("--dry-run", ""):
        refused = cluster.install("n1", "", option=option)
        assert refused.rc == 2
        assert "stop Galera on all nodes" in refused.output
    assert first.sh("find /etc/mysql -type f | xargs sha256sum") == before

    assert cluster.install("n1", "", option="--dry-run --before-outage").rc == 0
    cluster.switch_to("sst")
    assert "socket.ssl_cert" not in cluster.sql("n1", "SELECT @@wsrep_provider_options")
    refused = cluster.install("n1", "", site=tmp_path / "lost", option="--keep-keys --replace-passwords")
    assert "present CA" in refused.output


def test_a_source_address_that_the_filter_would_reject_is_refused(cluster: Cluster) -> None:
    cluster.nodes["n1"].sh(f"""device=$(ip -o address show to {ADDRESSES["n1"]} | cut -d' ' -f2)
        ip address add {NETWORK}99/24 dev $device; ip route add {ADDRESSES["n3"]} dev $device src {NETWORK}99""")
    refused = cluster.install("n1", "", option="--replace-keys")
    assert refused.rc == 2
    assert "packet_filter_sources" in refused.output


@contextmanager
def traced(node: Sandbox, output: Path) -> Iterator[None]:
    """Record the failed writes of the server on *node* in *output*, with the strace of this host."""
    processes = node.container.top(ps_args="-eo pid,comm")["Processes"]
    pid = next(pid for pid, command in processes if command == "mariadbd")
    calls = "trace=write,writev,sendto,sendmsg"
    argv = ["strace", "-f", "--detach-on=execve", "--failed-only", "-x", "-e", calls, "-o", str(output), "-p", pid]
    with subprocess.Popen(argv, stderr=subprocess.PIPE, text=True) as tracer:
        try:
            assert tracer.stderr
            assert "attached" in tracer.stderr.readline()
            yield
            assert tracer.poll() is None
        finally:
            tracer.terminate()
            tracer.communicate()


@pytest.mark.skipif(not shutil.which("strace"), reason="needs strace on this host")
@pytest.mark.parametrize(("tls", "has_bug"), [("", False), ("all", True)], ids=["default", "all"])
def test_an_ist_writes_to_a_closed_descriptor_only_with_galeras_own_tls(
    cluster: Cluster, tmp_path: Path, tls: str, has_bug: bool
) -> None:
    """If the second case fails, Galera may have been fixed: https://github.com/percona/galera/pull/273."""
    cluster.form(tls, "n3")
    donor = cluster.nodes["n1"]
    joiner = cluster.nodes["n3"]
    cluster.stop("n3")
    cluster.write("n1")
    # This holds the joiner back until both servers are traced.
    joiner.sh("iptables -A OUTPUT -p tcp --dport 4567 -j REJECT --reject-with tcp-reset")
    cluster.launch("n3")
    cluster.until("n3", f"grep -q 'gcomm: connecting' {LOG}")
    with traced(donor, tmp_path / "donor.trace"), traced(joiner, tmp_path / "joiner.trace"):
        assert "IST received" not in joiner.sh(f"cat {LOG}; iptables -F")
        cluster.until("n3", f"grep -q 'IST received' {LOG} && mariadb -e 'SELECT * FROM d.t'")
        cluster.until("n1", f"! ss -Htn state established state close-wait | grep -q :{IST}")
    assert cluster.has_all_rows("n3")
    lines = [line for trace in tmp_path.glob("*.trace") for line in trace.read_text().splitlines() if "EBADF" in line]
    print(*lines, sep="\n")
    assert bool(lines) == has_bug
