"""The rule on samples that real sentinels have taken in the lab, with lab/topologies/vip.yaml on two busy cores.

Each file in recordings/ has every node's answer to the request ``samples``, cut to the same period. The nodes of a lab
share their clock. After a real cut-off the samples are those of the cured cluster, so a later step cannot be tested.
"""

from __future__ import annotations

import gzip
import json
import math
from collections import defaultdict
from pathlib import Path

import pytest

from quorate.agents.common.engine import Request
from quorate.agents.sentinel.decide.reports import WHOLE_NODE, EscalationStep, Target
from tests.support.simulated_sentinels import TICK, Site

RECORDINGS = Path(__file__).with_name("recordings")
FAILURE = 9999


def replay(name: str) -> Site:
    recordings = json.loads(gzip.decompress((RECORDINGS / f"{name}.json.gz").read_bytes()))
    delays, elapsed = defaultdict(dict), defaultdict(dict)
    for node, recording in recordings.items():
        targets = [
            Target(peer, service, Request[kind], address) for peer, service, kind, address in recording["targets"]
        ]
        for at, seconds, milliseconds in recording["samples"]:
            tick = round(at / TICK)
            known = ((target, value) for target, value in zip(targets, milliseconds, strict=True) if value is not None)
            delays[tick][node] = {target: math.inf if value == FAILURE else value / 1000 for target, value in known}
            elapsed[tick][node] = elapsed[tick].get(node, 0) + seconds
    site = Site()
    for tick in range(min(delays), max(delays) + 1):
        site.step(delays[tick], elapsed[tick])
    return site


@pytest.mark.parametrize(
    ("name", "removed"),
    [
        ("lost-replication-packets", {("n3", "galera"), ("n3", "rabbitmq")}),
        ("blocked-applier-and-silent-sentinel", {("n2", "galera")}),
    ],
)
def test_only_the_sick_members_are_cut_off(name: str, removed: set[tuple[str, str]]) -> None:
    site = replay(name)
    assert {(node, service) for _, node, service in site.steps(EscalationStep.CUT_OFF, EscalationStep.EVICT)} == removed


def test_slow_holder_is_withdrawn_while_its_database_still_delays_the_commits() -> None:
    """The node has a tenth of a core. The recording ends 5 s after the fault began."""
    steps = replay("slow-holder").steps()
    assert (EscalationStep.WITHDRAW, "n1", WHOLE_NODE) in steps
    assert {node for _, node, _ in steps} == {"n1"}
