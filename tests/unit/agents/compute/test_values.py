"""The syntax of the compute agents' parameters."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.agents.compute.values import interface, ipv4_address, mac_address, pci_address, prefix
from quorate.agents.registry import load
from quorate.lib.ocf.dispatch import call
from quorate.lib.rc import ERR_CONFIGURED, SUCCESS
from tests.support.fake_host import FakeHost

INVALID = {
    interface: ("", "-O", "..", "a/b", "tcp:host", 'a"', "a b", "a\n", "x" * 16, "é"),
    mac_address: ("", "01:00:5e:00:00:01", "00:00:00:00:00:00", "52:54:00:00:00", "xx:xx:xx:xx:xx:xx", "525400000001"),
    pci_address: ("", "3:00.0", "0000:03:20.0", "0000:03:00.8", "0000:03:00", "../../03:00.0", "0000:03:00.0/"),
    ipv4_address: ("", "0.0.0.0", "127.0.0.1", "224.0.0.1", "fd00::1", "10.1", "host"),
    prefix: ("", "0.0.0.0/0", "10.0.0.1/24", "10.0.0.0/33", "10.0.0.0/", "10.0.0.0/²", "::ffff:10.0.0.1", "10.0.0.0,"),
}


@pytest.mark.parametrize(("check", "text"), [(check, text) for check, texts in INVALID.items() for text in texts])
def test_invalid_value_is_named(check: Callable[[str], str], text: str) -> None:
    with pytest.raises(ValueError, match=r"^'"):
        check(text)


def test_values_become_canonical() -> None:
    assert pci_address("AF:1f.7") == "0000:af:1f.7"
    assert mac_address("52:54:00:AB:00:01") == "52:54:00:ab:00:01"
    assert prefix("192.0.2.1") == "192.0.2.1/32"
    assert prefix("2001:DB8:0::/032") == "2001:db8::/32"


@given(st.ip_addresses(network="10.0.0.0/8") | st.ip_addresses(network="2001:db8::/32"), st.integers(1, 32))
def test_prefix_agrees_with_the_standard_library(address: ipaddress.IPv4Address, length: int) -> None:
    network = ipaddress.ip_network((address, length), strict=False)
    assert prefix(str(network)) == str(network)
    if address != network.network_address:
        with pytest.raises(ValueError, match="host bits"):
            prefix(f"{address}/{length}")


@pytest.mark.parametrize(("device", "rc"), [("03:00.0", SUCCESS), ("eth0", ERR_CONFIGURED)])
def test_check_level_0_validates_the_syntax_without_the_host(device: str, rc: int) -> None:
    environ = {"OCF_CHECK_LEVEL": "0", "OCF_RESKEY_device": device, "OCF_RESKEY_count": "2"}
    assert call(load("sriov-vfs"), "validate-all", environ, FakeHost())[0] == rc
