"""The pcs script and the guide's update, with the installed pcs and a CIB file in place of a cluster."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cib.canonical.key import Section, SettingKey, SettingKind
from quorate.cib.canonical.normalize import normalize
from quorate.cib.generate.pcs import render_pcs
from quorate.cib.generate.xml import render_cib
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from tests.support.cib.commands import run_cib
from tests.support.lab.guides import commands

needs_pcs = pytest.mark.skipif(shutil.which("pcs") is None, reason="pcs is not installed")
NODES = "".join(f'<node id="{number}" uname="n{number}"/>' for number in (1, 2, 3))
# Without the feature set that a cluster records, crm_diff writes an obsolete format.
FEATURE_SET = 'crm_feature_set="3.16.1"'
EMPTY = (
    f'<cib {FEATURE_SET} validate-with="pacemaker-3.7" admin_epoch="0" epoch="1" num_updates="0">'
    f"<configuration><crm_config/><nodes>{NODES}</nodes><resources/><constraints/></configuration><status/></cib>"
)
# Each call of pcs takes a second or more, so this has about one object of each kind.
EVERY_SYNTAX = """\
nodes:
  - {name: n1, address: 192.0.2.1, roles: [db]}
  - {name: n2, address: 192.0.2.2}
  - {name: n3, address: 192.0.2.3}
fencing:
  - {name: ipmi, template: ipmi, hosts: {n1: 10.9.0.1}, parameters: {username: fence}}
  - {name: watchdog, template: watchdog, timeout: 15s}
levels: [{nodes: [n1], devices: [[ipmi-n1], [watchdog]]}]
services: {galera: {on: [db]}}
resources:
  web: {group: [{name: server, agent: "ocf:pacemaker:Dummy"}], clone: {}, after: [galera], with: [galera]}
cluster: {operation-defaults: {timeout: 40s}}
extra: {constraints: '<rsc_location id="raw" rsc="web-clone" node="n1" score="5"/>'}
"""
OLD = """\
nodes: [{name: n1, address: 192.0.2.1}, {name: n2, address: 192.0.2.2}]
fencing: none
services: {galera: {}}
"""
NEW = OLD.replace("galera: {}", "galera: {parameters: {suspect_timeout: 3s}}, keystone: {}")
STANDBY = '<instance_attributes id="s"><nvpair id="s-on" name="standby" value="on"/></instance_attributes>'


def run(directory: Path, script: str) -> str:
    """Run *script* in *directory*, whose ``live.xml`` is the cluster, and return its output."""
    for name in ("pcs", "cibadmin"):
        text = f'#!/bin/sh\nCIB_file=${{CIB_file:-{directory}/live.xml}} exec {shutil.which(name)} "$@"\n'
        (directory / name).write_text(text)
        (directory / name).chmod(0o755)
    path = f"{directory}:{Path(sys.executable).parent}:{os.environ['PATH']}"
    environment = {**os.environ, "PATH": path}
    done = subprocess.run(
        ["sh", "-ec", script], cwd=directory, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr[-2000:]
    return done.stdout + done.stderr


@needs_pcs
@pytest.mark.slow
def test_script_creates_the_same_cib_without_deprecation_warnings(tmp_path: Path) -> None:
    cib = build(parse_topology(EVERY_SYNTAX))
    # pcs accepts this property only where the service sbd is enabled.
    cib = replace(cib, properties=tuple(each for each in cib.properties if each[0] != "stonith-watchdog-timeout"))
    (tmp_path / "live.xml").write_text(EMPTY)
    # A new cluster has the newest schema.
    run(tmp_path, "cibadmin --upgrade --force")
    output = run(tmp_path, render_pcs(cib))
    assert [line for line in output.splitlines() if "deprecat" in line.lower()] == []
    assert normalize((tmp_path / "live.xml").read_text()).settings == normalize(render_cib(cib)).settings


def cluster_in_use(directory: Path) -> Path:
    (directory / "topology.yaml").write_text(NEW)
    live = directory / "live.xml"
    text = render_cib(build(parse_topology(OLD))).replace('uname="n2"/>', f'uname="n2">{STANDBY}</node>')
    live.write_text(text.replace("<cib ", f"<cib {FEATURE_SET} "))
    return live


def assert_updated(cib: str) -> None:
    assert STANDBY in "".join(line.strip() for line in cib.splitlines())
    settings = normalize(cib).settings
    assert SettingKey(Section.RESOURCE, "keystone") in settings
    assert SettingKey(Section.RESOURCE, "galera", SettingKind.PARAMETER, "suspect_timeout") in settings


def test_update_as_xml_is_the_whole_cib(tmp_path: Path) -> None:
    live = cluster_in_use(tmp_path)
    arguments = ("--against", live, "--format", "xml", "-o", tmp_path / "new.xml")
    assert run_cib("generate", tmp_path / "topology.yaml", *arguments).code == 0
    assert_updated((tmp_path / "new.xml").read_text())
    live.write_text(live.read_text().replace('provider="quorate"', 'provider="heartbeat"'))
    assert run_cib("generate", tmp_path / "topology.yaml", *arguments).code == 2, "it would replace the agent"


@needs_pcs
@pytest.mark.slow
def test_guide_updates_a_cluster(tmp_path: Path) -> None:
    live = cluster_in_use(tmp_path)
    script = commands("cib.md", "Use pcs instead of crmsh")
    assert "CIB updated" in run(tmp_path, script)
    assert_updated(live.read_text())
    assert "nothing to push" in run(tmp_path, script)
