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
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from quorate.admin.workstation.deploy.services.accounts import change_accounts, sql
from quorate.agents.common.sql_readiness import TABLE
from quorate.agents.sentinel.decide.reports import EscalationStep
from quorate.agents.sentinel.decide.rule import WINDOW
from quorate.lab.cluster.decisions import decisions
from quorate.lab.docker.lab import Lab
from quorate.lab.logs import events
from tests.support import releases
from tests.support.clients import ApiClient, Client, QueueClient, SqlClient, under_load
from tests.support.lab.deployments import SHARED_HOST, SMALL, THREE, assert_clean
from tests.support.lab.recovery import wait_until
from tests.support.machines import FENCING, NETWORK, Machines, node_list, stock_machines

pytestmark = pytest.mark.stage("upgrade")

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
LOCK_TIME = 10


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
def blocked_applier(lab: Lab, node: str, writer: str) -> Iterator[None]:
    """Lock the table of the readiness checks on *node*, which holds up all commits for a few seconds.

    The other members wait only when the blocked member starts flow control, at about 28 queued write sets. The clients
    may all be waiting for *node*, and the readiness checks alone need longer than LOCK_TIME to fill that queue. So the
    member on *writer* gets further writes.
    """
    sql(lab, writer, "CREATE TABLE shop.filler (number INT PRIMARY KEY)")
    lock = f"LOCK TABLES {TABLE} READ; DO SLEEP({LOCK_TIME})"
    writes = "".join(f"INSERT INTO shop.filler VALUES ({number}); DO SLEEP(0.02);\n" for number in range(300))
    with ThreadPoolExecutor(2) as pool:
        sessions = [pool.submit(sql, lab, node, lock), pool.submit(sql, lab, writer, writes)]
        yield
        for session in sessions:
            session.result()


def assert_old_node_is_only_withdrawn(lab: Lab, upgraded: Sequence[str]) -> None:
    """Make the node with the old sentinel sick, until the two *upgraded* ones find its removal due."""
    (old,) = set(THREE).difference(upgraded)
    expected = [(old, f"the sentinel on {old} has an older version")] * len(upgraded)

    def is_removal_withheld() -> bool:
        due = [
            (each["node"], each["obstacle"])
            for each in findings(lab, upgraded)
            if each["step"] != EscalationStep.WITHDRAW
        ]
        print(f"Removals that are due, and their obstacles: {due}", flush=True)
        return due == expected

    # A sentinel that has only just started would not vote anyway.
    time.sleep(2 * WINDOW)
    assert findings(lab, upgraded) == []
    with blocked_applier(lab, old, writer=upgraded[0]):
        wait_until(f"both sentinels withhold the removal of {old}", is_removal_withheld, LOCK_TIME)
    wait_until(f"{old} is back in service", lambda: not findings(lab, upgraded), 60)
    for node in upgraded:
        assert decisions(lab, node) == []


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

        assert [each for each in events.cluster_events(lab, began) if each.kind in (events.FAILED, events.FENCED)] == []
        for node in THREE:
            assert lab.power.state(node).boot == boots[node]
        assert_clean(machines)
