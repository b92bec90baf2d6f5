"""Follow "Let Quorate migrate" in docs/guides/quorum-queues.md on Debian 12, with oslo.messaging as the hypervisor."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from quorate.lab import paths
from tests.support.lab.deployments import SHARED_HOST, SMALL, THREE, assert_clean
from tests.support.machines import FENCING, Machines, node_list, stock_machines

pytestmark = [pytest.mark.stage("drill"), pytest.mark.timeout(1800)]

GUIDE = (paths.PROJECT / "docs/guides/quorum-queues.md").read_text().partition("## Let Quorate migrate")[2]
TOPOLOGY = f"""{SHARED_HOST}{node_list(THREE)}{FENCING}frontend: {{kind: local}}
tls: sst
services:
  galera: {{}}
  rabbitmq: {{parameters: {{credentials_file: /etc/quorate/rabbitmq.login}}}}
  keystone: {{}}
  nova-api: {{}}
  sentinel: {{}}
config:
  rabbitmq-env: {SMALL}
"""
# It exits without deleting its queues, like a service that is stopped.
CALL = """
import os, oslo_messaging
from oslo_config import cfg
class Compute:
    def echo(self, context, text):
        return text
cfg.CONF([], project="nova", default_config_files=["/etc/nova/nova.conf"])
transport, target = oslo_messaging.get_rpc_transport(cfg.CONF), oslo_messaging.Target(topic="compute", server="hv1")
oslo_messaging.get_rpc_server(transport, target, [Compute()], executor="threading").start()
print(oslo_messaging.RPCClient(transport, target, timeout=60).call({}, "echo", text="answered"), flush=True)
os._exit(0)
"""
CAST = """
import oslo_messaging
from oslo_config import cfg
cfg.CONF([], project="nova", default_config_files=["/etc/nova/nova.conf"])
target = oslo_messaging.Target(topic="compute", server="hv1")
oslo_messaging.RPCClient(oslo_messaging.get_rpc_transport(cfg.CONF), target).cast({}, "echo", text="waiting")
"""


def call(machines: Machines) -> dict[str, str]:
    """Make an RPC call with Nova's configuration, and return the type of each queue."""
    argv = ["runuser", "-u", "nova", "--", "timeout", "100", "python3", "-c", CALL]
    assert "answered" in machines.lab.exec("n2", argv, timeout=120).out
    listing = machines.lab.exec("n1", ["rabbitmqctl", "-q", "list_queues", "name", "type", "--formatter", "json"])
    return {row["name"]: row["type"] for row in json.loads(listing.out)}


def test_mirrored_queues_become_quorum_queues(tmp_path: Path) -> None:
    setting = re.findall(r"^    config:\n    (.*\n)", GUIDE, re.MULTILINE)[0]
    refused, migrate = (each.split() for each in re.findall(r"^    quorate deploy topology.yaml (.*)", GUIDE, re.M))
    (listing,) = re.findall(r"^    (rabbitmqctl list_queues .*)", GUIDE, re.MULTILINE)
    with stock_machines(THREE, 12, tmp_path) as machines:

        def on_n1(command: str) -> str:
            output = machines.lab.exec("n1", ["sh", "-c", command], timeout=120, check=False).out
            print(f"$ {command}\n{output}")
            return output

        machines.deploy(TOPOLOGY)
        assert call(machines)["compute.hv1"] == "classic"
        # A policy without ha-mode takes the mirrors away.
        on_n1("""rabbitmqctl set_policy --apply-to queues short '^compute$' '{"max-length": 100}'""")
        assert "only one replica: compute" in on_n1("quorate-doctor --check queues")
        assert "only one replica: compute" in on_n1("quorate-status --full --timeout 60")
        on_n1("rabbitmqctl clear_policy short")

        machines.describe(TOPOLOGY + setting)
        machines.lab.exec("n2", ["runuser", "-u", "nova", "--", "python3", "-c", CAST], timeout=120)
        assert "compute.hv1 has messages and no consumer" in machines.run("deploy", *migrate, rc=2)
        on_n1("rabbitmqctl purge_queue compute.hv1")
        assert re.search("outage of rabbitmq,.* because the type of", machines.run("deploy", *refused, rc=2))
        assert "\nOK: " in machines.run("deploy", *migrate)
        types = call(machines)
        assert types["compute"] == "quorum"
        assert types["compute.hv1"] == "quorum"
        assert re.search(r"^compute\.hv1\tquorum\t(.*rabbit@n\d){3}", on_n1(listing), re.MULTILINE)
        assert "only one replica" not in on_n1("quorate-doctor --check queues")
        assert_clean(machines)

        machines.describe(TOPOLOGY)
        assert "Delete durable queues" in machines.run("deploy", *migrate, rc=2)
