"""Tests for the agent CPU benchmark."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from quorate.admin.workstation.progress import Progress
from quorate.lab import paths
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lib.errors import Failed
from tests.bench import agent_cpu
from tests.support.lab.fake_cluster import answer_healthy, fake_cluster
from tests.support.remote import Call, FakeRemote


def fake_lab(command: str) -> ClusterUnderTest:
    """Return a lab that runs the measuring script locally, with *command* in place of every agent."""

    def execute(call: Call) -> str:
        work = json.loads(call.stdin or "") | {"argv": [command], "baseline": [command], "runs": 1}
        return subprocess.check_output([sys.executable, "-IS", *call.argv[1:]], input=json.dumps(work), text=True)

    remote = answer_healthy(FakeRemote(("n1",), default=execute), "keystone-clone", "sentinel-clone")
    return fake_cluster(remote, address="127.0.0.1")


def test_monitor_is_measured_with_and_without_the_health_lease() -> None:
    rows = agent_cpu.table(agent_cpu.measure(fake_lab("/bin/true"), Progress())).rows
    assert {row[0]: row[-1] for row in rows if "monitor" in row[0]} == {
        "quorate/keystone monitor": "2",
        "quorate/keystone monitor (health lease)": "",
        "quorate/sentinel monitor": "2",
    }


def test_failing_action_is_not_measured() -> None:
    with pytest.raises(Failed, match="exit code 1, expected 0"):
        agent_cpu.measure(fake_lab("/bin/false"), Progress())


@pytest.mark.parametrize(("extra_env", "starts_python"), [({}, False), (agent_cpu.IGNORE_LEASE, True)])
def test_launcher_ignores_the_lease_on_request(tmp_path: Path, extra_env: dict[str, str], starts_python: bool) -> None:
    (tmp_path / "uptime").write_text("100.00 0\n")
    (tmp_path / "keystone").write_text("102\n")
    script = (paths.PROJECT / "agents" / "launcher").read_text().replace("/usr/bin/python3", "/bin/echo")
    script = script.replace("/run/quorate/leases", str(tmp_path)).replace("/proc/uptime", f"{tmp_path}/uptime")
    script = script.replace("${0%/*}/../../lib/quorate", str(tmp_path))
    env = {"OCF_RESOURCE_INSTANCE": "keystone", "OCF_RESKEY_CRM_meta_interval": "10000", **extra_env}
    assert bool(subprocess.check_output(["/bin/sh", "-c", script, "keystone", "monitor"], env=env)) == starts_python
