"""The topologies in examples/ lint, render and prove clean."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.admin.workstation.nodeconfig.output import render_to
from quorate.cib.topology.reader import read_topology
from tests.support.cib.commands import run_cib

pytestmark = pytest.mark.parametrize(
    "example", sorted((Path(__file__).parents[3] / "examples").glob("*.yaml")), ids=lambda path: path.stem
)


def test_lints_and_renders_without_warnings(example: Path, tmp_path: Path) -> None:
    code, output = run_cib("lint", example)
    assert code == 0, output
    topology = read_topology(example)
    warnings = (*topology.warnings, *render_to(topology, tmp_path)[0].warnings)
    assert not warnings


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_proves_clean(example: Path) -> None:
    code, output = run_cib("prove", example)
    assert code == 0, output
