"""``quorate cib why`` over some of the CIBs of Pacemaker's own scheduler tests: an answer to each question."""

from __future__ import annotations

import shutil

import pytest

from quorate.cib.document import load_document
from quorate.cib.why import why
from tests.support.cib.corpus import PORTIONS, sample

FILES = 10

pytestmark = pytest.mark.skipif(shutil.which("crm_simulate") is None, reason="pacemaker-cli-utils is not installed")


@pytest.mark.parametrize("portion", PORTIONS)
def test_every_resource_and_node_of_a_sample_gets_an_answer(portion: int) -> None:
    silent, asked = [], 0
    for path in sample(FILES, portion):
        document = load_document(str(path))
        ids = document.root.xpath("configuration/resources//primitive/@id")
        nodes = document.root.xpath("configuration/nodes/node/@uname")
        if not ids or not nodes:
            continue
        for answer in (*why(document, str(ids[0])), *why(document, str(ids[-1]), str(nodes[-1]), propose=False)):
            asked += 1
            assert answer.state
            for proposal in answer.proposals:
                assert proposal.changes
            if not answer.causes:
                silent.append((path.name, answer.resource, answer.node))
    # Not everything has a cause that is known here; most has.
    assert len(silent) < 0.2 * asked, silent
