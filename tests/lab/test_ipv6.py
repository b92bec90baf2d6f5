"""A cluster that uses only IPv6 is deployed with TLS, and survives a hang of the node that has the address."""

from __future__ import annotations

import random
import time
from pathlib import Path

import pytest

from quorate.lab.faults.composed.names import parse
from tests.support.clients import ApiClient, QueueClient, SqlClient, under_load
from tests.support.lab.deployments import SHARED_HOST, SMALL, THREE
from tests.support.lab.release import RELEASE
from tests.support.machines import FENCING, IPV6_NETWORK, address_of, node_list, stock_machines

pytestmark = [pytest.mark.stage("deploy"), pytest.mark.timeout(2400)]

ADDRESS = f"{IPV6_NETWORK}10"
HANG = 30.0
TOPOLOGY = f"""{SHARED_HOST}{node_list(THREE, IPV6_NETWORK)}{FENCING}
frontend:
  kind: virtual-ip
  addresses: {{public: "{ADDRESS}/64"}}
  ports: {{keystone: 5000, nova-api: 8774}}
services:
  galera: {{}}
  rabbitmq: {{parameters: {{credentials_file: /etc/quorate/rabbitmq.login}}}}
  keystone: {{}}
  nova-api: {{}}
  sentinel: {{}}
resources:
  memcached: {{agent: "ocf:quorate:memcached", clone: {{}}}}
config:
  rabbitmq-env: {SMALL}
  openstack: {{keystone: {{identity: {{password_hash_rounds: 4}}}}}}
"""


def test_a_hung_holder_costs_seconds_and_no_reboot(tmp_path: Path) -> None:
    with stock_machines(THREE, RELEASE, tmp_path, ipv6=True) as machines:
        lab = machines.lab
        machines.deploy(TOPOLOGY)
        (holder,) = (node for node in THREE if lab.exec(node, ["ip", "address", "show", "to", ADDRESS]).out)
        survivors = [address_of(node, IPV6_NETWORK) for node in THREE if node != holder]
        password = (machines.site / "secrets/amqp-password").read_text()
        account = f"CREATE DATABASE shop; CREATE USER shop IDENTIFIED BY '{password}'; GRANT ALL ON shop.* TO shop"
        lab.exec(holder, ["mariadb"], stdin=account)
        ca_file = machines.site / "secrets/service-tls/ca.pem"
        # The API client sends one request at a time, so it must soon give up one that the hung node has accepted.
        api = ApiClient(machines.site / "clouds.yaml", timeout=3)
        database = SqlClient(survivors, "shop", password, ca_file)
        database.pause = 0.005
        queue = QueueClient(survivors, "openstack", password, ca_file)
        boots = [lab.power.state(node).boot for node in THREE]

        hang = parse(f"stop-node-on-{THREE.index(holder) + 1}")
        with under_load(api, database, queue, max_gap=10.0), hang.inject(lab, random.Random(0)):
            time.sleep(HANG)

        lab.wait_healthy(400)
        assert [lab.power.state(node).boot for node in THREE] == boots
