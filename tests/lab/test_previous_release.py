"""A cluster that the previous release has deployed is upgraded under client load, with the changelog's commands.

The previous release comes from Git's history, so a shallow clone cannot run this.
"""

from __future__ import annotations

import json
import time
from pathlib import Path

import pytest

from quorate.admin.workstation.deploy.services.accounts import change_accounts, sql
from quorate.lab import profiles
from quorate.lab.cluster.decisions import decisions, stopped_resources
from quorate.lab.docker.lab import Lab
from quorate.lab.logs import events
from tests.support import releases
from tests.support.clients import ApiClient, Client, QueueClient, SqlClient, under_load
from tests.support.lab.deployments import SHARED_HOST, SMALL, THREE, assert_clean
from tests.support.machines import FENCING, NETWORK, Machines, node_list, stock_machines

# This is not read from a guide, because it must remain a topology of the previous release.
TOPOLOGY = f"""{SHARED_HOST}{node_list(THREE)}{FENCING}
frontend:
  kind: virtual-ip
  addresses: {{public: {NETWORK}10/24}}
  ports: {{keystone: 5000, nova-api: 8774, dashboard: 80}}
services:
  galera: {{}}
  rabbitmq: {{parameters: {{credentials_file: /etc/quorate/rabbitmq.login}}}}
  keystone: {{}}
  nova-api: {{}}
  dashboard: {{}}
  sentinel: {{}}
resources:
  memcached: {{agent: "ocf:quorate:memcached", clone: {{}}}}
config:
  rabbitmq-env: {SMALL}
  openstack: {{keystone: {{identity: {{password_hash_rounds: 4}}}}}}
"""
KEEP_THE_QUEUES = "config: {queues: transient}"


def create_clients(machines: Machines) -> tuple[Client, ...]:
    password = (machines.site / "secrets/amqp-password").read_text().strip()
    account = f"CREATE DATABASE shop; CREATE USER shop IDENTIFIED BY '{password}'; GRANT ALL ON shop.* TO shop;"
    change_accounts(machines.lab, "n1", account)
    addresses = [machines.lab.address(node) for node in THREE]
    return (
        ApiClient(machines.site / "clouds.yaml"),
        SqlClient(addresses, "shop", password),
        QueueClient(addresses, "openstack", password),
    )


def has_new_sentinel(lab: Lab, node: str) -> bool:
    return "majority" in json.loads(lab.exec(node, ["quorate-sentinel", "status", "--json"]).out)


@pytest.mark.timeout(3600)
def test_the_upgrade_loses_nothing_and_stops_no_member_as_sick(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert f"`{KEEP_THE_QUEUES}`" in releases.upgrade_instructions()
    commands = releases.upgrade_commands()
    previous = releases.unpack_previous_release(tmp_path / "previous")
    with stock_machines(THREE, 12, tmp_path) as machines:
        lab = machines.lab
        with monkeypatch.context() as patch:
            patch.setenv("PYTHONPATH", str(previous))
            machines.deploy(TOPOLOGY)
        assert not any(has_new_sentinel(lab, node) for node in THREE)
        boots = {node: lab.power.state(node).boot for node in THREE}
        began = time.time()

        machines.describe(profiles.merged(TOPOLOGY, [KEEP_THE_QUEUES]))
        with under_load(*create_clients(machines)):
            for command in commands:
                machines.run(*command, "--yes")
                # A later restart could remove the record of a stop.
                for node in THREE:
                    assert has_new_sentinel(lab, node)
                    assert decisions(lab, node) == []
                    assert stopped_resources(lab, node) == set()

        assert [each for each in events.cluster_events(lab, began) if each.kind in (events.FAILED, events.FENCED)] == []
        for node in THREE:
            assert lab.power.state(node).boot == boots[node]
            assert "evs.suspect_timeout = PT5S" in sql(lab, node, "SELECT @@wsrep_provider_options")
        assert "carrier-clone" in lab.clones()
        assert_clean(machines)
