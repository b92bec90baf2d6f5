"""Faults that are shell scripts."""

from __future__ import annotations

import random
import subprocess
from pathlib import Path

import pytest

from quorate.lab.chaos.health import HEALTH
from quorate.lab.chaos.scenarios import SCENARIOS
from quorate.lab.faults.composed.fault import ComposedFault
from quorate.lab.faults.incidents import ScriptedIncident, command_for
from quorate.lab.faults.roles import Role
from quorate.lib.system.host import Result
from tests.support.lab.fake_cluster import fake_cluster, run_here
from tests.support.remote import FakeRemote


def test_scripts_of_the_health_group_are_valid_shell() -> None:
    for fault in (each.fault for each in HEALTH):
        if isinstance(fault, ScriptedIncident):
            for script in (fault.cause, fault.correction, fault.expectation):
                subprocess.run(["sh", "-nc", script], check=True)


def test_no_disk_recovers_before_its_scenario_heals_it() -> None:
    held = [each for each in (*HEALTH, *SCENARIOS) if isinstance(each.fault, ComposedFault)]
    assert 0 < min(each.fault.max_seconds - each.hold for each in held) < 90


@pytest.mark.parametrize(("ending", "finding"), [("true", ""), ("echo noise >&2; echo why >&2; false", "n2: why")])
def test_expectation_runs_after_the_correction(tmp_path: Path, ending: str, finding: str) -> None:
    rows = tmp_path / "rows"
    fault = ScriptedIncident(
        name="x",
        description="x",
        service="galera",
        position=2,
        cause=f"echo 1 >{rows}",
        correction=f"echo 2 >>{rows}",
        expectation=f"cat {rows}; {ending}",
    )
    with fault.inject(fake_cluster(FakeRemote().on("sh", run_here)), random.Random(0)) as injected:
        assert injected.findings == []
    assert injected.findings == [finding]
    assert injected.set_aside == [1, 2]


def test_fault_that_ends_with_the_boot_is_healed_by_fencing() -> None:
    cluster = fake_cluster(FakeRemote().on("sh", run_here))
    with ScriptedIncident(
        name="x", description="x", service="galera", position=1, cause="true", correction="false", ends_with_boot=True
    ).inject(cluster, random.Random(0)):
        cluster.power.off("n1")


@pytest.mark.parametrize(("damage", "left"), [("truncate", [b"da"]), ("zero", [bytes(4)]), ("delete", [])])
def test_files_are_damaged_and_their_process_is_killed(tmp_path: Path, damage: str, left: list[bytes]) -> None:
    (tmp_path / "log").write_bytes(b"data")
    with subprocess.Popen(["sleep", "30"]) as server:
        command = f"{command_for('damage_files.py', damage, str(server.pid))} {tmp_path}/* {tmp_path}/missing-*"
        subprocess.run(["sh", "-ec", command], check=True)
    assert server.returncode == -9
    assert [path.read_bytes() for path in tmp_path.iterdir()] == left


def test_fault_hits_the_writer_and_notices_a_restart() -> None:
    output = ["galera-writer,n1,0", "galera-writer,n2,1", "keystone.pid:1"]
    cluster = fake_cluster(FakeRemote().on("sh", lambda *_: Result(0, "\n".join(output), "")))
    fault = ScriptedIncident(
        name="x", description="x", service="galera", position=Role.WRITER, cause="true", restarts_nothing=True
    )
    with fault.inject(cluster, random.Random(0)) as injected:
        output[-1] = "keystone.pid:2"
    assert injected.nodes == ("n2",)
    assert injected.findings == ["restarted: keystone on n1, keystone on n2, keystone on n3"]
