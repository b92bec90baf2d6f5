"""Real two-node clusters with fully qualified node names, whose services are bound to one IPv4 or IPv6 address."""

from __future__ import annotations

import json

import pytest

from quorate.lab.docker import engine
from quorate.lib.rc import DEGRADED, ERR_ARGS, SUCCESS
from tests.support.lab.pair import IPV4, IPV6, NAMES, SMALL_VM, Pair, listen_addresses
from tests.support.lab.sandbox import Sandbox, open_sandbox

pytestmark = pytest.mark.stage("agents")

GALERA_FILE = "/etc/mysql/mariadb.conf.d/99-layout.cnf"
GALERA = """[mysqld]
bind-address = $address
wsrep_provider_options = "gcache.size=16M; gmcast.listen_addr=tcp://$host:4567"
wsrep_sst_auth = mysql:
"""
ENV_FILE = "/etc/rabbitmq/rabbitmq-env.conf"
CONFIG_FILE = "/etc/rabbitmq/rabbitmq.conf"
BOUND = "listeners.tcp.1 = $address:5672\ndistribution.listener.interface = $address\nloopback_users = none"
INET6 = """
export ERL_INETRC=/etc/rabbitmq/erl_inetrc
SERVER_START_ARGS="-proto_dist inet6_tcp"
CTL_ERL_ARGS="-proto_dist inet6_tcp"
"""
UNSUPPORTED_BROKERS = (
    ("", "", "-proto_dist inet6_tcp"),
    (INET6 + "CTL_ERL_ARGS=", "", "rabbitmqctl cannot"),
    (INET6 + "NODENAME=rabbit@n1.example.test", "", "USE_LONGNAME=true"),
    (INET6 + "NODENAME=rabbit@n1 RABBITMQ_USE_LONGNAME=true", "", "with a domain"),
    (INET6 + "NODENAME=rabbit@$address", "", "use a host name"),
    (INET6 + "ERL_EPMD_ADDRESS=127.0.0.1", "", "ERL_EPMD_ADDRESS"),
    (INET6 + "NODE_IP_ADDRESS=::1", "", "No AMQP listener"),
    (INET6, "listeners.tcp = none", "only TLS"),
    (INET6, "listeners.tcp.default = 5673", "No AMQP listener"),
    (INET6, "listeners.tcp.1 = 0.0.0.0:5672", "No AMQP listener"),
    (INET6, "distribution.listener.interface = ::1", "distribution.listener.interface"),
)
LOST_NODE = f"""
import socket, sys
sys.path.insert(0, "/usr/lib/ocf/lib")
from quorate.agents.sentinel.act.bans import Blocks, ruleset
from quorate.agents.sentinel.act.lost_nodes import LostNodeHandler
from quorate.agents.sentinel.pacemaker import Cluster
import logging as log
peer = "{IPV6[1]}", 9100
reachable = lambda: socket.socket(socket.AF_INET6).connect_ex(peer) == 0
load = lambda blocks: Cluster().run(["nft", "-f", "-"], 10, stdin=ruleset(blocks)).rc == 0
connection = socket.create_connection(peer)
assert load(Blocks(lost=frozenset([peer]))) and not reachable()
LostNodeHandler(dict(), [9100], Cluster(), log)._close_connections("n2", peer[0])
assert connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
assert load(Blocks())
assert reachable()
"""
PORT_BLOCK = f"""
import logging, sys, time
sys.path.insert(0, "/usr/lib/ocf/lib")
from quorate.lib.system import deadline, host, port_block
block = port_block.PortBlock(host.RealHost(), logging, "test", 9100, "[{IPV6[0].upper()}]", lifetime=600)
assert getattr(block, sys.argv[1])(deadline.Deadline(time, 30))
"""


def occupy_loopback(node: Sandbox, port: int) -> None:
    """Listen on the service's port of 127.0.0.1, as a local load balancer may."""
    node.sh(f"setsid socat TCP4-LISTEN:{port},bind=127.0.0.1,reuseaddr,fork /dev/null >/dev/null 2>&1 &")


@pytest.mark.parametrize(
    ("addresses", "sst"), [(IPV6, "rsync"), (IPV6, "mariabackup"), (IPV4, "rsync")], ids=["ipv6", "ipv6-backup", "ipv4"]
)
def test_galera_joins_by_sst_and_ist(systemd_sandbox: Sandbox, addresses: tuple[str, str], sst: str) -> None:
    pair = Pair(systemd_sandbox, addresses)
    first, second = pair.nodes
    # The image's configuration encrypts the SST, for which rsync would need stunnel.
    pair.write(GALERA_FILE, f"{GALERA}wsrep_sst_method = {sst}\n[sst]\nencrypt = 0\nssl-mode = DISABLED")
    occupy_loopback(first, 3306)
    pair.succeed("galera", "start", transfer_wait=240)
    assert listen_addresses(second, 3306) == listen_addresses(second, 4567) == {addresses[1]}
    assert pair.agent(0, "galera", "stop").rc == SUCCESS
    second.sh("mariadb -e 'CREATE DATABASE missed'")
    first.sh("mkdir -p /var/lib/mysql/removed_by_sst; chown mysql: /var/lib/mysql/removed_by_sst")
    pair.succeed("galera", "start", transfer_wait=240)
    assert {"missed", "removed_by_sst"} <= set(first.sh("mariadb -e 'SET wsrep_sync_wait=15; SHOW DATABASES'").split())
    pair.succeed("galera", "monitor", depth=10)


