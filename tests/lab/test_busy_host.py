"""A host without spare CPU time makes the services slow, which is no reason to restart them."""

from __future__ import annotations

import os
import time
from collections import Counter

import pytest

from quorate.admin.node.status.command import collect as collect_status
from quorate.admin.node.status.model import Verdict
from quorate.admin.workstation.progress import Progress
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.docker.lab import Lab
from tests.bench.false_positives import Phase, Settings, measure, saturate_cpus

pytestmark = pytest.mark.stage("incidents")


def test_nothing_is_restarted_and_the_status_has_a_verdict(lab: Lab) -> None:
    """Two busy processes for each core run for ten minutes, or for QUORATE_BUSY_SECONDS."""
    samples: list[tuple[Verdict, str]] = []

    def pids() -> list[str]:
        return [lab.exec(node, ["sh", "-c", "grep . /run/quorate/*.pid"]).out for node in lab.nodes]

    def sample_under_load(cluster: ClusterUnderTest, settings: Settings, progress: Progress) -> str:
        end = time.monotonic() + settings.saturation_s
        with saturate_cpus(settings.saturation_s, 2 * (os.cpu_count() or 1)):
            while time.monotonic() < end:
                report = collect_status(cluster.remote)
                samples.append((report.verdict, report.summary))
                time.sleep(10)
        return f"{len(samples)} samples"

    before = pids()
    settings = Settings(saturation_s=float(os.environ.get("QUORATE_BUSY_SECONDS", "600")))
    (result,) = measure(lab, settings, phases=[Phase("busy host", sample_under_load)])
    print(Counter(summary for _, summary in samples), *result.failure_lines(), sep="\n")
    assert pids() == before
    assert result.false_positives == ()
    assert result.fail_counts == ()
    assert [summary for verdict, summary in samples if verdict is Verdict.UNKNOWN] == []
