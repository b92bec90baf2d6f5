"""metadata-redirect with real bridges, nftables and nova's metadata service."""

from __future__ import annotations

from functools import partial

import pytest

from quorate.lib.rc import DEGRADED, ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED, NOT_RUNNING, SUCCESS
from tests.support.lab.hypervisor import ADDRESS_ECHO, add_linux_bridge, eventually, request_metadata
from tests.support.lab.sandbox import Sandbox

pytestmark = pytest.mark.stage("compute")

AGENT = "metadata-redirect"
NOVA = """
mkdir -p /etc/nova/nova.conf.d
printf '[%s]\\nconnection = sqlite:////var/lib/nova/%s.sqlite\\n' database main api_database api \\
    > /etc/nova/nova.conf.d/test.conf
runuser -u nova -- nova-manage api_db sync
runuser -u nova -- nova-manage db sync --local_cell
sed -i 's/^processes = .*/processes = 1/' /etc/nova/nova-api-metadata-uwsgi.ini
systemctl start nova-api-metadata
"""
FOREIGN_RULES = """
iptables -t nat -A PREROUTING -d 192.0.2.99 -p tcp -j DNAT --to-destination 192.0.2.98
ebtables-nft -t nat -A PREROUTING -s 52:54:00:99:99:99 -j DROP
nft add table bridge quorate-other
"""


def ruleset(host: Sandbox) -> str:
    """Return all rules with their handles, which change if a rule is replaced."""
    return host.sh("nft --handle --stateless list ruleset 2>/dev/null")


def test_instance_reaches_nova_only_while_started(hypervisor: Sandbox) -> None:
    agent = partial(hypervisor.agent, AGENT, bridges="br1")
    add_linux_bridge(hypervisor, 1)
    add_linux_bridge(hypervisor, 2)
    hypervisor.sh(NOVA)
    eventually(lambda: "latest" in hypervisor.run("curl", "-s", "-m", "60", "http://10.0.1.2:8775/").output, 400)
    # The fault: nova-network's own rule does not see bridged requests.
    rule = "PREROUTING -d 169.254.169.254 -p tcp --dport 80 -j DNAT --to-destination 10.0.1.2:8775"
    hypervisor.sh(f"iptables -t nat -A {rule}")
    assert request_metadata(hypervisor) == ""
    hypervisor.sh(f"iptables -t nat -D {rule}")

    assert agent("start") == (SUCCESS, "")
    assert request_metadata(hypervisor).split()[-2:] == ["2009-04-04", "latest"]
    assert request_metadata(hypervisor, 2) == ""

    assert agent("stop") == (SUCCESS, "")
    assert request_metadata(hypervisor) == ""


def test_rules_are_owned_and_verified(hypervisor: Sandbox) -> None:
    agent = partial(hypervisor.agent, AGENT, bridges="br2 br1")
    add_linux_bridge(hypervisor, 1)
    add_linux_bridge(hypervisor, 2)
    hypervisor.sh(ADDRESS_ECHO + FOREIGN_RULES)
    foreign = ruleset(hypervisor)
    hypervisor.assert_ocf_tester_passes(AGENT, bridges="br1")
    assert agent("start").rc == SUCCESS
    started = ruleset(hypervisor)
    assert agent("start").rc == agent("monitor").rc == SUCCESS
    assert ruleset(hypervisor) == started

    for damage in (
        f"nft delete table bridge quorate-{AGENT}",
        f"nft flush table ip quorate-{AGENT}",
        f"nft insert rule ip quorate-{AGENT} prerouting accept",
        "ip link set br1 address 52:54:00:00:01:01",
    ):
        hypervisor.sh(damage)
        assert agent("monitor").rc == ERR_GENERIC, damage
        assert agent("start").rc == agent("monitor").rc == SUCCESS
        # nova identifies an instance by its source address.
        assert [request_metadata(hypervisor, each).strip() for each in (1, 2)] == ["10.0.1.10", "10.0.2.10"]

    assert agent("start", address="10.0.1.2").rc == SUCCESS
    assert request_metadata(hypervisor, 2).strip() == "10.0.2.10"

    hypervisor.sh("ip link delete br2; nft flush table bridge quorate-metadata-redirect")
    assert agent("start", address="10.0.1.2").rc == SUCCESS
    assert agent("monitor", address="10.0.1.2").rc == DEGRADED
    assert request_metadata(hypervisor).strip() == "10.0.1.10"

    assert agent("stop", bridges="; invalid").rc == SUCCESS
    assert ruleset(hypervisor) == foreign


def test_bad_parameters_change_nothing(hypervisor: Sandbox) -> None:
    add_linux_bridge(hypervisor, 1)
    hypervisor.sh("ip link add bare type bridge")
    for parameters, rc, named in (
        ({"bridges": "absent"}, ERR_INSTALLED, "absent"),
        ({"bridges": "p-vm1"}, ERR_INSTALLED, "p-vm1"),
        ({"bridges": "bare"}, ERR_INSTALLED, "no IPv4 address"),
        ({"bridges": 'br1";flush'}, ERR_CONFIGURED, "bridges"),
        ({"bridges": "br1", "address": "10.0.1"}, ERR_CONFIGURED, "address"),
        ({"bridges": "br1", "instance": "a;b"}, ERR_CONFIGURED, "resource name"),
    ):
        outcome = hypervisor.agent(AGENT, "start", **parameters)
        assert outcome.rc == rc, outcome.output
        assert named in outcome.output, outcome.output
        assert ruleset(hypervisor) == ""
        assert hypervisor.agent(AGENT, "monitor", CRM_meta_interval=0, **parameters).rc == NOT_RUNNING
