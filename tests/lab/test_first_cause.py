"""Under drawn faults, the status on a healthy node never blames a healthy node. QUORATE_SEED repeats the faults."""

from __future__ import annotations

import json
import os
import random
import time
from functools import partial
from pathlib import Path

import pytest

from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.docker.restore import LabRestorer
from quorate.lab.faults.composed import draw
from quorate.lib.cluster.parallel import call_each
from tests.support.lab.environment import NAME

pytestmark = [pytest.mark.stage("address"), pytest.mark.timeout(900)]

SEED = int(os.environ.get("QUORATE_SEED") or random.randrange(10**6))
FAULTS = 10
MOMENTS = (5, 15, 60)
"""Seconds after the fault has begun."""


@pytest.fixture(scope="module")
def shared_lab() -> Lab:
    """The running lab, whatever its topology."""
    return open_lab(NAME, engine.connect())


def first_cause(lab: Lab, directory: Path, moment: int, node: str) -> list[str]:
    """Return the nodes that the status on *node* blames first. The report is kept in *directory*."""
    asked = time.monotonic()
    output = lab.exec(node, ["quorate-status", "--json"], check=False).out
    (directory / f"{moment}-{node}.json").write_text(output)
    report = json.loads(output)
    code, nodes = next(((cause["code"], cause["nodes"]) for cause in report["causes"]), ("-", []))
    print(f"{moment:2} s, {node}, in {time.monotonic() - asked:.1f} s: {code} {nodes} {report['summary'][:200]}")
    return nodes


@pytest.mark.parametrize("index", range(FAULTS))
def test_the_first_cause_names_the_faulty_node_or_none(lab: Lab, index: int, tmp_path: Path) -> None:
    fault = draw.faults(SEED, FAULTS, lambda effect: not effect.unavailable_reason(lab))[index]
    fault.prepare(lab)
    wrong = []
    try:
        with fault.inject(lab, random.Random(SEED)) as injected:
            began = time.monotonic()
            print(f"QUORATE_SEED={SEED}: {fault.name} hits {', '.join(injected.nodes)}")
            healthy = [node for node in lab.nodes if node not in injected.nodes]
            for moment in MOMENTS:
                time.sleep(max(0.0, began + moment - time.monotonic()))
                for node, blamed in call_each(partial(first_cause, lab, tmp_path, moment), healthy).items():
                    if set(blamed) & set(healthy):
                        wrong.append(f"after {moment} s, {node} blames {', '.join(blamed)}")
    finally:
        LabRestorer(lab).restore(audited=True)
    assert not wrong
