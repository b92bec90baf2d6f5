"""The files of a new site with Debian 13's RabbitMQ 4 and HAProxy 3.0, whose defaults differ from Debian 12's."""

from __future__ import annotations

import shlex
from collections.abc import Iterator

import pytest

from quorate.cib.topology.tls import CA_FILE
from quorate.lab.docker import engine
from quorate.lab.images import layers
from tests.support.lab.rendered import install_rendered
from tests.support.lab.sandbox import Sandbox, open_sandbox

pytestmark = [pytest.mark.stage("agents"), pytest.mark.timeout(600)]

TOPOLOGY = """
nodes: [{name: n1, address: 192.0.2.1}]
fencing: none
services: {rabbitmq: {}, keystone: {}, nova-api: {}}
frontend: {kind: virtual-ip, addresses: {public: 192.0.2.10}}
config:
  rabbitmq-env: {SERVER_ADDITIONAL_ERL_ARGS: +S 1:1, CTL_ERL_ARGS: +S 1:1}
"""
# Stays connected while it lists the queues, because some of them end with their consumer.
CALL_AND_LIST_QUEUES = """
import os, subprocess
import oslo_messaging as messaging
from oslo_config import cfg
cfg.CONF([], default_config_files=["/etc/nova/nova.conf"], default_config_dirs=["/etc/nova/nova.conf.d"])
class Endpoint:
    def ping(self, context): return "pong"
transport = messaging.get_rpc_transport(cfg.CONF)
target = messaging.Target(topic="conductor", server="n1")
messaging.get_rpc_server(transport, target, [Endpoint()], executor="threading").start()
assert messaging.get_rpc_client(transport, target).call({}, "ping") == "pong"
subprocess.run("rabbitmqctl list_queues --silent type > /tmp/queues", shell=True, check=True)
os._exit(0)
"""


@pytest.fixture(scope="module")
def node() -> Iterator[Sandbox]:
    client = engine.connect()
    with open_sandbox(client, layers.ensure_stock(client, 13), systemd=True) as sandbox:
        sandbox.sh("ip address add 192.0.2.1/32 dev lo; ip address add 192.0.2.10/32 dev lo")
        install_rendered(sandbox, TOPOLOGY)
        sandbox.sh("systemctl daemon-reload; systemctl start haproxy")
        yield sandbox


def test_the_proxy_offers_no_http_2(node: Sandbox) -> None:
    version = f"curl -s --noproxy '*' --cacert {CA_FILE} -o /dev/null -w '%{{http_version}}' --max-time 30"
    assert node.sh(f"{version} --http2 https://192.0.2.10:5001/") == "1.1"
    assert node.sh(f"{version} --http2-prior-knowledge http://127.0.0.1:5001/ || true") == "0"
    # HAProxy itself would offer it.
    node.sh("sed 's# alpn http/1.1##' /etc/haproxy/haproxy.cfg > /tmp/plain.cfg; systemctl stop haproxy")
    try:
        node.sh("mkdir -p /run/haproxy; haproxy -D -p /tmp/plain.pid -f /tmp/plain.cfg")
        assert node.sh(f"{version} --http2 https://192.0.2.10:5001/") == "2"
    finally:
        node.sh("kill $(cat /tmp/plain.pid); systemctl start haproxy")


def test_rabbitmq_4_gets_only_queues_that_it_replicates(node: Sandbox) -> None:
    node.sh("systemctl restart epmd.socket; systemctl start rabbitmq-server")
    node.sh(f"timeout 200 python3 -c {shlex.quote(CALL_AND_LIST_QUEUES)}")
    assert set(node.sh("cat /tmp/queues").split()) == {"quorum", "stream"}
