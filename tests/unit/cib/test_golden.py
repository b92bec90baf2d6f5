"""The lab's topologies give the bytes that they always gave: a new feature changes no cluster that does not use it.

An agent's declaration or a lab's topology that changes on purpose changes these files too:
``quorate cib generate lab/topology.yaml -o tests/cib/golden/lab.xml`` (``--format crm`` for the text).
"""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.cib.crmsh.render import render_crm
from quorate.cib.generate.xml import render_cib
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import read_topology

HERE = Path(__file__).parent / "golden"
LAB = Path(__file__).parents[3] / "lab"
TOPOLOGIES = {
    "lab": LAB / "topology.yaml",
    "heartbeat": LAB / "topologies" / "heartbeat.yaml",
    "polling": LAB / "topologies" / "polling.yaml",
}


@pytest.mark.parametrize("name", TOPOLOGIES)
def test_the_labs_topologies_give_the_same_bytes(name: str) -> None:
    cib = build(read_topology(TOPOLOGIES[name]))
    assert render_cib(cib) == (HERE / f"{name}.xml").read_text()
    assert render_crm(cib) == (HERE / f"{name}.crm").read_text()
