"""A hypervisor in a container. It has no network, so no request for the metadata address can leave it."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from quorate.lab.docker import engine
from quorate.lab.images import layers
from tests.support.lab.release import RELEASE
from tests.support.lab.sandbox import Sandbox, open_sandbox


@pytest.fixture(scope="session")
def compute_image() -> str:
    """The tag of the hypervisor image with this checkout's agents, unless QUORATE_COMPUTE_IMAGE names another."""
    return os.environ.get("QUORATE_COMPUTE_IMAGE") or layers.ensure_compute(engine.connect(), RELEASE)


@pytest.fixture
def hypervisor(compute_image: str) -> Iterator[Sandbox]:
    with open_sandbox(engine.connect(), compute_image, systemd=True) as opened:
        yield opened
