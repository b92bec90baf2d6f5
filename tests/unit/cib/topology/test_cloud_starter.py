"""The topologies of ``quorate cib init --cloud``."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.admin.workstation.deploy.compare import preflight
from quorate.admin.workstation.nodeconfig.output import PLAY, render_to
from quorate.admin.workstation.nodeconfig.render import require_deployable
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem
from tests.support.cib.commands import run_cib


@pytest.mark.parametrize("database", ["galera", "ndb"])
@pytest.mark.parametrize("frontend", ["address", "dns"])
def test_it_is_deployable_and_discovers_hypervisors(database: str, frontend: str, tmp_path: Path) -> None:
    code, text = run_cib("init", "--cloud", "--database", database, "--frontend", frontend)
    assert code == 0, text
    if database == "ndb":
        with pytest.raises(Problem, match="ndb-commits: choose"):
            parse_topology(text)
    topology = parse_topology(text.replace("# ndb-commits: durable", "ndb-commits: durable"))
    site = Site(topology)
    require_deployable(site)
    assert ("ndb-sql" in site.services) == (database == "ndb")
    assert bool(site.frontend.dns) == (frontend == "dns")
    assert not topology.config.settings
    warnings = (*topology.warnings, *preflight.advice(site), *render_to(topology, tmp_path)[0].warnings)
    assert not warnings
    assert (tmp_path / "nodes" / PLAY).exists()
    assert (tmp_path / "nodes/await_discovery.py").exists()
    for node in topology.nodes:
        nova = tmp_path / f"nodes/{node.name}/files/etc/nova/nova.conf.d/60-quorate.conf"
        assert "discover_hosts_in_cells_interval = 30" in nova.read_text()


def test_a_choice_without_cloud_is_refused() -> None:
    assert run_cib("init", "--database", "ndb").code == 2
