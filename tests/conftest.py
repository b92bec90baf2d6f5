"""Settings shared by all tests."""

from __future__ import annotations

import os

import pytest
from hypothesis import HealthCheck, settings

from tests.record.junit import Recorder
from tests.support.lab.parts import PARTS

# Use reproducible examples and no deadlines, because the test machine may be busy.
settings.register_profile(
    "quorate",
    deadline=None,
    derandomize=True,
    database=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.filter_too_much],
)
settings.load_profile("quorate")

# Pacemaker's tools and HAProxy are here, and Debian does not put it in the PATH of an ordinary user.
os.environ["PATH"] += ":/usr/sbin"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", action="append", choices=list(PARTS), help="run this part of tests/lab/parts.yaml")


def pytest_configure(config: pytest.Config) -> None:
    Recorder.register(config)


@pytest.fixture(autouse=True)
def _no_cluster_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    """Clear Pacemaker's environment variables, in case the tests run on a cluster node."""
    for name in list(os.environ):
        if name.startswith(("OCF_", "HA_", "PCMK_")):
            monkeypatch.delenv(name)
