"""A plan that 0.4.0 has saved."""

from __future__ import annotations

import json
from pathlib import Path

from lxml import etree

from quorate.cib.plan.merge import version
from quorate.cib.plan.plan import load, save
from tests.support.stored import FILES, old_cluster

PLAN = FILES / "plan-2.json"


def test_every_field_is_read(tmp_path: Path) -> None:
    plan = load(str(PLAN))
    assert plan.changes
    assert plan.prediction.effects
    save(plan, str(tmp_path / "again.json"))
    assert json.loads((tmp_path / "again.json").read_text()) == json.loads(PLAN.read_text())


def test_the_plan_still_fits_its_cluster(tmp_path: Path) -> None:
    """`apply` would call the plan stale if the digest of the same CIB had changed."""
    workstation, _ = old_cluster("galera", tmp_path)
    assert load(str(PLAN)).base == version(etree.fromstring(workstation.machines.state.cib))
