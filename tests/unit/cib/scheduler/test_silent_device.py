"""Pacemaker's scheduler plans no action for a fence device that has failed, so no recovery can wait for one."""

from __future__ import annotations

from pathlib import Path

import pytest
from lxml import etree

from quorate.cib.generate.xml import render_cib
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from tests.support.cib.topologies import Simulation, actions, changed

BMCS = [{"name": "ipmi", "template": "ipmi", "hosts": {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3"}}]


def planned_for_the_device(output: str) -> list[str]:
    return [line for line in output.splitlines() if "Resource action: ipmi-n1" in line]


@pytest.fixture
def simulation(tmp_path: Path) -> Simulation:
    return Simulation(tmp_path, render_cib(build(parse_topology(changed(fencing=BMCS)))))


@pytest.fixture
def after_a_timeout(simulation: Simulation, tmp_path: Path) -> Simulation:
    """The history that a failed monitor leaves. An injected failure would have another digest than the monitor."""
    simulation.start_all()
    cib = etree.fromstring(simulation.current_cib())
    (monitor,) = cib.iterfind("status//lrm_rsc_op[@id='ipmi-n1_monitor_60000']")
    later = str(int(monitor.get("last-rc-change")) + 60)
    failure = {"id": "ipmi-n1_last_failure_0", "rc-code": "1", "op-status": "2", "last-rc-change": later}
    monitor.addnext(etree.Element("lrm_rsc_op", dict(monitor.attrib) | failure))
    return Simulation(tmp_path, etree.tostring(cib, encoding="unicode"))


def test_only_the_killed_service_is_restarted(after_a_timeout: Simulation) -> None:
    output = after_a_timeout.run("--op-inject=keystone_monitor_10000@n3=7")
    assert "failure ignored" in output
    assert actions(output) == {("keystone", "stop", "n3"), ("keystone", "start", "n3")}
    assert not planned_for_the_device(output)


def test_the_monitor_is_not_scheduled_again_later(after_a_timeout: Simulation) -> None:
    assert not planned_for_the_device(after_a_timeout.run("--set-datetime=2035-01-01"))


def test_a_failed_start_is_not_repeated(simulation: Simulation) -> None:
    failures = (f"--op-fail=ipmi-n1_start_0@{node}=1" for node in ("n2", "n3"))
    first = simulation.run("--quorum=true", "-u", "n1", "-u", "n2", "-u", "n3", *failures)
    assert "Pretending action" in first
    assert not [action for action in actions(simulation.run()) if action[0] == "ipmi-n1"]
