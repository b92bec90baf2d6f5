"""``quorate doctor`` on three systemd containers with rendered configuration, real faults and real ssh."""

from __future__ import annotations

import json
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import docker.types
import pytest

from quorate.lab.docker import engine
from tests.support.lab.pair import SMALL_VM
from tests.support.lab.sandbox import Sandbox, open_sandbox
from tests.support.lab.units import wait_for

pytestmark = pytest.mark.stage("tools")

NETWORK = "172.30.94."
ADDRESSES = {f"n{number}": f"{NETWORK}1{number}" for number in (1, 2, 3)}
TOPOLOGY = f"""
nodes: {json.dumps([{"name": name, "address": address} for name, address in ADDRESSES.items()])}
fencing: [{{name: power, agent: fence_quorate_lab, parameters: {{secret_file: /root/secret}}}}]
frontend: {{kind: virtual-ip, addresses: {{public: {NETWORK}10/24}}}}
services:
  galera: {{}}
  rabbitmq: {{parameters: {{credentials_file: /etc/quorate/rabbitmq.login}}}}
  keystone: {{}}
  nova-api: {{}}
  dashboard: {{}}
  sentinel: {{}}
config: {{galera: {{wsrep_provider_options: gcache.size=16M}}}}
tls: sst
"""
CIB = "/var/lib/pacemaker/cib/cib.xml"
OPTIONS = "/etc/mysql/mariadb.conf.d/99-fault.cnf"
HORIZON = "/etc/openstack-dashboard/local_settings.d/_6000_quorate.py"
SITE_PACKAGES = "/usr/lib/python3/dist-packages"
SSH = """
install -D -m 600 /root/key ~/.ssh/id_ed25519; cp /root/key.pub ~/.ssh/authorized_keys
install -m 600 /root/key /etc/ssh/ssh_host_ed25519_key
echo "* $(cat /root/key.pub)" >~/.ssh/known_hosts; echo KexAlgorithms curve25519-sha256 >~/.ssh/config
systemctl start systemd-user-sessions ssh
"""


