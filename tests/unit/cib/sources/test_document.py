"""Loading a CIB from XML, crmsh text, a topology or the running cluster."""

from __future__ import annotations

import io
import sys
from types import SimpleNamespace

import pytest

from quorate.cib.canonical.exact import difference
from quorate.cib.crmsh.render import render_crm
from quorate.cib.generate.xml import render_cib
from quorate.cib.sources.document import Document, document_of, load_document, parse_document
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.cib.topology.starter import starter
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.errors import Problem, Unavailable
from quorate.lib.system.host import Result
from tests.support.cib.fixture_types import Write
from tests.support.remote import FakeRemote, Reply

XML = """<?xml version="1.0"?>
<cib validate-with="pacemaker-3.7">
  <configuration>
    <crm_config/>
    <nodes>
      <node id="1" uname="n1"/>
    </nodes>
    <resources/>
    <constraints/>
  </configuration>
</cib>
"""


def line_of_node(document: Document) -> int | None:
    return document.line(next(document.root.iter("node")))


def test_xml_line_numbers() -> None:
    document = parse_document(XML, "cib.xml")
    node = document.root.find("configuration/nodes/node")
    assert node is not None
    assert document.line(node) == 6
    assert parse_document(document.xml(), "again").xml() == document.xml()


def test_lines_count_from_the_top_of_the_file() -> None:
    assert line_of_node(parse_document("\n\n" + XML, "cib.xml")) == 8


def test_configuration_element_is_accepted_as_root() -> None:
    start = XML.index("<configuration>")
    end = XML.index("</cib>")
    document = parse_document(XML[start:end], "part.xml")
    assert document.root.tag == "cib"
    assert line_of_node(document) == 4


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("<cib><configuration>", "f:1: not well-formed XML"),
        ("\n<a/>", "f: is not a CIB: the root element is <a>"),
        ("<cib/>", "f: is not a CIB: it has no <configuration>"),
        ("", "f: contains no configuration"),
        ("# nothing\n", "f: contains no configuration"),
        ("nodes:\n- n1\n", "f:1: crmsh reports: syntax: Unknown command"),
    ],
)
def test_invalid_input_is_rejected(text: str, message: str) -> None:
    with pytest.raises(Problem) as caught:
        parse_document(text, "f")
    assert message in str(caught.value)


def test_a_topology_is_generated_first(write: Write) -> None:
    path = str(write(starter()))
    document = document_of(path)
    expected = render_cib(build(parse_topology(starter())))
    assert difference(expected, document.xml()) == ""
    node = document.root.find("configuration/nodes/node")
    assert node is not None
    assert document.line(node) is None


def test_both_renderings_of_a_topology_are_the_same_cib(write: Write) -> None:
    cib = build(parse_topology(starter()))
    assert difference(render_cib(cib), load_document(str(write(render_crm(cib), "c.crm"))).xml()) == ""


def test_standard_input(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stdin", SimpleNamespace(buffer=io.BytesIO(XML.encode())))
    document = load_document("-")
    assert document.name == "standard input"
    assert line_of_node(document) == 6


def test_live_source_runs_cibadmin() -> None:
    cluster = Gateway(FakeRemote().on("cibadmin --query", XML), "n1")
    assert load_document("live", cluster).name == "live"
    with pytest.raises(Problem, match="'live' cannot be used here"):
        load_document("live")


@pytest.mark.parametrize(
    ("reply", "message"),
    [
        (Result(102, "", "Could not connect"), "n1: cannot query the CIB: Could not connect"),
        (Result(127, "", ""), "cibadmin is not installed"),
        (Unreachable("no route"), "cannot query the CIB: no route"),
        ("nodes: [n1]", "did not print XML"),
    ],
)
def test_a_cluster_that_gives_no_cib_is_unavailable(reply: Reply, message: str) -> None:
    with pytest.raises(Unavailable, match=message):
        document_of("live", Gateway(FakeRemote(default=reply), "n1"))
