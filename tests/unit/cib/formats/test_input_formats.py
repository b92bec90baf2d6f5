"""The commands read the files that operators have, or say how to get a usable one."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import sys
from types import ModuleType

import pytest

from quorate.cib.formats import input_formats
from quorate.cib.query.cluster import read_cib
from quorate.cib.scheduler.runner import simulate, steady_state
from quorate.cib.sources.document import load_document, parse_document
from tests.support.cib.builders import cib
from tests.support.cib.commands import CASES, run_cib
from tests.support.cib.fixture_types import Write
from tests.support.cib.topologies import LAB

PE_INPUT = CASES / "pe-input-1.bz2"
OLD = (CASES / "old-properties.crm").read_text()


@pytest.mark.parametrize("command", [["lint"], ["verify"], ["diff", PE_INPUT]])
def test_pe_input_is_read(command: list[str]) -> None:
    code, output = run_cib(*command, PE_INPUT)
    assert code == 0, output


@pytest.mark.parametrize("module", [bz2, gzip, lzma])
def test_compression_is_recognised_by_content(write: Write, module: ModuleType) -> None:
    data = module.compress(cib().encode())
    assert list(read_cib(load_document(str(write(data, "cib"))).root).by_id) == ["p"]
    code, output = run_cib("lint", write(data[:-20], "truncated"))
    assert code == 2
    assert "truncated: cannot be decompressed" in output


def test_verify_reads_a_topology_from_a_pipe(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(LAB.encode())))
    code, output = run_cib("verify", "-")
    assert code == 0, output


def test_decompression_is_limited(write: Write, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(input_formats, "MAX_INPUT_MIB", 1)
    assert "larger than 1 MiB" in run_cib("lint", write(gzip.compress(b" " * 2_000_000))).output


@pytest.mark.parametrize("name", ["pcs-config.txt", "pcs-commands.txt"])
@pytest.mark.parametrize("command", [["lint"], ["verify"], ["prove"]])
def test_pcs_text_names_the_export_command(command: list[str], name: str) -> None:
    code, output = run_cib(*command, CASES / name)
    assert code == 2
    assert "use `pcs cluster cib`" in output


@pytest.mark.parametrize(
    ("text", "command"),
    [
        ("#!/bin/sh\nset -e\nsudo pcs -f cib.xml resource create a Dummy", "pcs cluster cib"),
        ("[root@a ~]# pcs constraint\nLocation Constraints:\n", "pcs cluster cib"),
        ("Location Constraints:\n  resource 'vip' prefers node 'a' with score 5\n", "pcs cluster cib"),
        ("Colocation Set Constraints:\n  Set Constraint:\n", "pcs cluster cib"),
        ("Group: web\n  Resource: vip (class=ocf provider=heartbeat type=IPaddr2)\n", "pcs cluster cib"),
        ("Node Attributes:\n a: rack=1\n", "pcs cluster cib"),
        ("Node List:\n  * Online: [ a b ]\n", "cibadmin --query"),
        ("  * Clone Set: db-clone [db]:\n", "cibadmin --query"),
        ("Cluster Summary:\n  * Stack: corosync", "cibadmin --query"),
        ("crm configure primitive a Dummy", "cibadmin --query"),
    ],
)
def test_other_tool_output_names_the_export_command(write: Write, text: str, command: str) -> None:
    assert f"use `{command}`" in run_cib("lint", write(text)).output


@pytest.mark.parametrize(
    "extra",
    [
        "",
        'node $id="4" d:normal\nproperty $id="cib-bootstrap-options" default-resource-stickiness="5"',
        "primitive d ocf:pacemaker:Stateful op start interval=0 requires=nothing\nms m d meta master-max=1\n"
        "colocation k inf: vip m:Master\norder o inf: m:promote vip:start",
    ],
)
def test_old_crmsh_text_is_simulated(extra: str) -> None:
    assert steady_state(parse_document(OLD + extra, "old.crm").root).where("vip")


def test_property_is_named_if_no_schema_accepts_the_text(write: Write) -> None:
    code, output = run_cib("lint", write(OLD + "location l vip role=Promoted 1: a"))
    assert code != 0
    assert "cluster property cluster-infrastructure" in output


@pytest.mark.parametrize(
    ("properties", "enabled"),
    [
        ("stonith-enabled=true fencing-enabled=false", False),
        ("stonith-enabled=false fencing-enabled=true dc-version=3.0.2-1", True),
        ("stonith-enabled=true fencing-enabled=false dc-version=2.1.5-a3f44794f94", True),
    ],
)
def test_scheduler_and_reader_agree_on_pacemaker_3_names(properties: str, enabled: bool) -> None:
    text = cib(properties=properties).replace("pacemaker-3.7", "pacemaker-4.0")
    assert read_cib(parse_document(text, "cib").root).fencing_enabled is enabled
    # With fencing enabled and no device, the scheduler starts nothing.
    assert bool(simulate(text).active) is not enabled


def test_fencing_enabled_is_linted_and_simulated() -> None:
    output = run_cib("lint", CASES / "fencing-enabled.crm").output
    assert "fencing-off: fencing-enabled=false" in output
    assert "1 error, 0 warnings" in output
    assert steady_state(load_document(str(CASES / "fencing-enabled.crm")).root).where("vip")


def test_plan_while_a_node_is_shutting_down(write: Write) -> None:
    path = CASES / "node-shutting-down.xml"
    code, output = run_cib("plan", path, "--against", path)
    assert code == 0, output
    assert "no changes" in output.lower()
    changed = write(path.read_text().replace("192.0.2.10", "192.0.2.20"))
    assert "192.0.2.20" in run_cib("plan", changed, "--against", path).output
