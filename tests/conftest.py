"""Settings shared by all tests."""

from __future__ import annotations

import fcntl
import gc
import os
from collections.abc import Generator

import pytest
from hypothesis import HealthCheck, settings

from tests.gate.stages import MARKERS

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
    parser.addoption("--stage", action="append", choices=MARKERS, help="run the lab tests that have this stage marker")


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector away from the modules and tests. They stay, and each scan of them stalls a test."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, object, object]:
    """Let one worker at a time import a test module, so that the others find its byte code instead of compiling it."""
    if not isinstance(collector, pytest.Module) or not hasattr(collector.config, "workerinput"):
        return (yield)
    with collector.path.open() as source:
        fcntl.flock(source, fcntl.LOCK_EX)
        return (yield)


@pytest.fixture(autouse=True)
def _no_cluster_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    """Clear Pacemaker's environment variables, in case the tests run on a cluster node."""
    for name in list(os.environ):
        if name.startswith(("OCF_", "HA_", "PCMK_")):
            monkeypatch.delenv(name)
