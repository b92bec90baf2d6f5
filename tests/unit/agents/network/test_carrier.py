"""The carrier agent marks exactly the addresses without a carrier, and no action fails because of a link."""

from __future__ import annotations

import pytest

from quorate.agents.network.carrier import Carrier
from quorate.lib.rc import ERR_CONFIGURED, NOT_RUNNING, SUCCESS
from quorate.lib.system.host import Result
from quorate.lib.system.interfaces import interface_for
from tests.support.calling import run_action
from tests.support.fake_host import FakeHost

ROUTES = """\
Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT
eth0 00000000 010200C0 0003 0 0 0 00000000 0 0 0
eth2 000000C0 00000000 0001 0 0 0 0000FFFF 0 0 0
eth0 000200C0 00000000 0001 0 0 0 00FFFFFF 0 0 0
eth0 0000000A 010200C0 0003 0 0 0 000000FF 0 0 0
"""
IPV6_ROUTES = f"{'20010db8':0<32} 40 {0:032} 00 {0:032} 00000100 00000001 00000000 00000001 eth1\n"
PUBLIC = "quorate-no-carrier-203.0.113.10"
MARK = f"{PUBLIC} --update-both 1 --delay 5"
UNMARK = f"{PUBLIC} --delete"


def updates(host: FakeHost, action: str, addresses: str = "192.0.2.10 203.0.113.10@eth1") -> list[str]:
    host.ran.clear()
    assert run_action(Carrier, host, action, {"addresses": addresses})[0] == SUCCESS
    return [" ".join(argv[2:]) for argv in host.ran]


def set_carrier(host: FakeHost, interface: str, state: int) -> None:
    host.files.put(f"/sys/class/net/{interface}/carrier", f"{state}\n")


@pytest.fixture
def host() -> FakeHost:
    host = FakeHost()
    host.commands["attrd_updater"] = Result(0, "", "")
    host.files.put("/proc/thread-self/net/route", ROUTES)
    host.files.put("/proc/thread-self/net/ipv6_route", IPV6_ROUTES)
    set_carrier(host, "eth0", 1)
    set_carrier(host, "eth1", 1)
    updates(host, "start")
    return host


@pytest.mark.parametrize(
    ("address", "interface"),
    [("192.0.2.10", "eth0"), ("192.0.3.1", "eth2"), ("10.0.0.1", ""), ("2001:db8::9", "eth1"), ("2001:db9::9", "")],
)
def test_default_interface_is_directly_connected(host: FakeHost, address: str, interface: str) -> None:
    assert interface_for(host, address) == interface


def test_attribute_follows_the_carrier(host: FakeHost) -> None:
    assert updates(host, "monitor") == []
    set_carrier(host, "eth1", 0)
    assert updates(host, "monitor") == [MARK]
    assert updates(host, "monitor") == [MARK]
    set_carrier(host, "eth1", 1)
    assert updates(host, "monitor") == [UNMARK]
    assert updates(host, "monitor") == []


def test_start_marks_a_missing_interface_at_once_and_stop_removes_the_mark(host: FakeHost) -> None:
    assert updates(host, "start", "203.0.113.10@eth7") == [f"{PUBLIC} --update-both 1 --delay 0"]
    assert updates(host, "stop") == [UNMARK]
    assert run_action(Carrier, host, "monitor", {"addresses": "192.0.2.10"})[0] == NOT_RUNNING


def test_mark_of_a_dropped_address_is_deleted_until_that_succeeds(host: FakeHost) -> None:
    assert updates(host, "monitor", "203.0.113.10") == [MARK]
    host.commands["attrd_updater"] = Result(102, "", "not connected")
    assert updates(host, "monitor", "192.0.2.10") == [UNMARK]
    assert updates(host, "monitor", "192.0.2.10") == [UNMARK]


@pytest.mark.parametrize("addresses", ["eth0", "192.0.2.10/24", "192.0.2.10@../x"])
def test_invalid_addresses_are_rejected(host: FakeHost, addresses: str) -> None:
    assert run_action(Carrier, host, "validate-all", {"addresses": addresses})[0] == ERR_CONFIGURED
