"""Everything in lab/ except lab/docker and lab/images works on a cluster that Docker does not run."""

from __future__ import annotations

import os
import random
import subprocess
import sys
from pathlib import Path

from quorate.lab import faults, paths
from quorate.lab.audits import machine
from quorate.lab.audits.evidence import gather
from quorate.lab.chaos import scenarios
from quorate.lab.cluster.power import OFF, RUNNING
from quorate.lab.cluster.under_test import NEEDS_MACHINES
from quorate.lab.faults.power import PowerAction, PowerFault
from quorate.lab.faults.selection import NodesAt
from quorate.lab.logs import files
from quorate.lab.services import SERVICES
from tests.support.lab.fake_cluster import answer_healthy, fake_cluster, run_here
from tests.support.remote import FakeRemote


def test_modules_import_without_the_docker_package() -> None:
    names = [path.relative_to(paths.LAB).with_suffix("").parts for path in paths.LAB.rglob("*.py")]
    # The files in scripts/ are programs for the nodes.
    names = [parts for parts in names if "scripts" not in parts]
    modules = [".".join(("quorate.lab", *parts)) for parts in names if parts[0] not in ("docker", "images")]
    assert "quorate.lab.chaos.runner" in modules
    code = "import sys; sys.modules['docker'] = None; [__import__(name) for name in sys.argv[1:]]"
    subprocess.run([sys.executable, "-c", code, *modules], check=True)


def test_faults_that_need_docker_say_so() -> None:
    cluster = fake_cluster(answer_healthy(FakeRemote(), *(service.clone for service in SERVICES)))
    reasons = {each.name: each.unavailable_reason(cluster) for each in scenarios.SCENARIOS}
    prefixes = ("pause", "reboot", "power-loss", "disk-full", "hung-disk", "slow-disk", "oom-kill", "pull-plug")
    skipped = {name for name in reasons if name.startswith(prefixes)}
    assert {name: reason for name, reason in reasons.items() if reason} == dict.fromkeys(skipped, NEEDS_MACHINES)


def test_power_off_is_healed() -> None:
    cluster = fake_cluster()
    with PowerFault(PowerAction.POWER_OFF, NodesAt(2)).inject(cluster, random.Random(1)):
        assert cluster.power.state("n2").status == OFF
        assert cluster.running() == ("n1", "n3")
        assert machine.power(gather(cluster, ())).problems == ("n2 is off",)
    assert machine.power(gather(cluster, ())).detail == "3 nodes are running"


def test_reset_boots_the_node_again() -> None:
    cluster = fake_cluster()
    before = cluster.power.state("n1")
    with faults.find("reset-on-all").inject(cluster, random.Random(1)):
        assert cluster.power.state("n1").status == RUNNING
        assert cluster.power.state("n1").boot != before.boot


def test_log_reader_skips_what_is_not_a_regular_file(tmp_path: Path) -> None:
    (tmp_path / "good").write_text("text")
    os.mkfifo(tmp_path / "fifo")
    (tmp_path / "link").symlink_to("good")
    cluster = fake_cluster(FakeRemote(default=run_here))
    assert files.read(cluster, "n1", [str(tmp_path)]) == {str(tmp_path / "good"): "text"}
