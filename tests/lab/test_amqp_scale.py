"""The AMQP scale benchmark with 30 hypervisors, a killed broker and a node that is powered off."""

from __future__ import annotations

import pytest

from quorate.admin.workstation.progress import Progress
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from tests.bench.amqp_scale import brokers, run
from tests.bench.amqp_scale.settings import Settings

pytestmark = pytest.mark.stage("harness")

SMALL = Settings(hypervisors=30, real=10, kill="n2", power_off="n3", interval=3.0, before=3.0, recovery_timeout=180.0)


def test_real_and_simulated_hypervisors_answer_again_after_each_fault(lab: Lab) -> None:
    try:
        with run.measured(lab, SMALL, Progress()) as report:
            assert report.unknown == []
            assert report.problems == []
        assert len(report.rounds) == 2
        for result in report.rounds:
            assert result.connections > 0
            assert {kind: each.answered for kind, each in result.recovery.items()} == {"simulated": 20, "real": 10}
            assert result.casts.confirmed > 0
            assert result.rejoined_s is not None
        assert {item.node for item in report.brokers} == set(lab.nodes)
        assert not brokers.has_vhost(lab)
    finally:
        health.wait_serving(lab)
