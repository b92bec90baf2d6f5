"""A cluster that the previous release has deployed is upgraded under client load, with the changelog's commands.

The previous release comes from Git's history, so a shallow clone cannot run this.
"""

from __future__ import annotations

import json
import re
import signal
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from quorate.admin.workstation.deploy.services.accounts import change_accounts
from quorate.agents.sentinel.decide.majority import SETTLE_TIME
from quorate.agents.sentinel.decide.reports import Step
from quorate.lab.cluster.decisions import decisions, stopped_resources
from quorate.lab.cluster.iptables import CHAIN, REMOVE
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.firewall import install_script
from quorate.lab.logs import events
from tests.support import releases
from tests.support.clients import ApiClient, Client, QueueClient, SqlClient, under_load
from tests.support.lab.deployments import SHARED_HOST, SMALL, THREE, assert_clean
from tests.support.lab.recovery import wait_until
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
SENTINEL_RESTARTED = re.compile(r"done +Restart .*\bsentinel\b.* on (\w+)")
SENTINEL_PORT = 5404
VOTING_TIME = 5.0
"""Seconds for which the fault outlasts the moment at which the removal is due. Votes are sent every second."""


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


def sentinel_status(lab: Lab, node: str) -> dict[str, Any]:
    return dict(json.loads(lab.exec(node, ["quorate-sentinel", "status", "--json"]).out))


def findings(lab: Lab, nodes: Sequence[str]) -> list[dict[str, Any]]:
    return [finding for node in nodes for finding in sentinel_status(lab, node)["majority"]["findings"]]


@contextmanager
def cut_off(lab: Lab, node: str, peers: Sequence[str]) -> Iterator[None]:
    """Keep *peers* from hearing the sentinel of *node*, and from opening connections to it.

    To their sentinels, that is a pulled service cable. But Corosync and the replication keep their connections, so
    only a decision of the sentinels could make a member fail.
    """
    rules = {peer: [f"-A {CHAIN} -s {lab.address(node)} -p udp --dport {SENTINEL_PORT} -j DROP"] for peer in peers}
    rules[node] = [f"-A {CHAIN} -s {lab.address(peer)} -p tcp --syn -j DROP" for peer in peers]
    try:
        for name, own in rules.items():
            lab.exec(name, ["sh", "-c", install_script(own)])
        yield
    finally:
        for name in lab.running():
            lab.exec(name, ["sh", "-c", REMOVE])


def assert_old_node_is_only_withdrawn(lab: Lab, upgraded: Sequence[str]) -> None:
    """Make the node with the old sentinel sick, until the two *upgraded* ones find its removal due."""
    (old,) = set(THREE).difference(upgraded)
    expected = [(old, f"the sentinel on {old} has an older version")] * len(upgraded)

    def is_removal_withheld() -> bool:
        due = [(each["node"], each["obstacle"]) for each in findings(lab, upgraded) if each["step"] != Step.WITHDRAW]
        print(f"Removals that are due, and their obstacles: {due}", flush=True)
        return due == expected

    # A sentinel that has only just started would not vote anyway.
    time.sleep(SETTLE_TIME)
    assert findings(lab, upgraded) == []
    with cut_off(lab, old, upgraded):
        wait_until(f"both sentinels withhold the removal of {old}", is_removal_withheld, 30)
        time.sleep(VOTING_TIME)
    wait_until(f"{old} is back in service", lambda: not findings(lab, upgraded), 60)
    for node in upgraded:
        assert decisions(lab, node) == []
    for node in THREE:
        assert stopped_resources(lab, node) == set()


@pytest.mark.timeout(3600)
def test_the_upgrade_loses_nothing_and_stops_no_member_as_sick(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    commands = releases.upgrade_commands()
    previous = releases.unpack_previous_release(tmp_path / "previous")
    with stock_machines(THREE, 12, tmp_path) as machines:
        lab = machines.lab
        with monkeypatch.context() as patch:
            patch.setenv("PYTHONPATH", str(previous))
            machines.deploy(TOPOLOGY)
        boots = {node: lab.power.state(node).boot for node in THREE}
        began = time.time()
        upgraded: list[str] = []

        def inject_while_versions_differ(deploy: subprocess.Popen[str], line: str) -> None:
            restarted = SENTINEL_RESTARTED.search(line)
            if not restarted:
                return
            upgraded.append(restarted[1])
            if len(upgraded) == 2:
                # It now sleeps before it checks that step, so no wait for a node runs out. Its lock may expire
                # meanwhile, but the next renewal takes that again.
                deploy.send_signal(signal.SIGSTOP)
                try:
                    assert_old_node_is_only_withdrawn(lab, upgraded)
                finally:
                    deploy.send_signal(signal.SIGCONT)

        api, *others = create_clients(machines)
        with under_load(api, *others):
            for command in commands:
                machines.run(*command, "--yes", on_line=inject_while_versions_differ)
                assert sorted(upgraded) == list(THREE), "the output did not show when to inject the fault"
                # A later restart could remove the record of a stop.
                for node in THREE:
                    assert sentinel_status(lab, node)["since"] > began
                    assert decisions(lab, node) == []
                    assert stopped_resources(lab, node) == set()

        assert [each for each in events.cluster_events(lab, began) if each.kind in (events.FAILED, events.FENCED)] == []
        for node in THREE:
            assert lab.power.state(node).boot == boots[node]
        assert_clean(machines)
