"""Run proofs on Pacemaker's scheduler regression tests. QUORATE_CORPUS=all selects all of them, not a sample."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.cib.prove import html, report
from quorate.cib.prove.engine import ProofOptions, prove
from quorate.cib.prove.invariants import Invariants
from quorate.cib.sources.document import load_document
from quorate.lib.errors import Problem
from tests.support.cib.corpus import PORTIONS, sample

SAMPLE = 15
LIMIT = 6
"""Simulations per CIB: enough to settle and to lose one node."""


@pytest.mark.slow
@pytest.mark.parametrize("portion", PORTIONS)
def test_most_corpus_cibs_can_be_simulated(portion: int) -> None:
    outcomes = [summarize(path) for path in sample(SAMPLE, portion)]
    # Some CIBs cannot be checked: they have no nodes, never settle, or contain nothing that can fail.
    assert sum(checked for checked, _ in outcomes) > 0.7 * len(outcomes), outcomes
    assert not [line for _, line in outcomes if "\n" in line]


def summarize(path: Path) -> tuple[bool, str]:
    """Return whether any case of the CIB in *path* was simulated, and the summary or error message."""
    try:
        options = ProofOptions(depth=1, samples=1, limit=LIMIT, jobs=1)
        proof = prove(load_document(str(path)).root, Invariants(), options, name=path.name)
    except Problem as problem:
        return False, f"{path.name}: {problem}"
    assert sum(proof.tally(verdict) for verdict in ("valid", "invalid", "no quorum", "unknown")) == proof.selected
    assert not (proof.proven and proof.tally("unknown"))
    assert all(result.reason for result in proof.results if result.verdict == "unknown")
    assert report.document(proof)["file"] == path.name
    assert html.render_html(proof).endswith("</html>\n")
    return any(result.phases for result in proof.results), f"{path.name}: {report.summary(proof)}"
