"""A node whose ordinary processes want all of its CPU time is not fenced."""

from __future__ import annotations

import pytest

from quorate.lab.docker.lab import Lab

pytestmark = [pytest.mark.stage("incidents"), pytest.mark.timeout(900)]

SECONDS = 60
"""pacemakerd kills an unresponsive daemon after about 35 s."""
LIST_DAEMONS = ["sh", "-c", 'pgrep --list-name --parent "$(pgrep --exact --oldest pacemakerd)"']
# Each change of the attribute makes the scheduler run.
OVERLOAD = f"""
    for _ in $(seq 120); do timeout {SECONDS} sh -c 'while :; do :; done' & done
    nice -n -15 timeout {SECONDS} sh -c 'while sleep 1; do attrd_updater -n busy-test -U "$(date +%s)"; done'
    wait
    attrd_updater -n busy-test -D
"""


def test_an_overloaded_dc_keeps_its_daemons(lab: Lab) -> None:
    dc = lab.health().dc
    boot = lab.power.state(dc).boot
    daemons = lab.exec(dc, LIST_DAEMONS).out
    lab.exec(dc, ["sh", "-c", OVERLOAD], timeout=3 * SECONDS)
    assert lab.exec(dc, LIST_DAEMONS).out == daemons
    lab.wait_healthy(400)
    assert lab.power.state(dc).boot == boot
