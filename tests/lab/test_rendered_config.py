"""Install the output of ``quorate config render`` with its own script, and run Debian's units on it."""

from __future__ import annotations

import shlex

import pytest

from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.nodeconfig.installer import install_script
from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.topology.reader import parse_topology
from quorate.lab.docker import archive
from tests.support.lab.haproxy import wait_for_check
from tests.support.lab.openstack import NOVA_DATABASES
from tests.support.lab.pair import enable_ipv6
from tests.support.lab.sandbox import Sandbox

pytestmark = pytest.mark.stage("agents")

IPV4 = """\
nodes:
  - {name: n1, address: 127.0.0.1, ring1-address: 127.0.1.1}
  - {name: n2, address: 127.0.0.2, ring1-address: 127.0.1.2}
fencing: [{name: power, agent: fence_xvm}]
tls: sst
services: {galera: {}, rabbitmq: {}, keystone: {}, nova-api: {}, dashboard: {}}
frontend: {kind: virtual-ip, addresses: {public: 192.0.2.10}}
"""
IPV6 = """\
nodes: [{name: n1.example.test, address: "fd00::1", ring1-address: "fd01::1"}]
fencing: none
tls: sst
config:
  rabbitmq-env: {SERVER_ADDITIONAL_ERL_ARGS: +S 1:1, CTL_ERL_ARGS: +S 1:1}
  galera: {wsrep_provider_options: gcache.size=16M}
"""
PASSWORD = "p@ss:word$x%41&,"
SQL_PASSWORD = PASSWORD + "/'\\"
INSTALL = "sh -s -- {} < /root/install.sh"

NOVA_CLIENT = f"""
import oslo_messaging, sqlalchemy
from oslo_config import cfg
conf = cfg.CONF
conf([], project="nova", default_config_files=["/etc/nova/nova.conf"])
conf.register_opt(cfg.StrOpt("connection"), "api_database")
conf.register_opt(cfg.StrOpt("password"), "keystone_authtoken")
assert conf.keystone_authtoken.password == {PASSWORD!r}
sqlalchemy.create_engine(conf.api_database.connection).connect()
target = oslo_messaging.Target(topic="test")
oslo_messaging.RPCClient(oslo_messaging.get_rpc_transport(conf), target, retry=0).cast({{}}, "ping")
"""


def copy_script(sandbox: Sandbox, topology: str) -> None:
    supplied = {"amqp-password": PASSWORD, "nova-service-password": PASSWORD, "nova-db-password": SQL_PASSWORD}
    secrets = Secrets({name: value.encode() for name, value in supplied.items()})
    script = install_script(*next(iter(render(parse_topology(topology), secrets).files.items())))
    root = archive.ImageAccounts({"root": 0}, {"root": 0})
    archive.put_files(sandbox.container, [File("/root/install.sh", script, mode=0o600)], root)


@pytest.fixture
def ipv6_node(systemd_sandbox: Sandbox) -> Sandbox:
    enable_ipv6(systemd_sandbox)
    systemd_sandbox.sh(
        "ip address add fd00::1/64 dev lo; ip address add fd01::1/64 dev lo;echo fd00::1 n1.example.test >> /etc/hosts"
    )
    return systemd_sandbox


def test_install_script_sets_owners_and_protects_existing_keys(sandbox: Sandbox) -> None:
    copy_script(sandbox, IPV4)
    keys = "/etc/keystone/fernet-keys"
    sandbox.sh(f"echo rotated > {keys}/5; rm -r /var/log/mysql")
    assert "has newer keys" in sandbox.run("sh", "/root/install.sh", "--replace-keys").output
    sandbox.sh(f"mv {keys}/5 {keys}/1")
    assert sandbox.run("sh", "/root/install.sh").rc == 2
    assert "corosync.conf" in sandbox.sh(INSTALL.format("--replace-keys --dry-run"))
    assert sandbox.run("sh", "-c", "head -n -3 /root/install.sh | sh -s -- --replace-keys").rc != 0
    sandbox.sh("test ! -e /etc/corosync/authkey")

    sandbox.sh(INSTALL.format("--keep-keys"))
    assert sandbox.sh(f"ls {keys}") == "1"
    sandbox.sh(INSTALL.format("--replace-keys"))
    assert sandbox.sh(f"ls {keys}; cat /var/backups/quorate-config.*{keys}/1").split() == ["0", "1", "rotated"]
    assert sandbox.sh(INSTALL.format("")) == ""
    access = sandbox.sh(f"stat -c %U:%G:%a {keys} {keys}/0 /etc/nova/nova.conf.d/* /var/log/mysql").split()
    assert access == ["keystone:keystone:700", "keystone:keystone:600", "root:nova:640", "mysql:adm:750"]
    sandbox.sh("corosync -t; haproxy -c -f /etc/haproxy/haproxy.cfg; apache2ctl -t")


@pytest.mark.parametrize(
    "fault",
    [
        "sed -i s/^expected=n1/expected=n2/ /root/install.sh",
        "sed -i /^nova:/d /etc/group",
        "runuser -u nova -- ln -s /root /etc/nova/nova.conf.d",
    ],
    ids=["wrong-host", "missing-account", "planted-link"],
)
def test_install_script_refuses_before_changing_anything(sandbox: Sandbox, fault: str) -> None:
    copy_script(sandbox, IPV4)
    sandbox.sh(fault)
    assert sandbox.run("sh", "/root/install.sh").rc == 2
    sandbox.sh("test ! -e /etc/corosync/authkey")


