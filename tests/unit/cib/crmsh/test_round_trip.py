"""Converting third-party CIBs to crmsh text, and back with the real crmsh, does not change what the scheduler does.

The CIBs are a sample of Pacemaker's scheduler regression tests. ``make stage STAGE=corpus`` uses them all.
"""

from __future__ import annotations

import copy
import re
from pathlib import Path

import pytest
from lxml import etree

from quorate.cib.canonical.exact import difference
from quorate.cib.canonical.normalize import normalize
from quorate.cib.crmsh.reader import read_crm
from quorate.cib.crmsh.render import crm_text
from quorate.cib.scheduler.runner import simulate
from quorate.cib.sources.document import load_document
from tests.support.cib.commands import crm_load
from tests.support.cib.corpus import PORTIONS, sample

SAMPLE = 12


@pytest.mark.slow
@pytest.mark.parametrize("portion", PORTIONS)
def test_the_scheduler_sees_no_difference(portion: int) -> None:
    for path in sample(SAMPLE, portion):
        document = load_document(str(path))
        before = summary(path.read_text())
        assert summary(document.xml()) == before, path.name
        assert summary(through_crmsh_text(document.root)) == before, path.name


@pytest.mark.slow
@pytest.mark.parametrize("portion", PORTIONS)
def test_round_trip_preserves_canonical_form(portion: int) -> None:
    for path in sample(10 * SAMPLE, portion):
        root = load_document(str(path)).root
        assert normalize(through_crmsh_text(root)) == normalize(root), path.name


def through_crmsh_text(root: etree._Element) -> etree._Element:
    """Return the CIB with its configuration converted to crmsh text and back. The status section is kept."""
    result = copy.deepcopy(root)
    section = result.find("configuration")
    assert section is not None
    parsed = read_crm(crm_text(section), "text").find("configuration")
    assert parsed is not None
    result.replace(section, parsed)
    return result


def summary(cib: str | etree._Element) -> tuple[object, ...]:
    """Return crm_simulate's actions, steps, scores and final state for the CIB."""
    run = simulate(cib, scores=True)
    return (
        without_set_ids(run.actions),
        without_set_ids(run.steps),
        run.scores,
        run.active,
        run.nodes,
        run.fenced,
        run.quorum,
    )


def without_set_ids(lines: tuple[object, ...]) -> list[str]:
    """Remove resource set ids, which crmsh regenerates and which appear in the names of pseudo-actions."""
    return [re.sub(r"one-or-more:[\w.-]+", "one-or-more", repr(line)) for line in lines]


@pytest.mark.parametrize(
    "inside",
    [
        # The second constraint refers to a resource set by an id that crmsh would regenerate.
        '<constraints><rsc_order id="o"><resource_set id="s"><resource_ref id="a"/><resource_ref id="b"/>'
        '</resource_set></rsc_order><rsc_colocation id="c" score="INFINITY"><resource_set id-ref="s"/>'
        "</rsc_colocation></constraints>",
        '<acls><acl_target id="alice"><role id="admin"/></acl_target>'
        '<acl_role id="admin"><acl_permission id="p" kind="write" xpath="/cib"/></acl_role></acls>',
        # A line break in a value must not start another command.
        '<alerts><alert id="a" path="/x&#10;node  n2"/></alerts>',
        # A no-break space in an element that must be written as raw XML.
        '<constraints><rsc_order id="o" first="a" then="b" require-all="false" description="d\u00a0e"/></constraints>',
    ],
)
def test_round_trip_edge_cases(inside: str) -> None:
    root = etree.fromstring(f"<cib><configuration><crm_config/><nodes/><resources/>{inside}</configuration></cib>")
    converted = through_crmsh_text(root)
    assert normalize(converted) == normalize(root)
    ids = {each.get("id") for each in converted.iter()}
    assert {each.get("id-ref") for each in converted.iter()} - {None} <= ids


def test_crm_configure_load_restores_what_has_no_exact_command(tmp_path: Path) -> None:
    document = load_document(str(Path(__file__).with_name("inexpressible.xml")))
    expected = document.xml()
    text = crm_text(document.root[0])
    assert all(line.startswith(("node ", "primitive plain-", "xml ")) for line in text.splitlines())
    for section in document.root[0]:
        section.clear()
    etree.strip_elements(document.root, "fencing-topology")
    cib = tmp_path / "cib.xml"
    cib.write_text(document.xml())
    crm_load(cib, text)
    assert difference(expected, cib.read_text()) == ""
