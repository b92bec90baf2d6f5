"""Plugs with Pacemaker's separators in them."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.cib.generate.xml import render_cib
from quorate.cib.query import host_map
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.cli.main import quorate_command
from quorate.lib.errors import Problem
from tests.support.cib.topologies import changed

PLUGS = {"n1": "1:5", "n2": "controller two", "n3": "a=b;c,4"}
WRITTEN = r"n1:1\:5;n2:controller\ two;n3:a\=b\;c,4"


def with_plugs(plugs: dict[str, str]) -> str:
    return changed(fencing=[{"name": "pdu", "template": "external", "agent": "fence_apc", "hosts": plugs}])


def test_separators_in_a_plug_are_escaped() -> None:
    assert f'value="{WRITTEN}"' in render_cib(build(parse_topology(with_plugs(PLUGS))))
    assert host_map.read(WRITTEN) == PLUGS


@pytest.mark.parametrize("output_format", ["xml", "crm"])
def test_escaped_plugs_pass_lint_and_survive_each_format(output_format: str, tmp_path: Path) -> None:
    topology = tmp_path / "topology.yaml"
    cib = tmp_path / f"cib.{output_format}"
    topology.write_text(with_plugs(PLUGS))
    for arguments in (
        ["generate", topology, "--format", output_format, "-o", cib],
        ["lint", cib, "--only", "fencing-host-map-bad,fencing-host-unknown,fencing-shared-target"],
        ["diff", cib, topology],
    ):
        result = CliRunner().invoke(quorate_command, ["cib", *map(str, arguments)])
        assert result.exit_code == 0, result.output


@pytest.mark.parametrize("entry", ["n1:1:5", "n1", "n1:", ":1", "n1:1\\"])
def test_an_entry_that_pacemaker_misreads_names_no_node(entry: str) -> None:
    assert host_map.malformed_entries(f"n2=2 {entry}") == [entry]
    assert host_map.read(f"n2=2 {entry}") == {"n2": "2"}


def test_a_backslash_is_refused_because_pacemaker_drops_it() -> None:
    with pytest.raises(Problem, match="n1: cannot contain a backslash"):
        parse_topology(with_plugs(PLUGS | {"n1": "a\\b"}))
