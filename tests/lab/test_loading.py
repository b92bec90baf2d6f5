"""Each output format of the generator loads into a real, empty cluster and produces the same CIB."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import pytest

from quorate.admin.workstation.cluster import File
from quorate.cib.canonical.exact import difference
from quorate.cib.canonical.normalize import normalize
from quorate.cib.crmsh.render import render_crm
from quorate.cib.generate.pcs import render_pcs
from quorate.cib.generate.xml import render_cib
from quorate.cib.topology.build import build
from quorate.cib.topology.model import Topology
from quorate.lab import layout
from quorate.lab.docker import bringup, engine
from quorate.lab.docker.lab import Lab, open_lab
from tests.support.lab.release import RELEASE, TOPOLOGY

pytestmark = pytest.mark.stage("tools")

NAME = "loading"
SUBNET = "172.30.79.0/24"


@pytest.fixture(scope="module")
def empty_lab() -> Iterator[Lab]:
    """A temporary lab of three nodes with an empty CIB."""
    opened = open_lab(NAME, engine.connect(), TOPOLOGY, SUBNET)
    try:
        bringup.up(opened, RELEASE, layout.topology_text(TOPOLOGY, SUBNET), bare=True)
        yield opened
    finally:
        bringup.down(NAME, opened.client)


@pytest.fixture
def topology(empty_lab: Lab) -> Topology:
    """The lab's full topology in maintenance mode, so that no resource starts."""
    topology = empty_lab.topology
    return replace(topology, options=tuple(sorted({**dict(topology.options), "maintenance-mode": "true"}.items())))


@pytest.fixture
def lab(empty_lab: Lab) -> Iterator[Lab]:
    """An empty CIB for each test."""
    yield empty_lab
    empty_lab.exec("n1", ["crm", "configure", "property", "maintenance-mode=true"])
    empty_lab.exec("n1", ["crm", "-F", "configure", "erase"], timeout=60)


def upload(lab: Lab, text: str) -> str:
    path = "/var/lib/pacemaker/generated"
    lab.put("n1", [File(path, text.encode(), owner="hacluster", group="haclient", mode=0o600)])
    return path


def live_cib(lab: Lab) -> str:
    return lab.exec("n1", ["cibadmin", "--query"]).out


@pytest.mark.stage("core")
def test_load_xml(lab: Lab, topology: Topology) -> None:
    generated = render_cib(build(topology))
    result = lab.exec("n1", ["crm", "configure", "load", "xml", "replace", upload(lab, generated)], timeout=60)
    assert "rror" not in result.out + result.err
    assert difference(generated, live_cib(lab)) == ""
    checked = lab.exec("n2", ["crm_verify", "--live-check", "-V"], check=False)
    assert checked.rc == 0
    assert checked.out == ""
    assert checked.err == ""


@pytest.mark.stage("core")
def test_load_crmsh_syntax(lab: Lab, topology: Topology) -> None:
    cib = build(topology)
    result = lab.exec("n1", ["crm", "configure", "load", "update", upload(lab, render_crm(cib))], timeout=60)
    assert "rror" not in result.out + result.err
    assert difference(render_cib(cib), live_cib(lab)) == ""
    checked = lab.exec("n2", ["crm_verify", "--live-check", "-V"], check=False)
    assert checked.rc == 0
    assert checked.out == ""
    assert checked.err == ""


def test_load_pcs_commands(lab: Lab, topology: Topology) -> None:
    cib = build(topology)
    result = lab.exec("n1", ["sh", upload(lab, render_pcs(cib))], timeout=600)
    assert "deprecat" not in (result.out + result.err).lower()
    # pcs generates its own property ids and writes the default actions of order constraints explicitly.
    assert normalize(live_cib(lab)) == normalize(render_cib(cib))
    checked = lab.exec("n2", ["crm_verify", "--live-check", "-V"], check=False)
    assert checked.rc == 0
    assert checked.out == ""
    assert checked.err == ""


def test_crm_configure_show_round_trips(lab: Lab, topology: Topology) -> None:
    generated = render_cib(build(topology))
    lab.exec("n1", ["crm", "configure", "load", "xml", "replace", upload(lab, generated)], timeout=60)
    shown = lab.exec("n1", ["crm", "configure", "show"]).out
    lab.exec("n1", ["crm", "-F", "configure", "erase"], timeout=60)
    lab.exec("n1", ["crm", "configure", "load", "update", upload(lab, shown)], timeout=60)
    assert difference(generated, live_cib(lab)) == ""
    assert lab.exec("n1", ["crm", "configure", "show"]).out == shown


def test_a_bad_file_changes_nothing(lab: Lab, topology: Topology) -> None:
    generated = render_cib(build(topology))
    lab.exec("n1", ["crm", "configure", "load", "xml", "replace", upload(lab, generated)], timeout=60)
    before = live_cib(lab)
    bad = upload(lab, generated.replace("<primitive ", "<primitiv ", 1).replace("</primitive>", "</primitiv>", 1))
    result = lab.exec("n1", ["crm", "configure", "load", "xml", "update", bad], timeout=60, check=False)
    assert result.rc != 0
    assert difference(generated, live_cib(lab)) == ""
    assert difference(before, live_cib(lab)) == ""
