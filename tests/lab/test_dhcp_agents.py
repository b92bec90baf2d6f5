"""Debian 12's Neutron with the rendered files. That release has no service that moves a network off a dead agent."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.lab.docker import engine
from quorate.lab.images import layers
from tests.support.lab.release import RELEASE
from tests.support.lab.rendered import install_rendered
from tests.support.lab.sandbox import open_sandbox

pytestmark = [pytest.mark.stage("cloud"), pytest.mark.skipif(RELEASE != 12, reason="needs Debian 12's Neutron")]

SCRIPT = Path(__file__).parents[1] / "support/scripts/schedule_dhcp.py"
TOPOLOGY = """
nodes: [{name: n1, address: 192.0.2.1}]
fencing: none
services: {rabbitmq: {}, keystone: {}, neutron-api: {}}
"""
OPTIONS = (
    "--config-file=/etc/neutron/neutron.conf",
    "--config-file=/etc/neutron/plugins/ml2/ml2_conf.ini",
    "--config-dir=/etc/neutron/neutron.conf.d",
)


def test_a_network_does_not_depend_on_one_dhcp_agent() -> None:
    client = engine.connect()
    with open_sandbox(client, layers.ensure(client, RELEASE, profile="cloud")) as node:
        install_rendered(node, TOPOLOGY)
        outcome = node.run("timeout", "300", "python3", "-c", SCRIPT.read_text(), *OPTIONS)
    assert outcome.rc == 0, outcome.output
    hosts = outcome.output.rpartition("hosts:")[2].partition("\n")[0].split()
    assert len(hosts) == 2
