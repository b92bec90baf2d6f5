"""The lab's further networks, and the clients' failover from a controller that is sick or has lost its power.

This uses the running lab, which must have lab/topologies/vip.yaml.
"""

from __future__ import annotations

import re
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.agents.sentinel.decide.majority import EVICT_AFTER
from quorate.lab.chaos import runner
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.chaos.scenarios import PLUGS, find
from quorate.lab.chaos.sick import SICK
from quorate.lab.cluster import health
from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.docker.restore import LabRestorer, forget_penalties
from quorate.lab.faults.operations import await_state
from quorate.lab.guard.switch import DropPackets, PullCable
from quorate.lab.workloads.rpc import Rpc
from tests.support.lab.environment import NAME
from tests.support.lab.outcomes import assert_valid
from tests.support.lab.recovery import wait_until

pytestmark = [pytest.mark.stage("address"), pytest.mark.timeout(1200)]

NODE = "n3"
PUBLIC_INTERFACE = "eth1"
BUSY_UNIT = "quorate-test-busy"
TICKS_PER_SECOND = 100
FREE_SHARE = 0.4
"""The share of one core that a busy process gets at least, if nothing limits it."""
REQUESTER = """
import time
from quorate.lab.docker import engine
from quorate.lab.docker.lab import open_lab
from quorate.lab.guard.cgroups import LimitCpu
from quorate.lab.guard.container import ProgramSelector
from quorate.lab.guard.processes import StopProcesses
with open_lab({lab!r}, engine.connect()).require_machines().hold({node!r}, {mechanism}, 300):
    print("held", flush=True)
    time.sleep(300)
"""


@pytest.fixture
def lab() -> Lab:
    """The running lab, after it has recovered from the previous test."""
    opened = open_lab(NAME, engine.connect())
    assert opened.layout.further_networks, "run: quorate lab up --topology lab/topologies/vip.yaml"
    # Each cut-off doubles the next ban, which would soon last longer than this wait.
    forget_penalties(opened)
    opened.wait_healthy(400)
    health.wait_serving(opened)
    return opened


def is_reachable(address: str) -> bool:
    """Return whether the kernel at *address* refuses a connection to a closed port within half a second."""
    try:
        socket.create_connection((address, 9), 0.5).close()
    except OSError as error:
        return isinstance(error, ConnectionRefusedError)
    return True


def public_address(lab: Lab, node: str) -> str:
    (network,) = (each for each in lab.layout.further_networks if each.contains(lab.client_address))
    return network.addresses[node]


def test_interfaces_have_the_names_from_the_topology(lab: Lab) -> None:
    for node in lab.topology.nodes:
        expected = {node.address: "eth0", public_address(lab, node.name): PUBLIC_INTERFACE, node.ring1_address: "eth2"}
        for address, interface in expected.items():
            assert lab.exec(node.name, ["ip", "-oneline", "address", "show", "to", address]).out.split()[1] == interface
            assert is_reachable(address)


def test_corosync_has_both_links(lab: Lab) -> None:
    for node in lab.topology.nodes:
        status = lab.exec(node.name, ["corosync-cfgtool", "-s"]).out
        assert re.findall(r"addr\s*= (\S+)", status) == [node.address, node.ring1_address]
        assert len(re.findall(r"\bconnected\b", status)) == 2 * (len(lab.nodes) - 1), status


def is_online(lab: Lab) -> bool:
    return any(state.name == NODE and state.online for state in lab.health().nodes)


def has_carrier(lab: Lab) -> bool:
    return lab.exec(NODE, ["cat", f"/sys/class/net/{PUBLIC_INTERFACE}/carrier"]).out.strip() == "1"


@pytest.mark.parametrize("keeps_carrier", [False, True], ids=["cable", "port"])
def test_a_cable_stays_broken_across_a_power_cycle(lab: Lab, keeps_carrier: bool) -> None:
    address = public_address(lab, NODE)
    boot = lab.power.state(NODE).boot
    with lab.require_machines().hold(NODE, DropPackets(address) if keeps_carrier else PullCable(address), 900):
        assert not is_reachable(address)
        assert has_carrier(lab) == keeps_carrier
        try:
            lab.power.off(NODE)
            await_state(f"{NODE} is offline", lambda: not is_online(lab))
        finally:
            lab.power.on(NODE)
        await_state(f"{NODE} is online", lambda: is_online(lab), 300)
        assert lab.power.state(NODE).boot != boot
        assert not is_reachable(address)
        assert has_carrier(lab) == keeps_carrier
    wait_until(f"{address} answers", lambda: is_reachable(address), 30)
    assert has_carrier(lab)
    lab.wait_healthy(400)


