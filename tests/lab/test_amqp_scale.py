"""The AMQP scale benchmark with 30 hypervisors, and each of its faults."""

from __future__ import annotations

import pytest

from quorate.admin.workstation.progress import Progress
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from tests.bench.amqp_scale import brokers, run, usage
from tests.bench.amqp_scale.settings import Clients, FaultKind, Settings

pytestmark = pytest.mark.stage("harness")

SMALL = Settings(hypervisors=30, real=10, clients=(Clients.OURS,), before=3.0)


def test_real_and_simulated_hypervisors_answer_again_after_each_fault(lab: Lab) -> None:
    try:
        report = run.measure(lab, SMALL, Progress())
        assert report.unknown() == []
        assert report.problems() == []
        assert [trial.fault for trial in report.trials] == list(FaultKind)
        for trial in report.trials:
            assert trial.connections > 0
            assert trial.times.keys() == {"simulated", "real"}
            assert trial.failover_s is not None
            assert trial.casts.confirmed > 0
            assert trial.rejoined_s is not None
            assert trial.phases["steady"].cpu.keys() >= {*lab.nodes, usage.PROXIES, usage.CLIENTS}
        assert not brokers.has_vhost(lab)
    finally:
        health.wait_serving(lab)
