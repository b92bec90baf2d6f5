"""The work that Neutron does without a request."""

from __future__ import annotations

import uuid
from contextlib import ExitStack

import pytest

from quorate.admin.workstation.deploy.services.accounts import sql
from quorate.lab.cluster import cloud
from quorate.lab.docker.lab import Lab
from quorate.lab.layout import HYPERVISOR
from tests.support.lab.release import RELEASE

# The first test also creates the lab.
pytestmark = [pytest.mark.stage("cloud"), pytest.mark.timeout(2700)]

LONG_AGO = "UTC_TIMESTAMP() - INTERVAL 1 HOUR"


def register_dhcp_agent(lab: Lab, host: str) -> str:
    """Return the id of a new agent that counts as alive for an hour. The server knows an agent only by this row."""
    agent = str(uuid.uuid4())
    statement = f"""
        INSERT INTO neutron.agents SET id = '{agent}', host = '{host}', agent_type = 'DHCP agent',
            `binary` = 'neutron-dhcp-agent', topic = 'dhcp_agent', availability_zone = 'nova', admin_state_up = 1,
            configurations = '{{}}', `load` = 0, created_at = {LONG_AGO}, started_at = {LONG_AGO},
            heartbeat_timestamp = UTC_TIMESTAMP() + INTERVAL 1 HOUR
    """
    sql(lab, "n1", statement)
    return agent


def test_a_new_network_gets_two_dhcp_agents(lab: Lab) -> None:
    # Neutron chooses only a host whose Open vSwitch agent reaches the network, so the second host gets a copy of one.
    columns = "agent_type, `binary`, topic, admin_state_up, configurations, `load`, created_at, started_at"
    second_switch = f"""
        INSERT INTO neutron.agents (id, host, heartbeat_timestamp, {columns})
        SELECT '{uuid.uuid4()}', 'second', UTC_TIMESTAMP() + INTERVAL 1 HOUR, {columns} FROM neutron.agents
        WHERE host = '{HYPERVISOR}' AND agent_type = 'Open vSwitch agent'
    """
    with cloud.connection(lab, admin=True) as admin, ExitStack() as cleanup:
        network = admin.network.create_network(name="two-dhcp-agents")
        cleanup.callback(admin.network.delete_network, network)
        cleanup.callback(
            sql, lab, "n1", "DELETE FROM neutron.agents WHERE agent_type = 'DHCP agent' OR host = 'second'"
        )
        sql(lab, "n1", second_switch)
        for host in (HYPERVISOR, "second"):
            register_dhcp_agent(lab, host)
        admin.network.create_subnet(network_id=network.id, ip_version=4, cidr="10.9.0.0/24")

        def problems() -> list[str]:
            agents = admin.network.get(f"/networks/{network.id}/dhcp-agents").json()["agents"]
            return [] if len(agents) == 2 else [f"the network has {len(agents)} DHCP agents"]

        lab.wait_for(problems, 30)


@pytest.mark.skipif(RELEASE < 13, reason="this release has no neutron-periodic-workers")
def test_a_network_leaves_a_dead_dhcp_agent(lab: Lab) -> None:
    with cloud.connection(lab, admin=True) as admin, ExitStack() as cleanup:
        network = admin.network.create_network(name="dhcp-failover")
        cleanup.callback(admin.network.delete_network, network)
        cleanup.callback(sql, lab, "n1", "DELETE FROM neutron.agents WHERE agent_type = 'DHCP agent'")

        def wait_until_hosted_on(host: str, timeout: float) -> None:
            def problems() -> list[str]:
                agents = admin.network.get(f"/networks/{network.id}/dhcp-agents").json()["agents"]
                hosts = [agent["host"] for agent in agents]
                return [] if hosts == [host] else [f"the network is on {hosts}, not on {host}"]

            lab.wait_for(problems, timeout)

        dying = register_dhcp_agent(lab, "dying")
        # Neutron chooses only a host whose Open vSwitch agent reaches the network.
        register_dhcp_agent(lab, HYPERVISOR)
        admin.network.post(f"/agents/{dying}/dhcp-networks", json={"network_id": network.id}, raise_exc=True)
        wait_until_hosted_on("dying", 30)

        sql(lab, "n1", f"UPDATE neutron.agents SET heartbeat_timestamp = {LONG_AGO} WHERE id = '{dying}'")
        # Each instance looks for dead agents every 37 s, beginning up to 74 s after its start.
        wait_until_hosted_on(HYPERVISOR, 240)
