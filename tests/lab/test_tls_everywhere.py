"""The rendered files of ``tls: all``, with the agents and real services on one node.

For a cluster, run ``quorate chaos run smoke --topology lab/topologies/tls.yaml``.
"""

from __future__ import annotations

import json
import shlex
from datetime import timedelta

import pytest

from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.nodeconfig import certificates
from quorate.admin.workstation.nodeconfig.installer import install_script
from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.topology.model import Topology
from quorate.cib.topology.reader import parse_topology
from quorate.cib.topology.tls import CA_FILE
from quorate.lab.docker import archive, engine
from quorate.lib.rc import DEGRADED
from tests.support.lab.pair import enable_ipv6, replace_pacemaker
from tests.support.lab.sandbox import Outcome, Sandbox, open_sandbox

pytestmark = [pytest.mark.stage("agents"), pytest.mark.timeout(1800)]

CLUSTER = """\
nodes: [{name: n1, address: "fd00::1"}]
fencing: none
frontend: {kind: virtual-ip, addresses: {public: "fd02::10"}, names: [cloud.test], ports: {dashboard: 443}}
services:
  galera: {}
  rabbitmq: {parameters: {mirror: none, credentials_file: /etc/quorate/rabbitmq.login}}
  keystone: {}
  nova-api: {}
  dashboard: {}
config:
  rabbitmq-env: {SERVER_ADDITIONAL_ERL_ARGS: +S 1:1, CTL_ERL_ARGS: +S 1:1}
  galera: {wsrep_provider_options: gcache.size=16M}
"""
NDB = """\
nodes: [{name: n1, address: 127.0.0.1}]
fencing: none
tls: all
services: {ndb-mgmd: {}, ndb-data: {}, ndb-sql: {}}
config: {ndb-commits: replicated}
"""
NOVA_CLIENT = """
import oslo_messaging, sqlalchemy
from oslo_config import cfg
conf = cfg.CONF
conf([], project="nova", default_config_files=["/etc/nova/nova.conf"])
conf.register_opt(cfg.StrOpt("connection"), "api_database")
url = conf.api_database.connection
print(sqlalchemy.create_engine(url).connect().exec_driver_sql("SHOW STATUS LIKE 'Ssl_version'").one()[1])
try:
    sqlalchemy.create_engine(url.partition("?")[0], connect_args={"ssl_disabled": True}).connect()
except sqlalchemy.exc.OperationalError as error:
    print(error.orig.args[0])
target = oslo_messaging.Target(topic="test")
oslo_messaging.RPCClient(oslo_messaging.get_rpc_transport(conf), target, retry=0).cast({}, "ping")
"""


def install(node: Sandbox, topology: Topology, secrets: Secrets, option: str = "") -> Outcome:
    script = File("/root/install.sh", install_script("n1", render(topology, secrets).files["n1"]), mode=0o600)
    archive.put_files(node.container, [script], archive.ImageAccounts({"root": 0}, {"root": 0}))
    return node.run("sh", "-c", f"sh -s -- {option} < /root/install.sh")


def act(node: Sandbox, topology: Topology, name: str, action: str, depth: int = 0) -> None:
    """Run an agent with the parameters that the CIB would give it, and assert that it succeeds."""
    (parameters,) = (dict(each.parameters) for each in topology.services if each.name == name)
    # On a busy host, a monitor can be degraded because a CLI tool has timed out.
    for _ in range(4):
        outcome = node.agent(name, action, instance=name, depth=depth, timeout=400, CRM_meta_on_node="n1", **parameters)
        if outcome.rc != DEGRADED:
            break
    assert outcome.rc == 0, outcome.output + node.sh("tail -n 20 /tmp/agents.log")


def handshake(node: Sandbox, port: int, options: str = "") -> bool:
    """With TLS 1.3, the client would finish before the server has verified it."""
    return node.run("sh", "-c", f"openssl s_client -tls1_2 -connect [fd00::1]:{port} {options} </dev/null").rc == 0


