"""The agents of the profiles ``cloud`` and ``full``, on their real services."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from quorate.agents import registry
from quorate.agents.openstack.rpc import RpcService
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.operations import active_nodes
from quorate.lab.faults.process import Processes, SignalName
from quorate.lab.services import BASE_SERVICES, SERVICES, Service, service
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS
from tests.support.lab.agent_actions import maintenance_mode, ocf_tester_command

# The first test also creates the lab.
pytestmark = [pytest.mark.stage("cloud"), pytest.mark.timeout(2700)]

ADDED = [each for each in SERVICES if each not in BASE_SERVICES]
DAEMONS = [each for each in ADDED if issubclass(registry.load(each.name), RpcService)]
NO_BROKER = "OUTPUT -p tcp --dport 572 -m cgroup --path system.slice/nova-conductor.service -j DROP"


def node_of(lab: Lab, target: Service) -> str:
    if target.clone not in lab.clones():
        pytest.skip(f"the profile has no {target.name}")
    return max(active_nodes(lab, target.clone))


def wait_for(condition: Callable[[], object], timeout: float) -> None:
    deadline = time.monotonic() + timeout
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(1)


def deep_monitor(lab: Lab, node: str, name: str, **parameters: str) -> tuple[int, str]:
    environment = {"OCF_CHECK_LEVEL": "10", **{f"OCF_RESKEY_{key}": value for key, value in parameters.items()}}
    argv = [f"/usr/lib/ocf/resource.d/quorate/{name}", "monitor"]
    result = lab.exec(node, argv, env=environment, check=False, timeout=90)
    return result.rc, result.err


def main_pids(lab: Lab) -> dict[str, str]:
    script = f"cd /run/quorate; grep . {' '.join(f'{each.name}.pid' for each in DAEMONS)}"
    return {node: lab.exec(node, ["sh", "-c", script], check=False).out for node in lab.nodes}


@pytest.mark.parametrize("target", ADDED, ids=lambda each: each.name)
def test_recovers_from_sigkill_and_sigstop(lab: Lab, target: Service) -> None:
    processes = Processes.of(target)

    def recovers(node: str, signal: SignalName) -> None:
        signalled = processes.send_signal(lab, node, signal, respawn_window=0)
        hit = {tuple(each) for each in signalled.processes}
        wait_for(lambda: (now := {tuple(each) for each in processes.find(lab, node)}) and not now & hit, 90)
        health.wait_serving(lab)
        assert deep_monitor(lab, node, target.name) == (SUCCESS, "")

    nodes = [node_of(lab, target), min(active_nodes(lab, target.clone))]
    with ThreadPoolExecutor(len(set(nodes))) as pool:
        list(pool.map(recovers, nodes, [SignalName.KILL, SignalName.STOP]))


@pytest.mark.timeout(1800)
def test_ocf_tester(lab: Lab) -> None:
    def check(node: str, name: str) -> None:
        agent = f"/usr/lib/ocf/resource.d/quorate/{name}"
        try:
            lab.exec(node, [agent, "stop"], timeout=90)
            result = lab.exec(node, ocf_tester_command(name, {}), timeout=400, check=False)
            assert "passed all tests" in result.out, result.out + result.err
        finally:
            lab.exec(node, [agent, "start"], timeout=200)

    present = [each for each in ADDED if each.clone in lab.clones()]
    nodes = [node_of(lab, each) for each in present]
    with maintenance_mode(lab), ThreadPoolExecutor(2) as pool:
        list(pool.map(check, nodes, [each.name for each in present]))


def test_daemon_that_no_longer_consumes_is_restarted(lab: Lab) -> None:
    """Its packets to the brokers are dropped. The process lives, and the other nodes answer on the bare topic."""
    target = service("nova-conductor")
    node = node_of(lab, target)
    processes = Processes.of(target)
    before = processes.find(lab, node)
    lab.exec(node, ["iptables", "-I", *NO_BROKER.split()])
    try:
        rc, reason = deep_monitor(lab, node, target.name, check_timeout="2s")
        assert rc == DEGRADED, reason
        assert f"conductor.{node}" in reason, reason
        assert deep_monitor(lab, node, target.name, check_timeout="2s", unresponsive_timeout="1s")[0] == ERR_GENERIC
        wait_for(lambda: processes.find(lab, node) != before, 300)
    finally:
        lab.exec(node, ["iptables", "-D", *NO_BROKER.split()])
    health.wait_serving(lab)
    assert deep_monitor(lab, node, target.name) == (SUCCESS, "")


def test_daemon_that_never_answers_does_not_block_pacemaker(lab: Lab) -> None:
    """The daemon retries its database for ever, although that is up for the agent and the other daemons."""
    target = service("nova-conductor")
    node = node_of(lab, target)
    processes = Processes.of(target)
    override = "/etc/systemd/system/nova-conductor.service.d/incident.conf"
    variables = "OS_DATABASE__CONNECTION=mysql+pymysql://nova@127.0.0.1:9/nova OS_DATABASE__MAX_RETRIES=-1"
    write = f"printf '[Service]\\nEnvironment={variables}\\n' | install -Dm 644 /dev/stdin {override}"
    lab.exec(node, ["sh", "-c", write])
    try:
        processes.send_signal(lab, node, SignalName.KILL, respawn_window=0)
        # Much shorter than the start timeout.
        wait_for(lambda: any(each.node == node and "DBConnection" in each.reason for each in lab.health().failures), 90)
        assert node in active_nodes(lab, target.clone)
    finally:
        lab.exec(node, ["rm", override])
    # The monitor restarts it after unresponsive_timeout.
    wait_for(lambda: deep_monitor(lab, node, target.name)[0] == SUCCESS, 360)
    health.wait_serving(lab, 400)
    lab.cleanup()


@contextmanager
def stopped(lab: Lab, clone: str) -> Iterator[None]:
    def set_role(role: str) -> None:
        lab.exec("n1", ["crm_resource", "--resource", clone, "--meta", "-p", "target-role", "-v", role])

    set_role("Stopped")
    try:
        wait_for(lambda: not active_nodes(lab, clone), 120)
        yield
    finally:
        lab.exec("n1", ["crm_resource", "--resource", clone, "--meta", "-d", "target-role"])


@pytest.mark.parametrize("backend", ["broker", "database"])
def test_backend_outage_restarts_no_daemon(lab: Lab, backend: str) -> None:
    """The outage lasts longer than unresponsive_timeout and one monitor interval."""
    before = main_pids(lab)
    database_clone = "ndb-sql-clone" if lab.on_ndb else "galera-clone"
    clone = "rabbitmq-clone" if backend == "broker" else database_clone
    with stopped(lab, clone):
        rc, reason = deep_monitor(lab, "n1", "nova-conductor", unresponsive_timeout="0")
        assert rc == DEGRADED, reason
        assert backend in reason, reason
        time.sleep(170)
    health.wait_serving(lab)
    for each in DAEMONS:
        for node in active_nodes(lab, each.clone):
            wait_for(lambda name=each.name, node=node: deep_monitor(lab, node, name)[0] == SUCCESS, 90)
    assert main_pids(lab) == before
    lab.cleanup()