class Cluster:
    """The nodes by name, and a workstation in *directory*. Pacemaker is stopped, with the topology's CIB on disk."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.nodes: dict[str, Sandbox] = {}
        (directory / "topology.yaml").write_text(TOPOLOGY)
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "key"], check=True)
        (directory / "known_hosts").write_text(f"* {(directory / 'key.pub').read_text()}")
        hosts = "".join(f"Host {name}\nHostName {address}\n" for name, address in ADDRESSES.items())
        (directory / "ssh").write_text(f"User root\nIdentityFile key\nUserKnownHostsFile known_hosts\n{hosts}")
        self.quorate("config render topology.yaml -o site").check_returncode()
        self.quorate("cib generate topology.yaml -o cib.xml").check_returncode()

    def quorate(self, arguments: str) -> subprocess.CompletedProcess[str]:
        argv = [Path(sys.executable).with_name("quorate"), *shlex.split(arguments)]
        return subprocess.run(argv, cwd=self.directory, capture_output=True, text=True, check=False)

    def add(self, name: str, node: Sandbox) -> None:
        self.nodes[name] = node
        files = ["key", "key.pub", "cib.xml", "-C", f"site/nodes/{name}", "install.sh"]
        node.container.put_archive("/root", subprocess.check_output(["tar", "-c", *files], cwd=self.directory))
        hosts = "".join(f"{address} {each}\n" for each, address in ADDRESSES.items())
        node.sh(f"""hostname {name}; echo '127.0.0.1 localhost\n{hosts}' >/etc/hosts
            sh /root/install.sh --replace-keys; install -o hacluster -m 600 /root/cib.xml {CIB}{SSH}""")

    def doctor(self, arguments: str = "", node: str = "n1") -> tuple[int, dict[str, Any]]:
        """Return the exit code and the report of the node command."""
        outcome = self.nodes[node].run("quorate-doctor", "--json", *shlex.split(arguments))
        assert outcome.output.startswith("{"), outcome.output
        return outcome.rc, json.loads(outcome.output)

    def findings(self, arguments: str) -> set[tuple[str, str, str]]:
        """Return the node, severity and subject of each finding."""
        rc, report = self.doctor(arguments)
        print(json.dumps(report["findings"], indent=1))
        assert all(each["fix"] for each in report["findings"])
        severities = {each["severity"] for each in report["findings"]}
        if "error" in severities:
            assert rc == 1
        elif "unknown" in severities:
            assert rc == 4
        else:
            assert rc == 0
        return {(each["node"], each["severity"], each["subject"]) for each in report["findings"]}

    @contextmanager
    def fault(self, node: str, inject: str, undo: str) -> Iterator[None]:
        try:
            self.nodes[node].sh(inject)
            yield
        finally:
            self.nodes[node].sh(undo)


@pytest.fixture(scope="module")
def cluster(node_image: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    client = engine.connect()
    with ExitStack() as stack:
        ipam = docker.types.IPAMConfig(pool_configs=[docker.types.IPAMPool(subnet=f"{NETWORK}0/24")])
        network = client.networks.create("quorate-doctor-test", internal=True, ipam=ipam)
        stack.callback(network.remove)
        created = Cluster(tmp_path_factory.mktemp("doctor"))
        for name, address in ADDRESSES.items():
            node = stack.enter_context(open_sandbox(client, node_image, systemd=True))
            client.networks.get("none").disconnect(node.container)
            network.connect(node.container, ipv4_address=address)
            created.add(name, node)
        yield created


def hidden(path: str) -> tuple[str, str]:
    return f"mv {path} {path}.hidden", f"mv {path}.hidden {path}"


def edited(path: str, command: str) -> tuple[str, str]:
    # /etc/hosts is a mount point, so it cannot be replaced.
    return f"cp {path} /root/saved; {command} </root/saved >{path}", f"cat /root/saved >{path}"


def option(text: str) -> tuple[str, str]:
    return f"printf '%s\\n' '[mysqld]' '{text}' >{OPTIONS}", f"rm {OPTIONS}"


def drop_in(unit: str, setting: str) -> tuple[str, str]:
    directory = f"/etc/systemd/system/{unit}.service.d"
    write = f"mkdir -p {directory}; printf '[Service]\\n{setting}\\n' >{directory}/fault.conf"
    return f"{write}; systemctl daemon-reload", f"rm {directory}/fault.conf; systemctl daemon-reload"


def listener(address: str, port: int) -> tuple[str, str]:
    start = f"systemd-run -q --unit listener socat TCP-LISTEN:{port},bind={address},reuseaddr,fork /dev/null"
    return f"{start}; until ss -Hltn sport = :{port} | grep -q .; do sleep 0.1; done", "systemctl stop listener"


def firewall(rule: str) -> tuple[str, str]:
    return f"iptables -A INPUT {rule}", f"iptables -D INPUT {rule}"


def test_rendered_nodes_are_healthy_and_stay_unchanged(cluster: Cluster) -> None:
    node = cluster.nodes["n2"]
    node.sh("touch /root/before")
    rc, report = cluster.doctor(node="n2")
    assert rc == 0
    assert report["findings"] == []
    assert report["compared"] is False
    assert report["nodes"] == {"n2": {"checked": True, "resources_from": "cib"}}
    done = cluster.quorate("doctor --topology topology.yaml --ssh 'ssh -F ssh' --json")
    report = json.loads(done.stdout)
    assert done.returncode == 0
    assert report["findings"] == []
    assert report["compared"] is True
    assert list(report["nodes"]) == list(ADDRESSES)
    assert node.sh("find / -xdev -type f -newer /root/before -not -path '/var/log/*'") == ""


def test_a_node_without_a_cib_is_checked_for_its_installed_services(cluster: Cluster) -> None:
    with cluster.fault("n1", *hidden(CIB)):
        assert cluster.findings("--check packages --check units --check galera --check names") == set()
        with cluster.fault("n1", "systemctl enable mariadb", "systemctl disable mariadb"):
            assert cluster.findings("--check units") == {("n1", "error", "mariadb.service")}


@pytest.mark.parametrize(
    ("verb", "unit"),
    [("enable", "rabbitmq-server.service"), ("enable", "haproxy.service"), ("mask", "keystone.service")],
)
def test_the_printed_fix_repairs_a_unit(cluster: Cluster, verb: str, unit: str) -> None:
    with cluster.fault("n1", f"systemctl {verb} {unit}", f"systemctl unmask {unit}; systemctl disable {unit}"):
        (finding,) = cluster.doctor("--check units")[1]["findings"]
        assert finding["subject"] == unit
        assert finding["severity"] == "error"
        cluster.nodes["n1"].sh(finding["fix"])
        assert cluster.findings("--check units") == set()


NOVA = "/etc/nova/nova.conf"
BROKER = "/etc/rabbitmq/conf.d/60-quorate.conf"
LOCAL_FAULTS = [
    *(
        ("configuration", path, edited(path, "sed '$a not (valid'"))
        for path in (NOVA, BROKER, HORIZON, "/etc/haproxy/haproxy.cfg", "/etc/apache2/apache2.conf")
    ),
    ("configuration", "/etc/corosync/corosync.conf", edited("/etc/corosync/corosync.conf", "sed '$a nodelist {'")),
    (
        "disks",
        "/var/lib/mysql",
        ("mount -t tmpfs -o size=64k full /var/lib/mysql", "umount /var/lib/mysql"),
    ),
    ("limits", "rabbitmq-server.service", drop_in("rabbitmq-server", "LimitNOFILE=1024")),
    ("packages", "/usr/sbin/mariadbd", hidden("/usr/sbin/mariadbd")),
    ("packages", "pymysql", hidden(f"{SITE_PACKAGES}/pymysql")),
    ("packages", "fence_quorate_lab", hidden("/usr/sbin/fence_quorate_lab")),
    ("packages", "ocf:heartbeat:IPaddr2", hidden("/usr/lib/ocf/resource.d/heartbeat/IPaddr2")),
    ("packages", "nft", hidden("/usr/sbin/nft")),
    ("certificates", "/etc/mysql/quorate-tls/galera.crt", hidden("/etc/mysql/quorate-tls/galera.crt")),
    ("galera", "socat", hidden("/usr/bin/socat")),
    ("galera", "innodb_flush_log_at_trx_commit", option("innodb-flush-log-at-trx-commit = 2")),
    ("galera", "innodb_doublewrite", option("skip-innodb-doublewrite")),
    ("galera", "options", option("wsrep_bogus=1")),
    ("galera", "options", option("[mysqld")),
    ("galera", "wsrep_sst_nosuch", option("wsrep_sst_method=nosuch")),
    ("packages", "/etc/quorate/rabbitmq.login", hidden("/etc/quorate/rabbitmq.login")),
    ("galera", "wsrep_on", option("wsrep_on=OFF")),
    ("galera", "wsrep_cluster_address", option("wsrep_cluster_address=gcomm://")),
    ("galera", "pc.ignore_sb", option('wsrep_provider_options="gcache.size=16M; pc.ignore_sb=true"')),
    ("galera", "gmcast.listen_addr", option("wsrep_provider_options=gmcast.listen_addr=tcp://127.0.0.1:4567")),
    ("names", "n3", edited("/etc/hosts", "sed /n3/d")),
    ("names", "n1", edited("/etc/hosts", "sed '1a 127.0.1.1 n1'")),
    ("names", "n2", edited("/etc/hosts", "sed 's/.12 n2/.99 n2/'")),
    ("ports", "5000", listener("0.0.0.0", 5000)),
    ("keys", "/etc/corosync/authkey", hidden("/etc/corosync/authkey")),
]


@pytest.mark.parametrize(("check", "subject", "fault"), LOCAL_FAULTS, ids=[f"{c}-{s}" for c, s, _ in LOCAL_FAULTS])
def test_local_fault(cluster: Cluster, check: str, subject: str, fault: tuple[str, str]) -> None:
    with cluster.fault("n1", *fault):
        assert cluster.findings(f"--check {check}") == {("n1", "error", subject)}


def test_snapshot_isolation_is_a_warning(cluster: Cluster) -> None:
    """An error would stop the run of ``deploy`` that turns it off, because the old server is still running then."""
    with cluster.fault("n1", *option("innodb_snapshot_isolation")):
        assert cluster.findings("--check galera") == {("n1", "warning", "innodb_snapshot_isolation")}


def test_galera_that_admits_anyone(cluster: Cluster) -> None:
    with cluster.fault("n1", *edited(CIB, "sed /packet_filter/d")):
        assert cluster.findings("--check certificates") == {("n1", "warning", "packet_filter")}


def test_galeras_own_tls_is_a_warning(cluster: Cluster) -> None:
    with cluster.fault("n1", *option('wsrep_provider_options="socket.ssl_cert=/etc/mysql/quorate-tls/galera.crt"')):
        assert cluster.findings("--check certificates") == {("n1", "warning", "socket.ssl_cert")}


def test_a_machine_needs_a_time_daemon(cluster: Cluster) -> None:
    with cluster.fault("n1", *hidden("/.dockerenv")), cluster.fault("n1", *hidden("/run/systemd/container")):
        assert cluster.findings("--check clock") == {("n1", "warning", "ntp")}


def test_damaged_metadata_crashes_the_client(cluster: Cluster) -> None:
    path = f"{SITE_PACKAGES}/leftover-1.0.dist-info"
    with cluster.fault("n1", f"mkdir {path}; printf '[a]\\ntruncat' >{path}/entry_points.txt", f"rm -r {path}"):
        assert "Traceback" in cluster.nodes["n1"].run("openstack", "--version").output
        assert cluster.findings("--check client") == {("n1", "error", path)}


def test_running_servers_are_checked_as_well_as_their_files(cluster: Cluster) -> None:
    node = cluster.nodes["n1"]
    checks = "--check galera --check limits --check ports"
    start = f"""echo '{SMALL_VM}' >>/etc/rabbitmq/rabbitmq-env.conf
        galera_new_cluster; systemctl start haproxy apache2 rabbitmq-server"""
    with cluster.fault("n1", start, "systemctl stop haproxy apache2 rabbitmq-server mariadb"):
        assert cluster.findings(f"{checks} --host n1 --host n2") == set()
        node.sh("""mariadb -e 'SET GLOBAL innodb_flush_log_at_trx_commit = 0'
            runuser -u rabbitmq -- prlimit --nofile=1024 --pid $(pgrep -x beam.smp)""")
        subjects = ("innodb_flush_log_at_trx_commit", "beam.smp")
        assert cluster.findings(checks) == {("n1", "error", subject) for subject in subjects}


def test_the_live_cib_takes_precedence(cluster: Cluster) -> None:
    start = "systemctl start pacemaker"
    undo = f"systemctl stop pacemaker corosync; rm {CIB}*; install -o hacluster -m 600 /root/cib.xml {CIB}"
    with cluster.fault("n1", f"rm {CIB}; {start}", undo):
        node = cluster.nodes["n1"]
        wait_for(node, "cibadmin --query >/dev/null")
        primitive = '<primitive id="cache" class="systemd" type="memcached"/>'
        wait_for(node, f"cibadmin --create --scope resources --xml-text '{primitive}'")
        with cluster.fault("n1", "systemctl enable memcached mariadb", "systemctl disable memcached mariadb"):
            assert cluster.findings("--check units") == {("n1", "error", "memcached.service")}


KEYS = {
    "/etc/corosync/authkey": edited("/etc/corosync/authkey", "head -c 200"),
    "/var/lib/rabbitmq/.erlang.cookie": edited("/var/lib/rabbitmq/.erlang.cookie", "tr a-y0-8 b-z1-9"),
    "/etc/keystone/fernet-keys": hidden("/etc/keystone/fernet-keys/1"),
    "/etc/keystone/credential-keys": hidden("/etc/keystone/credential-keys"),
    HORIZON: edited(HORIZON, "sed '/^SECRET_KEY/s/\"$/x\"/'"),
}


def test_keys_that_differ_are_found_and_never_transmitted(cluster: Cluster) -> None:
    # Records everything that the nodes send.
    spy = "printf '#!/bin/sh\\nssh \"$@\" | tee -a /root/traffic\\n' >/root/spy; chmod +x /root/spy"
    with ExitStack() as faults:
        faults.enter_context(cluster.fault("n1", spy, "rm /root/spy /root/traffic"))
        for index, (inject, undo) in enumerate(KEYS.values()):
            faults.enter_context(cluster.fault("n3", *(s.replace("saved", f"saved{index}") for s in (inject, undo))))
        runs = []
        for _ in range(2):
            assert cluster.findings("--check keys --ssh /root/spy --host n1 --host n2 --host n3") == {
                ("", "error", path) for path in KEYS
            }
            runs.append(cluster.nodes["n1"].sh("cat /root/traffic; : >/root/traffic"))
    first, second = (set(re.findall(r'"digest": ?"(\w+)"', each)) for each in runs)
    # Each key has two values, but the missing repository has no digest.
    assert len(first) == len(second) == 2 * len(KEYS) - 1
    assert not first & second
    traffic = "".join(runs)
    stored = (path for path in (cluster.directory / "site/secrets").rglob("*") if path.parent.name != "node-ids")
    # An empty file is only a marker.
    secrets = {path.read_bytes().strip() for path in stored if path.is_file() and path.name != ".format"} - {b""}
    assert len(secrets) > 5
    assert not [secret for secret in secrets if secret in traffic.encode()]


def test_horizon_keys_generated_by_each_node_are_found(cluster: Cluster) -> None:
    with cluster.fault("n1", *hidden(HORIZON)), cluster.fault("n2", *hidden(HORIZON)):
        store = "/var/lib/openstack-dashboard/secret-key/.secret_key_store"
        with cluster.fault("n2", f"echo generated >{store}", f"rm {store}"):
            assert cluster.findings("--check keys --host n1 --host n2") == {("", "error", store)}


def test_different_cluster_names(cluster: Cluster) -> None:
    with cluster.fault("n2", *option("wsrep_cluster_name=other")):
        assert cluster.findings("--check galera --host n1 --host n2") == {("", "error", "wsrep_cluster_name")}


def test_a_firewall_that_drops_or_rejects(cluster: Cluster) -> None:
    with cluster.fault("n2", *firewall(f"-s {ADDRESSES['n1']} -p tcp --dport 4567 -j DROP")):
        assert cluster.findings("--check ports") == {("n1", "error", "n2")}
    with cluster.fault("n2", *firewall("-p tcp ! --dport 22 --syn -j REJECT --reject-with icmp-host-prohibited")):
        assert cluster.findings("--check ports") == {("n1", "unknown", "n2")}
        assert ("n1", "error", "n2") in cluster.findings("--check ports --host n1 --host n2")
    with cluster.fault("n2", *listener("0.0.0.0", 4369)):
        assert cluster.findings("--check ports --host n1 --host n2") == set()
        with cluster.fault("n2", *firewall("-p tcp --dport 4369 -j REJECT")):
            assert cluster.findings("--check ports --host n1 --host n2") == {("n1", "error", "n2")}


def test_clock_skew(cluster: Cluster) -> None:
    """Containers share the kernel's clock, so libfaketime shifts it for ssh sessions."""
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    if library is None:
        pytest.skip("needs the package libfaketime")
    archive = subprocess.check_output(["tar", "-cC", library.parent, library.name])
    cluster.nodes["n3"].container.put_archive("/usr/lib", archive)
    path = "/etc/ssh/sshd_config.d/clock.conf"
    restart = "systemctl restart ssh"
    inject = f"echo SetEnv FAKETIME=-90 LD_PRELOAD=/usr/lib/{library.name} >{path}; {restart}"
    with cluster.fault("n3", inject, f"rm {path}; {restart}"):
        assert cluster.findings("--check clock --host n1 --host n2 --host n3") == {("n3", "error", "skew")}


def test_an_unreachable_node_is_unknown(cluster: Cluster) -> None:
    with cluster.fault("n3", "systemctl stop ssh", "systemctl start ssh"):
        assert cluster.findings("--check keys --host n1 --host n2 --host n3") == {("n3", "unknown", "n3")}


def test_a_node_without_the_package_is_checked(cluster: Cluster) -> None:
    paths = ("/usr/lib/quorate", "/usr/lib/ocf/lib/quorate", "/usr/lib/ocf/resource.d/quorate")
    with ExitStack() as faults:
        for fault in (*map(hidden, paths), option("binlog_format=MIXED")):
            faults.enter_context(cluster.fault("n3", *fault))
        expected = {("n3", "error", paths[-1]), ("n3", "error", "binlog_format")}
        assert cluster.findings("--check packages --check galera --host n1 --host n3") == expected
        with cluster.fault("n3", *hidden(CIB)):
            assert cluster.findings("--check packages --host n3") == {("n3", "warning", paths[-1])}