def test_every_connection_uses_tls_after_the_switch(systemd_sandbox: Sandbox, monkeypatch: pytest.MonkeyPatch) -> None:
    node = systemd_sandbox
    topology = parse_topology(f"{CLUSTER}tls: all")
    secrets = Secrets({})
    monkeypatch.setattr(certificates, "NODE_LIFETIME", timedelta(days=45))
    enable_ipv6(node)
    replace_pacemaker(node, ("n1",))
    node.sh("""ip address add fd00::1/64 dev lo; ip address add fd02::10/64 dev lo
        printf '127.0.0.1 localhost\\nfd00::1 n1\\nfd02::10 cloud.test\\n' > /etc/hosts""")

    # Switch an existing cluster, as the guide says.
    before = parse_topology(f"{CLUSTER}tls: sst")
    assert install(node, before, secrets, "--replace-keys").rc == 0
    node.sh("systemctl daemon-reload; systemctl try-restart epmd.socket")
    for name in ("galera", "rabbitmq"):
        act(node, before, name, "start")
    node.sh("mariadb < /etc/quorate/accounts.sql")
    assert install(node, topology, secrets).rc == 2
    act(node, before, "galera", "stop")
    assert "RabbitMQ is running without TLS" in install(node, topology, secrets).output
    act(node, before, "rabbitmq", "stop")
    assert install(node, topology, secrets).rc == 0
    node.sh("systemctl start haproxy")
    act(node, topology, "galera", "start")
    node.sh("mariadb < /etc/quorate/accounts.sql")
    for name in ("rabbitmq", "keystone", "dashboard"):
        act(node, topology, name, "start")
        act(node, topology, name, "monitor")

    version, denied = node.sh(f"timeout 200 python3 -c {shlex.quote(NOVA_CLIENT)} 2>/dev/null", user="nova").split()
    assert version[:3] == "TLS"
    assert denied == "1045"
    for url in (
        "cloud.test:5001/v3/",
        "cloud.test/horizon/auth/login/",
        "n1:5000/v3/",
        "[fd00::1]/horizon/auth/login/",
    ):
        node.sh(f"curl -gsSf --retry 20 --retry-delay 3 --cacert {CA_FILE} https://{url}")
    assert all(handshake(node, port, f"-verify_return_error -CAfile {CA_FILE}") for port in (5671, 5672))

    # The key that all services of a node can read is no credential between nodes.
    identity = "-cert {0}.crt -key {0}.key".format
    shared = identity("/etc/keystone/quorate-tls/node")
    for port, own in ((25672, "/etc/rabbitmq/quorate-tls/erlang"), (4567, "/etc/mysql/quorate-tls/galera")):
        assert [handshake(node, port, each) for each in ("", shared, identity(own))] == [False, False, True]

    assert "Galera replicates with TLS" in install(node, before, secrets).output

    node.sh("printf '#!/bin/sh\\nexit 102\\n' > /usr/sbin/cibadmin")
    findings = json.loads(node.run("quorate-doctor", "--json", "--check", "certificates").output)["findings"]
    expiring = [f"{owner}/quorate-tls/node.crt" for owner in ("apache2", "keystone", "mysql", "nova", "rabbitmq")]
    expiring += ["haproxy/quorate-tls/node.pem", "mysql/quorate-tls/galera.crt", "rabbitmq/quorate-tls/erlang.crt"]
    subjects = ["socket.ssl_cert", *(f"/etc/{path}" for path in expiring)]
    assert {(each["severity"], each["subject"]) for each in findings} == {("warning", each) for each in subjects}
    act(node, topology, "rabbitmq", "monitor", depth=20)

    # The script reports only its first refusal, and checks Galera before RabbitMQ.
    act(node, topology, "galera", "stop")
    assert "RabbitMQ is running with TLS" in install(node, before, secrets).output


@pytest.mark.stage("ndb")
def test_ndb_admits_only_nodes_with_a_certificate(ndb_image: str) -> None:
    topology = parse_topology(NDB)
    with open_sandbox(engine.connect(), ndb_image, systemd=True) as node:
        replace_pacemaker(node, ("n1",))
        assert install(node, topology, Secrets({}), "--replace-keys").rc == 0
        for name in ("ndb-mgmd", "ndb-data", "ndb-sql"):
            act(node, topology, name, "start")
        act(node, topology, "ndb-data", "monitor", depth=10)
        node.sh("mariadb -e 'CREATE DATABASE d; CREATE TABLE d.t (id INT PRIMARY KEY) ENGINE=NDB'")
        used = "SELECT DISTINCT encrypted FROM ndbinfo.transporter_details WHERE bytes_received > 0"
        assert node.sh(f"mariadb -NBe '{used}'") == "1"
        node.sh(f"mariadb -h 127.0.0.1 --ssl-ca={CA_FILE} --ssl-verify-server-cert -u x 2>&1 | grep 'Access denied'")
        show = "/opt/mysql-cluster/bin/ndb_mgm --connect-retries=1 --ndb-tls-search-path=/etc/mysql/ndb-tls -e show"
        assert "Nodegroup" in node.sh(show)
        assert "Nodegroup" not in node.run("sh", "-c", show, user="nobody").output
        # New secrets also have another password for the readiness check, which install.sh would refuse first.
        assert "present CA" in install(node, topology, Secrets({}), "--keep-keys --replace-passwords").output
