"""The lab's topologies generate exactly the golden files, so new features cannot change existing clusters.

After an intended change to an agent or topology, regenerate them (add ``--format crm`` for the .crm files):

``quorate cib generate lab/topology.yaml -o tests/unit/cib/golden/lab.xml``
"""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.cib.crmsh.render import render_crm
from quorate.cib.generate.xml import render_cib
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import read_topology

GOLDEN = Path(__file__).parent / "golden"
LAB = Path(__file__).parents[3] / "lab"
TOPOLOGIES = {
    "lab": LAB / "topology.yaml",
    "heartbeat": LAB / "topologies" / "heartbeat.yaml",
    "polling": LAB / "topologies" / "polling.yaml",
}


@pytest.mark.parametrize("name", TOPOLOGIES)
def test_lab_topologies_match_golden_files(name: str) -> None:
    cib = build(read_topology(TOPOLOGIES[name]))
    assert render_cib(cib) == (GOLDEN / f"{name}.xml").read_text()
    assert render_crm(cib) == (GOLDEN / f"{name}.crm").read_text()


def test_floating_address_prefers_reachable_nodes_but_is_banned_from_none() -> None:
    assert "rule 10000: not_defined quorate-unreachable" in render_crm(
        build(read_topology(LAB / "topologies/vip.yaml"))
    )
