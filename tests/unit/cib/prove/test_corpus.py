"""Other people's CIBs: those of Pacemaker's own scheduler tests. Whatever they hold, a proof ends, and says something.

QUORATE_CORPUS=all (``make corpus``) takes every one of them.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.cib.document import load_document
from quorate.cib.prove import html, report
from quorate.cib.prove.engine import Options, prove
from quorate.cib.prove.invariants import Promises
from quorate.lib.errors import Problem
from tests.support.cib.corpus import PORTIONS, sample

SAMPLE = 15
LIMIT = 6
"""Simulations for each: enough to come to rest and to lose a node."""


@pytest.mark.parametrize("portion", PORTIONS)
def test_the_schedulers_own_tests(portion: int) -> None:
    said = [sentence(path) for path in sample(SAMPLE, portion)]
    # Some cannot be asked about: no node, never at rest, or nothing in them that could fail. Most have some verdict.
    judged = [line for line in said if "cases asked" in line and "no case was judged" not in line]
    assert len(judged) > 0.7 * len(said), "\n".join(said)
    assert not [line for line in said if "\n" in line]


def sentence(path: Path) -> str:
    """What a proof says about the CIB in *path*."""
    try:
        options = Options(depth=1, samples=1, limit=LIMIT, jobs=1)
        proof = prove(load_document(str(path)).root, Promises(), options, name=path.name)
    except Problem as problem:
        return f"{path.name}: {problem}"
    assert sum(proof.tally(verdict) for verdict in ("held", "broken", "remains", "not judged")) == proof.asked
    assert not (proof.proven and proof.tally("not judged"))
    assert all(result.because for result in proof.results if result.verdict == "not judged")
    assert report.document(proof)["file"] == path.name
    assert html.page(proof).endswith("</html>\n")
    return f"{path.name}: {report.summary(proof)}"
