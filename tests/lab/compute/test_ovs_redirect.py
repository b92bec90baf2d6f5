"""ovs-redirect on real Open vSwitch, with its userspace datapath."""

from __future__ import annotations

from functools import partial

import pytest

from quorate.lib.rc import DEGRADED, ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED, SUCCESS
from tests.support.lab import hypervisor as network
from tests.support.lab.hypervisor import GATEWAY_MAC, OTHER, STEERING, STORAGE, STORAGE_V6, eventually, flows, link_to
from tests.support.lab.sandbox import Sandbox

pytestmark = pytest.mark.stage("compute")

AGENT = "ovs-redirect"
TO_STORAGE = f"ip,dl_dst={GATEWAY_MAC},nw_dst={STORAGE}"
# Echo a byte on one connection with the fast link up, down, and up again.
ONE_CONNECTION = f"""
import socket, subprocess
connection = socket.create_connection(("{STORAGE}", 7), timeout=60)
for state in ("up", "down", "up", "down"):
    subprocess.run(["ip", "-n", "site", "link", "set", "fast", state], check=True)
    connection.sendall(b"x")
    assert connection.recv(1) == b"x"
"""


@pytest.fixture
def switch(hypervisor: Sandbox) -> Sandbox:
    network.add_switch(hypervisor)
    hypervisor.sh(f"""
        ovs-ofctl add-flow br-data cookie=7,priority=5,{TO_STORAGE},actions=NORMAL
        ovs-ofctl add-flow br-data priority=1032,ip,dl_dst={GATEWAY_MAC},nw_dst=198.51.100.99,actions=drop
        ovs-ofctl -O OpenFlow13 add-group br-data group_id=1,type=all,bucket=actions=drop""")
    return hypervisor


def test_chosen_destinations_take_the_fast_link_while_it_is_up(switch: Sandbox) -> None:
    agent = partial(switch.agent, AGENT, **STEERING)
    assert link_to(switch, STORAGE) == "slow"
    assert agent("start") == (SUCCESS, "")
    assert [link_to(switch, each) for each in (STORAGE, OTHER, STORAGE_V6)] == ["fast", "slow", "fast"]

    assert switch.run("ip", "netns", "exec", "vm", "python3", "-c", ONE_CONNECTION) == (0, "")
    assert link_to(switch, STORAGE) == "slow"
    outcome = agent("monitor")
    assert outcome.rc == DEGRADED
    assert "p-fast is down" in outcome.output

    switch.sh("ip -n site link set fast up")
    eventually(lambda: agent("monitor").rc == SUCCESS)
    assert link_to(switch, STORAGE) == "fast"

    switch.sh("ovs-vsctl del-port p-fast; ip -n site link set fast down")
    assert link_to(switch, STORAGE) == "slow"
    switch.sh("ovs-vsctl add-port br-data p-fast -- set interface p-fast ofport_request=9; ip -n site link set fast up")
    assert agent("monitor").rc == ERR_GENERIC
    assert agent("start").rc == SUCCESS
    assert link_to(switch, STORAGE) == "fast"

    assert agent("stop") == (SUCCESS, "")
    assert link_to(switch, STORAGE) == "slow"


def test_flows_are_owned_and_verified(switch: Sandbox) -> None:
    agent = partial(switch.agent, AGENT, **STEERING)
    foreign = flows(switch)
    switch.assert_ocf_tester_passes(AGENT, **STEERING | {"destinations": STORAGE})
    assert agent("start").rc == SUCCESS
    started = flows(switch)
    assert set(foreign) < set(started)
    group = next(line for line in started if "type=ff" in line).partition(",")[0]
    for damage in (
        "true",
        "ovs-ofctl del-flows br-data ipv6",
        f"ovs-ofctl -O OpenFlow13 --strict mod-flows br-data priority=1032,{TO_STORAGE},actions=drop",
        f"ovs-ofctl -O OpenFlow13 mod-group br-data {group},type=all",
    ):
        switch.sh(damage)
        assert agent("monitor").rc == (SUCCESS if damage == "true" else ERR_GENERIC), damage
        assert agent("start").rc == SUCCESS
        assert flows(switch) == started

    assert agent("start", instance="second", destinations="198.51.100.128/25").rc == SUCCESS
    assert agent("start", destinations=OTHER).rc == SUCCESS
    assert [link_to(switch, each) for each in (STORAGE, OTHER)] == ["slow", "fast"]
    assert agent("stop", bridge="?").rc == SUCCESS
    assert agent("monitor", instance="second", destinations="198.51.100.128/25").rc == SUCCESS
    assert agent("stop", instance="second").rc == SUCCESS
    assert flows(switch) == foreign

    # Neutron's agent allows only these versions.
    switch.sh("ovs-vsctl set bridge br-data protocols=OpenFlow10,OpenFlow13")
    assert agent("start").rc == agent("monitor").rc == SUCCESS
    switch.sh("kill -9 $(cat /run/openvswitch/ovs-vswitchd.pid)")
    eventually(lambda: agent("monitor").rc == DEGRADED)
    assert agent("stop") == (SUCCESS, "")


def test_bad_parameters_change_nothing(switch: Sandbox) -> None:
    assert switch.agent(AGENT, "start", **STEERING).rc == SUCCESS
    before = flows(switch)
    for changed, rc, named in (
        ({"bridge": "absent"}, ERR_INSTALLED, "absent"),
        ({"fast_port": "fast"}, ERR_INSTALLED, "no port fast"),
        ({"fast_port": "br-data"}, ERR_CONFIGURED, "fast_port"),
        ({"fast_mac": "ff:ff:ff:ff:ff:ff"}, ERR_CONFIGURED, "fast_mac"),
        ({"gateway_mac": "52:54:00:00:01"}, ERR_CONFIGURED, "gateway_mac"),
        ({"destinations": f"{OTHER} 198.51.100.1/24"}, ERR_CONFIGURED, "198.51.100.1/24"),
        ({"destinations": "198.51.100.99"}, ERR_GENERIC, "actions=drop"),
    ):
        outcome = switch.agent(AGENT, "start", **STEERING | changed)
        assert outcome.rc == rc, outcome.output
        assert named in outcome.output, outcome.output
        assert flows(switch) == before
    assert switch.agent(AGENT, "monitor", **STEERING).rc == SUCCESS
