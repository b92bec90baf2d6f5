"""Every agent's metadata must satisfy the OCF schemas and this project's conventions."""

from __future__ import annotations

from pathlib import Path

import pytest
from lxml import etree

from quorate import __version__
from quorate.cib.formats.secret import refusal_reason
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.metadata import render
from tests.support.agent_matrices import every_agent
from tests.support.agent_metadata import document

# Debian 12 has only the OCF 1.0 DTD. tests/lab/test_ocf_schema.py validates against the schema of 1.1.
DTD = Path("/usr/share/resource-agents/ra-api-1.dtd")
# The actions allowed by the OCF 1.0 DTD.
ACTIONS_1_0 = {
    "start",
    "stop",
    "recover",
    "monitor",
    "restart",
    "migrate_to",
    "migrate_from",
    "promote",
    "demote",
    "notify",
    "status",
    "reload",
    "meta-data",
    "usage",
    "methods",
    "validate-all",
}
TYPES_1_0 = {"string", "integer", "boolean", "time"}
TYPES_1_1 = {"string", "integer", "boolean", "select"}


@every_agent
@pytest.mark.skipif(not DTD.exists(), reason="the resource-agents package is not installed here")
def test_valid_against_the_1_0_document_type(agent: type[Agent]) -> None:
    dtd = etree.DTD(str(DTD))
    assert dtd.validate(document(agent, "1.0")), dtd.error_log


@every_agent
def test_the_1_0_form_holds_nothing_newer(agent: type[Agent]) -> None:
    root = document(agent, "1.0")
    assert root.findtext("version") == "1.0"
    assert [child.tag for child in root] == ["version", "longdesc", "shortdesc", "parameters", "actions"]
    assert {a.get("name") for a in root.iter("action")} <= ACTIONS_1_0
    assert {c.get("type") for c in root.iter("content")} <= TYPES_1_0
    assert all(set(p.attrib) <= {"name", "required", "unique"} for p in root.iter("parameter"))
    assert all(set(c.attrib) <= {"type", "default"} and len(c) == 0 for c in root.iter("content"))
    assert all(set(a.attrib) <= {"name", "timeout", "interval", "role", "depth"} for a in root.iter("action"))


@every_agent
def test_structure_of_the_1_1_form(agent: type[Agent]) -> None:
    root = document(agent, "1.1")
    assert root.tag == "resource-agent"
    assert root.get("name") == agent.name
    assert root.get("version") == __version__
    assert root.findtext("version") == "1.1"
    assert (root.findtext("shortdesc") or "").strip()
    assert "\n" not in (root.findtext("shortdesc") or "")
    assert len(root.findtext("longdesc") or "") > 80
    names = [p.get("name") for p in root.iter("parameter")]
    assert len(names) == len(set(names))
    for parameter in root.iter("parameter"):
        content = parameter.find("content")
        assert content is not None
        assert content.get("type") in TYPES_1_1
        assert bool(content.findall("option")) == (content.get("type") == "select")
        assert (parameter.findtext("longdesc") or "").strip()
        assert (parameter.findtext("shortdesc") or "").strip()
        # A required parameter must not have a default.
        assert (parameter.get("required") == "1") <= (content.get("default") is None)


@every_agent
def test_actions(agent: type[Agent]) -> None:
    root = document(agent, "1.1")
    actions = [dict(a.attrib) for a in root.iter("action")]
    names = [a["name"] for a in actions]
    assert {"start", "stop", "monitor", "validate-all", "meta-data"} <= set(names)
    assert all(a["timeout"].removesuffix("s").isdecimal() and int(a["timeout"].removesuffix("s")) > 0 for a in actions)
    monitors = [a for a in actions if a["name"] == "monitor"]
    assert all("interval" in a and "depth" in a for a in monitors)
    # Pacemaker identifies an operation by name and interval, so the intervals must differ.
    assert len({a["interval"] for a in monitors}) == len(monitors)
    assert "0" in {a["depth"] for a in monitors}
    assert all("interval" not in a for a in actions if a["name"] != "monitor")
    assert len({(a["name"], a.get("depth"), a.get("role")) for a in actions}) == len(actions)


@every_agent
def test_rendering_is_stable(agent: type[Agent]) -> None:
    assert render(agent, "1", "1.1") == render(agent, "1", "1.1")
    assert render(agent, "1").endswith("</resource-agent>\n")


@every_agent
def test_queued_monitors_fit_within_cluster_delay(agent: type[Agent]) -> None:
    """Pacemaker runs one operation per resource at a time.

    It waits for a first result for the operation's timeout plus cluster-delay (60 s by default). A monitor that is
    queued for longer counts as lost, and the healthy service is restarted.
    """
    monitors = [action.timeout for action in agent.actions if action.name == "monitor"]
    assert sum(monitors) - min(monitors) <= 60


@every_agent
def test_no_parameter_is_named_like_a_secret(agent: type[Agent]) -> None:
    """The CIB generator would reject such a parameter, even though its value is only a path."""
    assert [p.name for p in agent.parameters if refusal_reason(p.name, "/etc/x") is not None] == []
