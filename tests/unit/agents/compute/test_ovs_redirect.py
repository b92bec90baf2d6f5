"""ovs-redirect with a scripted ovs-ofctl. tests/lab/compute shows that the flows steer real traffic."""

from __future__ import annotations

import re
from collections.abc import Sequence

import pytest

from quorate.agents.compute.ovs_redirect import OvsRedirect
from quorate.lib.rc import DEGRADED, ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED, NOT_RUNNING, SUCCESS, Rc
from quorate.lib.system.host import Result
from tests.support.calling import run_action
from tests.support.fake_host import FakeHost

GATEWAY = "52:54:00:00:00:01"
FAST = "52:54:00:00:00:02"
GIVEN = {
    "bridge": "br-data",
    "destinations": "198.51.100.7 2001:db8::/64",
    "gateway_mac": GATEWAY,
    "fast_mac": FAST,
    "fast_port": "fast",
}
TO_STORAGE = f"ip,dl_dst={GATEWAY},nw_dst=198.51.100.7"
PORT = """\
 {}({}): addr:6a:14:c2:32:62:e6
     config:     0
     state:      {}
     current:    10GB-FD COPPER
     speed: 10000 Mbps now, 0 Mbps max
"""
NO_BRIDGE = Result(1, "", "ovs-ofctl: br-data is not a bridge or a socket\n")
CRASHED = Result(1, "", "ovs-ofctl: /var/run/openvswitch/br-data.mgmt: failed to open socket (Connection refused)\n")
NO_VERSION = Result(1, "", "ovs-ofctl: br-data: failed to connect to socket (Broken pipe)\n")


class Switch:
    """A bridge. *flows* and *groups* are lines as ovs-ofctl prints them, and *ports* are (number, state) by name."""

    def __init__(self) -> None:
        self.host = FakeHost()
        self.host.commands["ovs-ofctl"] = self._ofctl
        self.ports = {"not-fast": (1, "LIVE"), "fast": (2, "LIVE"), "slow": (3, "LIVE")}
        self.flows = [f" cookie=0x7, priority=5,{TO_STORAGE} actions=NORMAL"]
        self.groups = [" group_id=1,type=all,bucket=actions=drop"]
        self.keeps_flows = True

    def call(self, action: str, *, recurring: bool = False, instance: str = "r1", **changed: str) -> tuple[Rc, str]:
        return run_action(OvsRedirect, self.host, action, GIVEN | changed, recurring=recurring, instance=instance)

    def rules(self) -> list[str]:
        return sorted(self.flows + self.groups)

    def _ofctl(self, argv: Sequence[str]) -> Result:
        lines = []
        if "bundle" in argv:
            for line in self.host.last_stdin.decode().splitlines():
                self._change(*line.split())
        elif "dump-flows" in argv:
            wanted = argv[-1].removeprefix("table=0,").replace("/-1", ",")
            lines = [flow for flow in self.flows if wanted in flow]
        elif "dump-groups" in argv:
            lines = ["OFPST_GROUP_DESC reply (OF1.4) (xid=0x2):", *self.groups]
        else:
            ports = (PORT.format(number, name, state).rstrip() for name, (number, state) in self.ports.items())
            lines = ["OFPST_PORT_DESC reply (OF1.4) (xid=0x2):", *ports]
        return Result(0, "".join(f"{line}\n" for line in lines), "")

    def _change(self, kind: str, verb: str, rule: str) -> None:
        table = self.flows if kind == "flow" else self.groups
        if verb == "delete":
            table[:] = [line for line in table if not line.startswith(f" {rule.removesuffix('/-1')},")]
        elif kind == "group":
            table.append(" " + re.sub(r"mod_dl_dst:([^,]+)", r"set_field:\1->eth_dst", rule))
        elif self.keeps_flows:
            table.append(" " + rule.replace(",", ", ", 1).replace(",actions=", " actions="))


