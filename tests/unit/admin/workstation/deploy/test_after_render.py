"""The DNS guide renders the site before the first deployment."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.cli.config import config
from tests.support.deploy.workstation import Snapshot, Workstation, described


def test_first_hint_deploys_the_rendered_secrets(
    unused: Snapshot, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("topology.yaml").write_text(described())
    output = CliRunner().invoke(config, ["render", "topology.yaml", "-o", "my site"]).output
    key = Path("my site/nodes/n1/files/etc/corosync/authkey").read_bytes()
    hint = next(line for line in output.splitlines() if line.startswith("  "))
    workstation = Workstation(tmp_path, unused)
    workstation.run(hint.replace("quorate deploy topology.yaml", "deploy --yes"))
    assert workstation.machines["n1"].read("/etc/corosync/authkey") == key