def test_nova_reaches_the_database_and_broker_with_ipv6_and_long_names(ipv6_node: Sandbox) -> None:
    node = ipv6_node
    broker = "rabbitmq: {parameters: {vhosts: cloud, mirror: none, default_queue_type: quorum}}"
    services = f"services: {{galera: {{}}, {broker}, keystone: {{}}, nova-api: {{}}}}\n"
    copy_script(node, IPV6 + services + "frontend: {kind: local}")
    node.sh(INSTALL.format(""))
    node.sh("corosync -t; systemctl start --no-block rabbitmq-server; galera_new_cluster; systemctl start haproxy")
    node.sh("mariadb < /etc/quorate/accounts.sql; mariadb < /etc/quorate/accounts.sql")
    wait_for_check(node, "galera", "UP,L7OK")
    node.sh("systemctl start rabbitmq-server")
    node.sh(f"timeout 120 python3 -c {shlex.quote(NOVA_CLIENT)}", user="nova")
    state = "{node(), net_kernel:get_net_ticktime(), rabbit_auth_backend_internal:list_users()}."
    expected = """{'rabbit@n1.example.test',15,[[{user,<<"openstack">>},{tags,[]}]]}"""
    assert node.sh(f"rabbitmqctl eval '{state}'") == expected

    # A server that has left the cluster still accepts logins.
    node.sh("""mariadb -e "SET GLOBAL wsrep_cluster_address = ''" """)
    wait_for_check(node, "galera", "DOWN,L7RSP")


def test_https_front_end_on_the_standard_ports_verifies_its_backend(ipv6_node: Sandbox) -> None:
    node = ipv6_node
    copy_script(
        node,
        IPV6 + "services: {keystone: {parameters: {ca_file: /etc/ca.pem}}, dashboard: {}}\n"
        "frontend: {kind: virtual-ip, addresses: {public: 'fd02::10'}, names: [cloud.test],"
        " ports: {keystone: 5000, dashboard: 80}, certificate: /etc/haproxy/site.pem}",
    )
    refused = node.run("bash", "-ec", INSTALL.format(""))
    assert refused.rc != 0
    assert "/etc/haproxy/site.pem" in refused.output
    node.sh(
        "mkdir -p /etc/keystone/ssl/{private,public}; cd /etc/keystone/ssl;"
        "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -keyout private/n1.pem -out public/n1.crt"
        " -addext subjectAltName=DNS:n1.example.test,DNS:cloud.test; chown -R keystone .;"
        "cp public/n1.crt /etc/ca.pem; cat public/n1.crt private/n1.pem > /etc/haproxy/site.pem"
    )
    node.sh(INSTALL.format(""))
    node.sh(
        "systemctl start haproxy keystone apache2;"
        # The floating address arrives after HAProxy has started.
        "ip address add fd02::10/64 dev lo; echo fd02::10 cloud.test >> /etc/hosts"
    )
    wait_for_check(node, "keystone", "UP,L7OK")
    wait_for_check(node, "dashboard", "UP,L7OK")
    for url in ("https://cloud.test:5000/v3/", "http://127.0.0.1:5000/v3/"):
        assert f'"{url}"' in node.sh(f"curl -sSf --cacert /etc/ca.pem -H 'X-Forwarded-Host: forged' {url}")
    assert "Secure" in node.sh("curl -sSfI --cacert /etc/ca.pem https://cloud.test:80/horizon/auth/login/")
    for agent, parameters in (("keystone", {"ca_file": "/etc/ca.pem", "host_header": "cloud.test"}), ("dashboard", {})):
        outcome = node.agent(agent, "monitor", instance=agent, depth=0, timeout=120, **parameters)
        assert outcome.rc == 0, outcome.output

    node.sh("cp /etc/ssl/certs/ca-certificates.crt /etc/ca.pem; systemctl restart haproxy")
    wait_for_check(node, "keystone", "DOWN,L6RSP")


@pytest.mark.parametrize("supervisor", ["systemd", "direct"])
def test_services_start_the_stated_workers(systemd_sandbox: Sandbox, supervisor: str) -> None:
    node = systemd_sandbox
    copy_script(
        node,
        "nodes: [{name: n1, address: 127.0.0.1}]\nfencing: none\ntls: sst\n"
        "services: {keystone: {}, nova-api: {}, dashboard: {}}\nworkers: {keystone: 3, nova-api: 1, dashboard: 2}",
    )
    node.sh(INSTALL.format("--replace-keys"))
    node.sh(NOVA_DATABASES)
    for agent in ("keystone", "nova-api", "dashboard"):
        outcome = node.agent(agent, "start", timeout=300, supervisor=supervisor)
        assert outcome.rc == 0, outcome.output
    # uWSGI also has a master process.
    counts = node.sh("pgrep -cu keystone uwsgi; pgrep -cu nova uwsgi; pgrep -cfu www-data ^horizon")
    assert counts.split() == ["4", "2", "2"]
    for agent in ("keystone", "nova-api", "dashboard"):
        for action in ("monitor", "stop"):
            outcome = node.agent(agent, action, supervisor=supervisor)
            assert outcome.rc == 0, outcome.output
