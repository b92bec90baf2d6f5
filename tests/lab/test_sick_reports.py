"""What an operator sees of a sick controller, and what still works while parts of the sentinel's own node do not.

This uses the running lab, which must have lab/topologies/vip.yaml. test_sick.py measures what the clients see.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest

from quorate.agents.network import carrier
from quorate.agents.openstack.service_token import RENEW_AFTER
from quorate.agents.sentinel.decide.rule import WINDOW
from quorate.lab.cluster.decisions import decisions
from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.docker.restore import LabRestorer
from quorate.lab.guard.switch import DropPackets, PullCable
from tests.support.lab import sentinels
from tests.support.lab.environment import NAME
from tests.support.lab.recovery import recover, wait_until

pytestmark = [pytest.mark.stage("address"), pytest.mark.timeout(1200)]

SICK_NODE = "n3"
PEER = "n1"
RAISE_ALARM = "rabbitmqctl set_vm_memory_high_watermark 0"
CLEAR_ALARM = "rabbitmqctl set_vm_memory_high_watermark 0.4"


@pytest.fixture
def lab() -> Lab:
    """The running lab, after it has recovered from the previous test."""
    opened = open_lab(NAME, engine.connect())
    assert opened.layout.further_networks, "run: quorate lab up --topology lab/topologies/vip.yaml"
    LabRestorer(opened).restore(audited=True)
    return opened


def shell(lab: Lab, node: str, script: str) -> str:
    return lab.exec(node, ["sh", "-ec", script], timeout=180).out


@contextmanager
def changed(lab: Lab, node: str, change: str, *, undo: str) -> Iterator[None]:
    try:
        shell(lab, node, change)
        yield
    finally:
        shell(lab, node, undo)


def status_with(lab: Lab, node: str, text: str) -> str:
    """Return the first output of ``quorate-status`` on *node* that contains *text*."""
    deadline = time.monotonic() + 90
    while True:
        output = lab.exec(node, ["quorate-status"], check=False).out
        if text in output:
            print(output)
            return output
        assert time.monotonic() < deadline, output
        time.sleep(2)


def is_withdrawn(lab: Lab, backend: str) -> bool:
    """Return whether the HAProxy of PEER sends no clients to SICK_NODE."""
    command = f"echo get weight {backend}/{SICK_NODE} | socat - /run/haproxy/admin.sock"
    return shell(lab, PEER, command).startswith("0 ")


def holders(lab: Lab) -> list[str]:
    return [node for node in lab.nodes if shell(lab, node, f"ip -oneline address show to {lab.client_address}")]


@contextmanager
def broken_public_cables(lab: Lab, nodes: list[str], *, keeps_carrier: bool = False) -> Iterator[None]:
    (network,) = (each for each in lab.layout.further_networks if each.contains(lab.client_address))
    machines = lab.require_machines()
    mechanism = DropPackets if keeps_carrier else PullCable
    with ExitStack() as cables:
        for node in nodes:
            cables.enter_context(machines.hold(node, mechanism(network.addresses[node]), 300))
        yield


def test_a_broken_instance_stays_withdrawn_while_cibadmin_fails(lab: Lab) -> None:
    read_only = "mariadb -e 'SET GLOBAL read_only={}'"
    with changed(lab, SICK_NODE, read_only.format(1), undo=read_only.format(0)), ExitStack() as failures:
        wait_until("the database server is withdrawn", lambda: is_withdrawn(lab, "galera"), 30)
        for node in (SICK_NODE, PEER):
            failures.enter_context(
                changed(lab, node, "mount --bind /bin/false /usr/sbin/cibadmin", undo="umount -l /usr/sbin/cibadmin")
            )
        for _ in range(20):
            time.sleep(1)
            assert is_withdrawn(lab, "galera")
    wait_until("the database server is back", lambda: not is_withdrawn(lab, "galera"), 90)


def test_a_keystone_that_rejects_the_tokens_of_its_peers_is_withdrawn(lab: Lab) -> None:
    other_keys = """
    cp -a /etc/keystone/fernet-keys /run/fernet-keys
    for key in /etc/keystone/fernet-keys/*; do head -c 32 /dev/urandom | basenc --base64url -w 0 >"$key"; done
    """
    with changed(lab, SICK_NODE, other_keys, undo="cp -a /run/fernet-keys /etc/keystone/; rm -r /run/fernet-keys"):
        wait_until("Keystone is withdrawn", lambda: is_withdrawn(lab, "keystone"), RENEW_AFTER + 30)
        time.sleep(15)
        assert is_withdrawn(lab, "keystone")
        assert SICK_NODE in status_with(lab, PEER, "Fernet").splitlines()[0]
    wait_until("Keystone is back", lambda: not is_withdrawn(lab, "keystone"), 90)


def test_an_address_stays_if_all_nodes_lose_the_carrier(lab: Lab) -> None:
    before = holders(lab)
    with broken_public_cables(lab, list(lab.nodes)):
        time.sleep(2 * (carrier.MONITOR_INTERVAL + carrier.DAMPENING))
        assert holders(lab) == before


def test_without_sentinels_an_address_follows_the_carrier_and_status_tests_it(lab: Lab) -> None:
    set_role = f"crm_resource -r {sentinels.CLONE} --meta -p target-role -v Stopped; crm_resource --wait"
    with changed(lab, PEER, set_role, undo=f"crm_resource -r {sentinels.CLONE} --meta -d target-role"):
        (holder,) = holders(lab)
        other = next(node for node in lab.nodes if node != holder)
        with broken_public_cables(lab, [holder], keeps_carrier=True):
            assert not status_with(lab, other, "accepts no connection").startswith("OK")
        with broken_public_cables(lab, [holder]):
            wait_until("the address has moved", lambda: holders(lab) not in ([], [holder]), 15)


def test_with_reports_only_the_status_names_the_node_and_nothing_is_stopped(lab: Lab) -> None:
    parameter = f"crm_resource --resource {sentinels.RESOURCE}"
    only_report = f"{parameter} -p sick_nodes -v report; crm_resource --wait"
    with changed(lab, PEER, only_report, undo=f"{parameter} -d sick_nodes; crm_resource --wait"):
        time.sleep(2 * WINDOW)
        with changed(lab, SICK_NODE, RAISE_ALARM, undo=CLEAR_ALARM):
            first_line = status_with(lab, PEER, "sick_nodes").splitlines()[0]
            assert first_line.startswith("CRITICAL")
            assert SICK_NODE in first_line
            assert not decisions(lab, PEER)


def test_a_member_that_relapses_is_banned_for_longer_unless_the_operator_ends_that(lab: Lab) -> None:
    shell(lab, SICK_NODE, RAISE_ALARM)
    wait_until("the broker is cut off", lambda: decisions(lab, PEER), 60)
    wait_until("the broker has recovered", lambda: not decisions(lab, PEER)[0].is_open, 300)
    shell(lab, SICK_NODE, RAISE_ALARM)
    wait_until("the broker is cut off again", lambda: len(decisions(lab, PEER)) == 2, 60)
    time.sleep(2 * WINDOW)
    status_with(lab, PEER, "quorate-recover rabbitmq --cleanup")
    assert lab.exec(SICK_NODE, ["pgrep", "-x", "beam.smp"], check=False).out == ""
    recover(lab, "rabbitmq", "--cleanup")
    lab.wait_healthy(300)
