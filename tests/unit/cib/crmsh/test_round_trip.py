"""Other people's CIBs read and written again: Pacemaker does with them what it did before.

QUORATE_CORPUS=all (``make corpus``) takes every CIB of Pacemaker's own scheduler tests.
"""

from __future__ import annotations

import copy
import re
import shutil

import pytest
from lxml import etree

from quorate.cib.canonical.normalize import normalize
from quorate.cib.crmsh.parser import read_crm
from quorate.cib.crmsh.render import crm_text
from quorate.cib.document import load_document
from quorate.cib.scheduler.runner import simulate
from tests.support.cib.corpus import PORTIONS, sample

SAMPLE = 12


@pytest.mark.skipif(shutil.which("crm_simulate") is None, reason="pacemaker-cli-utils is not installed")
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
def test_crmsh_text_says_the_same(portion: int) -> None:
    for path in sample(10 * SAMPLE, portion):
        root = load_document(str(path)).root
        assert normalize(through_crmsh_text(root)) == normalize(root), path.name


def through_crmsh_text(root: etree._Element) -> etree._Element:
    """The CIB with its configuration written as crmsh text and read again; its state is no part of that text."""
    result = copy.deepcopy(root)
    section = result.find("configuration")
    assert section is not None
    read = read_crm(crm_text(section), "text").find("configuration")
    assert read is not None
    result.replace(section, read)
    return result


def summary(cib: str | etree._Element) -> tuple[object, ...]:
    """What crm_simulate says of the CIB: the plan, every step, every score, and what runs where in the end."""
    run = simulate(cib, scores=True)
    return named(run.actions), named(run.steps), run.scores, run.active, run.nodes, run.fenced, run.quorum


def named(lines: tuple[object, ...]) -> list[str]:
    """The lines without the ids of sets of resources, which crmsh names itself and Pacemaker quotes."""
    return [re.sub(r"one-or-more:[\w.-]+", "one-or-more", repr(line)) for line in lines]


@pytest.mark.parametrize(
    "inside",
    [
        # Another constraint uses the first one's set, by an id that crmsh would choose anew.
        '<constraints><rsc_order id="o"><resource_set id="s"><resource_ref id="a"/><resource_ref id="b"/>'
        '</resource_set></rsc_order><rsc_colocation id="c" score="INFINITY"><resource_set id-ref="s"/>'
        "</rsc_colocation></constraints>",
        # The user of a role may be called like it.
        '<acls><acl_target id="admin"><role id="admin"/></acl_target>'
        '<acl_role id="admin"><acl_permission id="p" kind="write" xpath="/cib"/></acl_role></acls>',
        # A no-break space, in something that crmsh has no words for.
        '<constraints><rsc_order id="o" first="a" then="b" require-all="false" description="d\u00a0e"/></constraints>',
    ],
)
def test_what_each_command_alone_would_not_show(inside: str) -> None:
    root = etree.fromstring(f"<cib><configuration><crm_config/><nodes/><resources/>{inside}</configuration></cib>")
    again = through_crmsh_text(root)
    assert normalize(again) == normalize(root)
    ids = {each.get("id") for each in again.iter()}
    assert {each.get("id-ref") for each in again.iter()} - {None} <= ids
