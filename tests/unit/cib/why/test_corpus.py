"""Run ``quorate cib why`` on a sample of Pacemaker's scheduler regression tests."""

from __future__ import annotations

import pytest

from quorate.cib.document import load_document
from quorate.cib.why import why
from tests.support.cib.corpus import PORTIONS, sample

FILES = 10


@pytest.mark.slow
@pytest.mark.parametrize("portion", PORTIONS)
def test_every_resource_and_node_of_a_sample_gets_an_answer(portion: int) -> None:
    unexplained, total = [], 0
    for path in sample(FILES, portion):
        document = load_document(str(path))
        ids = document.root.xpath("configuration/resources//primitive/@id")
        nodes = document.root.xpath("configuration/nodes/node/@uname")
        if not ids or not nodes:
            continue
        for answer in (*why(document, str(ids[0])), *why(document, str(ids[-1]), str(nodes[-1]), propose=False)):
            total += 1
            assert answer.state
            for proposal in answer.proposals:
                assert proposal.changes
            if not answer.causes:
                unexplained.append((path.name, answer.resource, answer.node))
    # The finders do not cover every case, but must explain at least 80%.
    assert len(unexplained) < 0.2 * total, unexplained