def test_a_resource_adds_and_removes_only_its_own_rules() -> None:
    switch = Switch()
    assert switch.call("start", instance="other", destinations="203.0.113.0/24") == (SUCCESS, "")
    foreign = switch.rules()
    assert switch.call("start") == switch.call("monitor") == (SUCCESS, "")
    assert [flow.split()[1] for flow in switch.flows[-2:]] == [
        f"priority=1032,{TO_STORAGE}",
        f"priority=1064,ipv6,dl_dst={GATEWAY},ipv6_dst=2001:db8::/64",
    ]
    assert f"type=ff,bucket=watch_port:2,actions=set_field:{FAST}->eth_dst,output:2," in switch.groups[-1]
    assert switch.call("stop") == (SUCCESS, "")
    assert switch.call("monitor")[0] == NOT_RUNNING
    assert switch.rules() == foreign


@pytest.mark.parametrize("lost", ["flows", "groups"])
def test_only_a_recurring_monitor_restores_lost_rules(lost: str) -> None:
    switch = Switch()
    switch.call("start")
    started = switch.rules()
    getattr(switch, lost).pop()
    assert switch.call("monitor")[0] == ERR_GENERIC
    assert switch.call("monitor", recurring=True) == (SUCCESS, "")
    assert switch.rules() == started


@pytest.mark.parametrize(
    ("ports", "rc", "named", "outputs"),
    [
        ({"fast": (2, "LINK_DOWN"), "slow": (3, "LIVE")}, DEGRADED, "fast is down", ["2"]),
        ({"slow": (2, "LIVE")}, DEGRADED, "no port fast", []),
        ({"slow": (2, "LIVE"), "fast": (9, "LIVE")}, SUCCESS, "", ["9"]),
    ],
)
def test_the_fast_port_changes(ports: dict[str, tuple[int, str]], rc: Rc, named: str, outputs: list[str]) -> None:
    switch = Switch()
    switch.call("start")
    switch.ports = ports
    code, reason = switch.call("monitor", recurring=True)
    assert code == rc
    assert named in reason
    assert re.findall(r"output:(\d+)", "".join(switch.groups)) == outputs


@pytest.mark.parametrize(
    ("changed", "flow", "rc", "named"),
    [
        ({"fast_port": "br-data"}, "", ERR_CONFIGURED, "fast_port"),
        ({"fast_port": "absent"}, "", ERR_INSTALLED, "no port absent"),
        ({}, f" priority=1032,{TO_STORAGE} actions=drop", ERR_GENERIC, "actions=drop"),
        ({"priority": "32736"}, f" {TO_STORAGE} actions=drop", ERR_GENERIC, "actions=drop"),
    ],
)
def test_a_refused_start_changes_nothing(changed: dict[str, str], flow: str, rc: Rc, named: str) -> None:
    switch = Switch()
    switch.flows += [flow] if flow else []
    before = switch.rules()
    code, reason = switch.call("start", recurring=False, **changed)
    assert code == rc
    assert named in reason
    assert switch.rules() == before


def test_flows_that_a_controller_removes_at_once_fail_the_start() -> None:
    switch = Switch()
    switch.keeps_flows = False
    code, reason = switch.call("start")
    assert code == ERR_GENERIC
    assert "Another program" in reason


@pytest.mark.parametrize(
    ("failure", "codes"),
    [
        (NO_BRIDGE, [DEGRADED, SUCCESS, ERR_INSTALLED]),
        (CRASHED, [DEGRADED, SUCCESS, ERR_INSTALLED]),
        (NO_VERSION, [DEGRADED, ERR_GENERIC, ERR_GENERIC]),
    ],
)
def test_the_switch_fails(failure: Result, codes: list[Rc]) -> None:
    switch = Switch()
    switch.call("start")
    switch.host.commands["ovs-ofctl"] = failure
    assert [switch.call(action)[0] for action in ("monitor", "stop", "start")] == codes
