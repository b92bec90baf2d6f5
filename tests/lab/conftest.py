"""Fixtures that provide a running, healthy lab.

QUORATE_LAB (name), QUORATE_SUBNET (a /24) and QUORATE_RELEASE override the defaults.
"""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from quorate.lab import layout, paths
from quorate.lab.cluster import health
from quorate.lab.docker import bringup, engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.images import layers
from tests.gate.markers import stage_of
from tests.support.lab import ndb_machine, sentinels
from tests.support.lab.agent_actions import maintenance_mode
from tests.support.lab.environment import NAME, SUBNET
from tests.support.lab.release import RELEASE, TOPOLOGY
from tests.support.lab.sandbox import Sandbox, open_sandbox

# Seconds to build the images and compile MySQL Cluster, which takes 15 minutes on two fast cores.
BUILD_TIME = 2700


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Apply ``--stage``, mark every test in this directory as ``lab``, and run those that use ``heartbeat_lab`` last.

    That lab runs until pytest exits, and would compete for the CPUs with the lab of a later test.
    """
    if names := config.getoption("--stage"):
        selected = [item for item in items if stage_of(item) in names]
        config.hook.pytest_deselected(items=[item for item in items if item not in selected])
        items[:] = selected
    items.sort(key=lambda item: "heartbeat_lab" in getattr(item, "fixturenames", ()))
    for item in items:
        if "tests/lab/" in str(item.path):
            item.add_marker(pytest.mark.lab)


def pytest_collection_finish(session: pytest.Session) -> None:
    """Extend the timeout of the first lab test that was selected, because its fixtures may have to build the images."""
    if first := next((item for item in session.items if item.get_closest_marker("lab")), None):
        own = first.get_closest_marker("timeout")
        seconds = own.args[0] if own else float(session.config.getini("timeout"))
        first.add_marker(pytest.mark.timeout(seconds + BUILD_TIME), append=False)


def bring_up() -> Lab:
    """Return the lab, creating it if necessary."""
    opened = open_lab(NAME, engine.connect(), TOPOLOGY, SUBNET)
    bringup.up(opened, RELEASE, layout.topology_text(TOPOLOGY, SUBNET))
    return opened


@pytest.fixture(scope="session")
def shared_lab() -> Lab:
    """The lab in its current state. Prefer ``lab``, which waits until it is healthy."""
    return bring_up()


@pytest.fixture
def lab(shared_lab: Lab) -> Lab:
    """The lab, after it has recovered from the previous test.

    The services are also checked directly, because Pacemaker may not notice a failure until the next monitor.
    """
    sentinels.await_recovery(shared_lab, 360)
    return shared_lab


@pytest.fixture(scope="module")
def polling(shared_lab: Lab) -> Iterator[None]:
    """Run a module without the sentinel, so that only Pacemaker's monitors detect failures."""
    health.wait_serving(shared_lab)
    with sentinels.polling(shared_lab):
        yield


@pytest.fixture
def maintenance(lab: Lab) -> Iterator[Lab]:
    """The lab in maintenance mode, with no monitor in progress."""
    with maintenance_mode(lab):
        yield lab


@pytest.fixture(scope="session")
def heartbeat_lab() -> Iterator[Lab]:
    """A temporary lab with the ocf:heartbeat agents. A test that changes the agents must change them back."""
    name = "heartbeat"
    subnet = "172.30.80.0/24"
    opened = open_lab(name, engine.connect(), paths.HEARTBEAT_TOPOLOGY, subnet)
    try:
        bringup.up(opened, paths.DEFAULT_RELEASE, layout.topology_text(paths.HEARTBEAT_TOPOLOGY, subnet))
        yield opened
    finally:
        bringup.down(name, opened.client)


@pytest.fixture(scope="session")
def node_image() -> str:
    """The tag of the node image with this checkout's agents, unless QUORATE_NODE_IMAGE names another image."""
    return os.environ.get("QUORATE_NODE_IMAGE") or layers.ensure(engine.connect(), release=RELEASE)


@pytest.fixture(scope="session")
def ndb_image() -> Iterator[str]:
    """Like ``node_image``, with MySQL Cluster. QUORATE_NDB_IMAGE names another image."""
    if chosen := os.environ.get("QUORATE_NDB_IMAGE"):
        yield chosen
        return
    client = engine.connect()
    with open_sandbox(client, layers.ensure(client)) as sandbox:
        ndb_machine.set_up(sandbox)
        # Each server generates its own UUID and keys.
        sandbox.sh("cd /var/lib/mysql-cluster/sql; rm -f auto.cnf *.pem")
        image = str(sandbox.container.commit().id)
    yield image
    client.images.remove(image)


@pytest.fixture
def sandbox(node_image: str) -> Iterator[Sandbox]:
    """A fresh container in which nothing runs. It does not need the lab."""
    with open_sandbox(engine.connect(), node_image) as opened:
        yield opened


@pytest.fixture
def systemd_sandbox(node_image: str) -> Iterator[Sandbox]:
    """Like ``sandbox``, with systemd as PID 1 and Debian's units installed."""
    with open_sandbox(engine.connect(), node_image, systemd=True) as opened:
        yield opened
