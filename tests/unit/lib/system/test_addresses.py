from __future__ import annotations

import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.lib.system import addresses


@given(st.ip_addresses(), st.integers(1, 65535))
def test_any_spelling_survives_a_round_trip(address: ipaddress.IPv4Address | ipaddress.IPv6Address, port: int) -> None:
    host = addresses.numeric(addresses.bracketed(address.exploded.upper()))
    assert ipaddress.ip_address(host) == (getattr(address, "ipv4_mapped", None) or address)
    assert addresses.split_port(addresses.with_port(host, port)) == (host, str(port))
    assert addresses.split_port(host) == (host, "")


@pytest.mark.parametrize(
    "text",
    ["", "10.0.0", "10.0.0.256", "n1:80", "[::1]:80", "[n1]", "fe80::1", "fd00::1%eth0", "fd00::/64", "-x", "\0"],
)
def test_invalid_hosts(text: str) -> None:
    with pytest.raises(ValueError, match="address"):
        addresses.parse_host(text)


@pytest.mark.parametrize(
    ("listener", "address", "excluded"),
    [
        ("[::]:80", "10.0.0.1", False),
        ("[FD00:0::1]", "fd00::1", False),
        ("n1:80", "fd00::1", False),
        ("10.0.0.2", "n1", False),
        ("n1:81", "n1", True),
        ("0.0.0.0:80", "fd00::1", True),
        ("10.0.0.2", "10.0.0.1", True),
    ],
)
def test_excludes(listener: str, address: str, excluded: bool) -> None:
    assert addresses.excludes(listener, address, 80) is excluded
