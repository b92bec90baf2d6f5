"""Agents of clustered services on a machine without Pacemaker, with the real programs."""

from __future__ import annotations

import pytest

from quorate.lab.cluster.lab import Lab
from quorate.lab.images import layers
from tests.support.lab.alone import alone
from tests.support.lab.release import RELEASE

COOKIE = "/var/lib/rabbitmq/.erlang.cookie"


@pytest.mark.parametrize("name", ["galera", "rabbitmq"])
def test_an_agent_passes_the_known_tester_without_a_cluster(lab: Lab, name: str) -> None:
    with alone(lab.client, layers.ensure(lab.client, release=RELEASE)) as machine:
        machine.run("sh", "-c", f"echo of-one-machine >{COOKIE}; chown rabbitmq: {COOKIE}; chmod 0400 {COOKIE}")
        machine.test(name)
