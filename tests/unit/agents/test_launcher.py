"""The launcher answers a recurring depth-0 monitor from a valid health lease, and starts Python otherwise."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from quorate.lab import paths


@pytest.mark.parametrize(("depth", "expiry", "starts_python"), [(0, 102, False), (0, 100, True), (10, 102, True)])
def test_health_lease(tmp_path: Path, depth: int, expiry: int, starts_python: bool) -> None:
    (tmp_path / "uptime").write_text("100.00 0\n")
    (tmp_path / "keystone").write_text(f"{expiry}\n")
    script = (paths.PROJECT / "agents" / "launcher").read_text().replace("/usr/bin/python3", "/bin/echo")
    script = script.replace("/run/quorate/leases", str(tmp_path)).replace("/proc/uptime", f"{tmp_path}/uptime")
    script = script.replace("${0%/*}/../../lib/quorate", str(tmp_path))
    env = {"OCF_RESOURCE_INSTANCE": "keystone", "OCF_RESKEY_CRM_meta_interval": "10000", "OCF_CHECK_LEVEL": str(depth)}
    output = subprocess.check_output(["/bin/sh", "-c", script, "keystone", "monitor"], env=env)
    assert bool(output) == starts_python
