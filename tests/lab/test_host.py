"""The lab starts on stock Debian with cgroup v2 and AppArmor, in QEMU."""

from __future__ import annotations

import subprocess

import pytest

from quorate.lab import paths

pytestmark = pytest.mark.stage("host")


@pytest.mark.timeout(3 * 3600)
def test_the_lab_works_in_a_stock_guest() -> None:
    subprocess.run([paths.PROJECT / "tests/host/run.sh"], cwd=paths.PROJECT, check=True)
