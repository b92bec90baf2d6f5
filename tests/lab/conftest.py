"""A lab, up and healthy, for every test of this folder.

It is the default one, unless QUORATE_LAB (its name), QUORATE_SUBNET (its /24) and QUORATE_RELEASE say otherwise.
"""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from quorate.lab import layout
from quorate.lab.cluster import bringup, health, sentinels
from quorate.lab.cluster.lab import Lab, open_lab
from quorate.lab.docker import engine
from quorate.lab.images import layers
from tests.support.lab.by_hand import maintained
from tests.support.lab.release import RELEASE, TOPOLOGY
from tests.support.lab.sandbox import Sandbox, open_sandbox

NAME = os.environ.get("QUORATE_LAB") or layout.DEFAULT_NAME
SUBNET = os.environ.get("QUORATE_SUBNET") or None


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Everything here needs the lab."""
    for item in items:
        if "tests/lab/" in str(item.path):
            item.add_marker(pytest.mark.lab)


def bring_up() -> Lab:
    """The lab, made if it is not there."""
    opened = open_lab(NAME, engine.connect(), TOPOLOGY, SUBNET)
    bringup.up(opened, RELEASE, layout.topology_text(TOPOLOGY, SUBNET))
    return opened


@pytest.fixture(scope="session")
def shared_lab() -> Lab:
    """The lab; use ``lab``, which makes sure that it is still healthy."""
    return bring_up()


@pytest.fixture
def lab(shared_lab: Lab) -> Lab:
    """The lab, whole at the beginning of the test whatever the one before did.

    Pacemaker alone would not say: of what was killed or frozen it knows only after its next monitor, 10 s later.
    """
    shared_lab.wait_healthy(180)
    health.wait_serving(shared_lab)
    return shared_lab


@pytest.fixture(scope="module")
def polling(shared_lab: Lab) -> Iterator[None]:
    """Run a module without the sentinel, so that only Pacemaker's monitors detect failures."""
    health.wait_serving(shared_lab)
    with sentinels.polling(shared_lab):
        yield


@pytest.fixture
def maintenance(lab: Lab) -> Iterator[Lab]:
    """The lab in maintenance mode, with no monitor under way."""
    with maintained(lab):
        yield lab


@pytest.fixture(scope="session")
def node_image() -> str:
    """The tag of the node image with this checkout's agents, unless QUORATE_NODE_IMAGE names another image."""
    return os.environ.get("QUORATE_NODE_IMAGE") or layers.ensure(engine.connect(), release=RELEASE)


@pytest.fixture
def sandbox(node_image: str) -> Iterator[Sandbox]:
    """A fresh container in which nothing runs. It does not need the lab."""
    with open_sandbox(engine.connect(), node_image) as opened:
        yield opened