@pytest.mark.parametrize(
    ("addresses", "long_names"), [(IPV6, True), (IPV4, False)], ids=["ipv6-long-names", "ipv4-short-names"]
)
def test_rabbitmq_forms_a_cluster(systemd_sandbox: Sandbox, addresses: tuple[str, str], long_names: bool) -> None:
    pair = Pair(systemd_sandbox, addresses)
    first, second = pair.nodes
    lines = (SMALL_VM, "ERL_EPMD_ADDRESS=$address", "USE_LONGNAME=true" * long_names, INET6 * (addresses == IPV6))
    pair.write(ENV_FILE, "\n".join(lines))
    pair.write("/etc/rabbitmq/erl_inetrc", "{inet6, true}.")
    pair.write(CONFIG_FILE, BOUND)
    first.sh(r"umask 077; printf 'username = guest\npassword = guest\n' >/root/amqp")
    occupy_loopback(first, 5672)
    pair.succeed("rabbitmq", "start")
    running = json.loads(first.sh("rabbitmqctl cluster_status --formatter json"))["running_nodes"]
    assert sorted(running) == [f"rabbit@{name if long_names else name.partition('.')[0]}" for name in NAMES]
    assert listen_addresses(second, 5672) == listen_addresses(second, 25672) == {addresses[1]}
    assert listen_addresses(second, 4369) - {"127.0.0.1", "::1"} == {addresses[1]}
    outcome = pair.agent(0, "rabbitmq", "monitor", depth=20, credentials_file="/root/amqp", check_timeout=30)
    assert outcome.rc == SUCCESS, outcome.output
    # The status is cached only if the link to the peer was found.
    first.sh("test -s /run/quorate/rabbitmq.status-cache")
    first.sh("rabbitmqctl stop_app")
    assert pair.agent(0, "rabbitmq", "monitor", CRM_meta_interval=10000).rc == DEGRADED
    pair.succeed("rabbitmq", "stop")


def test_unsupported_layouts_are_refused(systemd_sandbox: Sandbox) -> None:
    pair = Pair(systemd_sandbox, IPV6)

    def assert_refused(name: str, reason: str) -> None:
        outcome = pair.agent(0, name, "validate-all")
        assert outcome.rc == ERR_ARGS, (reason, outcome)
        assert reason in outcome.output, (reason, outcome)

    for config in ("", GALERA.replace("4567", "4577"), GALERA.replace("$host", "[::1]")):
        pair.write(GALERA_FILE, config)
        assert_refused("galera", f"gmcast.listen_addr=tcp://[{IPV6[0]}]:4567")
    pair.succeed("galera", "validate-all", options="--wsrep-provider-options=gmcast.listen_addr=tcp://[::]:4567")
    for env, config, reason in UNSUPPORTED_BROKERS:
        pair.write(ENV_FILE, env)
        pair.write(CONFIG_FILE, config)
        assert_refused("rabbitmq", reason)
    for listener in ("5672", ":::5672", "$host:5672", "n1:5672 # by name"):
        pair.write(CONFIG_FILE, f"listeners.tcp.1 = 127.0.0.1:5672\nlisteners.tcp.2 = {listener}")
        pair.succeed("rabbitmq", "validate-all")


def test_metrics_and_packet_filters_on_ipv6(systemd_sandbox: Sandbox) -> None:
    pair = Pair(systemd_sandbox, IPV6)
    first, second = pair.nodes
    fetch = ("curl", "--silent", "--noproxy", "*", f"http://[{IPV6[0]}]:9100/metrics")
    assert first.run("python3", "-c", PORT_BLOCK, "apply") == (0, "")
    pair.succeed("sentinel", "start", metrics_port=9100, metrics_address="::")
    assert second.run(*fetch).rc != 0
    assert first.run("python3", "-c", PORT_BLOCK, "remove") == (0, "")
    assert "quorate_sentinel" in second.run(*fetch).output
    assert first.run("python3", "-c", LOST_NODE) == (0, "")


@pytest.mark.stage("ndb")
def test_ndb_forms_a_cluster_on_ipv6(ndb_image: str) -> None:
    client = engine.connect()
    with open_sandbox(client, ndb_image, systemd=True) as sandbox:
        pair = Pair(sandbox, IPV6)
        pair.succeed("ndb-mgmd", "start", api_hosts="fd00:51::9", heartbeat_interval="10s")
        pair.succeed("ndb-data", "start")
        pair.succeed("ndb-sql", "start")
        pair.nodes[0].sh("mariadb -e 'CREATE DATABASE d; CREATE TABLE d.t (n INT PRIMARY KEY); INSERT d.t VALUES (7)'")
        assert pair.nodes[1].sh("mariadb -Ne 'SELECT n FROM d.t'") == "7"
        for name, port in (("ndb-mgmd", 1186), ("ndb-data", 2202), ("ndb-sql", 3306)):
            assert listen_addresses(sandbox, port) == {IPV6[0]}
            pair.succeed(name, "monitor", depth=10)
