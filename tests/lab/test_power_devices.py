"""Debian's fence agents fence the nodes, and a silent BMC delays nothing else.

This uses the running lab, which must have lab/topologies/ipmi.yaml. Run with ``-s`` to see the times.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.docker.machines import DockerMachines
from quorate.lab.power_devices import power_devices
from tests.support.lab import sentinels
from tests.support.lab.detection_time import TARGETS, measure_detection
from tests.support.lab.environment import NAME
from tests.support.lab.recovery import wait_until

pytestmark = [pytest.mark.stage("power"), pytest.mark.timeout(900)]

(KEYSTONE,) = (target for target in TARGETS if target.name == "keystone")
# Seconds by which two recoveries differ on a busy host. Waiting for the device would take up to 20.
TOLERANCE = 3.0


@pytest.fixture
def ipmi_lab() -> Lab:
    lab = open_lab(NAME, engine.connect())
    assert power_devices(lab.topology, lab.layout), "run: quorate lab up --topology lab/topologies/ipmi.yaml"
    lab.cleanup()
    sentinels.await_recovery(lab, 360)
    return lab


@contextmanager
def silent_bmc(lab: Lab, node: str) -> Iterator[None]:
    machines = DockerMachines(lab.client, lab.layout)
    machines.switch_bmc(node, on=False)
    try:
        yield
    finally:
        machines.switch_bmc(node, on=True)
        lab.cleanup()


def test_a_silent_bmc_does_not_delay_the_restart_of_keystone(ipmi_lab: Lab) -> None:
    lab = ipmi_lab
    usual = measure_detection(lab, KEYSTONE, "n2")
    with silent_bmc(lab, "n1"):
        wait_until(
            "the BMC's monitor to fail", lambda: "ipmi-n1" in {failure.resource for failure in lab.health().failures}
        )
        # The first kill would meet a restart of the device, and the second a repetition of that.
        with_silent_bmc = [measure_detection(lab, KEYSTONE, node) for node in ("n3", "n2")]
        status = lab.exec("n2", ["quorate-status", "--timeout=60"], timeout=90, check=False)
    print(f"Usually: {usual}\nWith a silent BMC: {with_silent_bmc}")
    # After this point, the time is Keystone's own.
    assert max(detection.start_s for detection in with_silent_bmc) <= usual.start_s + TOLERANCE
    assert status.rc == 1, status.out
    assert "ipmi-n1" in status.out


def reboot(lab: Lab, node: str) -> None:
    """Freeze *node*, and wait until the cluster has fenced it."""
    before = lab.power.state(node)
    began = time.monotonic()
    lab.require_machines().pause(node)
    wait_until(f"{node} to be rebooted", lambda: lab.power.state(node).boot != before.boot, 240)
    print(f"{node} was rebooted after {time.monotonic() - began:.0f} s")


def test_a_frozen_node_is_rebooted_by_its_bmc(ipmi_lab: Lab) -> None:
    bmc = ipmi_lab.client.containers.get(ipmi_lab.layout.container("bmc-n3"))
    before = bmc.logs()
    reboot(ipmi_lab, "n3")
    assert bmc.logs().removeprefix(before) == b"power off\npower on\n"
    ipmi_lab.wait_healthy(360)


def test_a_node_that_boots_before_corosync_has_missed_it_returns(ipmi_lab: Lab) -> None:
    """After a failed stop, Pacemaker fences a node that is still a member."""
    before = ipmi_lab.power.state("n3").boot
    ipmi_lab.exec("n1", ["stonith_admin", "--reboot", "n3"], timeout=120)
    assert ipmi_lab.power.state("n3").boot != before
    ipmi_lab.wait_healthy(360)


def test_the_pdu_reboots_a_node_whose_bmc_is_silent(ipmi_lab: Lab) -> None:
    with silent_bmc(ipmi_lab, "n3"):
        reboot(ipmi_lab, "n3")
    ipmi_lab.wait_healthy(360)