@pytest.fixture
def busy_pid(lab: Lab) -> Iterator[str]:
    """A process on NODE that uses all the CPU time it can get. It has a unit, as the services have."""
    start = ["systemd-run", "--collect", f"--unit={BUSY_UNIT}", "--service-type=exec", "--property=RuntimeMaxSec=300"]
    lab.exec(NODE, [*start, "sha256sum", "/dev/zero"])
    yield lab.exec(NODE, ["systemctl", "show", "--value", "--property=MainPID", BUSY_UNIT]).out.strip()
    lab.exec(NODE, ["systemctl", "stop", BUSY_UNIT], check=False)


def cpu_share(lab: Lab, pid: str) -> float:
    """Return the share of one core that the process *pid* on NODE uses in the next two seconds."""

    def ticks() -> int:
        # The fields utime and stime: see proc_pid_stat(5).
        fields = lab.exec(NODE, ["cat", f"/proc/{pid}/stat"]).out.rpartition(")")[2].split()
        return int(fields[11]) + int(fields[12])

    began = time.monotonic()
    before = ticks()
    time.sleep(2)
    used = ticks() - before
    return used / TICKS_PER_SECOND / (time.monotonic() - began)


@pytest.mark.parametrize(
    ("mechanism", "max_share"),
    [
        pytest.param("StopProcesses()", 0.0, id="hang"),
        pytest.param("LimitCpu(0.05, (ProgramSelector(('sha256sum',)),))", 0.08, id="slow-process"),
        pytest.param("LimitCpu(0.2)", 0.25, id="slow-node"),
    ],
)
def test_a_fault_takes_effect_and_ends_when_its_requester_is_killed(
    lab: Lab, busy_pid: str, mechanism: str, max_share: float
) -> None:
    def runs_freely() -> bool:
        return cpu_share(lab, busy_pid) > FREE_SHARE

    wait_until("the process is busy", runs_freely, 60)
    argv = [sys.executable, "-c", REQUESTER.format(lab=lab.name, node=NODE, mechanism=mechanism)]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as requester:
        try:
            assert requester.stdout
            assert requester.stdout.readline() == "held\n"
            assert cpu_share(lab, busy_pid) <= max_share
        finally:
            requester.kill()
    wait_until("the fault has ended", runs_freely, 60)
    assert lab.exec(NODE, ["pgrep", "--list-name", "--runstates", "T"], check=False).out == ""


def test_each_rpc_host_prefers_another_broker(lab: Lab) -> None:
    with Rpc().hosts(lab) as hosts:
        for node in lab.nodes:
            peers = lab.exec(node, ["ss", "-Htn", "state", "established", "sport = :5672 or sport = :5671"]).out
            assert sum(f" {host.address}:" in peers for host in hosts) == 1


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("scenario", [*PLUGS, *SICK], ids=lambda scenario: scenario.name)
def test_clients_fail_over(lab: Lab, scenario: Scenario, tmp_path: Path) -> None:
    LabRestorer(lab).restore(audited=True)
    outcome = runner.run(scenario, lab, tmp_path / "run", seed=1)
    print(*(f"{each.checker}: {each.message}" for each in outcome.verdicts), sep="\n")
    assert_valid(outcome)


def test_a_node_that_can_start_no_process_for_a_while_is_not_rebooted(lab: Lab, tmp_path: Path) -> None:
    LabRestorer(lab).restore(audited=True)
    assert_valid(runner.run(find("limit-tasks-on-holder"), lab, tmp_path / "run", seed=1))


def test_a_node_whose_stop_keeps_failing_is_rebooted(lab: Lab) -> None:
    boot = lab.power.state(NODE).boot
    lab.exec(NODE, ["mount", "--bind", "/bin/false", "/usr/lib/ocf/resource.d/quorate/nova-api"])
    began = time.monotonic()
    wait_until(f"{NODE} is rebooted", lambda: lab.power.state(NODE).boot != boot, 300)
    assert time.monotonic() - began > EVICT_AFTER
    lab.wait_healthy(400)
